package job

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Worker does the jobs of one kind in goroutines: Background makes a Runner of it. Its methods are called on the member that leads, for
// several jobs at the same time.
type Worker interface {
	// Check looks at the spec of a new job. It must not block. After an error there is no job.
	Check(spec json.RawMessage) error
	// Run does a job, or goes on with it after a change of leader: Handle.Data is what was saved last. It returns nil once all is done. ctx ends when
	// the job is cancelled or overdue, and when another member leads; what ctx ended is not told apart and need not be. After Handle.Decide an
	// error means that it is called again, unless it wraps ErrHopeless.
	Run(ctx context.Context, h *Handle) error
	// Undo removes what a job has left that was cancelled or failed. It is called again until it returns nil, or for an hour; see Thorough.
	Undo(ctx context.Context, h *Handle) error
}

// Thorough is a Worker whose Undo is called until it returns nil, however long that takes: what its jobs leave would stand in the way of others.
type Thorough interface{ Thorough() }

// Irreversible is a Worker whose jobs may leave changes that Undo cannot take back. Remains describes
// those of a cancelled or failed job for its final Why, "" if there are none.
type Irreversible interface{ Remains(j *Job) string }

// Handle is a job as its worker sees it. It is safe for concurrent use.
type Handle struct {
	id   string
	spec json.RawMessage
	wake func()

	mu                   sync.Mutex // guards what follows
	data                 json.RawMessage
	seq                  int64
	change               *change   // not durable yet
	progress             *progress // newest that was told
	retrying             error     // see Retrying
	stoppable, cancelled bool      // see Stoppable
}

type change struct {
	seq       int64
	state     string
	within    time.Duration
	why       string
	data      json.RawMessage
	decided   bool
	confirmed chan struct{}
}

type progress struct {
	completed, total int64
	unit, why        string
}

// ID of the job.
func (h *Handle) ID() string { return h.id }

// Spec is what was asked for.
func (h *Handle) Spec() json.RawMessage { return h.spec }

// Data is what was saved last, nil in the beginning. The caller must not change it.
func (h *Handle) Data() json.RawMessage {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.data
}

// Enter puts the job into a state that may last for so long, and saves data with it, which is encoded as JSON; nil leaves what was saved before.
// When it returns without error all of it is durable. One goroutine of a job calls Enter and Decide.
func (h *Handle) Enter(ctx context.Context, state string, within time.Duration, why string, data any) error {
	return h.enter(ctx, &change{state: state, within: within, why: why}, data)
}

// Decide is Enter, and the point of no return: from here on the job cannot be cancelled, and what fails is done again until the state's time is over.
func (h *Handle) Decide(ctx context.Context, state string, within time.Duration, why string, data any) error {
	return h.enter(ctx, &change{state: state, within: within, why: why, decided: true}, data)
}

func (h *Handle) enter(ctx context.Context, c *change, data any) error {
	if data != nil {
		raw, err := json.Marshal(data)
		if err != nil {
			return fmt.Errorf("job %s: encode the data of state %q: %w", h.id, c.state, err)
		}
		c.data = raw
	}
	c.confirmed = make(chan struct{})
	h.mu.Lock()
	h.seq++
	c.seq = h.seq
	h.change = c
	h.mu.Unlock()
	h.wake()
	select {
	case <-c.confirmed:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("job %s: enter state %q: %w", h.id, c.state, context.Cause(ctx))
	}
}

// Progress says how much is done and what is being done, for people. It is stored at most once a second.
func (h *Handle) Progress(completed, total int64, unit, why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.progress = &progress{completed: completed, total: total, unit: unit, why: why}
}

// Retrying shows, next to the job's progress, an error that the worker is retrying. nil clears it.
func (h *Handle) Retrying(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.retrying = err
}

// Troubled is Retrying for the text of an error. "" clears it.
func (h *Handle) Troubled(trouble string) {
	if trouble == "" {
		h.Retrying(nil)
	} else {
		h.Retrying(errors.New(trouble))
	}
}

func (h *Handle) retryCode() errcode.Code {
	h.mu.Lock()
	defer h.mu.Unlock()
	return errcode.Of(h.retrying)
}

// Stoppable says whether a decided job has a point ahead at which it can stop, and reports whether
// it was cancelled. Run then returns ErrStopped at that point.
func (h *Handle) Stoppable(ahead bool) (cancelled bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stoppable = ahead
	return h.cancelled
}

// ErrStopped is wrapped by Worker.Run to end a job as cancelled, without Undo. The text before it
// says what the job has done.
var ErrStopped = errors.New("the rest was not done")

// retryingNote separates Job.Why from the error given to Retrying.
const retryingNote = "; retrying after: "

// fold brings what was told into the job; all of it when last.
func (h *Handle) fold(j *Job, last bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	j.Stoppable, h.cancelled = h.stoppable && !last, j.Phase == Cancelling
	if c := h.change; c != nil {
		if j.Seq >= c.seq { // J1: the job is seen again only after its last change was written
			if c.data != nil {
				h.data = c.data
			}
			close(c.confirmed)
			h.change = nil
		} else {
			j.Enter(c.state, c.within, c.why)
			j.Seq, j.Decided = c.seq, j.Decided || c.decided
			if c.data != nil {
				j.Data = c.data
			}
		}
	}
	if p := h.progress; p != nil && (last || j.now.Unix() > j.ProgressUnix) {
		j.Progress(p.completed, p.total, p.unit, p.why)
		j.ProgressUnix = j.now.Unix()
		h.progress = nil
	}
	if j.Retry == "" {
		j.Why, _ = errcode.CutOlderRetry(j.Why)
	}
	j.Why, j.Retry = strings.TrimSuffix(j.Why, retryingNote+j.Retry), ""
	if h.retrying != nil && !last {
		j.Retry = h.retrying.Error()
		j.Why += retryingNote + j.Retry
	}
}

// ErrHopeless is wrapped by an error of Worker.Run after Handle.Decide that no further attempt would change: the job fails, and nothing is undone.
var ErrHopeless = errors.New("the job is past its point of no return and cannot finish")

// Errors that end a worker's context.
var (
	errStopped   = errors.New("the control plane's leader changed or is stopping")
	errCancelled = errors.New("the job was cancelled")
	errOverdue   = errors.New("the job's state exceeded its deadline")
)

// stateUndo is the state of a job that is being cleaned up after.
const stateUndo = "undo"

const (
	// undoWithin is how long a job is being cleaned up after.
	undoWithin = time.Hour
	// startWithin is how long a job waits for its first state.
	startWithin = time.Minute
	// retryAfter is the pause between two attempts of what has to succeed.
	retryAfter = time.Second
)

// BackgroundRunner runs the jobs of a Worker. It is made by Background.
type BackgroundRunner struct {
	worker Worker
	wake   func()

	mu    sync.Mutex      // guards what follows
	runs  map[string]*run // by job
	stale map[string]*run // from before this member led last; they may not have ended yet
	all   sync.WaitGroup
}

// run is one call of Run or Undo.
type run struct {
	h      *Handle
	undo   bool
	cancel context.CancelCauseFunc
	ended  chan struct{}
	err    error // once ended
	endAt  time.Time
}

var _ Runner = (*BackgroundRunner)(nil)

// Background makes a Runner of a Worker.
func Background(w Worker) *BackgroundRunner {
	return &BackgroundRunner{worker: w, wake: func() {}, runs: map[string]*run{}, stale: map[string]*run{}}
}

// Attach implements Waker.
func (b *BackgroundRunner) Attach(wake func()) { b.wake = wake }

// Start implements Runner.
func (b *BackgroundRunner) Start(j *Job) error {
	if err := b.worker.Check(j.Spec); err != nil {
		return err
	}
	j.Enter("starting", startWithin, "about to start")
	return nil
}

// Step implements Runner.
func (b *BackgroundRunner) Step(j *Job) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.runs[j.ID]
	if r == nil {
		b.runs[j.ID] = b.begin(j, b.stale[j.ID])
		delete(b.stale, j.ID)
		return
	}
	if j.Phase == Cancelling && !j.Decided && !r.undo {
		r.cancel(errCancelled)
	}
	select {
	case <-r.ended:
		b.finish(j, r)
	default:
		r.h.fold(j, false)
	}
}

// Overdue implements Overdue: what a job has left is removed before it counts as failed.
func (b *BackgroundRunner) Overdue(j *Job, why error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.runs[j.ID]
	if j.Decided && j.Failure == "" { // it has to succeed, however long that takes
		j.Enter(j.State, undoWithin, "still running: "+j.Why)
		return
	}
	if j.State == stateUndo { // the cleaning-up itself has taken too long
		if _, thorough := b.worker.(Thorough); thorough {
			j.Enter(stateUndo, undoWithin, j.Why)
			return
		}
		if r != nil {
			r.cancel(errOverdue)
			delete(b.runs, j.ID)
		}
		j.Fail(fmt.Errorf("%s; cleaning up: %w", j.reason(), why))
		return
	}
	if j.Phase != Cancelling && j.Failure == "" {
		j.Failure, j.Code = why.Error(), errcode.Other
		if r != nil { // the error that it was retrying has made it late
			j.Code = cmp.Or(r.h.retryCode(), j.Code)
		}
	}
	j.Enter(stateUndo, undoWithin, j.cleaning())
	if r != nil {
		r.cancel(errOverdue)
	}
}

func (j *Job) reason() string {
	return cmp.Or(j.Failure, "cancelled: "+j.CancelReason)
}

func (j *Job) cleaning() string { return "cleaning up, because " + j.reason() }

// begin starts the goroutine that a job needs now, after the one before it.
func (b *BackgroundRunner) begin(j *Job, before *run) *run {
	ctx, cancel := context.WithCancelCause(context.Background())
	r := &run{
		h:    &Handle{id: j.ID, spec: j.Spec, data: j.Data, seq: j.Seq, wake: b.wake, stoppable: j.Stoppable, cancelled: j.Phase == Cancelling},
		undo: j.Failure != "" || j.Phase == Cancelling && !j.Decided, cancel: cancel, ended: make(chan struct{}),
	}
	do := b.worker.Run
	if r.undo {
		do = b.worker.Undo
		if j.State != stateUndo {
			j.Enter(stateUndo, undoWithin, j.cleaning())
		}
	}
	b.all.Add(1)
	go func() {
		defer b.all.Done()
		if before != nil {
			<-before.ended
		}
		if ctx.Err() == nil {
			r.err = do(ctx, r.h)
		} else {
			r.err = context.Cause(ctx)
		}
		r.endAt = time.Now()
		cancel(nil)
		close(r.ended)
		b.wake()
	}()
	return r
}

// finish decides what follows the end of a goroutine.
func (b *BackgroundRunner) finish(j *Job, r *run) {
	r.h.fold(j, true)
	switch {
	case r.undo && r.err == nil:
		delete(b.runs, j.ID)
		if j.Failure != "" {
			j.end(Failed, j.Failure)
		} else {
			j.Cancelled()
		}
		if w, ok := b.worker.(Irreversible); ok && w.Remains(j) != "" {
			j.Why += "; " + w.Remains(j)
		}
	case r.err == nil && j.Failure == "":
		delete(b.runs, j.ID)
		j.Finish(j.Why)
	case !r.undo && errors.Is(r.err, ErrStopped):
		delete(b.runs, j.ID)
		j.Cancelled()
		j.Why += "; " + r.err.Error()
	case !r.undo && j.Decided && errors.Is(r.err, ErrHopeless):
		delete(b.runs, j.ID)
		j.Fail(r.err)
	case r.undo || j.Decided && j.Failure == "":
		if time.Since(r.endAt) >= retryAfter {
			j.Why = "retrying after an error: " + r.err.Error()
			if r.undo {
				j.Why = j.cleaning() + "; " + j.Why
			}
			b.runs[j.ID] = b.begin(j, r)
		}
	default:
		if j.Phase != Cancelling && j.Failure == "" {
			j.Failure, j.Code = r.err.Error(), errcode.Of(r.err)
		}
		b.runs[j.ID] = b.begin(j, r)
	}
}

// Dropped implements Dropper: this member leads no more, and its goroutines end.
func (b *BackgroundRunner) Dropped() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, r := range b.runs {
		r.cancel(errStopped)
		b.stale[id] = r
	}
	clear(b.runs)
}

// Wait returns when no goroutine of this runner is left. The caller has dropped the board before, and steps it no more.
func (b *BackgroundRunner) Wait() { b.all.Wait() }
