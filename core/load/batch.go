package load

import (
	"context"
	"encoding/json"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/rules/batching"
)

type batch = batching.Batch

// batches plans the work for a table of count partitions.
func (d *Driver) batches(ctx context.Context, count int32) (all []batch, _ error) {
	groups := keys.CommonCount(count, d.SourcePartitions)
	if groups == count {
		for p := range count {
			all = append(all, batch{First: p})
		}
		return all, nil
	}
	members := make([][]keys.NodeID, count)
	err := d.each(ctx, callsAtOnce, func(ctx context.Context, p keys.PartitionID) error {
		reply, _, err := d.atLeader(ctx, p, Query{Step: Look})
		if err == nil {
			members[p.Index] = reply.Members
		}
		return err
	})
	return batching.Plan(members, groups), err
}

// stagesAtOnce bounds the partitions of a batch whose copies are awaited at a time.
const stagesAtOnce = 8

// stageBatch gets the files of a batch to the members of its partitions. A sibling that the first pass has left out,
// for whatever reason, gets a pass of its own.
func (d *Driver) stageBatch(ctx context.Context, b batch, kind string, spec json.RawMessage, sum *sums) error {
	began := time.Now()
	if len(b.Siblings) > 0 {
		d.awaitStarts(ctx, &b)
		if _, err := d.make(ctx, &b, kind, spec, false, sum); err != nil {
			return err
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(stagesAtOnce)
	for _, p := range append([]int32{b.First}, b.Siblings...) {
		g.Go(func() error {
			_, err := d.stage(ctx, batch{Node: b.Node, First: p}, began, kind, spec, sum)
			if err == nil {
				sum.staged(p)
			}
			return err
		})
	}
	return g.Wait()
}

// awaitStarts gives the replicas on the batch's node some time to hear of the load. The pass leaves out the others.
func (d *Driver) awaitStarts(ctx context.Context, b *batch) {
	ctx, cancel := context.WithTimeout(ctx, d.patience())
	defer cancel()
	for _, index := range append([]int32{b.First}, b.Siblings...) {
		q := &Query{Step: Look, Partition: keys.PartitionID{Table: d.Table, Index: index}, Load: State{ID: d.Load}}
		for reply, _ := d.ask(ctx, b.Node, q); reply.state().ID == ""; reply, _ = d.ask(ctx, b.Node, q) {
			if retry.Sleep(ctx, d.pause()) != nil {
				return
			}
		}
	}
}
