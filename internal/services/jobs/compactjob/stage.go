package compactjob

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	callTimeout = 10 * time.Second
	retryPause  = time.Second
	saveEvery   = 30 * time.Second
)

var errOldNode = errors.New("does not support manual compaction: upgrade it first")

// task is a stage's work on one partition. For StageCompact it is bound to a node; otherwise
// node is 0, and it follows the leader.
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

// round runs the unfinished tasks of a stage, on all nodes at once and a few at a time on each.
func (r *run) round(ctx context.Context, stage Stage, t *meta.InventoryTable) error {
	if r.saved.Count != t.PartitionCount || r.saved.Finished == nil {
		r.saved.Count, r.saved.Finished = t.PartitionCount, map[keys.NodeID][]int32{}
		r.saved.BeforeBytes, r.saved.AfterBytes = 0, 0
	}
	byNode, parallel := r.tasks(stage, t), env.ParseCompaction(t.Envs).Parallel
	r.show()
	all, running := errgroup.WithContext(ctx)
	for _, tasks := range byNode {
		queue := make(chan task, len(tasks))
		for _, k := range tasks {
			queue <- k
		}
		close(queue)
		for range min(parallel, len(tasks)) {
			all.Go(func() error {
				for k := range queue {
					if err := r.finish(running, stage, k); err != nil {
						return err
					}
					r.noteFinished(k)
				}
				return nil
			})
		}
	}
	var saving sync.WaitGroup
	defer saving.Wait()
	saving.Go(func() { r.saveUntil(ctx, running.Done()) })
	return all.Wait()
}

// saveUntil saves newly finished tasks now and then. A save that has begun is not cut short by end.
func (r *run) saveUntil(ctx context.Context, end <-chan struct{}) {
	tick := time.NewTicker(saveEvery)
	defer tick.Stop()
	for {
		select {
		case <-end:
			return
		case <-tick.C:
		}
		if r.unsaved.Swap(false) && r.save(ctx) != nil {
			return // only when ctx has ended, which ends the tasks too
		}
	}
}

// tasks returns the unfinished tasks by node, and counts all of them.
func (r *run) tasks(stage Stage, t *meta.InventoryTable) map[keys.NodeID][]task {
	byNode := map[keys.NodeID][]task{}
	r.completed, r.total = 0, 0
	for i, nodes := range t.Voters {
		if stage != StageCompact {
			nodes = []keys.NodeID{0}
		}
		for _, n := range nodes {
			r.total++
			if slices.Contains(r.saved.Finished[n], int32(i)) {
				r.completed++
				continue
			}
			at := n
			if at == 0 {
				at = r.leader(int32(i))
			}
			byNode[at] = append(byNode[at], task{partition: int32(i), node: n})
		}
	}
	return byNode
}

func (r *run) noteFinished(k task) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.saved.Finished[k.node] = append(r.saved.Finished[k.node], k.partition)
	r.completed++
	r.unsaved.Store(true)
	r.show()
}

// show reports the round's progress. The caller holds mu while tasks run.
func (r *run) show() {
	unit, why := "partitions", r.saved.Stage.doing()
	if r.saved.Stage == StageCompact {
		unit = "replicas"
		if r.completed == r.total {
			why = r.summary() // the job's last progress is its result
		}
	}
	r.h.Progress(r.completed, r.total, unit, why)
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
		if errors.Is(err, errOldNode) {
			return err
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
		q.From = resp.Next
		if resp.Done {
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
	var refused *transport.CallError
	switch {
	case err == nil:
		return resp, nil
	case !errors.As(err, &refused):
		return nil, fmt.Errorf("node %d does not answer: start or replace it if it is down (%w)", node, err)
	case refused.Status == http.StatusNotFound:
		return nil, fmt.Errorf("node %d %w", node, errOldNode)
	}
	return nil, fmt.Errorf("partition %s on node %d: %s", q.Partition, node, refused.Message)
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
