package compactjob

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv/jobtest"
)

// slowCluster has one node, on which each stage of a partition takes ten minutes.
type slowCluster struct {
	mu       sync.Mutex
	count    int32
	finished map[Stage]int
	fails    error // of every call
}

func (c *slowCluster) Tables() ([]meta.InventoryTable, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := meta.InventoryTable{Table: metaapi.Table{ID: 1, Name: "t", PartitionCount: c.count}}
	for range c.count {
		t.Voters = append(t.Voters, []keys.NodeID{1})
	}
	return []meta.InventoryTable{t}, nil
}

func (c *slowCluster) Leaders(int32) ([]keys.NodeID, error) {
	return []keys.NodeID{1, 1, 1, 1, 1, 1, 1, 1}, nil
}

func (c *slowCluster) Jobs() []*job.Job { return nil }

func (c *slowCluster) Call(ctx context.Context, _ keys.NodeID, q *Request) (*Response, error) {
	if err := retry.Sleep(ctx, 5*time.Second); err != nil {
		return nil, err
	}
	if c.fails != nil {
		return nil, c.fails
	}
	resp := new(Response)
	resp.Next = append(q.From, 0)
	if resp.Done = len(resp.Next) == 120; resp.Done {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.finished[q.Stage]++
		if q.Stage == StageCompact {
			resp.BeforeBytes, resp.AfterBytes = 2<<20, 1<<20
		}
	}
	return resp, nil
}

func TestANewLeaderSkipsFinishedPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &slowCluster{count: 4, finished: map[Stage]int{}}
		leader := jobtest.Start(t, Worker{c}, `{"table":"t"}`)
		for range 8 {
			leader.Run(15 * time.Minute)
			leader.Change()
		}
		j := leader.Run(time.Minute)
		if j.Phase != job.Done || c.finished[StageSweep] != 4 || c.finished[StageCompact] != 4 || !strings.Contains(j.Why, "8.00 MiB to 4.00 MiB") {
			t.Errorf("finished %v: %+v", c.finished, j)
		}
	})
}

// The child of a finished partition was made from files that may be older than its compaction.
func TestASplitStartsTheStageAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &slowCluster{count: 4, finished: map[Stage]int{}}
		leader := jobtest.Start(t, Worker{c}, `{"table":"t"}`)
		leader.Run(25 * time.Minute)
		c.mu.Lock()
		c.count = 8
		c.mu.Unlock()
		leader.Change()
		if j := leader.Run(5 * time.Hour); j.Phase != job.Done || c.finished[StageSweep] != 2+8 || c.finished[StageCompact] != 8 {
			t.Errorf("finished %v: %+v", c.finished, j)
		}
	})
}

func TestAWaitingJobSaysWhatFor(t *testing.T) {
	for want, fails := range map[string]error{
		"node 1 does not answer: start or replace it": syscall.ECONNREFUSED,
		"partition 1.0 on node 1: a load is running":  fmt.Errorf("call /x: %w", &transport.CallError{Status: 500, Message: "a load is running"}),
	} {
		synctest.Test(t, func(t *testing.T) {
			leader := jobtest.Start(t, Worker{&slowCluster{count: 1, fails: fails}}, `{"table":"t"}`)
			if j := leader.Run(time.Minute); j.Ended() || !strings.Contains(j.Why, want) {
				t.Errorf("%s: %s, want %q", j.Phase, j.Why, want)
			}
		})
	}
}
