package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// The sweep keeps pace with writes by hurrying when that pays: when the engine's forecast says that
// a tenth of a partition has expired, or a tenth of the last chunk had. A hurried pass thus reads
// about ten bytes for each that it removes, whatever the size of the table. A partition in which
// nothing expires is read once by each new leader, slowly, to make the forecast.
const (
	sweepHurryShare = 0.1
	sweepHurryBytes = 256 << 10 // less than this waits for a routine pass

	// A partition has one chunk in flight, so a hurried one must hold as many rows as its clients can
	// write in one round of the log.
	sweepHurryRows    = 8 * sweepChunkRows
	sweepHurryTouched = 4 * sweepChunkTouched

	// sweepCostFactor is the cost of a chunk relative to finding it: three replicas read its rows again.
	sweepCostFactor = 4

	// sweepRoutineChunks bounds the bytes of one tick: a chunk has at most 1 MiB.
	sweepRoutineChunks = 8

	sweepAssessEvery = time.Second
	sweepAssessIdle  = 4               // times as long for a partition that was idle
	sweepHurryPause  = 5 * time.Second // between the starts of two hurried passes
	sweepKeptPause   = time.Minute     // after a pass that had to leave much
	sweepMinRest     = 2 * time.Millisecond
	sweepMaxRest     = time.Second
)

func worthHurrying(dead, all int64) bool {
	return dead >= sweepHurryBytes && float64(dead) >= sweepHurryShare*float64(all)
}

// run sweeps until ctx ends. Routine passes read perSecond rows in all.
func (s *sweeper) run(ctx context.Context, perSecond int) error {
	s.selective = true
	routine := time.NewTicker(time.Second * sweepChunkTouched / time.Duration(max(perSecond, 1)))
	defer routine.Stop()
	assess := time.NewTicker(sweepAssessEvery)
	defer assess.Stop()
	var rest time.Duration
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-assess.C:
			s.assess()
			s.survey()
		case <-routine.C:
			s.routine()
		case <-s.settled:
		}
		worked, owed := s.hurry()
		if worked {
			wake.Signal(s.settled) // a chunk that proposed nothing has no outcome to wait for
		}
		rest += owed
		if rest >= sweepMinRest {
			_ = retry.Sleep(ctx, min(rest, sweepMaxRest)) // the select sees the end of ctx
			rest = 0
		}
	}
}

// routine reads the rows of one tick. A chunk of large rows ends early, so it may take several.
func (s *sweeper) routine() {
	s.touched = 0
	for range sweepRoutineChunks {
		if s.step() == 0 || s.touched >= sweepChunkTouched {
			return
		}
	}
}

// assess decides which partitions need a pass, and which a hurried one.
func (s *sweeper) assess() {
	s.hurried = s.hurried[:0]
	s.assessed++
	for id, p := range s.passes {
		if p.idle && !p.hurries() && (s.assessed+int(id.Index))%sweepAssessIdle != 0 {
			continue
		}
		g := s.host.Find(id)
		if g == nil {
			continue
		}
		if sleeper, ok := g.(idler); ok {
			_, p.idle = sleeper.Idle()
		}
		err := g.TryRead(func(v replica.View) error { s.forecast(id, v); return nil })
		if notLeader := (*replica.NotLeaderError)(nil); errors.As(err, &notLeader) {
			*p = pass{idle: p.idle} // another node sweeps, so the forecast here goes stale
		}
		if err == nil && p.hurries() {
			s.hurried = append(s.hurried, id)
		}
	}
}

// forecast updates what a led partition needs.
func (s *sweeper) forecast(id keys.PartitionID, v replica.View) {
	p := s.passes[id]
	eng := v.Engine()
	now := s.clock()
	due, complete := eng.Forecast().Due(sweepBefore(now))
	p.expiring = p.expiring || due > 0
	if !complete && p.surveys() && id != s.surveyed { // a load may have brought the first TTLs
		p.next = nil
	}
	if p.engine != eng || !complete {
		p.engine = eng
		p.wanted = true
		p.after = time.Time{}
		return
	}
	p.wanted = p.wanted || due > 0 || p.last.kept > 0
	size := max(int64(eng.EstimateSize()), p.last.live) // the first is compressed, the second old
	if since := now.Sub(p.began); worthHurrying(due, size) && (since < 0 || since >= sweepHurryPause) {
		p.urgent, p.after = true, time.Time{}
	}
}

func (p *pass) hurries() bool { return p.urgent || p.yield >= sweepHurryShare }

// chunkSize is how many rows the next chunk may remove, and read.
func (p *pass) chunkSize() (rows, touched int) {
	if p.hurries() && p.engine != nil { // only Run hurries
		return sweepHurryRows, sweepHurryTouched
	}
	return sweepChunkRows, sweepChunkTouched
}

// hurry sweeps a chunk of the next hurried partition that is ready for one. The rest that it owes
// limits the sweep to a quarter of a processor, rising to a whole one where most rows have expired.
func (s *sweeper) hurry() (worked bool, rest time.Duration) {
	s.hurried = slices.DeleteFunc(s.hurried, func(id keys.PartitionID) bool {
		return s.passes[id] == nil || !s.passes[id].hurries()
	})
	for i, id := range s.hurried {
		p, began := s.passes[id], s.clock()
		if !s.due(id) || !s.chunkOf(id) {
			continue
		}
		s.hurried = append(slices.Delete(s.hurried, i, i+1), id)
		return true, time.Duration(float64(max(s.clock().Sub(began), 0)) * sweepCostFactor * max(0, 3-6*p.yield))
	}
	return false, 0
}
