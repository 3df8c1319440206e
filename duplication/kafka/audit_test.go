package kafka

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// audited is a broker with a disk, and a table partition that has published the value 1 to it.
type audited struct {
	*testing.T
	kafka  *embedded.Kafka
	dir    string
	trail  stream.Trail
	leader *feedLeader
}

func newAudited(t *testing.T) *audited {
	a := &audited{T: t, dir: t.TempDir(), trail: stream.Trail{Timelines: stream.NewTimelines(stream.Timeline{ID: 0xa, From: 1}), Index: 100}}
	var err error
	a.kafka, err = embedded.Start(embedded.Options{Dir: a.dir})
	a.must(err)
	t.Cleanup(func() { _ = a.kafka.Close() })
	a.lead(stream.Receipt{})
	a.must(a.send(1))
	return a
}

func (a *audited) must(err error) {
	a.Helper()
	if err != nil {
		a.Fatal(err)
	}
}

// lead starts another node's sink from a receipt.
func (a *audited) lead(from stream.Receipt) {
	if a.leader != nil {
		a.leader.deposed.Store(true)
	}
	l, trail := newFeedLeader(a.T, a.kafka.Addresses, from == stream.Receipt{} || from.Resynced), a.trail
	l.Continue(stream.FeedSession{Receipt: from, Source: of(0), Generation: 1, History: func() (stream.Trail, int32) { return trail, 1 }})
	l.Begin(func() bool { return !l.deposed.Load() })
	a.leader = l
}

func isVerdict(err error) bool {
	return errors.Is(err, stream.ErrDiverged) || errors.As(err, new(replacedError))
}

// send publishes a log entry, and returns nil once it is confirmed, or the verdict about the topic.
func (a *audited) send(index uint64) error {
	return a.leader.tryRecord(a.T, stream.Record{Header: stream.Header{Position: at(index)}, Body: fmt.Append(nil, index)}, isVerdict)
}

// restart stops the broker, and starts it at the same address on the disk that swap returns.
func (a *audited) restart(swap func(dir string) string) {
	_, port, _ := net.SplitHostPort(a.kafka.Addresses[0])
	number, _ := strconv.Atoi(port)
	a.must(a.kafka.Close())
	a.dir = swap(a.dir)
	k, err := embedded.Start(embedded.Options{Dir: a.dir, Ports: []int{number}})
	a.must(err)
	a.kafka = k
}

// loseTail publishes the value 2, and puts the broker back to before it.
func (a *audited) loseTail() {
	image := a.TempDir()
	a.restart(func(dir string) string { a.must(os.CopyFS(image, os.DirFS(dir))); return dir })
	a.must(a.send(2))
	a.restart(func(string) string { return image })
}

// grow has another producer append records.
func (a *audited) grow() {
	raw(a.T, open(a, links.Kafka{Brokers: a.kafka.Addresses}, "changes"), 0, []byte("x"), []byte("y"), []byte("z"))
}

func (a *audited) end() int64 {
	if p := a.kafka.Cluster.PartitionInfo("changes", 0); p != nil {
		return p.HighWatermark
	}
	return 0
}

// (K6) Each fault meets a leader that keeps sending, one that is idle, and a new one.
func TestFeedNoticesWhatItsTopicHasLost(t *testing.T) {
	t.Parallel()
	deleteTopic := func(a *audited) { a.must(a.kafka.Cluster.DeleteTopic("changes")) }
	for _, c := range []struct {
		name  string
		fault func(*audited)
		want  string
	}{
		{"tail", (*audited).loseTail, "have lost records"},
		{"tail, and grown again", func(a *audited) { a.loseTail(); a.grow() }, "have lost records"},
		{"deleted", deleteTopic, "was deleted with the feed's earlier records: run pegasus link resync changes"},
		{"recreated, and grown", func(a *audited) {
			deleteTopic(a)
			a.must(a.kafka.Cluster.CreateTopic("changes", 1, nil))
			a.grow()
			waitFor(a.T, func() bool { // for the next refresh of the metadata
				_, r, err := a.leader.client.transport.router(a.Context())
				return err == nil && !sameTopic(r.topicID, a.leader.Receipt().Topic)
			})
		}, "and recreated: run pegasus link resync changes"},
		{"another cluster", func(a *audited) {
			r := a.leader.Receipt()
			r.Cluster = "elsewhere"
			a.lead(r)
			_ = a.send(2)
		}, "the feed's earlier records are in elsewhere"},
	} {
		for _, meets := range []string{"sending", "idle", "new"} {
			t.Run(c.name+"/"+meets, func(t *testing.T) {
				t.Parallel()
				a := newAudited(t)
				c.fault(a)
				end := a.end()
				var err error
				switch meets {
				case "idle":
					waitFor(t, func() bool { _, err = a.leader.Err(); return isVerdict(err) })
				case "new":
					a.lead(a.leader.Receipt())
					fallthrough
				default:
					err = a.send(3)
				}
				if !strings.Contains(fmt.Sprint(err), c.want) || a.end() != end {
					t.Errorf("got %v, want %q; the topic grew from %d to %d", err, c.want, end, a.end())
				}
			})
		}
	}
}

func TestFeedContinuesAnIntactTopic(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*audited){
		"restart":        func(a *audited) { a.restart(func(dir string) string { return dir }) },
		"other producer": (*audited).grow,
		"retention":      func(a *audited) { a.grow(); a.must(a.kafka.Cluster.DeleteRecords("changes", 0, a.end())) },
		"compaction": func(a *audited) {
			before := a.leader.Receipt()
			a.must(errors.Join(a.send(2), a.send(3)))
			a.kafka.Cluster.Compact()
			a.lead(before)
		},
		"lost answers": func(a *audited) {
			a.kafka.Cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicasAfterAppend, Count: 2})
		},
		"resync into a new topic": func(a *audited) {
			r := a.leader.Receipt()
			r.Resynced = true
			a.must(a.kafka.Cluster.DeleteTopic("changes"))
			a.lead(r)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newAudited(t)
			event(a)
			before := a.leader.Receipt()
			a.must(a.send(4))
			if name != "resync into a new topic" {
				a.lead(before) // its progress was not replicated yet
				a.must(a.send(4))
			}
			if r := a.leader.Receipt(); r.After != a.end() || r.Topic == "" || r.Cluster == "" || r.Resynced {
				t.Errorf("the receipt is %+v, and the topic ends at %d", r, a.end())
			}
		})
	}
}

// The table is put back to entry 5, and its new leader has written beyond entry 9 again.
func TestFeedStopsAtRecordsOfAnAbandonedHistory(t *testing.T) {
	t.Parallel()
	for _, receipt := range []bool{true, false} {
		a := newAudited(t)
		var image stream.Receipt
		if receipt {
			image = a.leader.Receipt()
		}
		a.must(errors.Join(a.send(5), a.send(9)))
		a.trail.Timelines = a.trail.Timelines.Add(stream.Timeline{ID: 0xb, From: 6})
		a.lead(image)
		if err := a.send(6); !errors.Is(err, stream.ErrDiverged) || !strings.Contains(err.Error(), "offset 2 (1.7.0 1 000000000000000a@9)") {
			t.Errorf("with a receipt %t: %v", receipt, err)
		}
	}
}

func TestOriginOfAnotherHistory(t *testing.T) {
	trail := stream.Trail{Timelines: stream.NewTimelines(stream.Timeline{ID: 0xa, From: 10}, stream.Timeline{ID: 0xb, From: 20}), Index: 30}
	for text, want := range map[string]bool{
		"1.7.0 1 a@19": false, "1.7.0 1 b@30": false, "1.7.0 1 c@9": false, // the last is too old to tell
		"1.7.1 1 c@99": false, "1.8.0 1 c@99": false, "2.7.0 1 c@99": false, // of others
		"1.7.0 1 a@20": true, "1.7.0 1 b@31": true, "1.7.0 2 c@25": true,
		"1.7.2 1 a@15": true, // of a split that never happened
	} {
		if o, ok := parseOrigin(text); !ok || o.abandoned(of(0), trail, 2) != want {
			t.Errorf("%s: parsed %t, want abandoned %t", text, ok, want)
		}
	}
	const golden = "1.7.3 1798000000 000000000000000b@30"
	if got := originOf(&stream.FeedSession{Source: of(3), Generation: 1798000000}, trail, 31, false); string(got) != golden {
		t.Errorf("the header is %q, want %q", got, golden)
	}
	before := stream.Trail{Index: 9} // cluster version 3
	named := string(originOf(&stream.FeedSession{Source: of(3), Generation: 7}, before, 5, true))
	if _, ok := parseOrigin(named); ok || named != "1.7.3 7 0000000000000000@5" || originOf(&stream.FeedSession{}, before, 5, false) != nil {
		t.Errorf("without a timeline, the header is %q", named)
	}
}

// The ACLs of an earlier release lack Read.
func TestFeedWithoutReadStillChecksTheLength(t *testing.T) {
	t.Parallel()
	a := newAudited(t)
	a.kafka.Cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Err: kerr.TopicAuthorizationFailed, Count: 1000})
	a.lead(a.leader.Receipt())
	if a.must(a.send(2)); !strings.Contains(a.leader.Caveat(), "allow Read on topic changes") {
		t.Errorf("the caveat is %q", a.leader.Caveat())
	}
	if _, err := a.leader.client.ReadPage(t.Context(), 0, 0, nil); !errors.Is(err, ErrDenied) {
		t.Errorf("a page that is denied: %v", err)
	}
	r := a.leader.Receipt()
	r.End++
	if a.lead(r); !errors.Is(a.send(3), stream.ErrDiverged) {
		t.Error("a topic that is too short was continued")
	}
}

// (K6) Neither compaction nor retention is a loss, whatever they leave of the last confirmed batch.
func testCleaningIsNoLoss(t *testing.T, brokers []string) {
	l := newFeedLeader(t, brokers, true)
	_ = l.try(t, "removed", nil)
	early, a := l.Receipt(), &audit{client: l.client}
	continues := func(what string) {
		l.deposed.Store(true)
		next := newFeedLeader(t, brokers, false)
		next.Continue(stream.FeedSession{Receipt: early})
		next.Begin(func() bool { return !next.deposed.Load() })
		if err := next.try(t, "value", isVerdict); err != nil {
			t.Fatalf("after %s: %v", what, err)
		}
		l = next
	}
	for _, setting := range [][2]string{{"segment.ms", "50"}, {"min.cleanable.dirty.ratio", "0"}} {
		alter(t, l.client, setting[0], setting[1])
	}
	errFound := errors.New("found")
	waitFor(t, func() bool {
		_ = l.try(t, "value", nil)
		return a.each(t.Context(), early.After-1, early.After, 1, func(fetchedRecord) error { return errFound }) == nil
	})
	if values := valuesOf(t, l.client, 0); len(values) == 0 || slices.Contains(values, "removed") {
		t.Errorf("the pages of a compacted topic have %q", values)
	}
	continues("compaction")
	for _, setting := range [][2]string{{"cleanup.policy", "delete"}, {"retention.ms", "1"}} {
		alter(t, l.client, setting[0], setting[1])
	}
	waitFor(t, func() bool {
		first, end, err := l.client.Source(SourceOptions{}).bounds(t.Context())
		return err == nil && first == end
	})
	continues("retention")
}
