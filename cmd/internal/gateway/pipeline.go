package gateway

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/client"
)

// maxStageBytes of commands end a stage.
const maxStageBytes = 1 << 20

// call is one execution of a command.
type call struct {
	reply
	session *session
	command *command
	args    [][]byte      // without the command's name
	table   *client.Table // nil for a command that does not reach the cluster
}

// key is the first argument, which the stage is ordered by.
func (c *call) key() []byte { return c.args[0] }

// submit adds a request to the stage if it can join it, and otherwise runs it after the stage.
func (s *session) submit(ctx context.Context, r request) {
	s.gateway.commands.Add(1)
	c, err := s.prepare(r)
	if err == nil && c.command.hasOneKey(c.args) {
		s.stage, s.stageBytes = append(s.stage, c), s.stageBytes+r.bytes
		if len(s.stage) >= s.gateway.opts.Pipeline || s.stageBytes >= maxStageBytes {
			s.runStage(ctx)
		}
		return
	}
	s.runStage(ctx)
	switch {
	case s.ended:
	case err != nil:
		s.send(c.finish(err))
	case c.command.scope == connection:
		s.send(c.finish(c.command.run(ctx, &c)))
	default:
		s.stage = append(s.stage, c)
		s.runStage(ctx)
	}
}

// runStage runs the waiting calls and writes their replies (R1).
func (s *session) runStage(ctx context.Context) {
	if len(s.stage) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.gateway.opts.Cluster.Timeout)
	defer cancel()
	table, err := s.cluster.Table(ctx, s.gateway.opts.Table)
	inKeyOrder(len(s.stage), len(s.stage), func(i int) []byte { return s.stage[i].key() }, func(i int) {
		c := &s.stage[i]
		if c.table = table; err != nil {
			c.finish(err)
			return
		}
		if c.command.writes {
			s.gateway.pauses.wait(ctx, c.key())
		}
		c.finish(c.command.run(ctx, c))
	})
	for i := range s.stage {
		s.send(s.stage[i].buf)
	}
	s.flush()
	clear(s.stage)
	s.stage, s.stageBytes = s.stage[:0], 0
}

// finish returns the call's reply, which err replaces if it is not nil.
func (c *call) finish(err error) []byte {
	if err != nil {
		c.buf = nil
		c.error(errorText(err))
	}
	return c.buf
}

// inKeyOrder calls do for the items 0 to n-1 on up to parallel goroutines, and returns when all calls
// have. Items with equal keys run one after the other, in order.
func inKeyOrder(n, parallel int, key func(i int) []byte, do func(i int)) {
	if n == 1 {
		do(0)
		return
	}
	var heads []int        // the first item of each key
	next := make([]int, n) // the next item with the same key, or 0
	last := make(map[string]int, n)
	for i := range n {
		if previous, seen := last[string(key(i))]; seen {
			next[previous] = i
		} else {
			heads = append(heads, i)
		}
		last[string(key(i))] = i
	}
	var taken atomic.Int64
	var workers sync.WaitGroup
	for range min(parallel, len(heads)) {
		workers.Go(func() {
			for h := taken.Add(1); h <= int64(len(heads)); h = taken.Add(1) {
				for i, more := heads[h-1], true; more; i, more = next[i], next[i] != 0 {
					do(i)
				}
			}
		})
	}
	workers.Wait()
}
