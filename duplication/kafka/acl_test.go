package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// documentedACLs is the table in docs/reference/kafka.md. NAME stands for the topic and the link.
var documentedACLs = map[string][]string{
	"source": {"Write on topic NAME", "DescribeConfigs on topic NAME", "Create on topic NAME", "Alter on topic NAME"},
	"target": {"Read on topic NAME", "Read on group pegasus.rome.NAME"},
	"feed": {
		"Write on topic NAME", "DescribeConfigs on topic NAME", "Create on topic NAME",
		"Write on the transactional ids with the prefix NAME.paris.",
	},
}

// aclCase is a user in a role, with the topic of its own name.
type aclCase struct {
	role, name string
	lacks      string // one of documentedACLs, "" = none
	// describes: it has Describe on the topic, so the denial comes from a later request.
	describes bool
}

func aclCases() (cases []aclCase) {
	for role, acls := range documentedACLs {
		for i, lacks := range append([]string{""}, acls...) {
			cases = append(cases, aclCase{role: role, name: fmt.Sprint(role, i), lacks: lacks})
		}
		cases = append(cases, aclCase{role: role, name: role + "-describes", lacks: acls[0], describes: true})
	}
	return cases
}

func (c aclCase) entries(t *testing.T) (entries []kafka.ACLEntry) {
	acls := slices.DeleteFunc(slices.Clone(documentedACLs[c.role]), func(a string) bool { return a == c.lacks })
	if c.describes {
		acls = append(acls, "Describe on topic NAME")
	} else if c.lacks == "Write on topic NAME" { // Alter includes Describe
		acls = slices.DeleteFunc(acls, func(a string) bool { return a == "Alter on topic NAME" })
	}
	for _, a := range acls {
		words := strings.Fields(strings.ReplaceAll(a, "NAME", c.name))
		e := kafka.ACLEntry{Principal: "User:" + c.name, ResourceName: words[len(words)-1], ResourcePatternType: kafka.PatternTypeLiteral}
		if words[2] == "the" {
			words[2], e.ResourcePatternType = "TransactionalID", kafka.PatternTypePrefixed
		}
		if err := errors.Join(e.Operation.UnmarshalText([]byte(words[0])), e.ResourceType.UnmarshalText([]byte(words[2]))); err != nil {
			t.Fatal(err)
		}
		entries = append(entries, e)
	}
	return entries
}

// The documented ACLs suffice. Without any one of them, the role's error and the plan name it.
func aclTest(t *testing.T, h hardened) {
	var entries []kafka.ACLEntry
	for _, c := range aclCases() {
		entries = append(entries, c.entries(t)...)
	}
	h.allow(t, entries)
	for _, c := range aclCases() {
		t.Run(c.name, func(t *testing.T) {
			k, want := h.user(t, c.name), strings.ReplaceAll(c.lacks, "NAME", c.name)
			planned, err := c.plan(t, k), c.play(t, h, k)
			t.Logf("without %q:\nplan: %s\nerror: %v", want, planned, err)
			if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got the error %v, want %q", err, want)
			}
			if strings.HasPrefix(want, "Alter") { // only a split needs it
				want = ""
			}
			if (planned == "") != (want == "") || !strings.Contains(planned, want) {
				t.Errorf("the plan says %q, want %q", planned, want)
			}
		})
	}
}

// allow creates ACLs, and waits until the broker applies a last one on a marker topic.
func (h hardened) allow(t *testing.T, entries []kafka.ACLEntry) {
	const marker = "marker"
	last := aclCase{role: "target", name: marker, lacks: "Read on group pegasus.rome.NAME"}
	if err := errors.Join(h.Allow(t.Context(), entries...), h.Allow(t.Context(), last.entries(t)...)); err != nil {
		t.Fatal(err)
	}
	c := open(t, h.user(t, marker), marker)
	waitFor(t, func() bool { _, err := c.reached(t.Context()); return errors.Is(err, ErrDeleted) })
}

func (c aclCase) feedConfig(k links.Kafka) *links.FeedConfig {
	return &links.FeedConfig{
		Name: c.name, Cluster: "paris", Partitions: 1, Cleanup: links.CleanupDelete,
		StreamConfig: links.StreamConfig{Kafka: k, Topic: c.name, ReplicationFactor: 1, MinInSync: 1},
	}
}

// plan returns what link plan would report before the topic exists.
func (c aclCase) plan(t *testing.T, k links.Kafka) string {
	client, want := open(t, k, c.name), spec()
	var found []Finding
	var err error
	if c.role == "feed" {
		want = FeedTopicSpec(c.feedConfig(k))
	}
	if c.role == "target" {
		found, err = client.CheckReader(t.Context(), links.ConsumerGroup("rome", c.name))
	} else if found, err = client.CheckTopic(t.Context(), want); errors.Is(err, ErrDeleted) {
		found, err = client.CheckNew(t.Context(), want)
	}
	if err == nil && len(found) == 0 {
		return ""
	}
	return fmt.Sprint(found, err)
}

// play does everything that the role does with Kafka, and returns the first denial.
func (c aclCase) play(t *testing.T, h hardened, k links.Kafka) error {
	client := open(t, k, c.name)
	check := func() error { // as each new leader does
		want := TopicSpec{Partitions: 1, ReplicationFactor: 1, MinInSync: 1}
		return untilDecided(t, func() error { _, err := client.ensureTopic(t.Context(), want, false); return err })
	}
	switch c.role {
	case "source":
		sink := run(t, client, 0, SinkOptions{Prepare: func(ctx context.Context) error { _, err := client.EnsureTopic(ctx, spec()); return err }})
		if err := publishUnlessDenied(t, sink); err != nil {
			return err
		}
		return cmp.Or(check(), untilDecided(t, func() error { return client.GrowTopic(t.Context(), 8) }))
	case "feed":
		config := c.feedConfig(k)
		sink, run, err := NewFeeds(slog.New(slog.DiscardHandler)).OpenKeyed(config, KeyedOptions{
			TransactionalID: config.TransactionalPrefix() + "0", MayCreate: func() bool { return true },
			Encode: func(r *stream.Record, emit func(key, value []byte) error) error { return emit([]byte("key"), r.Body) },
		})
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan error)
		go func() { ended <- run(t.Context()) }()
		t.Cleanup(func() { <-ended })
		sink.(keyedSink).Begin(func() bool { return true })
		if err := publishUnlessDenied(t, sink.(keyedSink).Sink); err != nil {
			return err
		}
		return check()
	}
	h.createTopic(t, c.name)
	if err := publish(t, run(t, open(t, links.Kafka{Brokers: h.Addresses}, c.name), 0, SinkOptions{}), log(0, 1, 3, 10)...); err != nil {
		t.Fatal(err)
	}
	source := client.Source(SourceOptions{Of: of(0), After: at(0), Group: links.ConsumerGroup("rome", c.name)})
	err := untilDecided(t, func() error {
		records, err := source.Next(t.Context())
		if err == nil && len(records) == 0 {
			return errors.New("no records yet")
		}
		return err
	})
	if err != nil {
		return err
	}
	return untilDecided(t, func() error { return source.Commit(t.Context(), 3) })
}

// untilDecided repeats an operation until it succeeds or is denied.
func untilDecided(t *testing.T, try func() error) (err error) {
	waitFor(t, func() bool { err = try(); return err == nil || denied(err) })
	return err
}

func publishUnlessDenied(t *testing.T, s *Sink) error {
	var acked atomic.Bool
	s.Publish(log(0, 1, 3, 10), func(err error) { acked.Store(err == nil) })
	return untilDecided(t, func() error {
		if acked.Load() {
			return nil
		}
		_, err := s.Err()
		return cmp.Or(err, errors.New("not acknowledged yet"))
	})
}
