package comparejob

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin/comparison"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	planEvery   = time.Minute
	repeatAfter = 10 * time.Minute // for a partition that is still due
	restAfter   = time.Second      // each partition, which paces thousands of empty ones
)

// RunRegularly compares each partition once per interval while this member leads, until ctx ends.
// A node takes part in one comparison at a time. It creates no jobs.
func (c *Comparer) RunRegularly(ctx context.Context, every time.Duration) {
	if every <= 0 {
		return
	}
	var running sync.WaitGroup
	defer running.Wait()
	plan := time.NewTicker(min(max(every, time.Second), planEvery))
	defer plan.Stop()
	var queue []comparison.Partition
	busy, tried := map[keys.NodeID]bool{}, map[keys.PartitionID]time.Time{}
	ended := make(chan comparison.Partition)
	for {
		select {
		case <-ctx.Done():
			return
		case <-plan.C:
			maps.DeleteFunc(tried, func(_ keys.PartitionID, at time.Time) bool { return time.Since(at) >= min(every, repeatAfter) })
			queue = refill(queue, c.Control.DueComparisons(every))
		case p := <-ended:
			tried[p.ID] = time.Now()
			for _, m := range p.Voters {
				delete(busy, m.Node)
			}
		}
		queue = slices.DeleteFunc(queue, func(p comparison.Partition) bool {
			if _, recently := tried[p.ID]; recently {
				return true
			}
			if slices.ContainsFunc(p.Voters, func(m metaapi.Member) bool { return busy[m.Node] }) {
				return false
			}
			for _, m := range p.Voters {
				busy[m.Node] = true
			}
			running.Go(func() {
				if _, err := c.compare(ctx, p.ID, ""); err != nil && !errors.Is(err, context.Canceled) {
					c.Logger.Info("comparison of replicas postponed", "partition", p.ID.String(), "reason", err)
				}
				_ = retry.Sleep(ctx, restAfter)
				select {
				case ended <- p:
				case <-ctx.Done():
				}
			})
			return true
		})
	}
}

// refill orders the due partitions. Those in the queue keep their turn, so that partitions that stay
// due cannot starve them. The others follow, the least recently compared first.
func refill(queue, due []comparison.Partition) []comparison.Partition {
	turn := make(map[keys.PartitionID]int, len(queue))
	for i, p := range queue {
		turn[p.ID] = i - len(queue)
	}
	slices.SortStableFunc(due, func(a, b comparison.Partition) int {
		return cmp.Or(cmp.Compare(turn[a.ID], turn[b.ID]), cmp.Compare(a.Record.EqualUnix, b.Record.EqualUnix))
	})
	return due
}
