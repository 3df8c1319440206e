package splitjob

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/jobtest"
)

// control doubles a table of two partitions. Each purge takes an hour, and the next doubling is then
// refused for refuseFor.
type control struct {
	refuseFor time.Duration

	mu     sync.Mutex
	count  int32
	purged time.Time
	looks  int
}

func (c *control) CheckSplit(context.Context, string, admin.SplitSpec) (int32, error) { return 1, nil }

func (c *control) BeginSplit(_ int32, split metaapi.TableSplit, done func(error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.purged) < c.refuseFor {
		done(errors.New("partition 1.0 is not healthy"))
		return
	}
	c.count, c.purged = 2*split.From, time.Now().Add(time.Hour)
	done(nil)
}

func (c *control) SplitProgress(int32) (meta.SplitProgress, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.looks++
	p := meta.SplitProgress{Table: metaapi.Table{ID: 1, Name: "t", PartitionCount: c.count, Status: metaapi.TableAvailable}}
	if time.Now().Before(c.purged) {
		p.Table.Split = &metaapi.TableSplit{From: c.count / 2, Phase: metaapi.SplitPurging}
		p.Total, p.Pending = int(c.count), []int32{0}
	}
	return p, nil
}

func start(t *testing.T, refuseFor time.Duration) (*control, *jobtest.Leader) {
	c := &control{count: 2, refuseFor: refuseFor}
	w := &Worker{
		Control:    func() Control { return c },
		GrowTopics: func(context.Context, metaapi.Table, int32) error { return nil },
	}
	return c, jobtest.Start(t, w, `{"table":"t","partitions":8}`)
}

//suite:norace
func TestTheNextDoublingWaitsForALongRepair(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c, leader := start(t, 12*time.Hour)
		if j := leader.Run(6 * time.Hour); j.Ended() || !strings.Contains(j.Why, "not healthy") {
			t.Fatalf("while it is refused: %+v", j)
		}
		leader.Change()
		if j := leader.Run(9 * time.Hour); j.Phase != job.Done || j.Completed != j.Total || c.count != 8 {
			t.Errorf("%d partitions: %+v", c.count, j)
		}
	})
}

//suite:norace
func TestADoublingThatStaysRefusedEndsTheJob(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		_, leader := start(t, 1000*time.Hour)
		if j := leader.Run(26 * time.Hour); j.Phase != job.Failed || !strings.Contains(j.Why, "stays at 4 partitions: partition 1.0 is not healthy") {
			t.Errorf("%+v", j)
		}
	})
}

func TestALongPurgeIsPolledRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader := start(t, 0)
		if j := leader.Run(3 * time.Hour); j.Phase != job.Done || c.looks > 2*3600 {
			t.Errorf("%d looks in two hours: %+v", c.looks, j)
		}
	})
}

func TestCancelEndsASplitAfterItsDoubling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader := start(t, 0)
		if j := leader.Run(10 * time.Second); !j.Decided || !j.Stoppable {
			t.Fatalf("in the first of two doublings: %+v", j)
		}
		leader.Cancel()
		leader.Run(10 * time.Second)
		leader.Change()
		if j := leader.Run(2 * time.Hour); j.Phase != job.Cancelled || c.count != 4 || !strings.Contains(j.Why, "stays at 4 partitions") {
			t.Errorf("%d partitions: %+v", c.count, j)
		}
	})
}
