package node

import (
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/replica"
)

// slowLogPerSecond bounds the lines of the slow-request log; what it leaves out is counted in the next line.
const slowLogPerSecond = 10

// abnormalBytes is from when on a read is counted as abnormal for its size alone.
const abnormalBytes = 10_000_000

// slowLog names the requests that took long, and the stage that took most of it.
type slowLog struct {
	threshold atomic.Int64 // ns, 0 = none; a table may have its own
	log       *slog.Logger
	limit     *rate.Limiter
	clock     func() time.Time
	skipped   atomic.Int64
}

func newSlowLog(threshold time.Duration, clock func() time.Time, log *slog.Logger) *slowLog {
	s := &slowLog{log: log, limit: rate.NewLimiter(slowLogPerSecond, slowLogPerSecond), clock: clock}
	s.threshold.Store(int64(threshold))
	return s
}

// is says whether a call took long.
func (s *slowLog) is(c *call, took time.Duration) bool {
	threshold := c.policy.env.SlowQuery
	if threshold == 0 {
		threshold = time.Duration(s.threshold.Load())
	}
	return threshold > 0 && took >= threshold
}

// stage is a part of a request's time.
type stage struct {
	name string
	took time.Duration
}

// read looks at a read that was answered: read is when its result was there.
func (s *slowLog) read(c *call, read, now time.Time, bytes int) {
	took := now.Sub(c.arrived)
	if bytes >= abnormalBytes {
		c.p.stats.Abnormal.Add(1)
	} else if s.is(c, took) {
		c.p.stats.Abnormal.Add(1)
		s.line(c, took, bytes, []stage{
			{"queue", c.began.Sub(c.arrived)}, {"read", read.Sub(c.began)}, {"reply", now.Sub(read)},
		})
	}
}

// write looks at a write that was answered: known is when its outcome was. The replica's moments are on a clock of its own, so only their
// distances count.
func (s *slowLog) write(c *call, t replica.Times, evaluated time.Duration, known, now time.Time, bytes int) {
	took := now.Sub(c.arrived)
	if !s.is(c, took) {
		return
	}
	stages := []stage{{"queue", c.began.Sub(c.arrived)}, {"evaluate", evaluated}}
	inReplica := known.Sub(c.began) - evaluated
	if t.Start != 0 && t.Apply != 0 {
		stages = append(stages,
			stage{"propose", time.Duration(t.Queue - t.Start)}, stage{"quorum", time.Duration(t.Commit - t.Queue)}, stage{"apply", time.Duration(t.Apply - t.Commit)})
		inReplica -= time.Duration(t.Apply - t.Start)
	}
	s.line(c, took, bytes, append(stages, stage{"replica", inReplica}, stage{"reply", now.Sub(known)}))
}

// line writes one line, unless there were too many in this second.
func (s *slowLog) line(c *call, took time.Duration, bytes int, stages []stage) {
	if !s.limit.AllowN(s.clock(), 1) {
		s.skipped.Add(1)
		return
	}
	slowest := stages[0]
	args := []any{"table", c.policy.table.Name, "partition", c.p.id.String(), "op", c.op.String(), "took", took, "bytes", bytes, "client", c.conn.RemoteAddr().String()}
	if name := c.conn.Identity().Value().Name; name != "" {
		args = append(args, "identity", name)
	}
	for _, st := range stages {
		if st.took > slowest.took {
			slowest = st
		}
		if st.took > 0 {
			args = append(args, st.name, st.took)
		}
	}
	s.log.Warn("slow request", append(args, "slowest", slowest.name, "skipped", s.skipped.Swap(0))...)
}
