package linksim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/sim"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
)

// topic holds the records of one source partition, but for the first ones, which it may have dropped.
type topic struct {
	records []stream.Record
	first   int
}

// sink is a publisher's way to a topic. One request is under way at a time; it may land late, or twice, or have landed although it failed.
type sink struct {
	x      *world
	proc   *sim.Process
	topic  *topic
	round  int // grows with each Reset: an answer from before says nothing
	queue  []request
	flying bool
	failed bool
}

type request struct {
	records []stream.Record
	done    func(error)
}

// Publish implements stream.Sink.
func (s *sink) Publish(records []stream.Record, done func(error)) {
	copies := slices.Clone(records)
	for i := range copies {
		copies[i].Body = slices.Clone(copies[i].Body)
	}
	if s.failed {
		s.x.After(0, func() { done(errSink) })
		return
	}
	s.queue = append(s.queue, request{copies, done})
	s.send()
}

// Reset implements stream.Sink. The publisher counts a request as in flight until it is answered.
func (s *sink) Reset() {
	for _, r := range s.queue {
		r.done(errSink)
	}
	s.queue = nil
	s.flying = false
	s.failed = false
	s.round++
}

// Err implements stream.Sink.
func (s *sink) Err() (time.Time, error) { return time.Time{}, nil }

var errSink = errors.New("the topic's leader does not answer")

func (s *sink) send() {
	if s.flying || len(s.queue) == 0 {
		return
	}
	s.flying = true
	r := s.queue[0]
	round := s.round
	x := s.x
	lands := x.Between(time.Millisecond, 20*time.Millisecond)
	if !x.quiet && x.Chance(0.03) {
		lands += x.Between(0, 3*time.Second)
	}
	x.After(lands, func() { s.land(r.records) })
	if !x.quiet && x.Chance(0.03) {
		x.After(lands+x.Between(0, 3*time.Second), func() { s.land(r.records) })
	}
	var err error
	answers := lands + x.Between(0, 20*time.Millisecond)
	if !x.quiet && x.Chance(0.02) { // it may be on its way all the same
		err, answers = errSink, x.Between(0, 500*time.Millisecond)
	}
	x.After(answers, func() { s.proc.Do(func() { s.answer(round, err) }) })
}

// answer ends the request under way. Once one has failed, so do those behind it, until Reset: what they follow may not be there.
func (s *sink) answer(round int, err error) {
	if s.round != round {
		return
	}
	r := s.queue[0]
	s.flying = false
	s.failed = err != nil
	s.queue = s.queue[1:]
	r.done(err)
	for s.failed && len(s.queue) > 0 {
		r := s.queue[0]
		s.queue = s.queue[1:]
		r.done(errSink)
	}
	s.send()
}

// land appends records. An early one would break what a reader relies on: what it follows stands before it.
func (s *sink) land(records []stream.Record) {
	s.topic.records = append(s.topic.records, records...)
	s.x.res.Records += len(records)
	first, last := &records[0], &records[len(records)-1]
	s.x.Trace.Printf("topic of partition %s: node %d sent %s to %s, after %s", first.Of(), s.proc.Node().ID, first.Position, last.Position, first.Prev)
}

// Times of a process's loops.
const (
	publishEvery = 10 * time.Millisecond
	lookEvery    = 100 * time.Millisecond
	readEvery    = 10 * time.Millisecond
	lingering    = 3 * time.Second // of an applier whose place is elsewhere by now
)

// poll is the interval of a loop that real nodes wake instead. Polling is much of a run's cost.
func (x *world) poll(every time.Duration) time.Duration {
	if x.profile == LightSplits {
		return 6 * every
	}
	return every
}

// started runs publishers and appliers on a process.
func (x *world) started(s *site) func(*sim.Process) {
	return func(p *sim.Process) {
		pubs := &publishers{x: x, site: s, proc: p}
		p.Loop(x.Between(0, publishEvery), func() time.Duration { pubs.step(); return x.poll(publishEvery) })
		apps := &appliers{x: x, site: s, proc: p, running: map[stream.PartitionOf]*run{}}
		p.Loop(x.Between(0, lookEvery), func() time.Duration { apps.look(); return lookEvery })
		p.Loop(x.Between(0, sweepEvery), func() time.Duration { x.sweep(p); return sweepEvery })
		p.Go(func(t *sim.Task) { x.ask(t, s) })
		if x.profile == fills {
			p.Loop(0, func() time.Duration { x.tendLoads(s, p); return x.Between(0, 400*time.Millisecond) })
		}
	}
}

// publishers are those of a process.
type publishers struct {
	x    *world
	site *site
	proc *sim.Process
	list []*publisher
}

type publisher struct {
	*stream.Publisher
	group      *sim.Group
	generation uint32
	sink       *sink
}

func (ps *publishers) step() {
	wanted := ps.wanted()
	ps.list = slices.DeleteFunc(ps.list, func(p *publisher) bool {
		ended := wanted == nil || wanted.Generation != p.generation
		if ended {
			p.sink.Reset()
		}
		return ended
	})
	if wanted == nil {
		return
	}
	for _, g := range ps.proc.Groups() {
		if g.ID().Partition.Table == ps.site.table.ID && !slices.ContainsFunc(ps.list, func(p *publisher) bool { return p.group == g }) {
			ps.start(g, wanted.Generation)
		}
	}
	for _, p := range ps.list {
		p.Pause(wanted.Paused)
		p.Step(ps.proc.Node().Steady())
	}
}

// wanted is what the process knows to be published, nil = nothing.
func (ps *publishers) wanted() *metaapi.Stream {
	for _, t := range ps.proc.Tables() {
		if t.ID == ps.site.table.ID && len(t.Streams) > 0 {
			return &t.Streams[0]
		}
	}
	return nil
}

func (ps *publishers) start(g *sim.Group, generation uint32) {
	p := g.ID().Partition
	s := &sink{x: ps.x, proc: ps.proc, topic: ps.site.topic(p.Index)}
	ps.list = append(ps.list, &publisher{group: g, generation: generation, sink: s, Publisher: stream.NewPublisher(stream.PublisherOptions{
		Source: stream.Source{Cluster: ps.site.id, Table: p.Table, Partition: p.Index, Partitions: ps.site.linkedAt},
		Name:   streamName, Generation: generation, Options: stream.Options{Origin: ps.site.id}, Log: g, Sink: s,
		ChunkBytes: 1 + ps.x.Rand.IntN(8<<10), InFlightBytes: 64 << 10,
	})})
}

// appliers are those of a process.
type appliers struct {
	x       *world
	site    *site
	proc    *sim.Process
	running map[stream.PartitionOf]*run
	digests atomic.Pointer[export.Digests] // of the last shared comparison, for any holder
}

type run struct {
	*applier.Applier
	job      applier.Job
	proc     *sim.Process
	stopped  bool
	stopping bool
	seeding  context.CancelFunc // nil = no seed is under way
	seedAt   time.Time          // no other one begins before
}

// look starts the appliers that belong here, and ends, after a while, those that do not any more.
func (as *appliers) look() {
	groups := as.proc.Groups()
	wanted := map[stream.PartitionOf]applier.Job{}
	jobs := applier.JobsAt(as.proc.Tables(), func(id keys.PartitionID) ([]stream.Seeding, bool) {
		if i := slices.IndexFunc(groups, func(g *sim.Group) bool { return g.ID().Partition == id }); i >= 0 {
			return groups[i].Seeds(), true
		}
		return nil, false
	})
	for _, j := range jobs {
		if j.Paused == "" && j.Table == as.site.table.ID {
			wanted[j.Source] = j
		}
	}
	for _, r := range as.running { // their order has no effect
		if r.job.Table != as.site.table.ID || r.job.Source.Table != as.x.sites[r.job.Source.Cluster-1].table.ID {
			as.stop(r)
		}
	}
	for _, w := range as.x.ways {
		if w.to != as.site {
			continue
		}
		for p := range int32(len(w.from.topics)) {
			src := w.from.source(p)
			j, is := wanted[src]
			as.keep(w, src, &j, is)
		}
	}
}

// keep starts or ends the applier of a source partition, and its seed.
func (as *appliers) keep(w *way, src stream.PartitionOf, j *applier.Job, wanted bool) {
	r := as.running[src]
	switch {
	case r == nil && wanted:
		as.start(w.from, j)
		return
	case r == nil:
		return
	case wanted && (r.job.Yield != j.Yield || r.job.Seed != j.Seed || r.job.Shape != j.Shape):
		as.stop(r)
		return
	case !wanted && !r.stopping:
		r.stopping = true
		as.proc.Later(as.x.Between(0, lingering), func() { as.stop(r) })
	}
	s := r.Status()
	as.x.checkState(w, s)
	as.keepSeed(w, r, s.WantsSeed(as.proc.Node().Steady()) && !r.stopping)
}

func (as *appliers) stop(r *run) {
	r.stopped = true
	if r.seeding != nil {
		r.seeding()
	}
	if as.running[r.job.Source] == r {
		delete(as.running, r.job.Source)
	}
}

// checkState fails on states that nothing here gives a reason for.
func (x *world) checkState(w *way, s applier.Status) {
	switch s.State {
	case applier.Gap, applier.Recreated, applier.Unseeded:
		if w.upset {
			return
		}
	case applier.Regression:
		if x.struck && w.from == x.sites[0] {
			return
		}
	case applier.Unreadable, applier.WrongShape, applier.NoTopic, applier.NotLinked:
	default:
		return
	}
	x.Fail(CheckStream, "applier of partition %s: %s: %s", s.Source, s.State, s.Why)
}

func (as *appliers) start(from *site, j *applier.Job) {
	x, src := as.x, j.Source
	r := &run{job: *j, proc: as.proc}
	r.Applier = applier.New(applier.Options{
		Source: src, Shape: j.Shape, Child: j.IsChild(), Yield: j.Yield, Seed: j.Seed,
		Open: func(after stream.Position) (applier.Source, error) {
			return x.read(from.topic(src.Partition), src.Table, after), nil
		},
		Head: func(context.Context) (*export.Header, error) {
			return x.head(from, export.Partition{Table: src.Table, Partition: src.Partition})
		},
		Target:   &target{x: x, site: as.site, table: j.Table, partitions: j.Shape.Targets},
		MaxBytes: 2<<10 + x.Rand.IntN(64<<10), AdvanceBytes: 1 + x.Rand.IntN(4<<10), Window: 1 + x.Rand.IntN(5),
		RetryMax: 500 * time.Millisecond, Clock: as.proc.Node().Steady,
	})
	as.running[src] = r
	x.runs = append(x.runs, r)
	as.loop(r, r.StepRead)
	for i := range r.Lanes() {
		as.loop(r, func(ctx context.Context) time.Duration { return r.StepSend(ctx, i) })
	}
}

// loop is a goroutine of an applier: a task of its process.
func (as *appliers) loop(r *run, step func(context.Context) time.Duration) {
	as.proc.Go(func(t *sim.Task) {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		ctx = context.WithValue(ctx, cancelKey{}, cancel)
		for !r.stopped && ctx.Err() == nil {
			pause := step(ctx)
			pause = max(pause, as.x.poll(readEvery)) // Idle is negative
			if !t.Sleep(min(pause, lookEvery)) {     // as one that is woken
				return
			}
		}
	})
}

type cancelKey struct{}

// reading is an applier's place in a topic.
type reading struct {
	x     *world
	topic *topic
	table int32 // records of others are passed over
	next  int
}

// read begins at the first record that is wanted, or anywhere before.
func (x *world) read(t *topic, table int32, after stream.Position) *reading {
	i := slices.IndexFunc(t.records, func(r stream.Record) bool { return r.Compare(after) > 0 })
	if i < 0 {
		i = len(t.records)
	}
	if x.Chance(0.2) {
		i = x.Rand.IntN(i + 1)
	}
	return &reading{x: x, topic: t, table: table, next: max(i, t.first)}
}

// Next implements applier.Source.
func (r *reading) Next(context.Context) ([]stream.Record, error) {
	if !r.x.quiet && r.x.Chance(0.01) {
		return nil, errSink
	}
	r.next = max(r.next, r.topic.first)
	n := min(len(r.topic.records)-r.next, 1+r.x.Rand.IntN(200))
	out := slices.Clone(r.topic.records[r.next : r.next+n])
	r.next += n
	return slices.DeleteFunc(out, func(o stream.Record) bool { return o.Table != r.table }), nil
}

// Offset implements applier.Source.
func (r *reading) Offset() int64 { return int64(r.next) }

// Commit implements applier.Source.
func (r *reading) Commit(context.Context, int64) error { return nil }

// target is the way to the leaders of a cluster's partitions.
type target struct {
	x     *world
	site  *site
	table int32

	partitions int32 // that the applier routes by
}

var (
	errNobody = errors.New("nobody leads the partition")
	errSilent = errors.New("no answer in time")
)

// call has fn run at the leader of a partition, and waits until it has answered. Calls and answers take a while, and may be lost or doubled.
func (t *target) call(ctx context.Context, partition int32, fn func(g *sim.Group, answer func())) error {
	x, task := t.x, t.x.Task()
	g, proc := t.site.Leader(keys.PartitionID{Table: t.table, Index: partition})
	if g == nil {
		return errNobody
	}
	answered, err := false, errSilent
	finish := func(end error) {
		if !answered {
			answered, err = true, end
			task.Wake()
		}
	}
	way := func() time.Duration { return x.Between(100*time.Microsecond, 5*time.Millisecond) }
	carry := func(d time.Duration) {
		x.After(d, func() { proc.Do(func() { fn(g, func() { x.After(way(), func() { finish(nil) }) }) }) })
	}
	if x.quiet || !x.Chance(0.02) {
		carry(way())
	}
	if !x.quiet && x.Chance(0.03) {
		carry(x.Between(0, 5*time.Second))
	}
	x.After(2*time.Second, func() { finish(errSilent) })
	if !task.Park() {
		ctx.Value(cancelKey{}).(context.CancelFunc)()
	}
	return err
}

// Positions implements applier.Target.
func (t *target) Positions(ctx context.Context, source stream.PartitionOf, targets []int32) (map[int32]stream.Stored, error) {
	out := map[int32]stream.Stored{}
	for _, q := range targets {
		err := t.call(ctx, q, func(g *sim.Group, answer func()) {
			if _, serving := g.Serving(); !serving {
				return
			}
			for _, s := range g.Positions() {
				if s.Source == source {
					out[q] = s
				}
			}
			answer()
		})
		if err != nil {
			return nil, fmt.Errorf("positions of partition %d: %w", q, err)
		}
	}
	return out, nil
}

// Apply implements applier.Target.
func (t *target) Apply(ctx context.Context, source stream.PartitionOf, partition int32, advances []applier.Advance) []applier.Result {
	var results []applier.Result
	err := t.call(ctx, partition, func(g *sim.Group, answer func()) {
		these, left := make([]applier.Result, len(advances)), len(advances)
		for i, a := range advances {
			received := &sim.Received{Source: source, From: a.From, To: a.To, Closed: a.Closed, Batches: a.Batches, Split: a.Split, Partitions: t.partitions}
			received.Trail = stream.Trail{Timelines: a.Timelines, Index: a.To.Index}
			received.Done = func(r sim.ReceivedResult) {
				these[i] = applier.Result(r)
				these[i].Err = translate(r.Err)
				left--
				if left == 0 {
					results = these
					answer()
				}
			}
			g.Receive(received)
		}
	})
	if err != nil {
		results = make([]applier.Result, len(advances))
		for i := range results {
			results[i].Err = err
		}
	}
	return results
}

func translate(err error) error {
	for from, to := range map[error]error{sim.ErrBusy: applier.ErrBusy, sim.ErrClockSkew: applier.ErrClockSkew, sim.ErrNotLinked: applier.ErrNotLinked} {
		if errors.Is(err, from) {
			return fmt.Errorf("%w: %w", to, err)
		}
	}
	return err
}
