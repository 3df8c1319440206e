package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
)

// Origin is what a target holds of one partition of a lost source. The name is unrelated to the origin of a row.
type Origin struct {
	Partition int32           `json:"partition"`
	Position  stream.Position `json:"-"`
	Index     uint64          `json:"index,omitempty"` // of the source's log, up to which everything is applied; 0 once its stream is ended
	// Seeding says that a resync was running. Some rows are newer than Closed, and some deleted ones may remain.
	Seeding bool `json:"seeding,omitempty"`
	// Loading says that the rows of a bulk load are missing. Index is 0 then, because its position is not known.
	Loading bool `json:"loading,omitempty"`
	// Closed is the source's timestamp up to which every partition of the target has its clients' writes.
	Closed hlc.Timestamp `json:"closed"`
}

// ErrIncomplete is wrapped if the target never got all rows that the source had when the link began.
var ErrIncomplete = errors.New("the target's initial sync never finished")

// Table is a table of a lost cluster.
type Table struct {
	Cluster        uint8
	ID, Partitions int32 // Partitions as the link has it: the table may have split since
	// Seed is the id of the newest sync that the target's control plane has requested; see metaapi.Inbound.
	Seed int64
}

func (t *Table) partition(p int32) stream.PartitionOf {
	return stream.PartitionOf{Cluster: t.Cluster, Table: t.ID, Partition: p}
}

// Held returns, for each partition of the lost table, the position up to which all partitions of the target have its
// writes. The error wraps ErrIncomplete if an initial sync has not ended.
func (t *Table) Held(target []export.Header) ([]Origin, error) {
	byPartition := map[int32]Origin{}
	for q := range target {
		h := &target[q]
		for _, p := range t.partitionsFeeding(h, int32(q), int32(len(target))) {
			received, syncRecord := h.Received(t.partition(p)), h.SeedOf(t.partition(p))
			hasPosition := received.Source.Cluster != 0 // Received returns the zero value otherwise
			syncing := syncRecord != nil && !syncRecord.Done
			if !hasPosition || syncing && syncRecord.First {
				return nil, fmt.Errorf("%w: partition %d lacks rows of partition %d of cluster %d. Wait for that cluster to return. "+
					"To use the rows that have arrived, back the table up, and restore it under another name", ErrIncomplete, q, p, t.Cluster)
			}
			held, known := byPartition[p]
			if !known {
				held = Origin{Partition: p, Position: received.Position, Closed: received.Closed}
			}
			if received.Position.Compare(held.Position) < 0 {
				held.Position = received.Position
			}
			held.Closed = min(held.Closed, received.Closed)
			held.Seeding = held.Seeding || syncing
			held.Loading = held.Loading || received.Loading
			held.Index = 0
			if !held.Position.Ended() && !held.Loading {
				held.Index = held.Position.Index
			}
			byPartition[p] = held
		}
	}
	return slices.SortedFunc(maps.Values(byPartition), func(a, b Origin) int { return cmp.Compare(a.Partition, b.Partition) }), nil
}

// partitionsFeeding returns the partitions of source table t whose streams bring rows to target partition index of
// count, which has header h. The result follows those splits of t that the target partition has applied.
func (t *Table) partitionsFeeding(h *export.Header, index, count int32) []int32 {
	return position.Shape{Sources: t.Partitions, Targets: count}.Covering(index, func(p int32) int32 {
		return h.Received(t.partition(p)).Partitions
	})
}

// quietPeriod is for how long nothing may have arrived for Settle to end, and settlePoll the pause between two polls.
const (
	quietPeriod = 1500 * time.Millisecond
	settlePoll  = 100 * time.Millisecond
)

// Settle waits until nothing more of a lost source arrives, for limit at most, and returns what the
// target holds then.
func Settle(ctx context.Context, limit time.Duration, held func(context.Context) ([]Origin, error)) ([]Origin, error) {
	return new(Job).settle(ctx, limit, held)
}

// settle is Settle with the job's clock.
func (j *Job) settle(ctx context.Context, limit time.Duration, readHeld func(context.Context) ([]Origin, error)) (last []Origin, err error) {
	began, changed := j.now(), j.now()
	err = j.poll(ctx, settlePoll, func() (bool, error) {
		current, err := readHeld(ctx)
		if !slices.Equal(current, last) {
			last, changed = current, j.now()
		}
		return j.since(changed) >= quietPeriod || j.since(began) >= limit, err
	})
	return last, err
}

// Ender makes a partition apply nothing more of a stream; a *export.Client is one.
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

// end is End. Without parallel it tells one partition after the other, as a simulation needs.
func (t *Table) end(ctx context.Context, e Ender, targetTable, targetPartitions int32, parallel bool) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(endsAtOnce)
	for p := range t.Partitions {
		for _, holder := range (position.Shape{Sources: t.Partitions, Targets: targetPartitions}).Holders(p) {
			query := export.EndQuery{
				Partition: export.Partition{Table: targetTable, Partition: holder, Count: targetPartitions}, Source: t.partition(p), Seed: t.Seed, Sources: t.Partitions,
			}
			if parallel {
				g.Go(func() error { return e.End(ctx, query) })
			} else if err := e.End(ctx, query); err != nil {
				return errors.Join(err, g.Wait())
			}
		}
	}
	return g.Wait()
}
