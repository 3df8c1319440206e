package node

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

// stuck is a task that runs until its channel is closed.
type stuck struct {
	id              int32
	end             chan struct{}
	started, failed *atomic.Int32
}

func newStuck(table int32) stuck {
	return stuck{table, make(chan struct{}), new(atomic.Int32), new(atomic.Int32)}
}

func (s stuck) table() int32        { return s.id }
func (s stuck) proceed()            {}
func (s stuck) run(context.Context) { s.started.Add(1); <-s.end }
func (s stuck) fail(wire.ErrorCode) { s.failed.Add(1) }

func TestFloodingTablesLeaveRoomForAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers, bound = 8, 64
		p, d := newPool(workers, bound, time.Hour), newDelays(time.Now, bound)
		go p.run(t.Context())
		for table := range int32(10) {
			s := newStuck(table)
			defer close(s.end)
			for range 2 * bound {
				p.submit(s)
				d.add(s, time.Hour, "")
				synctest.Wait()
			}
			if n := s.started.Load(); n == 0 || n > workers || s.failed.Load() == 0 {
				t.Errorf("table %d runs %d tasks, and %d were refused", table, n, s.failed.Load())
			}
			if d.byTable[table] == 0 {
				t.Errorf("no request of table %d may be delayed", table)
			}
		}
		if p.Len() > 2*bound || d.Len() > 2*bound {
			t.Errorf("%d queued and %d delayed, with a bound of %d", p.Len(), d.Len(), bound)
		}
	})
}

func TestNeighboursAreNoticed(t *testing.T) {
	var n neighbours
	now := time.Unix(1e9, 0)
	if n.note(1, now); n.present(now) {
		t.Error("a single table has a neighbour")
	}
	if n.note(2, now); !n.present(now) {
		t.Error("the second table is not noticed")
	}
	now = now.Add(neighbourFor)
	if n.note(2, now); n.present(now) {
		t.Error("an idle table still counts")
	}
}
