package stream

import (
	"cmp"
	"context"
	"log/slog"
	"runtime/pprof"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Partition is one that this node has a replica of. Log is the same value as long as the replica is.
type Partition struct {
	Source Source
	Log    Log
}

// Wanted is a stream that a table's partitions publish.
type Wanted struct {
	Name       string
	Generation uint32
	Paused     string // by whom and why; "" = it is not
	Config     []byte // the feature's own
	Cuts       bool   // the readers look for cuts, see Options.Cuts
}

// Feed is where the records of one stream of one partition go.
type Feed struct {
	Sink    Sink
	Options Options
	// RateBytes bounds what the node publishes to the stream per second. 0 = unbounded.
	RateBytes int64
	// Gather is PublisherOptions.Gather.
	Gather time.Duration
	// Archives is PublisherOptions.Archives.
	Archives func() []Archive
	// Run does the sink's work until ctx ends, and gives back what the sink holds. The next feed may run by then. nil = there is none to do.
	Run func(ctx context.Context) error
	// ChangeFeed is PublisherOptions.Feed.
	ChangeFeed *FeedOptions
}

// ManagerOptions are the ports of a Manager. All but Open must be cheap: they are called twice a second.
type ManagerOptions struct {
	Partitions func() []Partition
	Wanted     func(table int32) []Wanted
	// Open makes a feed. It must not wait for the other side. What it fails with is in the status, and it is called again.
	Open func(Wanted, Source) (Feed, error)
	Log  *slog.Logger
	// InFlightBytes of records may be unconfirmed in all, shared evenly: a publisher gets between 128 KiB and 4 MiB of it. Default 128 MiB.
	InFlightBytes int
}

// Manager runs a publisher for each stream of each partition that this node leads. All methods are for any goroutine; Run is called once.
type Manager struct {
	opts ManagerOptions
	wake chan struct{} // capacity 1
	beat Beat          // of all publishers

	ending sync.WaitGroup // all that was started, until nothing of it runs

	mu      sync.Mutex // guards what follows
	running map[feedKey]*feeding
	limits  map[limitKey]*rate.Limiter
	applied map[Log]*listeners
}

type feedKey struct {
	PartitionOf
	name string
}

type limitKey struct {
	table int32
	name  string
}

// feeding is one publisher that runs, or could not begin.
type feeding struct {
	wanted    Wanted
	source    Source
	log       Log
	publisher *Publisher // nil: see failed
	failed    error
	since     time.Time // of failed
	cancel    context.CancelFunc
	ended     chan struct{}
}

// listeners are the publishers that a log wakes.
type listeners struct {
	mu  sync.Mutex
	all []*Publisher
}

func (l *listeners) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.all {
		p.Wake()
	}
}

func (l *listeners) add(p *Publisher) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, p)
}

func (l *listeners) remove(p *Publisher) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(x *Publisher) bool { return x == p })
}

// NewManager returns a manager that runs nothing yet.
func NewManager(opts ManagerOptions) *Manager {
	opts.InFlightBytes = cmp.Or(opts.InFlightBytes, 128<<20)
	return &Manager{
		opts: opts, wake: make(chan struct{}, 1),
		running: map[feedKey]*feeding{}, limits: map[limitKey]*rate.Limiter{}, applied: map[Log]*listeners{},
	}
}

const (
	manageEvery = 500 * time.Millisecond
	// reopenAfter is how long a feed that could not be made is left alone.
	reopenAfter = 5 * time.Second
)

// Run starts and stops publishers until ctx ends; all of them have ended when it returns.
func (m *Manager) Run(ctx context.Context) error {
	tick := time.NewTicker(manageEvery)
	defer tick.Stop()
	for {
		m.reconcile(ctx, time.Now())
		select {
		case <-ctx.Done():
			m.stopAll()
			m.ending.Wait()
			return ctx.Err()
		case <-tick.C:
		case <-m.wake:
		}
	}
}

// Wake makes Run look at what is wanted at once. It does not block.
func (m *Manager) Wake() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// Status says how every stream of the partitions that this node leads is, ordered by table, partition and name.
func (m *Manager) Status() []Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make([]Status, 0, len(m.running))
	for _, f := range m.running {
		if f.publisher != nil {
			out = append(out, f.publisher.Status())
			continue
		}
		out = append(out, Status{Source: f.source, Name: f.wanted.Name, Generation: f.wanted.Generation, State: StateFailing, Why: f.failed.Error(), Since: f.since})
	}
	slices.SortFunc(out, func(a, b Status) int {
		return cmp.Or(cmp.Compare(a.Source.Table, b.Source.Table), cmp.Compare(a.Source.Partition, b.Source.Partition), cmp.Compare(a.Name, b.Name))
	})
	return out
}

// task is a publisher that should run.
type task struct {
	wanted Wanted
	Partition
}

// reconcile compares what should run with what does. Publishers end beside it: one whose successor is to begin has ended before.
func (m *Manager) reconcile(ctx context.Context, now time.Time) {
	if ctx.Err() != nil {
		return
	}
	tasks := m.tasks()
	m.mu.Lock()
	var stopped []*feeding
	for key, f := range m.running {
		t, ok := tasks[key]
		again := f.publisher == nil && now.Sub(f.since) >= reopenAfter
		if ok && !again && same(f, t) {
			if f.publisher != nil {
				f.publisher.Pause(t.wanted.Paused)
			}
			f.wanted.Paused = t.wanted.Paused
			delete(tasks, key)
			continue
		}
		m.forget(f)
		delete(m.running, key)
		stopped = append(stopped, f)
	}
	m.mu.Unlock()
	for _, f := range stopped {
		<-f.ended
	}
	for key, t := range tasks {
		f := m.start(ctx, now, t)
		m.mu.Lock()
		m.running[key] = f
		m.mu.Unlock()
	}
	m.share()
}

const minShare, maxShare = 128 << 10, 4 << 20

// share divides InFlightBytes.
func (m *Manager) share() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.running {
		if f.publisher != nil {
			f.publisher.Limit(min(max(m.opts.InFlightBytes/len(m.running), minShare), maxShare))
		}
	}
}

// same says whether a publisher does what a task wants, but for the pause.
func same(f *feeding, t task) bool {
	return f.wanted.Generation == t.wanted.Generation && string(f.wanted.Config) == string(t.wanted.Config) && f.wanted.Cuts == t.wanted.Cuts && f.source == t.Source && f.log == t.Log
}

// tasks are the publishers that should run: one for each stream of each partition that is led here. Logs that are gone are forgotten.
func (m *Manager) tasks() map[feedKey]task {
	tasks, logs := map[feedKey]task{}, map[Log]bool{}
	for _, p := range m.opts.Partitions() {
		logs[p.Log] = true
		wanted := m.opts.Wanted(p.Source.Table)
		if len(wanted) == 0 {
			continue
		}
		if _, ok := p.Log.Serving(); !ok {
			continue
		}
		for _, w := range wanted {
			tasks[feedKey{p.Source.Of(), w.Name}] = task{w, p}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for log := range m.applied {
		if !logs[log] {
			delete(m.applied, log)
		}
	}
	return tasks
}

// start runs a publisher.
func (m *Manager) start(ctx context.Context, now time.Time, t task) *feeding {
	f := &feeding{wanted: t.wanted, source: t.Source, log: t.Log, since: now, cancel: func() {}, ended: make(chan struct{})}
	feed, err := m.opts.Open(t.wanted, t.Source)
	if err != nil {
		m.opts.Log.Warn("cannot start a stream", "table", t.Source.Table, "partition", t.Source.Partition, "stream", t.wanted.Name, "error", err)
		f.failed = err
		close(f.ended)
		return f
	}
	f.publisher = NewPublisher(PublisherOptions{
		Source: t.Source, Name: t.wanted.Name, Generation: t.wanted.Generation, Options: feed.Options, Log: t.Log, Sink: feed.Sink,
		Archives: feed.Archives, Limit: m.limit(t, feed.RateBytes), Gather: feed.Gather, Beat: &m.beat, Feed: feed.ChangeFeed,
	})
	f.publisher.Pause(t.wanted.Paused)
	m.listen(t.Log, f.publisher)
	ctx, f.cancel = context.WithCancel(ctx)
	labels := pprof.Labels("table", strconv.Itoa(int(t.Source.Table)), "partition", strconv.Itoa(int(t.Source.Partition)))
	m.ending.Go(func() {
		pprof.Do(ctx, labels, func(ctx context.Context) {
			var sink sync.WaitGroup
			if feed.Run != nil {
				sink.Go(func() { _ = feed.Run(ctx) })
			}
			_ = f.publisher.Run(ctx)
			close(f.ended) // the next ones need not wait for what is still on its way to the other side, or from an archive
			sink.Wait()
			f.publisher.Wait()
		})
	})
	return f
}

// limit is what the partitions of a stream share.
func (m *Manager) limit(t task, bytes int64) *rate.Limiter {
	key := limitKey{t.Source.Table, t.wanted.Name}
	m.mu.Lock()
	defer m.mu.Unlock()
	if bytes == 0 {
		delete(m.limits, key)
		return nil
	}
	l := m.limits[key]
	if l == nil {
		l = rate.NewLimiter(rate.Limit(bytes), int(min(bytes, 1<<30)))
		m.limits[key] = l
	}
	l.SetLimit(rate.Limit(bytes))
	l.SetBurst(int(min(bytes, 1<<30)))
	return l
}

// listen wakes a publisher whenever entries were applied. A log is asked for it once.
func (m *Manager) listen(log Log, p *Publisher) {
	m.mu.Lock()
	l := m.applied[log]
	first := l == nil
	if first {
		l = &listeners{}
		m.applied[log] = l
	}
	m.mu.Unlock()
	l.add(p)
	if first {
		log.OnApplied(l.wake)
	}
}

// forget ends a publisher. It needs mu.
func (m *Manager) forget(f *feeding) {
	f.cancel()
	if l := m.applied[f.log]; l != nil && f.publisher != nil {
		l.remove(f.publisher)
	}
}

func (m *Manager) stopAll() {
	m.mu.Lock()
	all := m.running
	m.running = map[feedKey]*feeding{}
	for _, f := range all {
		m.forget(f)
	}
	m.mu.Unlock()
	for _, f := range all {
		<-f.ended
	}
}
