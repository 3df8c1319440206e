package checkpoint_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
)

// leaders stand for 10 ms, or time out while broken says so.
type leaders struct {
	mu     sync.Mutex // guards what follows
	broken bool
	holds  []time.Duration
	cuts   map[int32][]time.Time // that counted, by table
}

func (l *leaders) Clock(context.Context, []keys.PartitionID) (hlc.Timestamp, error) {
	return hlc.Of(time.Now()), nil
}

func (l *leaders) Barrier(ctx context.Context, partitions []keys.PartitionID, b checkpoint.Barrier) ([]checkpoint.Place, error) {
	l.mu.Lock()
	broken := l.broken
	l.holds = append(l.holds, b.Hold)
	l.mu.Unlock()
	if broken {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if b.Checkpoint {
		return nil, errors.New("nobody wants a checkpoint")
	}
	time.Sleep(10 * time.Millisecond)
	return make([]checkpoint.Place, len(partitions)), nil
}

func (l *leaders) Confirm(context.Context, []keys.PartitionID, string) error { return nil }

func (l *leaders) Release(_ context.Context, partitions []keys.PartitionID, _ string, counted bool) (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if counted {
		table := partitions[0].Table
		l.cuts[table] = append(l.cuts[table], time.Now())
	}
	return 10 * time.Millisecond, nil
}

func (l *leaders) counted(table int32) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.cuts[table])
}

// asked returns for how long leaders were to stand since it was called last, each time.
func (l *leaders) asked() []time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	holds := l.holds
	l.holds = nil
	return holds
}

func (l *leaders) set(broken bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.broken = broken
}

// Tables are cut as often as they want it, and as long. While cuts fail writers stand for no larger part of the time than before.
func TestRegularCuts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &leaders{cuts: map[int32][]time.Time{}}
		tables := []checkpoint.Table{{ID: 1, Partitions: 4, Every: 5 * time.Second}, {ID: 2, Partitions: 2, Every: time.Second}}
		var mu sync.Mutex // guards tables
		r := checkpoint.NewRegular(checkpoint.RegularOptions{Leaders: l, Tables: func() []checkpoint.Table {
			mu.Lock()
			defer mu.Unlock()
			return tables
		}})
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { _ = r.Run(ctx) })
		time.Sleep(time.Minute)
		if a, b := l.counted(1), l.counted(2); a < 11 || a > 13 || b < 54 || b > 61 {
			t.Errorf("%d and %d cuts in a minute, want 12 and 60", a, b)
		}
		for _, s := range r.Status() {
			if s.Counted != l.counted(s.Table) || s.Failed != 0 || s.Paused != time.Duration(s.Counted)*10*time.Millisecond || time.Since(s.Last) > 6*time.Second {
				t.Errorf("%+v", s)
			}
		}
		mu.Lock()
		tables = tables[:1]
		mu.Unlock()
		l.set(true)
		l.asked()
		before := l.counted(1)
		time.Sleep(10 * time.Minute)
		holds, stood := l.asked(), time.Duration(0)
		for _, hold := range holds {
			stood += hold
		}
		if share := stood.Seconds() / (10 * 60); share > 0.06 || len(holds) < 10 {
			t.Errorf("leaders stood for %v in vain, in %d attempts: %.1f %% of the time", stood, len(holds), 100*share)
		}
		l.set(false)
		time.Sleep(2 * time.Minute)
		if got := l.counted(1) - before; got < 15 {
			t.Errorf("%d cuts in the two minutes after, want about 20", got)
		}
		if list := r.Status(); len(list) != 1 || list[0].Failed == 0 {
			t.Errorf("%+v", list)
		}
		stop()
		wg.Wait()
	})
}

// The first attempt after a restart finds no leaders.
func TestFailedCutDoesNotCostALongInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &leaders{broken: true, cuts: map[int32][]time.Time{}}
		r := checkpoint.NewRegular(checkpoint.RegularOptions{Leaders: l, Tables: func() []checkpoint.Table {
			return []checkpoint.Table{{ID: 1, Partitions: 2, Every: time.Hour}}
		}})
		go r.Run(t.Context())
		after := func(d time.Duration, broken bool) checkpoint.RegularStatus {
			l.mu.Lock()
			l.broken = broken
			l.mu.Unlock()
			time.Sleep(d)
			return r.Status()[0]
		}
		after(5*time.Second, true)
		if s := after(15*time.Second, false); s.Failed != 1 || s.Counted != 1 {
			t.Errorf("after one failure: %+v", s)
		}
		if s := after(2*time.Hour, true); s.Failed > 10 {
			t.Errorf("an hour of failures paused the writers %d times", s.Failed)
		}
	})
}
