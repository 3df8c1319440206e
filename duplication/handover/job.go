package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// The kinds of job. They share Spec, State and Job.
const (
	KindSwitchover = "switchover"
	KindFailover   = "failover"
	KindFailback   = "failback"
	// KindSite is one of the three for many links at once; see SiteSpec.
	KindSite = "site"
)

// Both is the Spec.To that lets both clusters of an active-active link accept writes again.
const Both = "both"

// Spec is the request for a switchover, failover or failback. Send a failover to the link's target,
// and the others to either cluster.
type Spec struct {
	Link string `json:"link"` // its name
	// To is the cluster that accepts the writes after a switchover, or "both" to return an
	// active-active link to two writers. "" = the cluster that is read-only now.
	To string `json:"to,omitempty"`
	// WithinMS is how long a switchover may reject writes before it is undone; 0 = 10 s.
	WithinMS int64 `json:"within_ms,omitempty"`
	// Force fails over although the source answers. The writes that it still accepts are lost. It also
	// switches a link with hash_key_prefixes, whose other rows stay where they were written.
	Force bool `json:"force,omitempty"`
	// Now fails over without applying the backlog, which is lost.
	Now bool `json:"now,omitempty"`
	// RiskTwoWriters fails over although a strict fence cannot rule out a second writer.
	RiskTwoWriters bool `json:"risk_two_writers,omitempty"`
	// Reverts is the failover that a failback reverts: the link's "given_ups" at the cluster that
	// took over. 0 = the latest one when the job starts.
	Reverts int64  `json:"reverts,omitempty"`
	By      string `json:"by,omitempty"`  // the operator, shown in the link's status
	Why     string `json:"why,omitempty"` // the reason, shown there too
	// Site replaces Link and Reverts in a job of KindSite.
	Site *SiteSpec `json:"site,omitempty"`
}

// State is the data that a job stores with each step. After the last one it is the result.
type State struct {
	Step  string    `json:"step,omitempty"` // the next one
	Began time.Time `json:"began,omitzero"`
	// Serving is the id of the cluster that accepts the writes after a failback.
	Serving uint8 `json:"serving,omitempty"`
	// FenceBefore is the number of the link's last failover before this one.
	FenceBefore int64 `json:"fence_before,omitempty"`
	// Fence is the number of the failover that the job makes or reverts: admin.Link.GivenUps.
	Fence int64 `json:"fence,omitempty"`
	// Drains is set if a failover applies its source's last writes after the fence (handover.T7).
	Drains bool `json:"drains,omitempty"`
	// Refused is set if the job failed because a precondition did not hold.
	Refused    bool              `json:"refused,omitempty"`
	Switchover *SwitchoverReport `json:"switchover,omitempty"`
	Failover   *FailoverReport   `json:"failover,omitempty"`
	Site       *SiteState        `json:"site,omitempty"`
}

// Journal stores a job's state and shows its progress; a *job.Handle is one.
type Journal interface {
	Enter(ctx context.Context, state string, within time.Duration, why string, data any) error
	Decide(ctx context.Context, state string, within time.Duration, why string, data any) error
	Progress(completed, total int64, unit, why string)
	Retrying(err error)
}

// Job is one switchover, failover or failback.
type Job struct {
	Kind string
	Spec
	// State is the zero value for a new job, and what the Journal stored last to resume one.
	State State

	// Here is the cluster at which the job runs. For a failover it is the link's target.
	Here    admin.Remote
	Network Network
	Journal Journal
	// LoadLink returns the link whose bulk load a job of the cluster ingests, "" for other jobs.
	LoadLink func(kind string, spec json.RawMessage) string
	Clock    Clock // nil = real time. With another one the job starts no goroutines.
	Salvage  Salvage

	// resumed is set unless this is the first attempt of a new job. Then an unknown time has passed,
	// in which operators may have moved the writes themselves (handover.T4).
	resumed bool
	// dryRun is set if nothing may be changed.
	dryRun bool
	// lastErr ended the previous attempt, if this process has made one.
	lastErr error
	// group is the job of KindSite that this one is a part of, or nil.
	group *group
	// leaveCheckGate lets another link of the group begin its checks.
	leaveCheckGate func()
}

// ErrRestarted is wrapped by the error of a switchover that was restarted before it changed anything.
var ErrRestarted = errcode.New(errcode.JobRestarted, "its job was restarted, as after an election in the control plane")

// step is a part of a job. It can be repeated after an interruption at any point (handover.T3).
type step struct {
	name, what string
	// irrevocable says that the job cannot be cancelled from here on, because that might leave no writer.
	irrevocable bool
	// retried says that errors other than a *stopError repeat the step.
	retried bool
	do      func(ctx context.Context) error
}

const (
	// stepWithin bounds a step that can be cancelled. A failback may copy the whole table.
	stepWithin         = 30 * 24 * time.Hour
	minRetry, maxRetry = 200 * time.Millisecond, 5 * time.Second
	stepDone           = "done"
)

// Run carries out the job, from j.State.Step on.
func (j *Job) Run(ctx context.Context) error {
	steps, reload := j.steps()
	if len(steps) == 0 {
		return stopf("there is no job of the kind %q", j.Kind)
	}
	j.resumed = j.State.Step != ""
	if !j.resumed {
		j.State.Began = j.now()
	} else if i := slices.IndexFunc(steps, func(s step) bool { return s.name == j.State.Step }); i >= 0 {
		steps = steps[i:]
	} else if j.State.Step == stepDone {
		return nil
	} else {
		return stopf("the %s is at step %q, which this release does not know: repeat the command", j.Kind, j.State.Step)
	}
	for _, s := range steps {
		if err := j.run(ctx, s, reload); err != nil {
			return j.fail(ctx, err)
		}
	}
	j.State.Step = stepDone
	j.Journal.Progress(0, 0, "", j.subject()+j.destination()+" is complete")
	return j.Journal.Enter(ctx, stepDone, stepWithin, "complete", &j.State)
}

// steps returns the steps of the job's kind, and the function that reads the state that they work on.
func (j *Job) steps() ([]step, func(context.Context) error) {
	switch j.Kind {
	case KindSwitchover:
		return (&switchover{Job: j}).steps()
	case KindFailover:
		return (&failover{Job: j}).steps()
	case KindFailback:
		return (&failback{Job: j}).steps()
	case KindSite:
		return newGroup(j).steps(), func(context.Context) error { return nil }
	}
	return nil, nil
}

func (j *Job) subject() string {
	if j.Site != nil {
		return j.Site.Action + " of " + units.Plural(len(j.Site.Links), "link")
	}
	return j.Kind + " of link " + j.Link
}

// destination names the cluster that the job has made the writer, so that the list of jobs shows who wrote when.
func (j *Job) destination() string {
	action := j.Kind
	if j.Site != nil {
		action = j.Site.Action
	}
	switch {
	case action == KindFailover:
		return " to " + j.Here.Name
	case action != KindSwitchover:
		return ""
	case j.State.Switchover != nil:
		return " to " + j.State.Switchover.To
	case j.To != "":
		return " to " + j.To
	}
	return ""
}

// run stores that a step begins, and then carries it out.
func (j *Job) run(ctx context.Context, s step, reload func(context.Context) error) error {
	enter := j.Journal.Enter
	if s.irrevocable {
		enter = j.Journal.Decide // like Enter, and forbids cancelling the job
	}
	j.State.Step = s.name
	j.Journal.Progress(0, 0, "", s.what)
	if err := enter(ctx, s.name, stepWithin, s.what, &j.State); err != nil {
		return err
	}
	return j.attempt(ctx, s, reload)
}

// attempt reloads the state and carries out a step. It repeats a step that is to be retried, with backoff, and counts
// each repetition as a resumption.
func (j *Job) attempt(ctx context.Context, s step, reload func(context.Context) error) error {
	defer j.Journal.Retrying(nil) // clears the error that the job shows
	for backoff := (retry.Backoff{}); ; j.resumed = true {
		err := reload(ctx)
		if err == nil {
			err = s.do(ctx)
		}
		var refused *admin.RefusedError
		notFound := errors.As(err, &refused) && refused.Status == http.StatusNotFound // as after the link's removal
		if err == nil || !s.retried || stopsJob(err) || notFound {
			return err
		}
		j.lastErr = err
		j.Journal.Retrying(err)
		if orReal(j.Clock).Sleep(ctx, backoff.Next(minRetry, maxRetry)) != nil {
			return err
		}
	}
}

// fail stores why the job ends, unless it was only interrupted.
func (j *Job) fail(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return err
	}
	j.State.Refused = IsRefused(err)
	if err := j.Journal.Enter(ctx, j.State.Step, stepWithin, err.Error(), &j.State); err != nil {
		return err
	}
	return &stopError{err, j.State.Refused}
}

// isSimulated reports whether the job runs on a simulated clock, and so must start no goroutines.
func (j *Job) isSimulated() bool { return j.Clock != nil }

func (j *Job) now() time.Time                  { return orReal(j.Clock).Now() }
func (j *Job) since(t time.Time) time.Duration { return j.now().Sub(t) }

// poll calls done at an interval, until it reports true or fails.
func (j *Job) poll(ctx context.Context, every time.Duration, done func() (bool, error)) error {
	pace := j.pacer()
	defer pace.done()
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if err := pace.pause(ctx, every); err != nil {
			return err
		}
	}
}

// stopError ends a job: another attempt would not help, or would not be safe.
type stopError struct {
	error
	refused bool // a precondition does not hold
}

func (e *stopError) Unwrap() error { return e.error }

// Is tells the control plane not to run the job again, even if the job can no longer be cancelled.
func (e *stopError) Is(target error) bool { return target == job.ErrHopeless }

func stopf(format string, args ...any) error   { return &stopError{error: fmt.Errorf(format, args...)} }
func refusef(format string, args ...any) error { return asRefusal(fmt.Errorf(format, args...)) }
func asRefusal(err error) error                { return &stopError{error: err, refused: true} }
func stopsJob(err error) bool                  { return errors.As(err, new(*stopError)) }

// IsRefused reports whether err says that a precondition of a job does not hold: the job has found that, the target
// lags too much, or a control plane has rejected a request with a status below 500.
func IsRefused(err error) bool {
	var stop *stopError
	var refused *admin.RefusedError
	return errors.As(err, &stop) && stop.refused || errors.Is(err, ErrBehind) ||
		errors.As(err, &refused) && refused.Status < http.StatusInternalServerError
}

// Worker runs jobs of one kind on the leader of the control plane: a job.Worker.
type Worker struct {
	// New returns a job with its Kind and surroundings set, and a function that releases them.
	New func() (j *Job, release func() error)
	// Site is set if that Kind is KindSite.
	Site bool
}

// Check implements job.Worker.
func (w Worker) Check(spec json.RawMessage) error {
	var s Spec
	d := json.NewDecoder(strings.NewReader(string(spec)))
	d.DisallowUnknownFields() // a misspelled "to" would switch in the other direction
	if err := d.Decode(&s); err != nil {
		return fmt.Errorf("read the spec: %w", err)
	}
	if w.Site {
		return s.checkSite()
	}
	if s.Link == "" || s.WithinMS < 0 || s.Site != nil {
		return errors.New(`the spec needs a "link", and "within_ms" must not be negative`)
	}
	return nil
}

// Run implements job.Worker.
func (w Worker) Run(ctx context.Context, h *job.Handle) error {
	j, release := w.New()
	defer func() { _ = release() }() // closing connections does not change the outcome
	j.Journal = h
	err := json.Unmarshal(h.Spec(), &j.Spec)
	if data := h.Data(); err == nil && data != nil {
		err = json.Unmarshal(data, &j.State)
	}
	if err != nil {
		return stopf("read job %s: %w", h.ID(), err)
	}
	return j.Run(ctx)
}

// Undo implements job.Worker. A job that can be cancelled has nothing to undo.
func (Worker) Undo(context.Context, *job.Handle) error { return nil }
