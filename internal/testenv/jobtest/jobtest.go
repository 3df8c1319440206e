// Package jobtest runs one job of a worker without a control plane. Use it inside synctest.Test,
// where hours pass at once.
package jobtest

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
)

const id, kind = "job", "test"

// Leader stands in for the control plane's leader.
type Leader struct {
	t      *testing.T
	worker job.Worker
	runner *job.BackgroundRunner
	board  *job.Board
	stored store
}

type store struct{ job *job.Job }

func (s *store) PutJob(j *job.Job, done func(error)) { s.job = new(*j); done(nil) }

func (s *store) DeleteJob(_ string, done func(error)) { s.job = nil; done(nil) }

// Start creates a job, which is stopped when the test ends.
func Start(t *testing.T, w job.Worker, spec string) *Leader {
	l := &Leader{t: t, worker: w}
	l.lead(nil)
	t.Cleanup(l.resign)
	l.board.Create(time.Now(), id, kind, json.RawMessage(spec), func(_ *job.Job, err error) {
		if err != nil {
			t.Fatal(err)
		}
	})
	return l
}

func (l *Leader) lead(jobs []*job.Job) {
	l.runner = job.Background(l.worker)
	l.board = job.NewBoard(job.Options{Store: &l.stored, Runners: map[string]job.Runner{kind: l.runner}})
	l.board.Load(jobs)
}

func (l *Leader) resign() {
	l.board.Drop()()
	l.runner.Wait()
}

// Change is a change of leader: the job continues from what is stored.
func (l *Leader) Change() {
	l.resign()
	l.lead([]*job.Job{new(*l.stored.job)})
}

// Run lets d pass, or less if the job ends, and returns the job as it is stored.
func (l *Leader) Run(d time.Duration) job.Job {
	for until := time.Now().Add(d); time.Now().Before(until) && !l.stored.job.Ended(); {
		time.Sleep(time.Second)
		synctest.Wait()
		l.board.Step(time.Now())
	}
	return *l.stored.job
}
