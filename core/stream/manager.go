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

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// Partition is a partition with a replica on this node. Log keeps its identity for the replica's
// lifetime.
type Partition struct {
	Source Source
	Log    Log
}

// Wanted is a stream that a table's partitions publish.
type Wanted struct {
	Name       string
	Generation uint32
	Paused     string // who paused the stream and why, or ""
	Config     []byte // opaque to this package
	Cuts       bool   // readers need cut records; see Options.Cuts
}

// Feed is the destination of one stream of one partition.
type Feed struct {
	Sink    Sink
	Options Options
	// RateBytes limits the bytes per second that this node publishes to the stream; 0 means no limit.
	RateBytes int64
	// Gather is PublisherOptions.Gather.
	Gather time.Duration
	// Archives is PublisherOptions.Archives.
	Archives func() []Archive
	// Run, if not nil, does the sink's background work until ctx ends, and then releases its
	// resources. The feed's successor may already be running by then.
	Run func(ctx context.Context) error
	// ChangeFeed is PublisherOptions.Feed.
	ChangeFeed *FeedOptions
}

// ManagerOptions configures a [Manager]. Partitions and Wanted are called twice a second, and must
// be cheap.
type ManagerOptions struct {
	Partitions func() []Partition
	Wanted     func(table int32) []Wanted
	// Open creates a feed, and must not wait for the remote side. An error appears in the status,
	// and Open is retried.
	Open func(Wanted, Source) (Feed, error)
	Log  *slog.Logger
	// InFlightBytes is the budget for unconfirmed records, divided evenly among the publishers.
	// Each gets between 128 KiB and 4 MiB. The default is 128 MiB.
	InFlightBytes int
}

// Manager runs a publisher for each stream of each partition that this node leads. Its methods are
// safe for concurrent use. Call Run only once.
type Manager struct {
	opts ManagerOptions
	wake chan struct{} // capacity 1
	beat Beat          // shared by all publishers

	ending sync.WaitGroup // the goroutines of all publishers and sinks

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

// feeding is a publisher that is running, or failed to start.
type feeding struct {
	wanted    Wanted
	source    Source
	log       Log
	publisher *Publisher // nil if Open failed
	failed    error
	since     time.Time     // of failed
	state     State         // at that time
	oldest    hlc.Timestamp // of the first entry that state lacks, or 0
	cancel    context.CancelFunc
	ended     chan struct{}
}

// fail records why Open has failed. The backlog grows meanwhile, and counts against its retention.
func (f *feeding) fail(err error) {
	f.failed = err
	for _, s := range f.log.Streams() {
		if s.Name != f.wanted.Name || s.Generation != f.wanted.Generation || s.Stopped() {
			continue
		}
		f.state = s
		if s.Archived != nil {
			f.oldest = s.Archived.Since
		} else {
			f.oldest = TimeAfter(f.log.Entries, s.Progress.Scanned)
		}
	}
}

func (f *feeding) failure() Status {
	s := Status{
		Source: f.source, Name: f.wanted.Name, Generation: f.wanted.Generation, State: StateFailing, Since: f.since,
		Why: f.failed.Error(), Code: errcode.Of(f.failed),
		Confirmed: f.state.Progress, Read: f.state.Progress.Scanned, Archived: f.state.Archived, Gap: f.state.Gap,
	}
	if f.oldest != 0 {
		s.Lag = max(time.Since(f.oldest.Time()), 0)
	}
	s.countDiscarded(time.Now(), 0)
	return s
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

// NewManager returns a manager. Call Run to start it.
func NewManager(opts ManagerOptions) *Manager {
	opts.InFlightBytes = cmp.Or(opts.InFlightBytes, 128<<20)
	return &Manager{
		opts: opts, wake: make(chan struct{}, 1),
		running: map[feedKey]*feeding{}, limits: map[limitKey]*rate.Limiter{}, applied: map[Log]*listeners{},
	}
}

const (
	manageEvery = 500 * time.Millisecond
	// reopenAfter is the delay before a failed Open is retried.
	reopenAfter = 5 * time.Second
)

// Run starts and stops publishers until ctx ends; all of them have ended when it returns.
func (m *Manager) Run(ctx context.Context) error {
	step := func() { m.reconcile(ctx, time.Now()) }
	step()
	wake.Every(ctx, manageEvery, m.wake, step)
	m.stopAll()
	m.ending.Wait()
	return ctx.Err()
}

// Wake makes Run reconcile the publishers immediately. It does not block.
func (m *Manager) Wake() { wake.Signal(m.wake) }

// Status returns the status of every stream that this node publishes, ordered by table, partition
// and name.
func (m *Manager) Status() []Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make([]Status, 0, len(m.running))
	for _, f := range m.running {
		if f.publisher != nil {
			out = append(out, f.publisher.Status())
			continue
		}
		out = append(out, f.failure())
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

// reconcile stops and starts publishers to match the wanted streams. A publisher's Run returns
// before its successor starts, but its sink and archive readers finish in the background.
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

// same reports whether a publisher matches a task, ignoring whether it is paused.
func same(f *feeding, t task) bool {
	return f.wanted.Generation == t.wanted.Generation && string(f.wanted.Config) == string(t.wanted.Config) && f.wanted.Cuts == t.wanted.Cuts && f.source == t.Source && f.log == t.Log
}

// tasks returns the publishers that should run: one for each stream of each partition that this
// node leads. It also drops the listeners of logs that no longer exist.
func (m *Manager) tasks() map[feedKey]task {
	partitions := m.opts.Partitions()
	tasks, logs := make(map[feedKey]task, len(m.running)), make(map[Log]bool, len(partitions)) // only this goroutine changes running
	for _, p := range partitions {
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
		f.fail(err)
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
			close(f.ended) // a successor need not wait for sink requests or archive reads in flight
			sink.Wait()
			f.publisher.Wait()
		})
	})
	return f
}

// limit returns the rate limiter that a stream's partitions share, or nil if bytes is 0.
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

// listen wakes p whenever log applies entries. It registers only one callback with each log.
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

// forget cancels a publisher. The caller holds mu.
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
