package seed

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestAHolderIsFinishedBeforeTheNextBegins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shape := position.Shape{Sources: 256, Targets: 16}
		jobs := make([]applier.JobStatus, shape.Sources)
		for i := range jobs {
			jobs[i].Shape, jobs[i].Job.Source.Partition, jobs[i].Status.State = shape, int32(i), applier.Unseeded
		}
		s := Scheduler{Appliers: new(applier.Manager), Logger: slog.New(slog.DiscardHandler)}
		finish, shares := make(chan struct{}), map[any]int{}
		run := func(_ context.Context, _ *task, j *applier.JobStatus) (Result, error) {
			<-finish
			_, shared := s.siblingsOf(j)
			shares[shared]++
			return Result{}, nil
		}
		var running sync.WaitGroup
		for range jobs {
			s.step(t.Context(), jobs, run, &running, make(chan struct{}))
			if len(s.digests) > syncsAtOnce {
				t.Errorf("the digests of %d holders are kept", len(s.digests))
			}
			finish <- struct{}{}
			synctest.Wait()
		}
		if running.Wait(); len(shares) != int(shape.Targets) {
			t.Errorf("%d holders have had %d sets of digests", shape.Targets, len(shares))
		}
	})
}

// A source that is rolled back to before a split leaves appliers of partitions that it no longer has.
func TestASyncDoesNotWaitForAPartitionThatItsSourceLacks(t *testing.T) {
	cluster, err := clienttest.Start(clienttest.Options{})
	testenv.Must(t, err)
	defer cluster.Close()
	testenv.Must(t, cluster.CreateTable("users", 4))
	s := Scheduler{Self: func() direct.Options { return direct.Options{Metas: cluster.Metas()} }}
	defer s.clusters.Close()
	var j applier.JobStatus
	j.Config.Source.Meta, j.Config.SourceTable, j.Job.Source.Partition = cluster.Metas(), "users", 4
	_, table, err := s.Source(t.Context(), &j.Config)
	testenv.Must(t, err)
	j.Config.SourceTableID = table.ID
	if _, err := s.sync(t.Context(), new(task), &j); err == nil || !strings.Contains(err.Error(), "has no partition 4") {
		t.Errorf("the sync ends with %v", err)
	}
}

func TestARetryDoesNotWaitForTheNextRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var retried task
		due := make(chan struct{}, 1)
		wait := func() time.Duration {
			began := time.Now()
			retried.failed(errors.New("the source does not publish the stream"), due)
			<-due
			return time.Since(began)
		}
		if first := wait(); first < retried.pause || first >= scheduleEvery/2 {
			t.Errorf("the first retry is signalled after %s, with a pause of %s", first, retried.pause)
		}
		for range 10 {
			wait()
		}
		if last := wait(); last != maxRetry {
			t.Errorf("a lasting failure is retried after %s, want %s", last, maxRetry)
		}
	})
}

func TestAQueuedRetryHidesItsOldError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		retried := &task{err: errors.New("the source does not publish the stream"), ended: time.Now(), pause: time.Second}
		s := Scheduler{tasks: map[taskKey]*task{{}: retried}}
		fails := func() bool {
			var r metaapi.LinkReport
			s.Report(&r)
			return r.LastError != ""
		}
		before := fails()
		time.Sleep(time.Minute)
		queued := fails()
		retried.cancel = func() {}
		if stalled := fails(); !before || queued || !stalled {
			t.Errorf("the error shows before the retry: %t, in the queue: %t, during the retry: %t", before, queued, stalled)
		}
	})
}

func TestASyncWaitsForAReplicaThatWillAdmitALoad(t *testing.T) {
	linked := &metaapi.Table{Linked: true, ReadOnly: "standby", Inbound: []metaapi.Inbound{{Cluster: 2}}}
	for _, c := range []struct {
		known        *metaapi.Table
		after, waits time.Duration
	}{{linked, 0, 0}, {linked, time.Second, time.Second}, {linked, time.Hour, descriptorWithin}, {new(metaapi.Table), time.Hour, 0}} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			s := Scheduler{Table: func(int32) *metaapi.Table { return c.known }, Applied: func(keys.PartitionID) *metaapi.Table {
				if time.Since(began) < c.after {
					return new(metaapi.Table)
				}
				return linked
			}}
			if s.awaitDescriptor(t.Context(), keys.PartitionID{}); time.Since(began) != c.waits {
				t.Errorf("with a descriptor after %s, the sync has waited %s", c.after, time.Since(began))
			}
		})
	}
}
