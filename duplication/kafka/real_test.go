package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// growingLog is a partition's log of puts, of which ever more is applied. It keeps what publishers have confirmed.
type growingLog struct {
	partition int32
	applied   atomic.Uint64

	mu        sync.Mutex // guards confirmed
	confirmed stream.Progress
}

// view is the log as one leader sees it: it goes on from what was confirmed when it began.
type view struct {
	*growingLog
	state stream.State
}

func (g *growingLog) lead() view {
	g.mu.Lock()
	defer g.mu.Unlock()
	return view{g, stream.State{Name: "kafka/x", Generation: 1, Progress: g.confirmed}}
}

func (v view) Serving() (uint64, bool)   { return 1, true }
func (v view) Streams() []stream.State   { return []stream.State{v.state} }
func (g *growingLog) OnApplied(f func()) {}

func (g *growingLog) GiveUpStream(string, uint32, uint64, string) {}

func (g *growingLog) Entries(from uint64, maxBytes int) (out []stream.LogEntry, err error) {
	for i := from; i <= g.applied.Load() && maxBytes > 0; i++ {
		r := record(g.partition, i, i-1, 250)
		maxBytes -= len(r.Body)
		out = append(out, stream.LogEntry{Index: i, Term: 1, Data: r.Body})
	}
	return out, nil
}

func (g *growingLog) ConfirmStream(_ string, _ uint32, p stream.Progress) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p.Sent.Compare(g.confirmed.Sent) > 0 {
		g.confirmed = p
	}
}

// result is what a reader of one partition has seen.
type result struct {
	taken, dropped int
	err            error
}

// patience is how long a reader waits for a new record, and a fault for its effect.
const patience = 2 * time.Minute

// follow reads a partition by the reader's rule until last says where it ends and that was taken. However long that takes, it gives up only
// when nothing new comes.
func follow(ctx context.Context, s *Source, last *atomic.Uint64) (r result) {
	reader, fresh := stream.NewReader(at(0)), time.Now()
	for last.Load() == 0 || reader.Last().Index < last.Load() {
		records, err := s.Next(ctx)
		if ctx.Err() != nil || time.Since(fresh) > patience {
			r.err = fmt.Errorf("at %s of %d, nothing new for %v: %v", reader.Last(), last.Load(), time.Since(fresh), errors.Join(ctx.Err(), err))
			return r
		}
		for _, lasting := range []error{ErrTruncated, ErrRecreated, stream.ErrCorrupt} {
			if errors.Is(err, lasting) {
				r.err = fmt.Errorf("at %s: %w", reader.Last(), err)
				return r
			}
		}
		if err != nil {
			_ = retry.Sleep(ctx, minPause)
		}
		for i := range records {
			before := reader.Last()
			ok, err := reader.Accept(&records[i].Header)
			switch {
			case err != nil:
				r.err = err
				return r
			case !ok:
				r.dropped++
			case records[i].Index != before.Index+1:
				r.err = fmt.Errorf("took %s after %s", records[i].Position, before)
				return r
			default:
				r.taken++
				fresh = time.Now()
			}
		}
	}
	return r
}

// underLoad publishes and reads four partitions while the steps of faults are taken, up to the first that fails. Leaders change all the time;
// the former one goes on for a while. Then everything must have been taken once, in order.
func underLoad(t *testing.T, k links.Kafka, topic string, timeout time.Duration, want TopicSpec, faults ...step) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	writer, reading := open(t, k, topic), open(t, k, topic)
	ensure(t, open(t, k, topic), want)
	writer.transport.stall, reading.transport.stall = timeout, timeout
	var logs [4]*growingLog
	var last [4]atomic.Uint64
	var results [4]result
	var readers, leaders sync.WaitGroup
	load, stopLoad := context.WithCancel(ctx)
	lead, stopLeading := context.WithCancel(ctx)
	defer stopLeading()
	for p := range logs {
		logs[p] = &growingLog{partition: int32(p), confirmed: stream.Progress{Sent: at(0)}}
		readers.Go(func() {
			results[p] = follow(ctx, reading.Source(SourceOptions{Of: of(int32(p)), After: at(0), MaxWait: 100 * time.Millisecond}), &last[p])
		})
		leaders.Go(func() {
			tick := time.NewTicker(20 * time.Millisecond) // not as fast as can be: brokers that come back have to catch up beside it
			defer tick.Stop()
			for load.Err() == nil {
				logs[p].applied.Add(5)
				<-tick.C
			}
			last[p].Store(logs[p].applied.Load())
		})
		leaders.Go(func() { lead4ever(lead, writer, logs[p], uint64(p)) })
	}
	for i, take := range faults {
		if err := bounded(ctx, take); err != nil {
			t.Errorf("fault %d of %d: %v", i+1, len(faults), err)
			break
		}
	}
	stopLoad()
	readers.Wait()
	stopLeading()
	leaders.Wait()
	total, dropped := 0, 0
	for p, r := range results {
		if r.err != nil {
			t.Errorf("partition %d: %v", p, r.err)
		} else if uint64(r.taken) != last[p].Load() {
			t.Errorf("partition %d: %d records taken of %d", p, r.taken, last[p].Load())
		}
		total, dropped = total+r.taken, dropped+r.dropped
	}
	t.Logf("report: %d records were taken once and in order, %d duplicates dropped", total, dropped)
}

// step breaks something, mends it, or waits for what comes of it.
type step func(ctx context.Context) error

func bounded(ctx context.Context, take step) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return take(ctx)
}

// do is a step that waits for nothing.
func do(f func() error) step { return func(context.Context) error { return f() } }

// wait is a step that lets time go by.
func wait(d time.Duration) step {
	return func(ctx context.Context) error { _ = retry.Sleep(ctx, d); return ctx.Err() }
}

// rounds repeats steps: once, or as often as `make soak` says.
func rounds(t *testing.T, steps ...step) []step {
	t.Helper()
	n, err := strconv.Atoi(cmp.Or(os.Getenv("PEGASUS_KAFKA_ROUNDS"), "1"))
	if err != nil {
		t.Fatalf("PEGASUS_KAFKA_ROUNDS: %v", err)
	}
	return slices.Repeat(steps, n)
}

// lead4ever is one leader after the other, until ctx ends.
func lead4ever(ctx context.Context, c *Client, g *growingLog, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1))
	var all sync.WaitGroup
	for ctx.Err() == nil {
		reign, end := context.WithCancel(ctx)
		all.Go(func() {
			sink, err := c.Sink(int(g.partition), SinkOptions{Compression: "zstd", BatchBytes: 64 << 10})
			if err != nil {
				panic(err)
			}
			p := stream.NewPublisher(stream.PublisherOptions{
				Source: stream.Source{Cluster: 1, Table: 7, Partition: g.partition, Partitions: 4}, Name: "kafka/x", Generation: 1, Log: g.lead(), Sink: sink, ChunkBytes: 16 << 10,
			})
			all.Go(func() { _ = sink.Run(reign) })
			all.Go(func() { // in place of OnApplied
				for reign.Err() == nil {
					_ = retry.Sleep(reign, 10*time.Millisecond)
					p.Wake()
				}
			})
			_ = p.Run(reign)
		})
		_ = retry.Sleep(ctx, time.Duration(500+rng.IntN(2500))*time.Millisecond)
		overlap := time.Duration(rng.IntN(300)) * time.Millisecond
		all.Go(func() { _ = retry.Sleep(ctx, overlap); end() })
	}
	all.Wait()
}

// One real broker, with TLS and SASL beside the plain port: logging in, ACLs, topics, what becomes of
// them, and faults under load.
//
//suite:norace
func TestRealKafka(t *testing.T) {
	h := runHardened(t)
	k := h.Kafka
	plain := links.Kafka{Name: "real", Brokers: k.Addresses}
	broker := k.Brokers[0]
	t.Run("login", func(t *testing.T) { loginTest(t, k) })
	t.Run("mechanisms", func(t *testing.T) { mechanismsTest(t, h) })
	t.Run("system roots", func(t *testing.T) { systemRootsTest(t, h) })
	t.Run("expiry", func(t *testing.T) { expiryTest(t, h) })
	t.Run("ACLs", func(t *testing.T) { aclTest(t, h) })
	t.Run("topics", func(t *testing.T) { topicsTest(t, plain) })
	t.Run("throughput", func(t *testing.T) { throughputTest(t, plain) })
	t.Run("killed", func(t *testing.T) {
		underLoad(t, plain, "killed", 5*time.Second, spec(), rounds(t,
			wait(time.Second), do(broker.Kill), do(broker.Start), k.Ready, wait(time.Second))...)
	})
	// This is last: the broker's session has expired, so it may be fenced at any time after it resumes.
	t.Run("paused", func(t *testing.T) {
		underLoad(t, plain, "paused", time.Second, spec(), rounds(t,
			wait(time.Second), do(broker.Pause), wait(2500*time.Millisecond), do(broker.Resume),
			wait(time.Second), do(broker.Pause), wait(2500*time.Millisecond), do(broker.Resume))...)
	})
}

// One of three real brokers is paused and killed, until the others go on without it. In make soak each
// is in turn, once all are in sync again.
//
//suite:norace
func TestRealKafkaOfThree(t *testing.T) {
	k := services.RunKafka(t, services.KafkaOptions{Brokers: 3})
	inSync := func(n int) step { return func(ctx context.Context) error { return k.InSync(ctx, n) } }
	var faults []step
	for _, b := range k.Brokers[:testenv.Soak(1, 3)] {
		faults = append(faults, do(b.Pause), inSync(2), do(b.Resume), inSync(3), do(b.Kill), inSync(2), do(b.Start), inSync(3))
	}
	underLoad(t, links.Kafka{Name: "three", Brokers: k.Addresses}, "three", 5*time.Second, TopicSpec{Partitions: 4, ReplicationFactor: 3, MinInSync: 2}, rounds(t, faults...)...)
}

// TLS and every SASL mechanism, with the password from a file and from a variable; and what is said when one of it is wrong.
func loginTest(t *testing.T, k *services.Kafka) {
	passwords := t.TempDir()
	file := func(name, text string) links.Secret {
		path := filepath.Join(passwords, name)
		testenv.WriteFile(t, path, text+"\n")
		return links.Secret{File: path}
	}
	t.Setenv("KAFKA_TEST_PASSWORD", services.ScramPassword)
	good := links.Kafka{
		Name: "secure", Brokers: k.SecureAddresses, TLS: links.TLS{CAFile: k.CAFile},
		SASL: links.SASL{Mechanism: "PLAIN", User: services.PlainUser, Password: file("plain", services.PlainPassword)},
	}
	scram := links.SASL{Mechanism: "SCRAM-SHA-512", User: services.ScramUser, Password: links.Secret{Env: "KAFKA_TEST_PASSWORD"}}
	with := func(change func(*links.Kafka)) links.Kafka { k := good; change(&k); return k }
	for name, k := range map[string]links.Kafka{
		"plain":  good,
		"sha256": with(func(k *links.Kafka) { k.SASL = scram; k.SASL.Mechanism = "SCRAM-SHA-256" }),
		"sha512": with(func(k *links.Kafka) { k.SASL = scram; k.SASL.Password = file("scram", services.ScramPassword) }),
	} {
		c := open(t, k, "login-"+name)
		waitFor(t, func() bool { _, err := c.EnsureTopic(t.Context(), spec()); return err == nil })
		if err := publish(t, run(t, c, 0, SinkOptions{Partitions: 4}), log(0, 1, 20, 100)...); err != nil {
			t.Error(err)
		}
		take(t, c.Source(SourceOptions{Of: of(0), Group: "pegasus"}), 0, 20)
	}
	stopped, _ := fake(t, embedded.Options{})
	_ = stopped.Close()
	noCA := filepath.Join(passwords, "empty.pem")
	if err := os.WriteFile(noCA, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		k    links.Kafka
		want string
	}{
		"wrong password":    {with(func(k *links.Kafka) { k.SASL.Password = file("wrong", "wrong") }), "Authentication failed"},
		"no such file":      {with(func(k *links.Kafka) { k.SASL.Password = links.Secret{File: "/nowhere"} }), "/nowhere"},
		"no such variable":  {with(func(k *links.Kafka) { k.SASL.Password = links.Secret{Env: "NO_SUCH_VARIABLE"} }), "NO_SUCH_VARIABLE is not set"},
		"unknown authority": {with(func(k *links.Kafka) { k.TLS.CAFile = noCA }), "contains no PEM certificate"},
		"another name":      {with(func(k *links.Kafka) { k.TLS.ServerName = "kafka.example" }), "kafka.example"},
		"TLS without SASL":  {with(func(k *links.Kafka) { k.SASL = links.SASL{} }), "EOF"},
		"SASL without TLS":  {with(func(k *links.Kafka) { k.TLS = links.TLS{} }), "TLS"},
		"nobody listens":    {links.Kafka{Brokers: stopped.Addresses}, "connection refused"},
		"unusable address":  {links.Kafka{Brokers: []string{"no-port"}}, "missing port"},
	} {
		s := run(t, open(t, c.k, "t"), 0, SinkOptions{})
		s.Publish(log(0, 1, 1, 10), func(error) {})
		for began := time.Now(); ; time.Sleep(time.Millisecond) { // a slow broker is a time-out at first
			if _, err := s.Err(); err != nil && strings.Contains(err.Error(), c.want) {
				break
			} else if time.Since(began) > time.Minute {
				t.Errorf("%s: got %v, want %q", name, err, c.want)
				break
			}
		}
	}
}

// topicsTest makes, checks, cuts off, deletes and makes anew topics of a real Kafka.
func topicsTest(t *testing.T, k links.Kafka) {
	c := open(t, k, "topics")
	ensure(t, c, spec())
	waitFor(t, func() bool { found, err := c.CheckTopic(t.Context(), spec()); return err == nil && len(found) == 0 })
	if _, err := c.EnsureTopic(t.Context(), TopicSpec{Partitions: 8, ReplicationFactor: 1, MinInSync: 1}); err == nil || !strings.Contains(err.Error(), "it has 4 partitions, the table has 8") {
		t.Errorf("another number of partitions: %v", err)
	}
	growTest(t, open(t, k, "growing"))
	if _, err := open(t, k, "wide").EnsureTopic(t.Context(), TopicSpec{Partitions: 4, ReplicationFactor: 3, MinInSync: 2}); err == nil || !strings.Contains(err.Error(), "fewer than 3 brokers") {
		t.Errorf("more replicas than brokers: %v", err)
	}
	for name, value := range map[string]string{"cleanup.policy": "compact", "unclean.leader.election.enable": "true", "max.message.bytes": "1000", "min.insync.replicas": "2", "compression.type": "gzip"} {
		alter(t, c, name, value)
	}
	waitFor(t, func() bool { // brokers hear of it a moment later
		_, err := c.EnsureTopic(t.Context(), spec())
		for _, want := range []string{"cleanup.policy is compact", "unclean.leader.election.enable is true", "max.message.bytes is 1000", "min.insync.replicas is 2"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				return false
			}
		}
		return true
	})

	cut := open(t, k, "cut")
	ensure(t, cut, spec())
	alter(t, cut, "segment.bytes", "1048576")
	s := run(t, cut, 0, SinkOptions{BatchBytes: 64 << 10})
	for i := uint64(1); i < 300; i += 10 {
		if err := publish(t, s, log(0, i, i+9, 10_000)...); err != nil {
			t.Fatal(err)
		}
	}
	src := cut.Source(SourceOptions{Of: of(0), After: at(0), FetchBytes: 1})
	if records, err := src.Next(t.Context()); err != nil || len(records) == 0 || records[0].Index != 1 {
		t.Fatalf("got %d records, %v", len(records), err)
	}
	alter(t, cut, "retention.ms", "1")
	waitFor(t, func() bool { first, _, err := src.bounds(t.Context()); return err == nil && first > 100 })
	if _, err := src.Next(t.Context()); !errors.Is(err, ErrTruncated) {
		t.Errorf("a topic that was cut off: %v", err)
	}
	alter(t, cut, "retention.ms", "600000")
	if err := publish(t, s, log(0, 301, 310, 10)...); err != nil {
		t.Fatal(err)
	}
	behind := cut.Source(SourceOptions{Of: of(0), After: at(50)})
	waitFor(t, func() bool { _, err := behind.Next(t.Context()); return errors.Is(err, ErrTruncated) }) // once the change of retention has arrived, a record stays
	response, err := cut.kafka.DeleteTopics(t.Context(), &kafka.DeleteTopicsRequest{Topics: []string{"cut"}})
	if err != nil || response.Errors["cut"] != nil {
		t.Fatal(err, response)
	}
	after := cut.Source(SourceOptions{Of: of(0), After: at(310)})
	waitFor(t, func() bool { _, err := after.Next(t.Context()); return errors.Is(err, ErrDeleted) })
	waitFor(t, func() bool { _, err := cut.EnsureTopic(t.Context(), spec()); return err == nil })
	if err := publish(t, run(t, cut, 0, SinkOptions{}), log(0, 311, 340, 10)...); err != nil {
		t.Fatal(err)
	}
	waitFor(t, func() bool { _, err := src.Next(t.Context()); return errors.Is(err, ErrRecreated) })
	take(t, after, 310, 340)
}

// throughputTest measures records of 300 bytes through sinks, by a real broker on the same machine.
func throughputTest(t *testing.T, k links.Kafka) {
	for _, partitions := range []int{1, 4} {
		for _, codec := range []string{"none", "zstd"} {
			c := open(t, k, fmt.Sprintf("throughput-%d-%s", partitions, codec))
			ensure(t, c, spec())
			perPartition, chunk := testenv.Soak[uint64](5_000, 20_000), uint64(500)
			var all sync.WaitGroup
			sinks := make([]*Sink, partitions)
			for p := range sinks {
				sinks[p] = run(t, c, p, SinkOptions{Compression: codec})
				if err := publish(t, sinks[p], log(int32(p), 1, 1, 200)...); err != nil { // connected
					t.Fatal(err)
				}
			}
			began := time.Now()
			for p, s := range sinks {
				all.Go(func() {
					room := make(chan struct{}, 16)
					for i := uint64(2); i < perPartition; i += chunk {
						room <- struct{}{}
						s.Publish(log(int32(p), i, i+chunk-1, 200), func(err error) {
							if err != nil {
								t.Error(err)
							}
							<-room
						})
					}
					for range cap(room) {
						room <- struct{}{}
					}
				})
			}
			all.Wait()
			t.Logf("report: sink, %d partitions, %s: %.0f records/s", partitions, codec, float64(partitions)*float64(perPartition)/time.Since(began).Seconds())
			began = time.Now()
			take(t, c.Source(SourceOptions{Of: of(0)}), 0, perPartition)
			t.Logf("report: source, 1 partition, %s: %.0f records/s", codec, float64(perPartition)/time.Since(began).Seconds())
		}
	}
}
