package restore

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/testenv/jobtest"
)

// noTable is a cluster that has made no table yet.
type noTable struct{ Cluster }

func (noTable) Unfill(context.Context, string, string) error { return nil }

// The first state of a job lasts for a minute. Where a folder is slow, or the log in it long, it takes more to find the backup.
func TestSearchHasTime(t *testing.T) {
	var board *jobtest.Board
	looked := make(chan *job.Job, 10)
	w := Worker{Cluster: noTable{}, Logger: slog.New(slog.DiscardHandler), Open: func(context.Context, string) (blob.Store, error) {
		j, err := board.Get("j")
		looked <- j
		return nil, errors.Join(err, errors.New("it is away"))
	}}
	for kind, row := range map[string]struct {
		worker job.Worker
		spec   any
	}{
		Kind:          {&w, Spec{From: "file:///backups", Table: "users", AtMicros: 1}},
		RehearsalKind: {&Rehearser{Worker: w}, RehearsalSpec{From: "file:///backups"}},
	} {
		board = jobtest.NewBoard(nil, jobtest.Workers{kind: row.worker})
		board.Submit(t, "j", kind, row.spec)
		board.Finish(t, "j", time.Millisecond, 3*time.Minute, nil)
		board.Resign()
		if j := <-looked; time.Until(time.Unix(j.DeadlineUnix, 0)) < lookWithin/2 {
			t.Errorf("a %s looks into the folder in state %q, which ends at %s", kind, j.State, time.Unix(j.DeadlineUnix, 0))
		}
		for len(looked) > 0 {
			<-looked
		}
	}
}

// A leader that takes over a running restore during an outage waits, says why, and gives up in the end.
func TestResumedRestoreWaitsForTheStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &Worker{
			Cluster: noTable{}, Logger: slog.New(slog.DiscardHandler),
			Open: func(context.Context, string) (blob.Store, error) { return nil, blob.ErrUnavailable },
		}
		board := jobtest.NewBoard(nil, jobtest.Workers{Kind: w}, &job.Job{
			ID: "j", Kind: Kind, Phase: job.Running, DeadlineUnix: time.Now().Add(makeWithin).Unix(),
			Spec: []byte(`{"from":"file:///backups","table":"users"}`), Data: []byte(`{"backup":"b","table":3}`),
		})
		defer board.Resign()
		for _, want := range []job.Phase{job.Running, job.Failed} {
			for began := time.Now(); time.Since(began) < maxOutage*2/3; time.Sleep(time.Minute) {
				board.Step(time.Now())
			}
			if j, _ := board.Get("j"); j.Phase != want || strings.Count(j.Why, blob.ErrUnavailable.Error()) != 1 {
				t.Errorf("the job is %s, want %s: %s", j.Phase, want, j.Why)
			}
		}
	})
}
