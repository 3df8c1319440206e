package applier

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// Misconfigured is the state of a job that cannot run as its link says.
// Link state: The target cannot run the link as it is configured.
const Misconfigured State = "misconfigured"

// ManagerOptions configure a Manager. Zero values take the default named behind the field; what has none is required.
type ManagerOptions struct {
	// Jobs lists what belongs on this node now; see the function of that name.
	Jobs func() []Job
	// Start gives the Open, Target and StateOf of a job's applier, and what else of its Options is not to be the default. end is called once the
	// applier has ended, and may be nil. An error is tried again.
	Start func(Job) (opts Options, end func(), err error)
	// BytesPerSecond bounds what all appliers of the node bring, in bytes of keys and values. 0 = unbounded.
	BytesPerSecond int64

	Interval time.Duration // between two looks at Jobs: 500 ms
	// Linger is how long an applier goes on whose job is not listed any more: a leader that has lost its lease for a moment has it back soon, and
	// one applier too many is harmless. 2 s
	Linger   time.Duration
	RetryMax time.Duration // of the pause after a Start that failed, which doubles from Interval: 10 s
	Clock    func() time.Time
	Logger   *slog.Logger // discards
}

// Manager runs the appliers that belong on a node, and ends those that do not any more. While leaders move two nodes may run one for the same
// source partition, which is harmless (A2). It is safe for concurrent use.
type Manager struct {
	opts   ManagerOptions
	budget *rate.Limiter
	wake   chan struct{} // of capacity 1
	due    chan struct{} // see SeedsDue
	share  atomic.Int64  // of what all appliers may hold, bytes for each

	mu    sync.Mutex // guards what follows
	runs  map[key]*run
	goals map[goalOf]metaapi.LinkGoal
}

// run is a job, and its applier while there is one.
type run struct {
	job      Job
	listed   time.Time // when Jobs had it last
	applier  *Applier  // nil = it does not run
	stop     context.CancelFunc
	unwanted bool      // it ends, or is done anew as another job says
	status   Status    // without an applier
	after    time.Time // it is not started before
	backoff  retry.Backoff
}

// budgetBurst is what may be brought at once out of a budget that was not used: bytes.
const budgetBurst = 1 << 20

func budgetLimit(bytesPerSecond int64) rate.Limit {
	if bytesPerSecond <= 0 {
		return rate.Inf
	}
	return rate.Limit(bytesPerSecond)
}

// SetRate changes the BytesPerSecond option, also for running appliers.
func (m *Manager) SetRate(bytesPerSecond int64) { m.budget.SetLimit(budgetLimit(bytesPerSecond)) }

// What all appliers of a node hold together, and what one may hold in any case, in bytes; beside these an answer of Kafka each.
const (
	nodeBytes = 128 << 20
	leastRoom = 128 << 10
)

// Beyond manyAppliers on a node, the offsets for Kafka's own tools would take a large share of its requests.
const manyAppliers, rareCommits = 16, 20 * time.Second

// NewManager returns a manager.
func NewManager(opts ManagerOptions) *Manager {
	opts.Interval = cmp.Or(opts.Interval, 500*time.Millisecond)
	opts.RetryMax = cmp.Or(opts.RetryMax, 10*time.Second)
	opts.Linger = cmp.Or(opts.Linger, 2*time.Second)
	if opts.Clock == nil {
		opts.Clock = time.Now
	}
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	m := &Manager{opts: opts, wake: make(chan struct{}, 1), due: make(chan struct{}, 1), runs: map[key]*run{}}
	m.budget = rate.NewLimiter(budgetLimit(opts.BytesPerSecond), budgetBurst)
	return m
}

// Notify has the manager look at once: a leader, or what a table receives, has changed. It never blocks.
func (m *Manager) Notify() { wake.Signal(m.wake) }

// SeedsDue returns a channel of capacity 1 that is signalled when an applier begins to want a seed.
func (m *Manager) SeedsDue() chan struct{} { return m.due }

// Recheck has the applier of a source partition look again at once, if it has stopped.
func (m *Manager) Recheck(table int32, link string, partition int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.runs[key{table, link, partition}]; r != nil && r.applier != nil {
		r.applier.Recheck()
	}
}

// Run keeps the appliers that belong here running until ctx ends; then all have ended.
func (m *Manager) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		loop(ctx, m.wake, func(ctx context.Context) time.Duration {
			m.reconcile(ctx, g)
			return m.opts.Interval
		})
		return nil
	})
	return g.Wait()
}

// reconcile ends what does not belong here, and starts what does.
func (m *Manager) reconcile(ctx context.Context, g *errgroup.Group) {
	wanted := map[key]Job{}
	for _, j := range m.opts.Jobs() {
		wanted[j.key()] = j
	}
	ahead := m.addChildrenAhead(wanted)
	m.share.Store(int64(max(leastRoom, nodeBytes/max(1, len(wanted)))))
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.opts.Clock()
	for k, r := range m.runs {
		j, ok := wanted[k]
		if ok {
			r.listed, r.job.partitions = now, j.partitions
		}
		if r.unwanted = now.Sub(r.listed) > m.opts.Linger || ok && !j.same(&r.job); r.unwanted && r.applier != nil {
			r.stop()
		}
		if r.unwanted && r.applier == nil {
			delete(m.runs, k)
		}
	}
	for k, j := range wanted {
		r := m.runs[k]
		if r == nil {
			r = &run{job: j, listed: now, status: Status{Source: j.Source, State: Starting, Since: now, Began: now, Lag: -1}}
			m.runs[k] = r
		}
		if r.applier == nil && !now.Before(r.after) {
			m.start(ctx, g, r, now)
		}
		if generation, ok := ahead[k]; ok && r.applier != nil {
			r.applier.lookAhead(generation)
		}
	}
}

// start starts a job's applier, or says why it does not run; the caller holds mu.
func (m *Manager) start(ctx context.Context, g *errgroup.Group, r *run, now time.Time) {
	switch {
	case r.job.Paused != "":
		r.wait(Paused, r.job.Paused, now)
		return
	case r.job.Err != nil:
		r.wait(Misconfigured, r.job.Err.Error(), now)
		return
	}
	opts, end, err := m.opts.Start(r.job)
	if err != nil {
		r.after = now.Add(r.backoff.Next(m.opts.Interval, m.opts.RetryMax))
		r.wait(Misconfigured, err.Error(), now)
		r.status.LastError, r.status.LastErrorAt = err.Error(), now
		return
	}
	r.backoff.Reset()
	opts.Source = r.job.Source
	opts.Shape = r.job.Shape
	opts.Budget = m.budget
	opts.Clock = m.opts.Clock
	opts.Yield = r.job.Yield
	opts.Seed = r.job.Seed
	opts.Child = r.job.IsChild()
	opts.Points = r.job.Config.Mode == links.Consistent
	if len(m.runs) > manyAppliers {
		opts.CommitEvery = cmp.Or(opts.CommitEvery, rareCommits)
	}
	opts.Room = func() int { return int(m.share.Load()) }
	opts.Logger = m.opts.Logger.With("link", r.job.Link, "table", r.job.TableName)
	opts.seedsDue = m.due
	a := New(opts)
	ctx, stop := context.WithCancel(ctx)
	r.applier, r.stop = a, stop
	m.reach(r)
	g.Go(func() error {
		defer m.Notify()
		err := a.Run(ctx)
		if end != nil {
			end()
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		stop()
		r.status, r.applier = a.Status(), nil
		return err
	})
}

// wait says why a job has no applier.
func (r *run) wait(state State, why string, now time.Time) {
	if r.status.State != state {
		r.status.State, r.status.Since = state, now
	}
	r.status.Why = why
}

// JobStatus is a job, and how it does.
type JobStatus struct {
	Job
	Status    Status
	Conflicts []Conflict // some of the newest
}

// Status is how the node's jobs do, by table, link and source partition.
func (m *Manager) Status() []JobStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []JobStatus
	for _, r := range m.runs {
		s := JobStatus{Job: r.job, Status: r.status}
		if r.applier != nil {
			s.Status, s.Conflicts = r.applier.Status(), r.applier.Conflicts()
		}
		if !r.unwanted {
			out = append(out, s)
		}
	}
	slices.SortFunc(out, func(a, b JobStatus) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Link, b.Link), cmp.Compare(a.Job.Source.Partition, b.Job.Source.Partition))
	})
	return out
}

// Reports are Status as the control plane is told.
func (m *Manager) Reports() []metaapi.LinkReport {
	var out []metaapi.LinkReport
	for _, j := range m.Status() {
		s := &j.Status
		r := metaapi.LinkReport{
			Side: metaapi.SideIn, Name: j.Link, Partition: keys.PartitionID{Table: j.Table, Index: j.Job.Source.Partition},
			Partitions: cmp.Or(s.Partitions, j.partitions, j.Shape.Sources),
			State:      string(s.State), Why: s.Why, Index: s.Position.Index, ReadIndex: s.Read.Index, ScannedIndex: s.Scanned.Index,
			ReachedMicros: uint64(s.Reached), Generation: uint32(j.Seed),
			Point: s.Point, Ahead: s.Ahead, Cuts: tellCuts(s.Cuts), QueuedBytes: s.QueuedBytes, Unread: s.Unread, Throttled: s.Throttled,
			Bytes: s.Bytes, Records: s.Records, Mutations: s.Mutations, Conflicts: s.Conflicts, SinceUnixMS: s.Began.UnixMilli(), LastError: s.LastError,
		}
		if s.Lag > 0 {
			r.LagMS = s.Lag.Milliseconds()
		}
		if !s.LastErrorAt.IsZero() {
			r.LastErrorUnixMS = s.LastErrorAt.UnixMilli()
		}
		out = append(out, r)
	}
	return out
}
