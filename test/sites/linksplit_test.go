package sites

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/collect"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// double splits every partition, as the control plane would.
func (s *site) double() {
	s.t.Helper()
	from := s.partitions
	raw, err := json.Marshal(s.descriptor())
	must(s.t, err)
	for p := range from {
		parent, child := keys.PartitionID{Table: s.table, Index: p}, keys.PartitionID{Table: s.table, Index: p + from}
		must(s.t, s.host.Create(replica.Spec{ID: keys.ReplicaID{Partition: child, Member: 1}, Table: raw, Parent: &parent}))
	}
	s.published.Store(2 * from)
	for p := range from {
		done := make(chan error, 1)
		s.group(p).ProposeSplit(2*from, []replica.Member{{Number: 1, Node: 1}}, func(err error) { done <- err })
		must(s.t, <-done)
		testenv.Await(s.t, "the child", func() bool { return s.group(p + from).Status().Serving })
		s.group(p).ReleaseChild(2*from, func(err error) { done <- err })
		must(s.t, <-done)
	}
	s.partitions = 2 * from
}

// churn overwrites and deletes rows until stop is called, at whichever partition owns them.
func (s *site) churn(rows int) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			m := mutation.Mutation{Op: mutation.OpPut, Key: rowKey(n * 7 % rows), Value: fmt.Append(nil, n)}
			if n%5 == 0 {
				m.Op, m.Value = mutation.OpDelete, nil
			}
			for p := range s.published.Load() {
				if g := s.group(p); !g.Unborn() && g.Owner().Owns(keys.RouteHash(m.Key)) {
					done := make(chan struct{})
					g.Propose(&replica.Write{Mutations: []mutation.Mutation{m}, Done: func(replica.Result) { close(done) }})
					<-done // a split may refuse it
				}
			}
			time.Sleep(time.Millisecond)
		}
	})
	return func() { cancel(); wg.Wait() }
}

func (s *site) heads() []export.Header {
	s.t.Helper()
	heads := make([]export.Header, s.partitions)
	for p := range heads {
		h, err := export.Head(s.t.Context(), s.client, export.Partition{Table: s.table, Partition: int32(p)})
		must(s.t, err)
		heads[p] = *h
	}
	return heads
}

// caughtUp waits until b has all that a has written so far, and fails if an applier wants a resync.
func (f *flow) caughtUp() {
	f.t.Helper()
	now := hlc.Of(time.Now())
	testenv.Await(f.t, "the target's vector", func() bool {
		for _, j := range f.apps.Status() {
			if j.Status.WantsSeed(time.Now()) || j.Status.State == applier.WrongShape {
				f.t.Fatalf("applier of %s is %s: %s", j.Job.Source, j.Status.State, j.Status.Why)
			}
		}
		return !slices.ContainsFunc(f.b.heads(), func(h export.Header) bool { return h.Vector()[f.a.cluster] < now })
	})
	if a, b := f.a.digest(), f.b.digest(); a != b || a.Rows == 0 {
		f.t.Fatalf("the source has %+v, and the target %+v", a, b)
	}
}

// splitSource grows the topic first, as the split job does.
func (f *flow) splitSource() {
	f.t.Helper()
	testenv.Await(f.t, "the expected rows", func() bool { return f.client.GrowTopic(f.t.Context(), int(2*f.a.partitions)) == nil })
	f.a.double()
}

// newSeededFlow returns a flow whose topic exists, and whose target has been seeded with some rows.
func newSeededFlow(t *testing.T, sources, targets int32) *flow {
	f := newFlow(t, newSite(t, 1, sources), newSite(t, 2, targets))
	f.a.load(0, 1000, value)
	during(t, func() { f.published() }, f.pubs.Run)
	seedAll(t, f.a, f.b, nil)
	return f
}

// No seed runs in this test, so the tables can only become equal through the streams.
func TestBothEndsSplitUnderWrites(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := newSeededFlow(t, 2, 4)
	during(t, func() {
		for _, split := range []func(){f.splitSource, f.b.double, func() { f.splitSource(); f.b.double() }} {
			stop := f.a.churn(1000)
			split()
			f.a.closed()
			stop()
			f.caughtUp()
		}
	}, f.pubs.Run, f.apps.Run)
	if r := compare(t, f.a, f.b, nil); !r.Equal() || r.Rows != f.a.digest().Rows {
		t.Errorf("verify: %+v", r)
	}
}

// The target learns of both splits from the stream alone, and holds tombstones back until then.
//
//suite:norace
func TestTwoSplitsBehindAStoppedLink(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := newSeededFlow(t, 2, 4)
	stop := f.a.churn(1000)
	f.splitSource()
	f.b.double()
	f.splitSource()
	f.a.closed()
	stop()
	incoming := func() hlc.Timestamp {
		low, table := hlc.MaxTimestamp, f.target()
		for q := range f.b.partitions {
			p, err := collect.Of(&table, q, f.b.group(q).Positions(), f.b.group(q).Seeds(), time.Now())
			must(t, err)
			low = min(low, p.Incoming())
		}
		return low
	}
	split := hlc.Of(time.Now())
	if incoming() >= split {
		t.Fatal("tombstones may go before the backlog is applied")
	}
	during(t, f.caughtUp, f.pubs.Run, f.apps.Run)
	if got := incoming(); got < split {
		t.Errorf("tombstones are held back at %s, by a position that no longer moves", got)
	}

	// A failover knows only the count of the link, and must end the children's streams too.
	lost := handover.Table{Cluster: f.a.cluster, ID: f.a.table, Partitions: 2}
	must(t, lost.End(t.Context(), f.b.client, f.b.table, f.b.partitions))
	held, err := lost.Held(f.b.heads())
	if err != nil || len(held) != 8 || slices.ContainsFunc(held, func(o handover.Origin) bool { return !o.Position.Ended() }) {
		t.Errorf("after the end: %+v, %v", held, err)
	}
}

// splitting is a seed's source that calls split before it answers the request for rows with data.
type splitting struct {
	*export.Client
	split func()
}

func (s splitting) Rows(ctx context.Context, q export.RowsQuery) (*export.Rows, error) {
	if !q.Numbers {
		s.split()
	}
	return s.Client.Rows(ctx, q)
}

// Rows that a split has moved must not be taken for deleted, nor be left out.
func TestSplitDuringASeed(t *testing.T) {
	for _, end := range []string{"source", "target"} {
		for _, first := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/first=%t", end, first), func(t *testing.T) {
				t.Parallel()
				a, b := newSite(t, 1, 2), newSite(t, 2, 4)
				a.load(0, 1000, value)
				if !first {
					seedAll(t, a, b, nil)
					a.load(0, 100, func(int) string { return "" })
				}
				a.closed()
				before, o := b.digest(), seedOf(a, b, 0)
				o.Source = splitting{a.client, map[string]*site{"source": a, "target": b}[end].double}
				var split *export.SplitError
				if _, err := seed.Run(t.Context(), o); !errors.As(err, &split) || b.digest() != before {
					t.Fatalf("the seed returned %v, and the target went from %d to %d rows", err, before.Rows, b.digest().Rows)
				}
				seedAsLinked(t, a, b, 2)
				if a.digest() != b.digest() {
					t.Errorf("the source has %d rows, and the target %d", a.digest().Rows, b.digest().Rows)
				}
				if slices.ContainsFunc(b.heads(), func(h export.Header) bool { return h.Vector()[a.cluster] == 0 }) {
					t.Error("a partition of the target still has an unfinished seed in its vector")
				}
			})
		}
	}
}

// seedAsLinked runs a seed for each job that a link of so many source partitions gets, until the
// seeds reveal no further job.
func seedAsLinked(t *testing.T, a, b *site, linked int32) {
	t.Helper()
	f := &flow{a: a, b: b}
	f.in.SourceTableID, f.in.SourcePartitions = a.table, linked
	seeded := map[int32]bool{}
	for before := -1; before != len(seeded); {
		before = len(seeded)
		for _, j := range f.jobs() {
			if o := seedOf(a, b, j.Source.Partition); !seeded[j.Source.Partition] {
				o.Sources, seeded[j.Source.Partition] = j.Shape.Sources, true
				_, err := seed.Run(t.Context(), o)
				must(t, err)
			}
		}
	}
	if len(seeded) != int(a.partitions) {
		t.Fatalf("jobs for source partitions %v, want all %d", slices.Sorted(maps.Keys(seeded)), a.partitions)
	}
}

// A link that was applied before two splits, and never synced, finds the children by itself.
func TestFirstSeedAfterSplits(t *testing.T) {
	t.Parallel()
	a, b := newSite(t, 1, 2), newSite(t, 2, 4)
	a.load(0, 1000, value)
	a.double()
	a.double()
	seedAsLinked(t, a, b, 2)
	if a.digest() != b.digest() {
		t.Errorf("the source has %d rows, and the target %d", a.digest().Rows, b.digest().Rows)
	}
}

// A child would inherit a position without the rows that a sender has already routed to it.
func TestPositionsMoveOnlyUnderTheSendersCount(t *testing.T) {
	t.Parallel()
	b := newSite(t, 2, 2)
	advance := func(count int32) error {
		done := make(chan error, 1)
		b.group(0).Receive(&replica.Received{
			Source: stream.PartitionOf{Cluster: 1, Table: 10}, To: stream.ChildStart(1), Partitions: count,
			Done: func(r replica.ReceivedResult) { done <- r.Err },
		})
		return <-done
	}
	if err := advance(4); !errors.Is(err, replica.ErrSplitting) {
		t.Errorf("the new count before the split: %v", err)
	}
	b.double()
	for _, count := range []int32{0, 2} {
		if err := advance(count); !errors.Is(err, replica.ErrMoved) {
			t.Errorf("count %d after the split: %v", count, err)
		}
	}
	must(t, advance(4))
}

func TestVerifyRefusesAStaleCount(t *testing.T) {
	t.Parallel()
	a, b := newSite(t, 1, 2), newSite(t, 2, 2)
	o := verify.Options{Source: verify.Side{Reader: a.client, Table: a.table, Partitions: 2}, Target: verify.Side{Reader: b.client, Table: b.table, Partitions: 2}}
	b.double()
	var split *export.SplitError
	if _, err := verify.Run(t.Context(), o); !errors.As(err, &split) {
		t.Errorf("got %v, want a split error", err)
	}
}
