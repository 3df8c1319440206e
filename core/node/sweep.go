package node

import (
	"maps"
	"math"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

const (
	// sweepGraceSeconds is how long a row has been expired before it is removed: more than the clocks of two leaders in a row differ.
	sweepGraceSeconds = 60
	// sweepChunkRows and sweepChunkTouched bound one step: what one entry removes, and how long the engine is read.
	sweepChunkRows    = 512
	sweepChunkTouched = 2048
)

// sweeper removes expired rows and tombstones from the partitions that this node leads. It reads
// each in passes from its first key to its last, a chunk at a time. Routine passes are slow; see
// sweeppace.go for the fast ones, and sweepsurvey.go for the slowest. It is not safe for concurrent use.
type sweeper struct {
	host    Host
	handler *Handler
	clock   func() time.Time
	pause   time.Duration // between two passes over a partition
	held    func(keys.PartitionID) bool

	passes map[keys.PartitionID]*pass
	turn   []keys.PartitionID // partitions whose turn is still to come in this round
	idle   time.Time          // when a whole round found nothing due; zero while there is something

	touched   int                // rows read since routine began
	selective bool               // passes start only where the forecast expects something
	assessed  int                // calls of assess
	hurried   []keys.PartitionID // partitions that are swept without waiting for their turn
	surveyed  keys.PartitionID   // whose survey is being read
	settled   chan struct{}      // of capacity 1: a proposal has ended
}

// sweepIdlePause is how long nothing is looked for after a round that found nothing due.
const sweepIdlePause = time.Second

// pass is how far the sweep of a partition is.
type pass struct {
	from  []byte // where the chunk under way started
	next  []byte // where the next one starts
	after time.Time
	done  chan error // holds the outcome of the chunk that was proposed, nil when there is none

	engine     *engine.Engine // that is led and whose forecast the passes keep up; nil if none
	idle       bool           // its group slept when it was last assessed
	wanted     bool           // there may be something to remove
	expiring   bool           // rows with a TTL, or tombstones, are known to this pass
	urgent     bool           // much has expired: the rest of this pass is hurried
	yield      float64        // share of the last chunk's bytes that was removed
	began      time.Time
	read, last leftBytes // of this pass so far, and of the last complete one
}

// leftBytes counts the bytes of rows that a pass left.
type leftBytes struct {
	live int64
	kept int64 // dead, but other clusters may still need them (S3)
}

// step sweeps one chunk of the next partition that is due, and says how many rows it looked at, at most; 0 when nothing is due.
func (s *sweeper) step() (touched int) {
	whole := len(s.turn) == 0
	if whole {
		if since := s.clock().Sub(s.idle); since >= 0 && since < sweepIdlePause {
			return 0
		}
		s.startRound()
	}
	s.idle = time.Time{}
	for len(s.turn) > 0 {
		id := s.turn[0]
		s.turn = s.turn[1:]
		if s.due(id) && (!s.selective || !s.passes[id].surveys()) && s.chunkOf(id) {
			return sweepChunkTouched
		}
		if p := s.passes[id]; p != nil && p.done != nil { // there is more where that chunk came from
			whole = false
		}
	}
	if whole {
		s.idle = s.clock()
	}
	return 0
}

func (s *sweeper) chunkOf(id keys.PartitionID) bool {
	g := s.host.Find(id)
	return g != nil && s.chunk(g, s.passes[id])
}

// startRound lists the partitions, and forgets those that left.
func (s *sweeper) startRound() {
	for _, g := range s.host.All() {
		id := g.ID().Partition
		if s.passes[id] == nil {
			s.passes[id] = &pass{}
		}
		s.turn = append(s.turn, id)
	}
	if len(s.passes) > len(s.turn) {
		maps.DeleteFunc(s.passes, func(id keys.PartitionID, _ *pass) bool { return s.host.Find(id) == nil })
	}
}

// due says whether a partition may be swept now. One chunk at a time is under way.
func (s *sweeper) due(id keys.PartitionID) bool {
	p := s.passes[id]
	return p != nil && p.settled() && !s.clock().Before(p.after) && (!s.selective || p.wanted || p.next != nil) && !s.held(id)
}

// settled says whether no chunk is under way, and takes note of the outcome of the last one.
func (p *pass) settled() bool {
	select {
	case err := <-p.done:
		p.done = nil
		if err != nil { // what was not removed is found again, if this node still leads
			p.next = p.from
			p.after = time.Time{}
			p.wanted = true
		}
	default:
	}
	return p.done == nil
}

// sweepBefore is the time up to which expired rows are removed, 0 if the clock is not set.
func sweepBefore(now time.Time) uint32 {
	return max(keys.ExpiryNow(now), sweepGraceSeconds) - sweepGraceSeconds
}

// chunk proposes the removal of the next expired rows and tombstones of a pass. It reports whether it
// read any: only a leader with a lease does.
func (s *sweeper) chunk(g Group, p *pass) bool {
	before := sweepBefore(s.clock())
	if before == 0 {
		return false
	}
	var found []engine.SweepRow
	err := g.TryRead(func(v replica.View) error {
		forecast, sweepable := v.Engine().Forecast(), g.Sweepable(before)
		if p.next == nil {
			ever, _ := forecast.Due(math.MaxUint32)
			forecast.Restart()
			p.began = s.clock()
			p.read = leftBytes{}
			p.expiring = ever > 0 || p.last.kept > 0
		}
		most, touched := p.chunkSize()
		var removed, all int64
		rows, next, err := v.Engine().Sweep(p.next, most, touched, func(row mutation.Value) bool {
			n := engine.RowBytes(row)
			all += n
			s.touched++
			p.expiring = p.expiring || row.ExpireTS != 0 || row.Timetag.Deleted()
			switch {
			case sweepable(row):
				removed += n
				return true
			case row.Live(before):
				p.read.live += n
				forecast.Add(row, before)
			default:
				p.read.kept += n
			}
			return false
		})
		if err != nil {
			return err
		}
		p.yield = float64(removed) / float64(max(all, 1))
		p.from, p.next = p.next, next
		if next == nil {
			s.finish(p)
		}
		found = rows
		return nil
	})
	if len(found) > 0 {
		p.done = s.propose(g, found, before)
	}
	return err == nil
}

// finish ends a pass.
func (s *sweeper) finish(p *pass) {
	p.last = p.read
	p.wanted = false
	p.urgent = false
	p.yield = 0
	pause := s.pause
	if worthHurrying(p.last.kept, p.last.live) { // they may become collectable at any time
		pause = min(pause, sweepKeptPause)
	}
	p.after = s.clock().Add(pause)
}

// propose logs the removal of rows. The channel receives the outcome.
func (s *sweeper) propose(g Group, rows []engine.SweepRow, before uint32) chan error {
	done := make(chan error, 1)
	s.handler.Metrics().Replica(g.ID().Partition).Swept.Add(int64(len(rows)))
	g.ProposeSweep(replica.SweepMutations(rows, before), func(err error) {
		done <- err
		wake.Signal(s.settled)
	})
	return done
}
