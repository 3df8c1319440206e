package compactjob

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/retry"
)

const (
	callTimeout = 10 * time.Second
	retryPause  = time.Second
)

// task is a stage's work on one partition. For StageCompact it is bound to a node; otherwise it
// follows the leader, and node only groups the tasks.
type task struct {
	partition int32
	node      keys.NodeID
}

// stage works through all partitions, and again if a split has added some meanwhile.
func (r *run) stage(ctx context.Context, stage Stage) error {
	for covered := int32(0); ; {
		t, err := r.table(stage)
		switch {
		case err != nil:
			return err
		case t.Dividing():
			r.h.Retrying(errors.New("a split of the table is running"))
			if err := retry.Sleep(ctx, retryPause); err != nil {
				return err
			}
			continue
		case t.PartitionCount == covered:
			return nil
		}
		if err := r.round(ctx, stage, t); err != nil {
			return err
		}
		covered = t.PartitionCount
	}
}

// round runs a stage's tasks, on all nodes at once and a few at a time on each.
func (r *run) round(ctx context.Context, stage Stage, t *meta.InventoryTable) error {
	byNode, total, unit := r.tasks(stage, t)
	parallel, completed := env.ParseCompaction(t.Envs).Parallel, int64(0)
	r.saved.BeforeBytes, r.saved.AfterBytes = 0, 0
	r.h.Progress(0, total, unit, stage.doing())
	all, ctx := errgroup.WithContext(ctx)
	for _, tasks := range byNode {
		queue := make(chan task, len(tasks))
		for _, k := range tasks {
			queue <- k
		}
		close(queue)
		for range min(parallel, len(tasks)) {
			all.Go(func() error {
				for k := range queue {
					if err := r.finish(ctx, stage, k); err != nil {
						return err
					}
					r.mu.Lock()
					completed++
					why := stage.doing()
					if stage == StageCompact && completed == total {
						why = r.summary() // the job's last progress is its result
					}
					r.h.Progress(completed, total, unit, why)
					r.mu.Unlock()
				}
				return nil
			})
		}
	}
	return all.Wait()
}

func (r *run) tasks(stage Stage, t *meta.InventoryTable) (byNode map[keys.NodeID][]task, total int64, unit string) {
	byNode, unit = map[keys.NodeID][]task{}, "replicas"
	for i, nodes := range t.Voters {
		if stage != StageCompact {
			nodes, unit = []keys.NodeID{r.leader(int32(i))}, "partitions"
		}
		for _, n := range nodes {
			byNode[n] = append(byNode[n], task{partition: int32(i), node: n})
			total++
		}
	}
	return byNode, total, unit
}

// leader is 0 while it is unknown.
func (r *run) leader(partition int32) keys.NodeID {
	if leaders, err := r.Leaders(r.id); err == nil && int(partition) < len(leaders) {
		return leaders[partition]
	}
	return 0
}

// finish repeats a task's request until it is done. It outlasts elections and restarts.
func (r *run) finish(ctx context.Context, stage Stage, k task) error {
	q := &Request{
		Job: r.h.ID(), Stage: stage, Partition: keys.PartitionID{Table: r.id, Index: k.partition},
		TTLSeconds: r.spec.ApplyTTLSeconds,
	}
	for {
		t, err := r.table(stage)
		if err != nil {
			return err
		}
		if stage != StageCompact {
			k.node = r.leader(k.partition)
		} else if !slices.Contains(t.Voters[k.partition], k.node) {
			return nil // the replica has moved
		}
		resp, err := r.call(ctx, k.node, q)
		if refused := (*transport.CallError)(nil); errors.As(err, &refused) && refused.Status == http.StatusNotFound {
			return fmt.Errorf("node %d does not support manual compaction: upgrade it first", k.node)
		}
		r.h.Retrying(err)
		if err != nil {
			r.mu.Lock()
			r.saved.Inexact = r.saved.Inexact || stage != StageCompact
			r.mu.Unlock()
			if err := retry.Sleep(ctx, retryPause); err != nil {
				return err
			}
			continue
		}
		r.count(stage, resp)
		if q.From = resp.Next; resp.Done {
			return nil
		}
	}
}

func (r *run) call(ctx context.Context, node keys.NodeID, q *Request) (*Response, error) {
	if node == 0 {
		return nil, fmt.Errorf("partition %s has no leader", q.Partition)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := r.Call(ctx, node, q)
	if err != nil {
		return nil, fmt.Errorf("partition %s on node %d: %w", q.Partition, node, err)
	}
	return resp, nil
}

func (r *run) count(stage Stage, resp *Response) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if stage == StageTTL {
		r.saved.Rewritten += int64(resp.Rows)
	} else {
		r.saved.Removed += int64(resp.Rows)
	}
	r.saved.BeforeBytes += resp.BeforeBytes
	r.saved.AfterBytes += resp.AfterBytes
}
