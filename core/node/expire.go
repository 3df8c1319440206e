package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
)

// Chunk is the result of a short piece of work on the rows of a partition.
type Chunk struct {
	Rows int    `json:"rows"`           // that were changed
	Next []byte `json:"next,omitempty"` // the key to continue from, nil at the end
}

// SweepFrom removes the next expired rows and tombstones from a partition that this node leads, by
// the same rules as the automatic sweep.
func (n *Node) SweepFrom(ctx context.Context, id keys.PartitionID, from []byte) (Chunk, error) {
	g := n.opts.Host.Find(id)
	if g == nil {
		return Chunk{}, fmt.Errorf("this node has no replica of partition %s", id)
	}
	if n.sweepHeld(id) {
		return Chunk{}, errors.New("expired rows are retained while a resync, verification or restore runs")
	}
	before := sweepBefore(n.opts.Clock())
	rows, next, err := pickRows(g, from, sweepChunkRows, g.Sweepable(before))
	if err != nil || len(rows) == 0 {
		return Chunk{Next: next}, err
	}
	select {
	case err = <-n.sweeper.propose(g, rows, before):
	case <-ctx.Done():
		err = ctx.Err()
	}
	return Chunk{Rows: len(rows), Next: next}, err
}

func pickRows(g Group, from []byte, most int, pick func(mutation.Value) bool) (rows []engine.SweepRow, next []byte, err error) {
	err = g.TryRead(func(v replica.View) (err error) {
		rows, next, err = v.Engine().Sweep(from, most, sweepChunkTouched, pick)
		return err
	})
	return rows, next, err
}

// ttlChunkRows is how many rows ApplyTTLFrom has in flight.
const ttlChunkRows = 256

// ApplyTTLFrom gives the next rows without an expiry a TTL, in a partition that this node leads. Each
// is an ordinary write of the row's current value, so links and archives carry it. The TTL must be
// the table's default_ttl. Repeating a call is harmless.
func (n *Node) ApplyTTLFrom(ctx context.Context, id keys.PartitionID, from []byte, seconds uint32) (Chunk, error) {
	g, p := n.opts.Host.Find(id), n.handler.partitions.get(id)
	if g == nil || p == nil {
		return Chunk{}, fmt.Errorf("this node has no replica of partition %s", id)
	}
	switch policy := p.policy.Load(); {
	case seconds == 0 || policy.env.DefaultTTLSeconds != seconds:
		return Chunk{}, fmt.Errorf("default_ttl=%d has not reached this node yet, where it is still %d", seconds, policy.env.DefaultTTLSeconds)
	case policy.table.ReadOnly != "" || policy.over(n.opts.Clock()):
		return Chunk{}, replica.ErrReadOnly
	}
	rows, next, err := pickRows(g, from, ttlChunkRows, livesForever)
	if err != nil {
		return Chunk{}, err
	}
	type outcome struct {
		changed bool
		err     error
	}
	outcomes := make(chan outcome, len(rows))
	for _, row := range rows {
		hashKey, _, _ := keys.Split(row.Key) // the engine stores no other keys
		changed := false
		g.Propose(&replica.Write{
			RouteKey:     hashKey,
			YieldToLoads: true,
			Evaluate: func(r replica.Reader, now replica.Now) ([]mutation.Mutation, error) {
				v, found, err := r.Get(row.Key)
				if changed = err == nil && found && livesForever(v); !changed {
					return nil, err
				}
				return []mutation.Mutation{{Op: mutation.OpPut, Key: row.Key, Value: v.Data, ExpireTS: now.Seconds + seconds}}, nil
			},
			Done: func(r replica.Result) { outcomes <- outcome{changed, r.Err} },
		})
	}
	chunk := Chunk{Next: next}
	for range rows {
		select {
		case o := <-outcomes:
			if o.err != nil {
				return Chunk{}, o.err
			}
			if o.changed {
				chunk.Rows++
			}
		case <-ctx.Done():
			return Chunk{}, ctx.Err()
		}
	}
	return chunk, nil
}

func livesForever(v mutation.Value) bool { return v.ExpireTS == 0 && !v.Timetag.Deleted() }
