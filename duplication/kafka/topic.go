package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// TopicSpec is what a stream needs of its topic.
type TopicSpec struct {
	Partitions        int // those of the table
	ReplicationFactor int
	MinInSync         int
	// BatchBytes of the stream's requests, and MaxRecordBytes of its largest record: the topic must take both. Defaults 1 MiB and 2 MiB; a
	// record holds one entry of the log, which one write request may fill alone.
	BatchBytes, MaxRecordBytes int
	// Retention is how long the topic keeps records for readers that are away. 0 = 7 days.
	Retention time.Duration
	// Cleanup is the cleanup.policy of a change feed's new topic, "" for other streams. A feed's records
	// have keys and no fixed size, so it accepts any policy and size limit of an existing topic.
	Cleanup string
	// TransactionalPrefix begins the transactional ids of a change feed, "" for other streams.
	TransactionalPrefix string
	// ClusterVersion is the lower one of a link's clusters. It decides whether the topic needs room for the largest record.
	ClusterVersion metaapi.ClusterVersion
}

// fragments reports whether records may be divided.
func (t TopicSpec) fragments() bool { return !t.forFeed() && t.ClusterVersion >= metaapi.Version5 }

// Finding is something about a topic that is not as it should be. What says what, Do what to do about it.
type Finding struct {
	Refused  bool // the stream must not use the topic
	What, Do string
}

func (f Finding) String() string { return f.What + ": " + f.Do }

// batchSlack is room for a batch's own header, and for what an incompressible batch grows by.
const batchSlack = 64 << 10

// maxMessageBytes is what a batch may have.
func (t TopicSpec) maxMessageBytes() int {
	return max(cmp.Or(t.BatchBytes, 1<<20), cmp.Or(t.MaxRecordBytes, 2<<20)) + batchSlack
}

func (t TopicSpec) forFeed() bool { return t.Cleanup != "" }

// owner names what publishes to the topic, for messages.
func (t TopicSpec) owner() string {
	if t.forFeed() {
		return "feed"
	}
	return "link"
}

func (t TopicSpec) configs() map[string]string {
	retention := t.Retention
	retention = cmp.Or(retention, 7*24*time.Hour)
	return map[string]string{
		"min.insync.replicas":            strconv.Itoa(t.MinInSync),
		"cleanup.policy":                 cmp.Or(t.Cleanup, "delete"),
		"max.message.bytes":              strconv.Itoa(t.maxMessageBytes()),
		"unclean.leader.election.enable": "false",
		"retention.ms":                   strconv.FormatInt(retention.Milliseconds(), 10),
		"retention.bytes":                "-1",
		"compression.type":               "producer",
	}
}

// EnsureTopic makes the topic, or checks the one that is there. An error means that nothing could be told, or that the topic is refused: it
// then joins what was refused. The findings are warnings.
func (c *Client) EnsureTopic(ctx context.Context, want TopicSpec) ([]Finding, error) {
	return c.ensureTopic(ctx, want, true)
}

func (c *Client) ensureTopic(ctx context.Context, want TopicSpec, create bool) ([]Finding, error) {
	_, err := c.reached(ctx)
	var omitted []string
	if create && errors.Is(err, ErrDeleted) {
		if omitted, err = c.createUnderPolicy(ctx, want); err == nil && len(omitted) == 0 {
			return nil, nil
		}
	}
	if err != nil && !errors.Is(err, kafka.TopicAlreadyExists) {
		return nil, err
	}
	have, err := c.describeTopic(ctx)
	if err != nil {
		return nil, err
	}
	found := judge(have, want)
	if len(omitted) > 0 && have.configs[uncleanElection] == "" {
		found = append(found, Finding{false, "the brokers do not accept " + uncleanElection + ", and do not report it",
			"confirm with their operator that it is false, or acknowledged records may be lost"})
	}
	var warnings []Finding
	var refused []error
	for _, f := range found {
		if f.Refused {
			refused = append(refused, fmt.Errorf("topic %s at %s: %s", c.topic, c.brokers, f))
		} else {
			warnings = append(warnings, f)
		}
	}
	if len(refused) == 1 && have.partitions < want.Partitions && !want.forFeed() && strings.HasPrefix(c.topic, "pegasus.") {
		return warnings, outgrownError{refused[0]}
	}
	return warnings, errors.Join(refused...)
}

// outgrownError is that of a link's topic that has a default name and lacks only partitions, which its publisher may add.
// A pair gives a rebuilt cluster the partition counts of the other one.
type outgrownError struct{ error }

const uncleanElection = "unclean.leader.election.enable"

// omissions are the settings that successive attempts to create a topic leave to the brokers'
// defaults. Managed services and topic policies often forbid setting these, whatever the value.
func (t TopicSpec) omissions() [][]string {
	all := []string{uncleanElection, "compression.type", "retention.bytes", "max.message.bytes"}
	if t.fragments() {
		return [][]string{nil, all[:1], all[:3], all}
	}
	return [][]string{nil, all[:1], all[:3]}
}

func againstPolicy(err error) bool {
	return errors.Is(err, kafka.PolicyViolation) || errors.Is(err, kafka.InvalidConfiguration)
}

const fitPolicy = "change the settings to fit the brokers' policy, or create the topic yourself"

// createUnderPolicy creates the topic with as many settings as the brokers accept. The caller must
// check the effective values of the omitted ones.
func (c *Client) createUnderPolicy(ctx context.Context, want TopicSpec) (omitted []string, err error) {
	switch omitted, err = c.askToCreate(ctx, want, false); {
	case err == nil:
		return omitted, nil
	case againstPolicy(err):
		err = fmt.Errorf("%w; %s", err, fitPolicy)
	case errors.Is(err, kafka.InvalidReplicationFactor):
		err = fmt.Errorf("%w: there are fewer than %d brokers; add brokers, or lower the %s's replication_factor", err, want.ReplicationFactor, want.owner())
	}
	return omitted, fmt.Errorf("create topic %s at %s: %w", c.topic, c.brokers, c.topicACL(kafka.ACLOperationTypeCreate).explain(err))
}

// askToCreate makes the same attempts for a creation and for its dry run, and returns the brokers' last answer.
func (c *Client) askToCreate(ctx context.Context, want TopicSpec, dryRun bool) (omitted []string, err error) {
	for _, omitted = range want.omissions() {
		topic := kafka.TopicConfig{Topic: c.topic, NumPartitions: want.Partitions, ReplicationFactor: want.ReplicationFactor}
		for name, value := range want.configs() {
			if !slices.Contains(omitted, name) {
				topic.ConfigEntries = append(topic.ConfigEntries, kafka.ConfigEntry{ConfigName: name, ConfigValue: value})
			}
		}
		var response *kafka.CreateTopicsResponse
		if response, err = c.kafka.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{topic}, ValidateOnly: dryRun}); err == nil {
			err = response.Errors[c.topic]
		}
		if !againstPolicy(err) {
			break
		}
	}
	return omitted, err
}

// CheckNew says what stands against making the topic, which is not there yet. It makes nothing. An error means that it could not be told.
func (c *Client) CheckNew(ctx context.Context, want TopicSpec) ([]Finding, error) {
	brokers, err := c.Brokers(ctx)
	if err != nil {
		return nil, err
	}
	found, few := c.checkPublisher(ctx, want), brokers < want.ReplicationFactor
	if few {
		found = append(found, Finding{true, fmt.Sprintf("it would be created with a replication factor of %d, but the number of brokers is %d", want.ReplicationFactor, brokers),
			fmt.Sprintf("add brokers, or set the %s's replication_factor to %d", want.owner(), brokers)})
	}
	// 0 = unknown
	want.Partitions = max(want.Partitions, 1)
	want.ReplicationFactor = max(want.ReplicationFactor, 1)
	want.MinInSync = max(want.MinInSync, 1)
	_, err = c.askToCreate(ctx, want, true)
	code, answered := errors.AsType[kafka.Error](err)
	switch {
	case err == nil, code == kafka.TopicAlreadyExists, code == kafka.InvalidReplicationFactor && few:
	case denied(err):
		found = append(found, c.topicACL(kafka.ACLOperationTypeCreate).missing("the topic cannot be created"))
	case answered && !code.Temporary():
		found = append(found, Finding{true, fmt.Sprintf("the brokers refuse to create it: %v", err), fitPolicy})
	default:
		found = append(found, Finding{false, fmt.Sprintf("it is unknown whether the brokers would create it: %v", err), "try again"})
	}
	return found, nil
}

// topicState is what CheckTopic judges.
type topicState struct {
	partitions  int
	replicas    int // of the partition that has the fewest
	configs     map[string]string
	withoutLead int // partitions without a leader
}

// CheckTopic says what is wrong with the topic that is there. An error means that it could not be told; ErrDeleted, that it is not there.
func (c *Client) CheckTopic(ctx context.Context, want TopicSpec) ([]Finding, error) {
	have, err := c.describeTopic(ctx)
	if err != nil {
		return nil, err
	}
	return append(judge(have, want), c.checkPublisher(ctx, want)...), nil
}

// describeTopic reads the topic's partitions and effective settings, which include broker defaults.
func (c *Client) describeTopic(ctx context.Context) (topicState, error) {
	if _, err := c.reached(ctx); err != nil {
		return topicState{}, err
	}
	meta, err := c.kafka.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{c.topic}})
	if err != nil || len(meta.Topics) != 1 {
		return topicState{}, c.explain(ctx, "read the partitions", errors.Join(err, errors.New("the broker's response omits the topic")))
	}
	have := topicState{partitions: len(meta.Topics[0].Partitions), configs: map[string]string{}}
	for i, p := range meta.Topics[0].Partitions {
		if i == 0 || len(p.Replicas) < have.replicas {
			have.replicas = len(p.Replicas)
		}
		if p.Leader.Host == "" {
			have.withoutLead++
		}
	}
	response, err := c.kafka.DescribeConfigs(ctx, &kafka.DescribeConfigsRequest{
		Resources: []kafka.DescribeConfigRequestResource{{ResourceType: kafka.ResourceTypeTopic, ResourceName: c.topic}},
	})
	if err != nil {
		return topicState{}, c.explain(ctx, "read the settings", err)
	}
	for _, r := range response.Resources {
		if r.Error != nil {
			return topicState{}, c.explain(ctx, "read the settings", c.topicACL(kafka.ACLOperationTypeDescribeConfigs).explain(r.Error))
		}
		for _, e := range r.ConfigEntries {
			have.configs[e.ConfigName] = e.ConfigValue
		}
	}
	limit, _ := strconv.ParseInt(have.configs["max.message.bytes"], 10, 64) // 0 if the brokers do not tell
	c.messageLimit.Store(limit)
	return have, nil
}

// judge compares a topic with what is wanted. Refused is what would lose records or never work; the rest are warnings.
func judge(have topicState, want TopicSpec) (found []Finding) {
	refuse := func(do, what string, args ...any) {
		found = append(found, Finding{true, fmt.Sprintf(what, args...), do})
	}
	warn := func(do, what string, args ...any) {
		found = append(found, Finding{false, fmt.Sprintf(what, args...), do})
	}
	set := func(name, value string) string {
		return fmt.Sprintf("set %s=%s on the topic (kafka-configs.sh --alter --entity-type topics)", name, value)
	}
	number := func(name string) (int64, bool) {
		n, err := strconv.ParseInt(have.configs[name], 10, 64)
		return n, err == nil
	}
	wanted := want.configs()
	feed := want.forFeed()
	switch {
	case feed && have.partitions < want.Partitions:
		refuse(fmt.Sprintf("add partitions if it is empty (kafka-topics.sh --alter --partitions %d); otherwise name a new topic, "+
			"or set partitions as in the feed that wrote to it", want.Partitions),
			"it has %s, the feed writes to %d", units.Plural(have.partitions, "partition"), want.Partitions)
	case feed && have.partitions > want.Partitions:
		warn("if an earlier feed wrote to them, name a new topic: the order of a key holds only within a partition",
			"it has %d partitions, the feed writes to the first %d", have.partitions, want.Partitions)
	case have.partitions < want.Partitions: // more are left by a split that is under way or was cancelled
		refuse(fmt.Sprintf("add partitions (kafka-topics.sh --alter --partitions %d)", want.Partitions),
			"it has %s, the table has %d", units.Plural(have.partitions, "partition"), want.Partitions)
	}
	if p := have.configs["cleanup.policy"]; feed && p != "" && want.Cleanup == "compact" && !strings.Contains(p, "compact") {
		warn(set("cleanup.policy", want.Cleanup)+", or change the feed's cleanup", "cleanup.policy is %s, the feed wants %s", p, want.Cleanup)
	} else if !feed && p != "" && p != "delete" {
		refuse(set("cleanup.policy", "delete"), "cleanup.policy is %s: compaction drops records, because none has a key", p)
	}
	if v := have.configs["unclean.leader.election.enable"]; v == "true" {
		do := set(uncleanElection, "false") + ", or on the brokers if their policy forbids that"
		refuse(do, "unclean.leader.election.enable is true: it may lose acknowledged records")
	}
	if n, ok := number("max.message.bytes"); ok && feed && n < int64(want.maxMessageBytes()) {
		warn(set("max.message.bytes", wanted["max.message.bytes"]), "max.message.bytes is %d: the feed waits at a row whose JSON is larger", n)
	} else if ok && want.fragments() && n < leastMessageLimit {
		refuse(set("max.message.bytes", wanted["max.message.bytes"]), "max.message.bytes is %d, and a link needs at least %d", n, leastMessageLimit)
	} else if ok && !want.fragments() && n < int64(want.maxMessageBytes()) {
		refuse(set("max.message.bytes", wanted["max.message.bytes"])+fmt.Sprintf(", or bring both clusters to cluster version %d", metaapi.Version5),
			"max.message.bytes is %d, records may need %d", n, want.maxMessageBytes())
	}
	if have.replicas < want.ReplicationFactor {
		do := fmt.Sprintf("add replicas (kafka-reassign-partitions.sh), or set the %s's replication_factor to %d", want.owner(), have.replicas)
		warn(do, "replication factor is %d, the %s wants %d", have.replicas, want.owner(), want.ReplicationFactor)
	}
	switch n, ok := number("min.insync.replicas"); {
	case ok && n > int64(have.replicas):
		refuse(set("min.insync.replicas", wanted["min.insync.replicas"]), "min.insync.replicas is %d with a replication factor of %d: no record would ever be acknowledged", n, have.replicas)
	case ok && n < int64(want.MinInSync):
		warn(set("min.insync.replicas", wanted["min.insync.replicas"]), "min.insync.replicas is %d, the %s wants %d: acknowledged records have fewer replicas", n, want.owner(), want.MinInSync)
	case ok && n == int64(have.replicas) && n > 1:
		warn("add a replica, or "+set("min.insync.replicas", strconv.FormatInt(n-1, 10)), "min.insync.replicas equals the replication factor, %d: the stream stalls while one broker is down", n)
	}
	wantRetention, _ := strconv.ParseInt(wanted["retention.ms"], 10, 64)
	if n, ok := number("retention.ms"); ok && !feed && n >= 0 && n < wantRetention {
		warn(set("retention.ms", wanted["retention.ms"]), "retention.ms is %d, want %d: a target that is down for longer needs a resync", n, wantRetention)
	}
	if n, ok := number("retention.bytes"); ok && !feed && n >= 0 {
		warn(set("retention.bytes", "-1"), "retention.bytes is %d: a target that lags by more needs a resync", n)
	}
	if v := have.configs["compression.type"]; v != "" && v != "producer" {
		warn(set("compression.type", "producer"), "compression.type is %s: brokers recompress every batch", v)
	}
	if have.withoutLead > 0 {
		warn("check that all brokers are up", "partitions without a leader: %d", have.withoutLead)
	}
	return found
}
