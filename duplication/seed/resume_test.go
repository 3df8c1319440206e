package seed

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// syncedLink is the topic and the target of one partition, whose syncs succeed at once.
type syncedLink struct {
	applier.Target // is sent no rows

	fetch time.Duration // how long each takes
	gaps  uint64        // how many syncs a gap follows
	syncs atomic.Uint64
}

var syncedSource = stream.Source{Cluster: 2, Table: 1, Partitions: 1}

func (l *syncedLink) at(ahead uint64) stream.Position {
	return stream.Position{Generation: 1, Epoch: 1, Index: 10*l.syncs.Load() + ahead}
}

func (l *syncedLink) Positions(context.Context, stream.PartitionOf, []int32) (map[int32]stream.Stored, error) {
	return map[int32]stream.Stored{0: {Position: l.at(0), Seeding: l.syncs.Load() == 0}}, nil
}

func (l *syncedLink) Next(ctx context.Context) ([]stream.Record, error) {
	if err := retry.Sleep(ctx, l.fetch); err != nil || l.syncs.Load() > l.gaps {
		return nil, err
	}
	return []stream.Record{{Header: stream.Header{Source: syncedSource, Position: l.at(2), Prev: l.at(1)}}}, nil
}

func (*syncedLink) Offset() int64                       { return 0 }
func (*syncedLink) Commit(context.Context, int64) error { return nil }

// run returns the partition's report after its applier and scheduler have run for d.
func (l *syncedLink) run(ctx context.Context, d time.Duration) metaapi.LinkReport {
	m := applier.NewManager(applier.ManagerOptions{
		Jobs: func() []applier.Job {
			return []applier.Job{{Source: syncedSource.Of(), Shape: position.Shape{Sources: 1, Targets: 1}}}
		},
		Start: func(applier.Job) (applier.Options, func(), error) {
			return applier.Options{Target: l, Open: func(stream.Position) (applier.Source, error) { return l, nil }}, nil, nil
		},
	})
	s := &Scheduler{Appliers: m, Logger: slog.New(slog.DiscardHandler)}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() { _ = m.Run(ctx) })
	running.Go(func() {
		s.schedule(ctx, func(context.Context, *task, *applier.JobStatus) (Result, error) {
			l.syncs.Add(1)
			return Result{}, nil
		})
	})
	time.Sleep(d)
	r := m.Reports()[0]
	s.Report(&r)
	return r
}

func TestWhatFollowsASync(t *testing.T) {
	const quick, slow = 10 * time.Millisecond, time.Minute
	for _, c := range []struct {
		name              string
		fetch, after      time.Duration
		gaps, least, most uint64
		state             string
	}{
		{"a gap is resynced promptly", quick, 5 * time.Second, 2, 3, 3, metaapi.LinkRunning},
		{"endless gaps back off", quick, 10 * resumeWithin, 1000, 10, 20, stateSyncing},
		{"a slow topic repeats no initial sync", slow, slow - time.Second, 0, 1, 1, stateSyncing},
		{"a slow topic repeats no resync", slow, 2*slow - time.Second, 1, 2, 2, stateSyncing},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &syncedLink{fetch: c.fetch, gaps: c.gaps}
				r := l.run(t.Context(), c.after+scheduleEvery/2)
				if n := l.syncs.Load(); n < c.least || n > c.most || r.State != c.state {
					t.Errorf("%s (%s) after %d syncs, want %s after %d to %d", r.State, r.Why, n, c.state, c.least, c.most)
				}
			})
		})
	}
}
