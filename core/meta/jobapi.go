package meta

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"

	"github.com/pegasuskv/pegasus/internal/basics/serving"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// jobAPI starts and cancels jobs for operators, and remembers who asked.
type jobAPI struct {
	board  *job.Board
	opts   *Options
	allow  func(kind string) outcome // fails unless this member leads, and the cluster version has the kind
	leads  func() outcome
	askers sync.Map // who starts or cancels a job right now, by its id
}

// createJobAPI starts a job. If the caller chooses the id, a retry returns the same job.
func (ja *jobAPI) createJobAPI(r *http.Request, q admin.NewJob) (*job.Job, outcome) {
	var spec bytes.Buffer // compacted, as it is stored
	_ = json.Compact(&spec, q.Spec)
	q.Spec = spec.Bytes()
	out := ja.allow(q.Kind)
	if !out.ok() {
		return nil, out
	}
	if j, err := ja.board.Get(q.ID); err == nil && j.Kind == q.Kind && bytes.Equal(j.Spec, q.Spec) {
		return j, done
	}
	if checks := ja.opts.SettingChecks; checks != nil {
		if err := checks.Job(r.Context(), q.Kind, q.Spec); err != nil && ja.mayCreateJob(&q).ok() {
			return nil, refusedSetting(err)
		}
	}
	if routes.IsDryRun(r) {
		return nil, ja.mayCreateJob(&q)
	}
	if q.ID == "" {
		q.ID = ja.newJobID(q.Kind)
	}
	type answer struct {
		j   *job.Job
		err error
	}
	answers := make(chan answer, 1)
	forget := ja.Attribute(q.ID, serving.Caller(r.Context()))
	ja.board.Create(ja.opts.Now(), q.ID, q.Kind, q.Spec, func(j *job.Job, err error) { forget(); answers <- answer{j, err} })
	a, waited := wait(r.Context(), answers)
	out = jobOutcome(a.err, waited)
	if errors.Is(a.err, job.ErrRefused) {
		out = failed(wire.ErrInvalidParameters, "%v", a.err)
		out.cause = errcode.Of(a.err)
	}
	return a.j, out
}

// newJobID returns an id that sorts by time within its kind.
func (ja *jobAPI) newJobID(kind string) string {
	var suffix [2]byte
	_, _ = io.ReadFull(ja.opts.Rand, suffix[:]) // on an error, the time alone is almost always unique
	return fmt.Sprintf("%s-%s-%x", kind, ja.opts.Now().UTC().Format("20060102T150405"), suffix)
}

func (ja *jobAPI) cancelJobAPI(r *http.Request, q admin.Reason) (none, outcome) {
	out := ja.leads()
	if out.ok() && routes.IsDryRun(r) {
		out = ja.mayCancelJob(r.PathValue("job"))
	} else if out.ok() {
		answers := make(chan error, 1)
		forget := ja.Attribute(r.PathValue("job"), serving.Caller(r.Context()))
		ja.board.Cancel(r.PathValue("job"), cmp.Or(q.Reason, "by an operator"), func(err error) { forget(); answers <- err })
		out = jobOutcome(wait(r.Context(), answers))
	}
	return nil, out
}

func jobOutcome(err, waited error) outcome {
	switch {
	case waited != nil:
		return failed(wire.ErrTimeout, "%v", waited)
	case err == nil:
		return done
	case errors.Is(err, job.ErrNotFound):
		return failed(wire.ErrObjectNotFound, "%v", err)
	case errors.Is(err, job.ErrEnded):
		return failed(wire.ErrInvalidState, "%v", err)
	}
	return failed(wire.ErrServiceNotActive, "%v", err)
}

// mayCreateJob has the checks of job.Board.Create.
func (ja *jobAPI) mayCreateJob(q *admin.NewJob) outcome {
	if _, err := ja.board.Get(q.ID); err == nil {
		return failed(wire.ErrInvalidParameters, "a job with the id %s exists", q.ID)
	}
	err := job.ErrUnknownKind
	if runner := ja.opts.Jobs[q.Kind]; runner != nil {
		err = runner.Start(&job.Job{Kind: q.Kind, Spec: q.Spec})
	}
	if err != nil {
		return failed(wire.ErrInvalidParameters, "create %s job: %v", q.Kind, err)
	}
	return done
}

// mayCancelJob has the checks of job.Board.Cancel.
func (ja *jobAPI) mayCancelJob(id string) outcome {
	j, err := ja.board.Get(id)
	if err == nil && j.Ended() {
		err = job.ErrEnded
	}
	return jobOutcome(err, nil)
}

// Attribute names who starts or cancels a job in its events, until forget is called.
func (s *Service) Attribute(job, by string) (forget func()) { return s.jobs.Attribute(job, by) }

func (ja *jobAPI) Attribute(job, by string) (forget func()) {
	ja.askers.Store(job, by)
	return func() { ja.askers.CompareAndDelete(job, by) }
}
