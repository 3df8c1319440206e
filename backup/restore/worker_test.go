package restore

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/job"
)

// noTable is a cluster that has made no table yet.
type noTable struct{ Cluster }

func (noTable) Unfill(context.Context, string, string) error { return nil }

// jobRows keeps jobs in memory.
type jobRows struct{}

func (jobRows) PutJob(_ *job.Job, done func(error))  { done(nil) }
func (jobRows) DeleteJob(_ string, done func(error)) { done(nil) }

// The first state of a job lasts for a minute. Where a folder is slow, or the log in it long, it takes more to find the backup.
func TestSearchHasTime(t *testing.T) {
	var board *job.Board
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
		r := job.Background(row.worker)
		board = job.NewBoard(job.Options{Store: jobRows{}, Runners: map[string]job.Runner{kind: r}})
		raw, err := json.Marshal(row.spec)
		if err != nil {
			t.Fatal(err)
		}
		board.Create(time.Now(), "j", kind, raw, func(*job.Job, error) {})
		for ended := false; !ended; time.Sleep(time.Millisecond) {
			board.Step(time.Now())
			j, err := board.Get("j")
			if err != nil {
				t.Fatal(err)
			}
			ended = j.Ended()
		}
		r.Wait()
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
		r := job.Background(&Worker{
			Cluster: noTable{}, Logger: slog.New(slog.DiscardHandler),
			Open: func(context.Context, string) (blob.Store, error) { return nil, blob.ErrUnavailable },
		})
		defer r.Wait()
		board := job.NewBoard(job.Options{Store: jobRows{}, Runners: map[string]job.Runner{Kind: r}})
		board.Load([]*job.Job{{
			ID: "j", Kind: Kind, Phase: job.Running, DeadlineUnix: time.Now().Add(makeWithin).Unix(),
			Spec: []byte(`{"from":"file:///backups","table":"users"}`), Data: []byte(`{"backup":"b","table":3}`),
		}})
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
