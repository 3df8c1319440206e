package handover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
)

// Origin is what a target holds of one partition of a lost source.
type Origin struct {
	Partition int32           `json:"partition"`
	Position  stream.Position `json:"-"`
	Index     uint64          `json:"index,omitempty"` // of the source's log, up to which everything is here; 0 once nothing more of it is taken
	// Seeding: it was being seeded anew. Some rows are newer than Closed says, and some that were deleted may be there.
	Seeding bool `json:"seeding,omitempty"`
	// Closed is the source's clock up to which everything that its clients wrote is here, in every partition of the target.
	Closed hlc.Timestamp `json:"closed"`
}

// ErrIncomplete: the target never got all rows that the source had when the link began.
var ErrIncomplete = errors.New("the target's initial sync never finished")

// Table is a table of a lost cluster.
type Table struct {
	Cluster        uint8
	ID, Partitions int32
	// Seed is the number of the newest seed of it that the target's control plane has asked for, see metaapi.Inbound.
	Seed int64
}

func (t *Table) partition(p int32) stream.PartitionOf {
	return stream.PartitionOf{Cluster: t.Cluster, Table: t.ID, Partition: p}
}

// Held is what the target holds of a lost table, by its partitions. An error wraps ErrIncomplete where a seed has not ended.
func (t *Table) Held(target []export.Header) ([]Origin, error) {
	out := make([]Origin, 0, t.Partitions)
	for p := range t.Partitions {
		o := Origin{Partition: p, Closed: hlc.MaxTimestamp}
		of := t.partition(p)
		for i, q := range (position.Shape{Sources: t.Partitions, Targets: int32(len(target))}).Holders(p) {
			h := &target[q]
			in := slices.IndexFunc(h.Inbound, func(in export.Inbound) bool { return in.Source == of })
			seed := slices.IndexFunc(h.Seeds, func(s stream.Seeding) bool { return s.Source == of && !s.Done })
			if in < 0 || seed >= 0 && h.Seeds[seed].First {
				return nil, fmt.Errorf("%w: partition %d lacks rows of partition %d of cluster %d", ErrIncomplete, q, p, t.Cluster)
			}
			o.Seeding = o.Seeding || seed >= 0
			if at := h.Inbound[in].Position; i == 0 || at.Compare(o.Position) < 0 {
				o.Position = at
			}
			o.Closed = min(o.Closed, h.Inbound[in].Closed)
		}
		if !o.Position.Ended() {
			o.Index = o.Position.Index
		}
		out = append(out, o)
	}
	return out, nil
}

// settled is for how long nothing may have arrived for Settle to end, and settlePoll the pause between two looks.
const (
	settled    = 1500 * time.Millisecond
	settlePoll = 100 * time.Millisecond
)

// Settle waits until nothing more of a lost source arrives, for limit at most, and returns what the
// target holds then.
func Settle(ctx context.Context, limit time.Duration, held func(context.Context) ([]Origin, error)) ([]Origin, error) {
	return new(Job).settle(ctx, limit, held)
}

func (j *Job) settle(ctx context.Context, limit time.Duration, held func(context.Context) ([]Origin, error)) (last []Origin, err error) {
	began, changed := j.now(), j.now()
	err = j.until(ctx, settlePoll, func() (bool, error) {
		now, err := held(ctx)
		if !slices.Equal(now, last) {
			last, changed = now, j.now()
		}
		return j.since(changed) >= settled || j.since(began) >= limit, err
	})
	return last, err
}

// Ender has a partition take nothing more of a stream; a *export.Client is one.
type Ender interface {
	End(ctx context.Context, q export.EndQuery) error
}

// endsAtOnce bounds the partitions that are told at the same time.
const endsAtOnce = 16

// End makes every partition of a target table log that it applies nothing more of the lost table,
// however late it arrives, including from a sync that was requested earlier.
func (t *Table) End(ctx context.Context, e Ender, target, partitions int32) error {
	return t.end(ctx, e, target, partitions, true)
}

func (t *Table) end(ctx context.Context, e Ender, target, partitions int32, parallel bool) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(endsAtOnce)
	for p := range t.Partitions {
		for _, q := range (position.Shape{Sources: t.Partitions, Targets: partitions}).Holders(p) {
			query := export.EndQuery{Partition: export.Partition{Table: target, Partition: q}, Source: t.partition(p), Seed: t.Seed}
			if parallel {
				g.Go(func() error { return e.End(ctx, query) })
			} else if err := e.End(ctx, query); err != nil {
				return errors.Join(err, g.Wait())
			}
		}
	}
	return g.Wait()
}
