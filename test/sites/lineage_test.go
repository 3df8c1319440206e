package sites

import (
	"errors"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func oneWay(o *seed.Options) { o.OneWay = true }

func resolved(r metaapi.Resolution) func(*seed.Options) {
	return func(o *seed.Options) { o.OneWay, o.Resolution, o.Number = true, r, 1 }
}

// seededPair is a source of 100 rows and its one-way target.
func seededPair(t *testing.T, partitions int32) (a, b *site) {
	t.Parallel()
	a, b = newSite(t, 1, partitions), newSite(t, 2, 1)
	a.load(0, 100, value)
	a.closed()
	seedAll(t, a, b, oneWay)
	return a, b
}

func rebuilt(t *testing.T, partitions int32) *site {
	a := newSite(t, 1, partitions)
	a.closed()
	return a
}

func wantDiverged(t *testing.T, a, b *site, change func(*seed.Options)) {
	t.Helper()
	before := b.digest()
	for p := range a.partitions {
		o := seedOf(a, b, p)
		change(&o)
		if _, err := seed.Run(t.Context(), o); !errors.Is(err, seed.ErrDiverged) || b.digest() != before {
			t.Fatalf("partition %d: %v; the target had %v and has %v", p, err, before, b.digest())
		}
	}
}

func (s *site) head() *export.Header {
	s.t.Helper()
	h, err := export.Head(s.t.Context(), s.client, export.Partition{Table: s.table})
	must(s.t, err)
	return h
}

// rewriteSeed changes the record of a seed at a site of one partition.
func (s *site) rewriteSeed(change func(*stream.Seeding)) {
	mark := s.group(0).Seeds()[0]
	change(&mark)
	must(s.t, s.client.Seed(s.t.Context(), export.Partition{Table: s.table}, &mark))
}

func TestLinkOfAnOlderReleaseAdoptsItsPeer(t *testing.T) {
	testenv.Slow(t)
	a, b := seededPair(t, 1)
	b.rewriteSeed(func(s *stream.Seeding) { s.Lineage = stream.Lineage{} })
	wantDiverged(t, rebuilt(t, 1), b, oneWay)
	seedAll(t, a, b, oneWay)
	if got := b.group(0).Seeds()[0].Incarnation; got == "" || got != a.head().Incarnation {
		t.Errorf("adopted %q", got)
	}
}

// The incarnation tells two tables apart where their timestamps do not.
func TestOtherIncarnationDiverges(t *testing.T) {
	a, b := seededPair(t, 1)
	b.rewriteSeed(func(s *stream.Seeding) { s.Incarnation = "another" })
	wantDiverged(t, a, b, oneWay)
}

func TestKeptRowsSurviveResyncAndRepair(t *testing.T) {
	for name, partitions := range map[string]int32{"fewer partitions": 1, "as many": 2, "more": 4} {
		t.Run(name, func(t *testing.T) {
			_, b := seededPair(t, 2)
			born := hlc.Of(time.Now())
			a := rebuilt(t, partitions)
			repair := func() {
				r, err := verify.Run(t.Context(), verify.Options{
					Source: verify.Side{Reader: a.client, Table: a.table, Partitions: a.partitions},
					Target: verify.Side{Reader: b.client, Table: b.table, Partitions: b.partitions},
					OneWay: true, Repair: b.client, Settle: time.Nanosecond,
				})
				if err != nil || r.Protected != 100 || r.Equal() || b.digest().Rows != 100 {
					t.Fatalf("%v, %d rows: %+v", err, b.digest().Rows, r)
				}
			}
			wantDiverged(t, a, b, oneWay)
			repair()
			seedAll(t, a, b, resolved(metaapi.ResolveKeep))
			seedAll(t, a, b, oneWay)
			repair()
			if got := b.head().Vector()[1]; got < born {
				t.Errorf("the target's vector stays at %s, the source began at %s", got, born)
			}
			wantDiverged(t, rebuilt(t, partitions), b, resolved(metaapi.ResolveKeep)) // a decision counts once
		})
	}
}

// A forced recovery loses a write that came after the last closed timestamp: only the row shows it.
func TestForcedRecoveryLosesALateWrite(t *testing.T) {
	testenv.Slow(t)
	a, b := seededPair(t, 1)
	must(t, a.host.Recover(a.group(0).ID(), 1))
	a.closed()
	holes := a.head().Holes
	b.force(rowKey(500), &mutation.Value{Timetag: hlc.NewTimetag(holes[len(holes)-1].After+1, 1, false), Data: []byte("lost")})
	wantDiverged(t, a, b, oneWay)
	wantDiverged(t, a, b, oneWay)
	if got := seedAll(t, a, b, resolved(metaapi.ResolveDiscard)); got.Removed != 1 || a.digest() != b.digest() {
		t.Error(got)
	}
}

func TestForcedRecoveryWithoutLossNeedsNoDecision(t *testing.T) {
	testenv.Slow(t)
	a, b := seededPair(t, 1)
	must(t, a.host.Recover(a.group(0).ID(), 1))
	a.closed()
	a.force(rowKey(1), nil) // deleted, and its tombstone collected
	if got := seedAll(t, a, b, oneWay); got.Removed != 1 {
		t.Error(got)
	}
}

// The survivor resyncs from a rebuilt site before, during and after its refill.
func TestHalfRefilledSiteDeletesNothing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a, b := newSite(t, 1, 1), newSite(t, 2, 2)
	merge := func(o *seed.Options) { o.Existing = seed.Merge }
	a.load(0, 100, value)
	b.load(100, 200, value)
	a.closed()
	b.closed()
	seedBothWays(t, a, b, true, merge)
	a = rebuilt(t, 1)
	for p := range b.partitions {
		seedAll(t, a, b, merge)
		o := seedOf(b, a, p)
		merge(&o)
		_, err := seed.Run(t.Context(), o)
		must(t, err)
	}
	seedAll(t, a, b, merge)
	if x, y := a.digest(), b.digest(); x != y || x.Rows != 200 {
		t.Errorf("%v at the rebuilt site, %v at the survivor", x, y)
	}
}

// A rebuilt site is restored from a backup that has a row which was deleted since.
func TestOldBackupBringsNoDeletedRowBack(t *testing.T) {
	testenv.Slow(t)
	a, b := seededPair(t, 1)
	old, _ := a.stored(rowKey(7))
	b.force(rowKey(7), nil) // its tombstone was collected
	a = rebuilt(t, 1)
	a.force(rowKey(7), &old)
	seedBothWays(t, a, b, true, func(o *seed.Options) { o.Existing = seed.Merge })
	if x, y := a.digest(), b.digest(); x != y || x.Rows != 99 {
		t.Errorf("%v at the restored site, %v at the survivor", x, y)
	}
}

// Rows of a third cluster that were left to a seed never arrive if that seed's source is lost. Their
// absence must not delete them at the cluster that wrote them.
func TestRowsLeftToTheSeedOfALostTable(t *testing.T) {
	for name, lostTable := range map[string]int32{"another id": 9, "the same id": 10} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, c := newSite(t, 2, 1), newSite(t, 3, 1)
			b.closed()
			c.closed()
			seedAll(t, c, b, nil)
			seedAll(t, b, c, nil)
			must(t, b.client.Seed(t.Context(), export.Partition{Table: b.table}, &stream.Seeding{
				Source: stream.PartitionOf{Cluster: 1, Table: lostTable}, Partitions: 1, Begun: 1, Lineage: stream.Lineage{Incarnation: "lost"},
				Vector: []stream.Origin{{Cluster: c.cluster, Closed: hlc.Of(time.Now().Add(time.Hour))}},
			}))
			stop := link(t, c, b)
			c.load(0, 10, value)
			settle(t, c, b)
			stop()
			successor := rebuilt(t, 1)
			for range 2 { // the second seed must remember it too
				seedAll(t, successor, b, func(o *seed.Options) { o.Existing = seed.Merge })
			}
			if got := seedAll(t, b, c, nil); b.digest().Rows != 0 || got.Removed != 0 {
				t.Fatalf("%d rows were not left to the seed, and %d were removed at their origin", b.digest().Rows, got.Removed)
			}
			seedAll(t, c, b, nil)
			if b.digest() != c.digest() {
				t.Errorf("a resync from their origin brought %d of 10 rows", b.digest().Rows)
			}
		})
	}
}
