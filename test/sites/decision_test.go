package sites

import (
	"context"
	"testing"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func decidedFor(history *admin.SourceHistory, decision func(*seed.Options)) func(*seed.Options) {
	return func(o *seed.Options) {
		decision(o)
		o.DecidedFor = func(context.Context) (*admin.SourceHistory, error) { return history, nil }
	}
}

// history is that of a site of one partition.
func (s *site) history() *admin.SourceHistory { return seed.HistoryOf([]export.Header{*s.head()}) }

func replacing(o *seed.Options) { o.OneWay, o.Existing = true, seed.Replace }

// A decision holds for the history that was shown, also in a partition whose seed has not begun.
func TestDecisionHoldsForOneHistory(t *testing.T) {
	for name, decision := range map[string]func(*seed.Options){"discard": resolved(metaapi.ResolveDiscard), "replace": replacing} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newSite(t, 1, 1), newSite(t, 2, 1)
			b.load(0, 100, value)
			a.load(0, 90, value)
			a.closed()
			shown := a.history()
			wantDiverged(t, rebuilt(t, 1), b, decidedFor(shown, decision))
			wantDiverged(t, a, b, decidedFor(&admin.SourceHistory{Incarnation: admin.Unconfirmed}, decision))
			for _, rollBack := range []func(*admin.PartitionHistory){
				func(was *admin.PartitionHistory) { was.Index += 1000 },
				func(was *admin.PartitionHistory) { was.Timestamp += 3600e6 },
				func(was *admin.PartitionHistory) { was.Timeline = stream.NewTimelines(stream.Timeline{ID: 7, From: 1}) },
			} {
				lost := a.history()
				rollBack(&lost.Partitions[0])
				wantDiverged(t, a, b, decidedFor(lost, decision))
			}

			a.load(200, 205, value) // the same history goes on
			a.closed()
			seedAll(t, a, b, decidedFor(shown, decision))
			if a.digest() != b.digest() {
				t.Errorf("the source has %v, and the target %v", a.digest(), b.digest())
			}
		})
	}
}

// Another partition's seed may bind the decision after this one has read the source's header.
func TestDecisionMayBeBoundDuringASeed(t *testing.T) {
	t.Parallel()
	a, b := newSite(t, 1, 1), newSite(t, 2, 1)
	b.load(0, 100, value)
	a.load(0, 90, value)
	a.closed()
	seedAll(t, a, b, func(o *seed.Options) {
		replacing(o)
		o.DecidedFor = func(context.Context) (*admin.SourceHistory, error) {
			a.load(0, 1, value)
			return a.history(), nil
		}
	})
	if b.digest().Rows != 90 {
		t.Errorf("the target has %v", b.digest())
	}
}

// Without a stored history, a discard that has begun does not continue with another source.
func TestBegunDiscardStopsAtTheNextLoss(t *testing.T) {
	testenv.Slow(t)
	_, b := seededPair(t, 1)
	second := rebuilt(t, 1)
	second.load(0, 90, value)
	second.closed()
	seedAll(t, second, b, resolved(metaapi.ResolveDiscard))
	b.rewriteSeed(func(s *stream.Seeding) { s.Done, s.Resolved = false, 0 })
	wantDiverged(t, rebuilt(t, 1), b, resolved(metaapi.ResolveDiscard))
}

// The cluster that took over is lost during the failback, so the returned one has the last copy.
func TestFailbackKeepsTheLastCopy(t *testing.T) {
	t.Parallel()
	returned := newSite(t, 2, 1)
	returned.load(0, 100, value)
	must(t, (&turnSide{site: returned, turn: metaapi.TurnGone}).tell(t.Context()))
	before, serving := returned.digest(), rebuilt(t, 1)
	failback := func(o *seed.Options) { o.Existing, o.Yield = seed.Merge, 1 }
	wantDiverged(t, serving, returned, failback)
	seedAll(t, serving, returned, func(o *seed.Options) { failback(o); o.Resolution, o.Number = metaapi.ResolveKeep, 1 })
	if returned.digest() != before {
		t.Errorf("after keep it has %v, and had %v", returned.digest(), before)
	}
}
