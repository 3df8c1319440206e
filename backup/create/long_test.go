package create

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// inScaledTime runs a test on a fake clock, with nodes that each upload at the given rate. The table
// has about 600 kB, and node 1 is its only voter.
func inScaledTime(t *testing.T, bytesPerSecond rate.Limit, test func(t *testing.T, c *fakeCluster, to string)) {
	// Pebble's writers pool channels, which must not cross into the bubble.
	outside := newFakeCluster(t)
	template := func(p int32) string { return filepath.Join(outside.dir, strconv.Itoa(int(p))) }
	for p := range int32(partitions) {
		outside.checkpoint(template(p), p)
	}
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		c := newFakeClusterWith(t, NodeOptions{Open: func(ctx context.Context, url string) (blob.Store, error) {
			files, err := openLocal(ctx, url)
			return blob.Metered(files, blob.Meter{WriteLimit: rate.NewLimiter(bytesPerSecond, 1024)}), err
		}})
		c.voters, c.tick, c.timeout = []keys.NodeID{1}, 20*time.Second, 72*time.Hour
		c.checkpoint = func(dir string, p int32) {
			if err := os.CopyFS(dir, os.DirFS(template(p))); err != nil {
				t.Error(err)
			}
		}
		test(t, c, t.TempDir())
	})
}

func (c *fakeCluster) wantFirstCut(to string, j *job.Job, atLeast time.Duration) {
	c.t.Helper()
	took := time.Duration(j.EndUnix-j.CreateUnix) * time.Second
	if j.Phase != job.Done || c.cuts != 1 || took < atLeast {
		c.t.Fatalf("%s after %s and %d cuts: %s", j.Phase, took, c.cuts, j.Why)
	}
	c.check(to, 1)
}

// Half of the partitions are queued for 12 hours, and a single file takes as long.
//
//suite:norace
func TestDayLongBackupKeepsItsCut(t *testing.T) {
	testenv.Slow(t)
	inScaledTime(t, 6, func(t *testing.T, c *fakeCluster, to string) {
		c.wantFirstCut(to, c.backup(to, nil), 24*time.Hour)
	})
}

//suite:norace
func TestLongBackupOutlivesAPauseOfEveryNode(t *testing.T) {
	inScaledTime(t, 50, func(t *testing.T, c *fakeCluster, to string) {
		c.voters = []keys.NodeID{1, 2, 3}
		began := time.Now()
		j := c.backup(to, func(*job.Board, *job.Job) {
			c.mu.Lock()
			defer c.mu.Unlock()
			for _, node := range c.voters {
				c.silent[node] = int(time.Since(began).Minutes()) == 15*int(node)
			}
		})
		c.wantFirstCut(to, j, time.Hour)
	})
}

// A new leader finds the storage down for longer than a lease. It keeps the cut and the stored partitions.
func TestLongBackupOutlivesItsLeaderAndAnOutage(t *testing.T) {
	inScaledTime(t, 100, func(t *testing.T, c *fakeCluster, to string) {
		var backAt atomic.Int64
		c.open = func(ctx context.Context, url string) (blob.Store, error) {
			if time.Now().Unix() < backAt.Load() {
				return nil, blob.ErrUnavailable
			}
			return openLocal(ctx, url)
		}
		j := c.backup(to, func(b *job.Board, j *job.Job) {
			if backAt.Load() != 0 || !strings.HasPrefix(j.Why, "2 of 4") {
				return
			}
			backAt.Store(time.Now().Add(2 * keepFor).Unix())
			b.Drop()
			b.Load([]*job.Job{j})
			stored, _ := filepath.Glob(filepath.Join(c.dir, "1", "7.[01]", "*", "*.sst"))
			for _, name := range stored { // reading them again would fail the job
				if err := os.Truncate(name, 0); err != nil {
					t.Fatal(err)
				}
			}
			if len(stored) == 0 {
				t.Fatal("found no files of the stored partitions")
			}
		})
		if backAt.Load() == 0 {
			t.Fatal("the leader never changed")
		}
		c.wantFirstCut(to, j, time.Hour)
	})
}

func TestBackupWithoutProgressFails(t *testing.T) {
	inScaledTime(t, 0.1, func(t *testing.T, c *fakeCluster, to string) { // hours between two writes
		if j := c.backup(to, nil); j.Phase != job.Failed || !strings.Contains(j.Why, "no upload progress") {
			t.Fatalf("%s: %s", j.Phase, j.Why)
		}
	})
}
