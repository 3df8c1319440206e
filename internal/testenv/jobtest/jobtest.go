// Package jobtest runs the workers of jobs without a control plane.
package jobtest

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
)

const id, kind = "job", "test"

// Board is the job board of one leadership, with its runners.
type Board struct {
	*job.Board
	runners []*job.BackgroundRunner
}

// Workers are the workers of a Board, by kind of job.
type Workers map[string]job.Worker

// NewBoard returns a board that has loaded the given jobs. A nil store accepts every write.
func NewBoard(s job.Store, workers Workers, jobs ...*job.Job) *Board {
	if s == nil {
		s = discard{}
	}
	b, runners := new(Board), map[string]job.Runner{}
	for kind, w := range workers {
		r := job.Background(w)
		b.runners, runners[kind] = append(b.runners, r), r
	}
	b.Board = job.NewBoard(job.Options{Store: s, Runners: runners})
	b.Load(jobs)
	return b
}

// Submit creates a job with the JSON form of spec.
func (b *Board) Submit(t testing.TB, id, kind string, spec any) {
	t.Helper()
	raw, err := json.Marshal(spec)
	if err != nil {
		t.Fatal(err)
	}
	b.Create(time.Now(), id, kind, raw, func(_ *job.Job, err error) {
		if err != nil {
			t.Fatal(err)
		}
	})
}

// Finish steps the board every tick until a job has ended, and fails the test after limit. look,
// if not nil, is called after each step that leaves the job running.
func (b *Board) Finish(t testing.TB, id string, tick, limit time.Duration, look func(*job.Job)) *job.Job {
	t.Helper()
	for began := time.Now(); ; time.Sleep(tick) {
		b.Step(time.Now())
		j, err := b.Get(id)
		if err != nil || time.Since(began) > limit {
			t.Fatalf("job %s does not end: %+v, %v", id, j, err)
		}
		if j.Ended() {
			return j
		}
		if look != nil {
			look(j)
		}
	}
}

// Resign stops the workers and waits for them, as the loss of leadership does.
func (b *Board) Resign() {
	b.Drop()()
	for _, r := range b.runners {
		r.Wait()
	}
}

// Leader runs one job through changes of leader. Use it inside synctest.Test, where hours pass at once.
type Leader struct {
	worker job.Worker
	board  *Board
	stored store
}

type discard struct{}

func (discard) PutJob(_ *job.Job, done func(error))  { done(nil) }
func (discard) DeleteJob(_ string, done func(error)) { done(nil) }

type store struct{ job *job.Job }

func (s *store) PutJob(j *job.Job, done func(error)) { s.job = new(*j); done(nil) }

func (s *store) DeleteJob(_ string, done func(error)) { s.job = nil; done(nil) }

// Start creates a job, which is stopped when the test ends.
func Start(t *testing.T, w job.Worker, spec string) *Leader {
	l := &Leader{worker: w}
	l.board = NewBoard(&l.stored, Workers{kind: w})
	t.Cleanup(func() { l.board.Resign() })
	l.board.Submit(t, id, kind, json.RawMessage(spec))
	return l
}

// Change is a change of leader: the job continues from what is stored.
func (l *Leader) Change() {
	l.board.Resign()
	l.board = NewBoard(&l.stored, Workers{kind: l.worker}, new(*l.stored.job))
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

// Cancel asks the job to stop.
func (l *Leader) Cancel() { l.board.Cancel(l.stored.job.ID, "by the test", func(error) {}) }
