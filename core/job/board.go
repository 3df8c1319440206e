package job

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Runner moves the jobs of one kind on. Its methods are called with the board locked: they must not block and not call the board.
type Runner interface {
	// Start checks the spec of a new job and enters its first state. After an error there is no job.
	Start(j *Job) error
	// Step moves the job on by one step, or leaves it as it is to wait. It may start work elsewhere, as long as starting it again does
	// no harm (J5). In phase Cancelling it cleans up and then calls j.Cancelled.
	Step(j *Job)
}

// Overdue is a Runner that has to clean up after a job before it fails: it is told when a state has outlived its deadline (J2), and fails the job or
// enters another state.
type Overdue interface{ Overdue(j *Job, why error) }

// Dropper is a Runner that is told when this member leads no more.
type Dropper interface{ Dropped() }

// Waker is a Runner that is given Options.Wake before anything else.
type Waker interface{ Attach(wake func()) }

// Store writes job rows. done is called exactly once, after the row is durable or can no longer become so.
type Store interface {
	PutJob(j *Job, done func(error))
	DeleteJob(id string, done func(error))
}

// Outcomes of the board's methods.
var (
	ErrUnknownKind = errcode.New(errcode.UnknownJobKind, "no such kind of job")
	ErrNotFound    = errors.New("no such job")
	ErrEnded       = errors.New("job has ended")
	// ErrRefused: a new job was asked for that cannot be; there is none.
	ErrRefused = errors.New("refused")
	// ErrDropped: this member does not lead any more; what was asked for may or may not have happened.
	ErrDropped = errors.New("the control plane's leader changed, so the outcome is unknown: check pegasus job ls before you retry")
)

// Options of a board. Store is required.
type Options struct {
	Store   Store
	Runners map[string]Runner // by kind
	Keep    time.Duration     // of ended jobs; default 7 days
	// Wake asks for a Step soon, from any goroutine. It must not block. Default: nothing, the next Step comes when it does.
	Wake func()
}

// Board drives jobs. It is safe for concurrent use.
type Board struct {
	opts Options

	mu      sync.Mutex // guards all below
	epoch   int        // grows with Load and Drop: answers to writes of an earlier one are not believed
	jobs    map[string]*Job
	writing map[string]bool // J1: no step while a write of the job is on its way
	cancels map[string]*cancel
}

// cancel is a wish to cancel that is not durable yet.
type cancel struct {
	reason string
	done   []func(error)
}

// NewBoard returns a board without jobs.
func NewBoard(opts Options) *Board {
	opts.Keep = cmp.Or(opts.Keep, 7*24*time.Hour)
	if opts.Wake == nil {
		opts.Wake = func() {}
	}
	for _, r := range opts.Runners {
		if w, ok := r.(Waker); ok {
			w.Attach(opts.Wake)
		}
	}
	b := &Board{opts: opts}
	b.drop()
	return b
}

// Load takes over the jobs that are stored. Jobs that the board had before must have been dropped.
func (b *Board) Load(jobs []*Job) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.drop()
	for _, j := range jobs {
		b.jobs[j.ID] = j
	}
}

// Drop forgets everything: this member leads no more. It returns a function that tells those who wait, to be called without locks.
func (b *Board) Drop() (tell func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	cancels := b.drop()
	for _, r := range b.opts.Runners {
		if d, ok := r.(Dropper); ok {
			d.Dropped()
		}
	}
	return func() {
		for _, c := range cancels {
			c.tell(ErrDropped)
		}
	}
}

func (b *Board) drop() map[string]*cancel {
	cancels := b.cancels
	b.epoch++
	b.jobs = map[string]*Job{}
	b.writing = map[string]bool{}
	b.cancels = map[string]*cancel{}
	return cancels
}

func (c *cancel) tell(err error) {
	for _, done := range c.done {
		done(err)
	}
}

// Step gives every job that runs the chance to move on by one step.
func (b *Board) Step(now time.Time) {
	b.mu.Lock()
	var writes []func()
	for _, id := range b.ids() {
		if w := b.stepOne(b.jobs[id], now); w != nil {
			writes = append(writes, w)
		}
	}
	b.mu.Unlock()
	for _, w := range writes {
		w()
	}
}

// stepOne returns the write that the step asks for, nil for none.
func (b *Board) stepOne(old *Job, now time.Time) func() {
	switch {
	case b.writing[old.ID]:
		return nil
	case old.Ended():
		if c := b.cancels[old.ID]; c != nil {
			delete(b.cancels, old.ID)
			return func() { c.tell(fmt.Errorf("cancel job %s: %w", old.ID, ErrEnded)) }
		}
		if now.Sub(time.Unix(old.EndUnix, 0)) > b.opts.Keep {
			return b.remove(old.ID)
		}
		return nil
	}
	j := old.copyAt(now)
	c := b.cancels[j.ID]
	if c != nil {
		j.Phase, j.CancelReason = Cancelling, c.reason
	}
	b.move(j)
	if j.equal(old) {
		return nil
	}
	delete(b.cancels, j.ID)
	return b.put(j, func(err error) {
		if c != nil {
			c.tell(err)
		}
	})
}

// move gives a job to its runner, or fails it.
func (b *Board) move(j *Job) {
	runner := b.opts.Runners[j.Kind]
	if late := j.overdue(); late != nil {
		if o, ok := runner.(Overdue); ok {
			o.Overdue(j, late)
			return
		}
		j.Fail(late)
		return
	}
	if runner != nil {
		runner.Step(j)
	}
}

// put returns the write of a job; memory shows it once it is durable.
func (b *Board) put(j *Job, done func(error)) func() {
	b.writing[j.ID] = true
	epoch := b.epoch
	return func() {
		b.opts.Store.PutJob(j, func(err error) {
			b.written(epoch, j.ID, func() { b.jobs[j.ID] = j }, err)
			done(err)
		})
	}
}

func (b *Board) remove(id string) func() {
	b.writing[id] = true
	epoch := b.epoch
	return func() {
		b.opts.Store.DeleteJob(id, func(err error) {
			b.written(epoch, id, func() { delete(b.jobs, id) }, err)
		})
	}
}

func (b *Board) written(epoch int, id string, apply func(), err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if epoch != b.epoch {
		return
	}
	delete(b.writing, id)
	if err == nil {
		apply()
	}
}

// Create starts a job. The id must be new; done is called with the job once it is durable. The spec is what the kind's runner reads.
func (b *Board) Create(now time.Time, id, kind string, spec json.RawMessage, done func(*Job, error)) {
	j := &Job{ID: id, Kind: kind, Phase: Running, Spec: spec, CreateUnix: now.Unix(), now: now}
	write, err := b.create(j, done)
	if err != nil {
		done(nil, fmt.Errorf("create %s job %s: %w", kind, id, err))
		return
	}
	write()
}

func (b *Board) create(j *Job, done func(*Job, error)) (func(), error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	runner := b.opts.Runners[j.Kind]
	if runner == nil {
		return nil, fmt.Errorf("%w: %w", ErrRefused, ErrUnknownKind)
	}
	if b.jobs[j.ID] != nil {
		return nil, fmt.Errorf("%w: a job with this id exists", ErrRefused)
	}
	if b.writing[j.ID] {
		return nil, errors.New("a job with this id is being stored: retry")
	}
	if err := runner.Start(j); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return b.put(j, func(err error) { done(j, err) }), nil
}

// Cancel asks a job to stop; done is called once that wish is durable, not once the job has ended.
func (b *Board) Cancel(id, reason string, done func(error)) {
	if err := b.wish(id, reason, done); err != nil {
		done(fmt.Errorf("cancel job %s: %w", id, err))
	}
}

func (b *Board) wish(id, reason string, done func(error)) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	j := b.jobs[id]
	switch {
	case j == nil:
		return ErrNotFound
	case j.Ended():
		return ErrEnded
	}
	c := b.cancels[id]
	if c == nil {
		c = &cancel{reason: reason}
		b.cancels[id] = c
	}
	c.done = append(c.done, done)
	return nil
}

// Get returns a job, which the caller must not change.
func (b *Board) Get(id string) (*Job, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if j := b.jobs[id]; j != nil {
		return j, nil
	}
	return nil, fmt.Errorf("job %s: %w", id, ErrNotFound)
}

// List returns all jobs, newest first; the caller must not change them.
func (b *Board) List() []*Job {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := make([]*Job, 0, len(b.jobs))
	for _, id := range b.ids() {
		list = append(list, b.jobs[id])
	}
	slices.SortStableFunc(list, func(x, y *Job) int { return cmp.Compare(y.CreateUnix, x.CreateUnix) })
	return list
}

func (b *Board) ids() []string {
	ids := make([]string, 0, len(b.jobs))
	for id := range b.jobs {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}
