package sites

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/services/linker"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var (
	flowRows  = flag.Int("flow.rows", 20_000, "rows that go through Kafka")
	flowValue = flag.Int("flow.value", 100, "bytes of a value")
)

// flow is a link from one site to another through a Kafka in this process.
type flow struct {
	t      *testing.T
	a, b   *site
	in     links.InboundConfig
	out    links.StreamConfig
	pubs   *stream.Manager
	apps   *applier.Manager
	client *kafka.Client
	// archives has what the log of a partition was not kept for, nil = nothing has.
	archives func(stream.Source) stream.Archive
}

func newFlow(t *testing.T, a, b *site) *flow {
	t.Helper()
	broker, err := embedded.Start(embedded.Options{Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(func() {
		if err := broker.Close(); err != nil {
			t.Error(err)
		}
	})
	f := &flow{t: t, a: a, b: b}
	k := links.Kafka{Name: "main", Brokers: broker.Addresses}
	f.out = links.StreamConfig{Kafka: k, Topic: "users", ReplicationFactor: 1, MinInSync: 1, BatchBytes: 1 << 20, LingerMS: 1, Compression: "none"}
	f.in = links.InboundConfig{Kafka: k, Topic: "users", SourceTable: "users", SourceTableID: a.table, SourcePartitions: a.partitions}
	f.client, err = kafka.Open(k, "users")
	must(t, err)
	t.Cleanup(func() { must(t, f.client.Close()) })
	log := slog.New(slog.DiscardHandler)
	feeds := kafka.NewFeeds(log)
	f.pubs = stream.NewManager(stream.ManagerOptions{
		Partitions: func() (list []stream.Partition) {
			count := a.published.Load()
			for p := range count {
				list = append(list, stream.Partition{Source: stream.Source{Cluster: a.cluster, Table: a.table, Partition: p, Partitions: count}, Log: a.group(p)})
			}
			return list
		},
		Wanted: func(int32) []stream.Wanted {
			return []stream.Wanted{{Name: streamName, Generation: 1, Config: links.Encode(&f.out)}}
		},
		Open: func(w stream.Wanted, source stream.Source) (stream.Feed, error) {
			feed, err := feeds.Open(w, source)
			if f.archives != nil {
				feed.Archives = func() []stream.Archive { return []stream.Archive{f.archives(source)} }
			}
			return feed, err
		}, Log: log,
	})
	inbound := node.NewInbound(node.InboundOptions{Self: 1, Metas: []string{"none"}, Find: func(p keys.PartitionID) node.Receiver {
		if g := b.host.Group(p); g != nil {
			return g
		}
		return nil
	}})
	f.apps = applier.NewManager(applier.ManagerOptions{
		Jobs: f.jobs,
		Start: func(j applier.Job) (applier.Options, func(), error) {
			open := func(after stream.Position) (applier.Source, error) {
				return f.client.Source(kafka.SourceOptions{Of: j.Source, After: after, Group: "pegasus.b"}), nil
			}
			to := linker.Target{In: inbound, Table: b.table, Partitions: j.Shape.Targets, Version: func() metaapi.ClusterVersion { return metaapi.Version3 }}
			return applier.Options{Open: open, Target: to}, nil, nil
		},
	})
	f.begin()
	return f
}

// target is the target's table as its control plane would describe it.
func (f *flow) target() metaapi.Table {
	return metaapi.Table{
		ID: f.b.table, PartitionCount: f.b.published.Load(),
		Inbound: []metaapi.Inbound{{Link: "users", Cluster: f.a.cluster, Config: links.Encode(&f.in)}},
	}
}

func (f *flow) jobs() []applier.Job {
	return applier.JobsAt([]metaapi.Table{f.target()}, func(p keys.PartitionID) ([]stream.Seeding, bool) {
		g := f.b.host.Group(p)
		return g.Seeds(), g.Status().Serving
	})
}

// begin gives the target the positions that the empty source begins at.
func (f *flow) begin() {
	shape := position.Shape{Sources: f.a.partitions, Targets: f.b.partitions}
	for p := range f.a.partitions {
		for _, q := range shape.Holders(p) {
			done := make(chan error, 1)
			f.b.group(q).Receive(&replica.Received{
				Source: stream.PartitionOf{Cluster: f.a.cluster, Table: f.a.table, Partition: p}, To: f.state(p).Progress.Sent, Set: true,
				Done: func(r replica.ReceivedResult) { done <- r.Err },
			})
			must(f.t, <-done)
		}
	}
}

// state is that of the stream at a partition of the source.
func (f *flow) state(p int32) stream.State {
	states := f.a.group(p).Streams()
	return states[slices.IndexFunc(states, func(s stream.State) bool { return s.Name == streamName })]
}

// during runs services while fn does.
func during(t *testing.T, fn func(), services ...func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	g, ctx := errgroup.WithContext(ctx)
	for _, s := range services {
		g.Go(func() error {
			if err := s(ctx); !errors.Is(err, context.Canceled) {
				return err
			}
			return nil
		})
	}
	fn()
	cancel()
	must(t, g.Wait())
}

// applied waits until every partition of the target has what published has seen.
func (f *flow) applied(ends map[int32]uint64) {
	f.t.Helper()
	shape := position.Shape{Sources: f.a.partitions, Targets: f.b.partitions}
	testenv.Await(f.t, "applying", func() bool {
		for p, end := range ends {
			for _, q := range shape.Holders(p) {
				at, _, _ := f.b.group(q).Position(stream.PartitionOf{Cluster: f.a.cluster, Table: f.a.table, Partition: p})
				if at.Index < end {
					return false
				}
			}
		}
		return true
	})
}

// published waits until everything that has been written so far is in the topic, and returns the ends of the logs by then.
func (f *flow) published() (ends map[int32]uint64) {
	f.t.Helper()
	ends = map[int32]uint64{}
	for p := range f.a.partitions {
		ends[p] = f.a.group(p).Status().LastIndex
	}
	testenv.Await(f.t, "publishing", func() bool {
		left := len(ends)
		for _, s := range f.pubs.Status() {
			if s.Confirmed.Scanned >= ends[s.Source.Partition] {
				left--
			}
		}
		return left == 0
	})
	return ends
}

// A table goes through Kafka into one with twice the partitions, from a log on disk into a log on disk; then what is written and deleted while
// the link runs. Both hold the same in the end. The log says what it cost.
func TestATableGoesThroughKafka(t *testing.T) {
	a, b := newSiteOn(t, 1, 4, engine.OSFS, t.TempDir()), newSiteOn(t, 2, 8, engine.OSFS, t.TempDir())
	f := newFlow(t, a, b)
	rows := *flowRows
	filler := strings.Repeat("x", *flowValue)
	var ends map[int32]uint64
	during(t, func() {
		a.load(0, rows, func(i int) string { return filler })
		ends = f.published()
	}, f.pubs.Run)

	began, before := time.Now(), testenv.CPUTime()
	arrived := func() bool { return a.digest() == b.digest() }
	during(t, func() {
		f.applied(ends)
		took, spent := time.Since(began), testenv.CPUTime()-before
		t.Logf("%d rows with values of %d bytes applied in %v: %.0f rows/s, %.1f CPU s per million", rows, *flowValue, took.Round(time.Millisecond),
			float64(rows)/took.Seconds(), spent.Seconds()*1e6/float64(rows))
		testenv.Await(t, "the first rows", arrived)
		a.load(rows/2, rows+500, func(i int) string {
			if i%3 == 0 {
				return ""
			}
			return fmt.Sprint("new ", i)
		})
		b.put(rowKey(1), "written at the target")
		a.put(rowKey(2), "written at the source")
		testenv.Await(t, "what came after", func() bool { return b.live(rowKey(2)) != filler && a.digest().Rows == b.digest().Rows })
		f.published()
	}, f.pubs.Run, f.apps.Run)
	if got := b.live(rowKey(1)); got != "written at the target" {
		t.Errorf("a write of the target's own became %.20q", got)
	}
	a.put(rowKey(1), "") // so that both are equal again
	during(t, func() { testenv.Await(t, "the last delete", arrived) }, f.pubs.Run, f.apps.Run)
}
