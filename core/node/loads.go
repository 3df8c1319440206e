package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/errtext"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// Loader is a replica as loads need it. *replica.Group has all of it.
type Loader interface {
	load.Stage
	ID() keys.ReplicaID
	Table() json.RawMessage
	Status() replica.Status
	Clock() (hlc.Timestamp, error)

	Load(id string) (load.State, bool)
	ActiveLoad() (load.State, bool)
	IngestedLoad() (load.State, bool)
	AwaitsFiles(id string) bool
	Serving() (term uint64, ok bool)
	LackingLoad() (load.State, bool)
	TouchedBytes() int64
	StageFile(id string, f load.File, r io.Reader) error
	ReadStaged(id, xxh64 string, offset int64, p []byte) (int, error)
	GiveUpLoad(reason error)

	StartLoad(s load.State, done func(load.State, error))
	MadeLoad(start load.State, files load.Files, done func(load.State, error))
	SealLoad(id string, tag hlc.Timetag, done func(load.State, error))
	IngestLoad(id string, decided hlc.Timestamp, done func(load.State, error))
	EndLoad(id string, done func(load.State, error))
	CancelLoad(id string, done func(load.State, error))
}

// LoadsOptions configure a Loads. Zero values take the default named behind the field; what has none is required.
type LoadsOptions struct {
	Self  keys.NodeID
	Find  func(keys.PartitionID) Loader // the replica that this node has of a partition, nil (not a nil pointer in the interface) if none
	Each  func(func(Loader))            // at least every replica here that has a load
	Peers Peers
	Book  Addresses
	// Leaders are the nodes that lead the partitions of a table. Only who drives loads needs it.
	Leaders func(table int32) ([]keys.NodeID, error)
	Makers  map[string]load.Maker // by kind

	BytesPerSecond int         // that are copied from other members: 64 MiB
	Parallel       int         // partitions that files are made for, and that files are copied for, at a time: 2
	Background     *pace.Share // of the copying; nil is no bound
	Logger         *slog.Logger
	// Limit replaces BytesPerSecond if it is not nil. Its burst must be at least 1 MiB.
	Limit *rate.Limiter
}

// Loads has this node's part in loads: it makes files, copies those that other members have made, and carries out the steps of package load. It
// reaches other nodes for who drives a load. It is safe for concurrent use.
type Loads struct {
	opts    LoadsOptions
	limit   *rate.Limiter
	wake    chan struct{}
	freed   chan struct{} // a copy has ended, and another one may begin
	ingests chan struct{} // holds a token while a partition that is led here takes a load in: its writes wait, so the next one begins when they go on

	mu      sync.Mutex // guards what follows, and what is in it
	makings map[loadKey]*making
	queue   []*making // that wait for a worker
	copying map[loadKey]*copying
	ending  map[loadKey]*ending
}

type loadKey struct {
	partition keys.PartitionID
	load      string
}

// making is the files of a partition being made here, or the outcome until somebody has asked for it.
type making struct {
	key    loadKey
	kind   string
	spec   json.RawMessage
	others []int32            // see load.Order.Siblings
	cancel context.CancelFunc // once it has begun
	start  load.State         // that the files are for
	asked  time.Time          // about it, for the last time
	ended  bool
	state  load.Making
	err    error
}

// copying is the files of a load being copied from other members.
type copying struct {
	busy  bool
	again time.Time // the next attempt, after one that failed
	since time.Time // nobody had the files, since then
	err   error     // of the last attempt
}

// ending is a load that this node may end, as the leader of the partition.
type ending struct {
	busy  bool
	since time.Time // it was ingested here, or a member was last seen copying its files
	again time.Time // the next look at the other members
}

var _ load.Nodes = (*Loads)(nil)

const (
	loadsLook = 200 * time.Millisecond // between two looks at what is to be copied
	loadPause = time.Second            // between two attempts to copy
	// loadComplete is how long it is believed that a replica still has all files.
	loadComplete = 10 * time.Second
	// loadChunk is how much of a file is asked for at a time.
	loadChunk = 1 << 20
	// loadGone is how long a replica that cannot go on without its files looks for a member that has them.
	loadGone = time.Minute
	// loadKeep is how long staged files are kept for members that are away, or cannot copy them.
	loadKeep    = time.Hour
	loadEndLook = 2 * time.Second
	// syncUnasked is how long the files of a sync are made without a driver. Its link may have been paused to free the line.
	syncUnasked = 5 * time.Second
	// loadCallTimeout bounds a call; what takes longer is asked for again.
	loadCallTimeout = 10 * time.Second
)

// NewLoads returns a Loads.
func NewLoads(opts LoadsOptions) *Loads {
	opts.BytesPerSecond = cmp.Or(opts.BytesPerSecond, 64<<20)
	opts.Parallel = cmp.Or(opts.Parallel, 2)
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	limit := cmp.Or(opts.Limit, rate.NewLimiter(rate.Limit(opts.BytesPerSecond), loadChunk))
	return &Loads{
		opts: opts, limit: limit, wake: make(chan struct{}, 1), freed: make(chan struct{}, 1),
		ingests: make(chan struct{}, 1),
		makings: map[loadKey]*making{}, copying: map[loadKey]*copying{}, ending: map[loadKey]*ending{},
	}
}

// Leaders implements load.Nodes.
func (l *Loads) Leaders(table int32) ([]keys.NodeID, error) { return l.opts.Leaders(table) }

const loadCall endpoint.Endpoint[load.Query, load.Reply] = load.PathAsk

// Ask implements load.Nodes.
func (l *Loads) Ask(ctx context.Context, node keys.NodeID, q *load.Query) (*load.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, loadCallTimeout)
	defer cancel()
	return loadCall.Among(endpoint.Nodes{Self: l.opts.Self, Book: l.opts.Book, Caller: l.opts.Peers}, l.answer)(ctx, node, q)
}

func (l *Loads) answer(ctx context.Context, q *load.Query) (*load.Reply, error) {
	return l.serve(ctx, q), nil
}

// Handlers are those of the calls, by path.
func (l *Loads) Handlers() map[string]http.Handler {
	return map[string]http.Handler{
		load.PathAsk: loadCall.Handler(l.answer),
		load.PathRead: transport.HandleBytes(func(_ context.Context, _ keys.NodeID, body []byte) ([]byte, error) {
			return l.serveRead(body)
		}),
	}
}

// serve carries out a step at the replica here.
func (l *Loads) serve(ctx context.Context, q *load.Query) *load.Reply {
	reply := new(load.Reply)
	var here Loader
	if l.opts.Find != nil {
		here = l.opts.Find(q.Partition)
	}
	if here == nil {
		reply.SetError(fmt.Errorf("this node has no replica of partition %s", q.Partition))
		return reply
	}
	err := l.step(ctx, here, q, reply)
	reply.Load, _ = here.Load(q.Load.ID)
	for _, m := range here.Status().Members {
		reply.Members = append(reply.Members, m.Node)
	}
	reply.TouchedBytes = here.TouchedBytes()
	if missing, missErr := here.Missing(q.Load.ID, reply.Load.Files); missErr == nil {
		if reply.Missing = len(missing); reply.Missing > 0 {
			reply.Trouble, reply.FilesLost = l.trouble(loadKey{q.Partition, q.Load.ID})
		}
	} else {
		err = errors.Join(err, missErr)
	}
	if q.Step == load.Ingest && errors.Is(err, load.ErrMissing) && l.gone(loadKey{q.Partition, q.Load.ID}) {
		err = errtext.Reword("no replica has the prepared files any longer: pegasus events names damaged disks", load.ErrLost)
	}
	reply.SetError(err)
	return reply
}

// gone reports whether some file of a load is on no member. After the seal, it cannot be built again.
func (l *Loads) gone(key loadKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.copying[key].gone()
}

func (c *copying) gone() bool { return c != nil && !c.since.IsZero() && time.Since(c.since) > loadGone }

func (l *Loads) step(ctx context.Context, here Loader, q *load.Query, reply *load.Reply) (err error) {
	id := q.Load.ID
	type outcome struct {
		s   load.State
		err error
	}
	ch := make(chan outcome, 1)
	done := func(s load.State, err error) { ch <- outcome{s, err} }
	switch q.Step {
	case load.Look:
		reply.Clock, _ = here.Clock() // 0 where it does not lead: then it is not what is asked for
		if s, _ := here.Load(id); s.Sync && !s.Made {
			notes, _ := here.Notes(id) // a Make reports the error
			reply.NotesBytes = len(notes)
		}
		return l.verify(ctx, here, &q.Load)
	case load.Make:
		reply.Making, err = l.make(here, q)
		return err
	case load.Start:
		here.StartLoad(q.Load, done)
	case load.Made:
		here.MadeLoad(q.Load, load.Files{Files: q.Load.Files, MaxTimetag: q.Load.MaxTimetag, Rows: q.Load.Rows, Sum: q.Load.Sum}, done)
	case load.Seal:
		here.SealLoad(id, q.Load.Timetag, done)
	case load.Ingest:
		select {
		case l.ingests <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		here.IngestLoad(id, q.Load.Decided, func(s load.State, err error) {
			<-l.ingests
			done(s, err)
		})
	case load.Cancel:
		here.CancelLoad(id, done)
	default:
		return fmt.Errorf("unknown step %q of a load: upgrade all nodes of this cluster to the same version", q.Step)
	}
	select {
	case o := <-ch:
		return o.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// verify reads the end of some staged files, which makes the replica verify them and remove damaged ones.
func (l *Loads) verify(ctx context.Context, here Loader, s *load.State) error {
	for _, f := range s.Files {
		began := time.Now()
		_, err := here.ReadStaged(s.ID, f.XXH64, f.Bytes, make([]byte, 1))
		if err := cmp.Or(err, l.opts.Background.RestWork(ctx, time.Since(began))); err != nil {
			return err
		}
	}
	return nil
}

// make begins to make the files of a partition here, or says how far that is. An error is told once; asked again, it begins again.
func (l *Loads) make(here Loader, q *load.Query) (*load.Making, error) {
	if l.opts.Makers[q.Kind] == nil {
		return nil, fmt.Errorf("this node cannot build files of kind %q: upgrade all nodes of this cluster to the same version", q.Kind)
	}
	s, known := here.Load(q.Load.ID)
	if !known || s.Phase != load.Started {
		return nil, load.ErrUnknown
	}
	if !s.SameStart(&q.Load) {
		return nil, fmt.Errorf("%w: the load was restarted, and this replica and its leader are not on the same attempt yet", load.ErrUnknown) // one of the two is behind
	}
	key := loadKey{q.Partition, q.Load.ID}
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.makings[key]
	if m != nil && !m.start.SameStart(&s) { // the load has started over
		if !m.ended {
			if m.cancel != nil {
				m.cancel()
			}
			return nil, errors.New("the files of an earlier attempt of the load are still being built")
		}
		m = nil
	}
	if m == nil {
		m = &making{key: key, kind: q.Kind, spec: q.Spec, others: q.Siblings, start: s}
		l.makings[key] = m
		l.queue = append(l.queue, m)
		wake.Signal(l.wake)
	}
	m.asked = time.Now()
	if m.ended && m.err != nil {
		delete(l.makings, key)
		return nil, m.err
	}
	if missing, err := here.Missing(key.load, m.state.Result.Files); err == nil && len(missing) > 0 {
		delete(l.makings, key)
		return nil, load.ErrMissing
	}
	state := m.state
	return &state, nil
}

func (l *Loads) serveRead(body []byte) ([]byte, error) {
	var q load.ReadQuery
	if err := json.Unmarshal(body, &q); err != nil || q.Bytes < 0 || q.Bytes > loadChunk || q.Offset < 0 {
		return nil, &transport.CallError{Status: http.StatusBadRequest, Message: fmt.Sprintf("read of a staged file: %d bytes from %d: %v", q.Bytes, q.Offset, err)}
	}
	here := l.opts.Find(q.Partition)
	if here == nil {
		return nil, &transport.CallError{Status: http.StatusNotFound, Message: "no replica of this partition"}
	}
	data := make([]byte, q.Bytes)
	n, err := here.ReadStaged(q.Load, q.XXH64, q.Offset, data)
	if errors.Is(err, load.ErrMissing) {
		return nil, &transport.CallError{Status: http.StatusNotFound, Message: err.Error()}
	}
	return data[:n], err
}

// Run makes and copies files until ctx ends.
func (l *Loads) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for range l.opts.Parallel {
		g.Go(func() error { return l.runMakings(ctx) })
	}
	g.Go(func() error {
		copies := make(chan struct{}, l.opts.Parallel)
		look := func() { l.look(ctx, g, copies) }
		look()
		wake.Every(ctx, loadsLook, l.freed, look)
		return nil
	})
	return g.Wait()
}

func (l *Loads) runMakings(ctx context.Context) error {
	wake.On(ctx, l.wake, func() {
		for m := l.next(); m != nil && ctx.Err() == nil; m = l.next() {
			l.runMaking(ctx, m)
		}
	})
	return nil
}

// next takes a making from the queue, and leaves the rest to another worker.
func (l *Loads) next() *making {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		return nil
	}
	m := l.queue[0]
	if l.queue = l.queue[1:]; len(l.queue) > 0 {
		wake.Signal(l.wake)
	}
	return m
}

func (l *Loads) runMaking(ctx context.Context, m *making) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.mu.Lock()
	m.cancel = cancel
	l.mu.Unlock()
	files, err := l.makeFiles(ctx, m)
	if err != nil && ctx.Err() == nil {
		l.opts.Logger.Warn("cannot build the files of a load on this node", "load", m.key.load, "partition", m.key.partition.String(), "error", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	m.ended, m.err = true, err
	if err == nil {
		m.state.Done, m.state.Result = true, files
	}
}

func (l *Loads) makeFiles(ctx context.Context, m *making) (load.Files, error) {
	here := l.opts.Find(m.key.partition)
	if here == nil {
		return load.Files{}, load.ErrUnknown
	}
	s, known := here.Load(m.key.load)
	if !known || s.Phase != load.Started || !s.SameStart(&m.start) {
		return load.Files{}, load.ErrUnknown
	}
	order, err := orderOf(here, &s, m.spec)
	if err != nil {
		return load.Files{}, err
	}
	order.Siblings = func(yield func(load.Stage, load.Order) bool) {
		for _, index := range m.others {
			sibling := l.opts.Find(keys.PartitionID{Table: m.key.partition.Table, Index: index})
			if sibling == nil {
				continue
			}
			s, _ := sibling.Load(m.key.load)
			o, err := orderOf(sibling, &s, m.spec)
			if err == nil && o.Partitions == order.Partitions && s.Phase == load.Started && !s.Made && !yield(sibling, o) {
				return
			}
		}
	}
	return l.opts.Makers[m.kind](ctx, here, order, func(completed, total int64) {
		l.mu.Lock()
		defer l.mu.Unlock()
		m.state.Completed, m.state.Total = completed, total
	})
}

func orderOf(here Loader, s *load.State, spec json.RawMessage) (load.Order, error) {
	var table struct {
		PartitionCount int32 `json:"partition_count"`
	}
	err := json.Unmarshal(here.Table(), &table)
	if split, ok := here.(splittable); ok { // its descriptor may be older than its last split
		table.PartitionCount = max(table.PartitionCount, split.SplitCount())
	}
	p := here.ID().Partition
	if err != nil || table.PartitionCount <= p.Index {
		return load.Order{}, errors.Join(fmt.Errorf("the table descriptor is unreadable or lacks this partition (partition count: %d)", table.PartitionCount), err)
	}
	return load.Order{
		Load: s.ID, Partition: p, Partitions: table.PartitionCount, Timetag: s.Timetag, ByReference: s.ByReference, Started: s.Index, Spec: spec,
	}, nil
}

// look ends what nobody wants any more, and begins to copy what is missing.
func (l *Loads) look(ctx context.Context, g *errgroup.Group, slots chan struct{}) {
	wanted := map[loadKey]bool{}
	l.opts.Each(func(here Loader) {
		if s, ok := here.IngestedLoad(); ok {
			wanted[loadKey{here.ID().Partition, s.ID}] = true
			l.end(ctx, g, here, s.ID)
		}
		needed, lacking := loadsToCopy(here)
		for i := range needed {
			wanted[loadKey{here.ID().Partition, needed[i].ID}] = true
			l.beginCopy(ctx, g, slots, here, &needed[i], lacking)
		}
	})
	l.forget(wanted)
}

// forget drops what is known of loads that are over here.
func (l *Loads) forget(wanted map[loadKey]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, m := range l.makings {
		switch {
		case !wanted[key]:
			if m.cancel != nil {
				m.cancel()
			}
			delete(l.makings, key)
		case m.start.Sync && m.cancel != nil && time.Since(m.asked) > syncUnasked:
			m.cancel()
		}
	}
	for key, c := range l.copying {
		if !wanted[key] && !c.busy {
			delete(l.copying, key)
		}
	}
	for key, e := range l.ending {
		if !wanted[key] && !e.busy {
			delete(l.ending, key)
		}
	}
}

// end has a leader end a load that all members and all log archives have taken in: nobody needs the staged files any more.
func (l *Loads) end(ctx context.Context, g *errgroup.Group, here Loader, id string) {
	if _, serving := here.Serving(); !serving {
		return
	}
	key, now := loadKey{here.ID().Partition, id}, time.Now()
	l.mu.Lock()
	e := l.ending[key]
	if e == nil {
		e = &ending{since: now}
		l.ending[key] = e
	}
	due := !e.busy && !now.Before(e.again)
	if due {
		e.busy, e.again = true, now.Add(loadEndLook)
	}
	late := now.Sub(e.since) > loadKeep
	l.mu.Unlock()
	if !due {
		return
	}
	g.Go(func() error {
		ingested, copying := l.askMembers(ctx, here, id)
		if !here.AwaitsFiles(id) && (ingested || late && !copying) {
			here.EndLoad(id, func(load.State, error) {}) // if it fails, the next look does it
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		e.busy = false
		if copying {
			e.since = now
		}
		return nil
	})
}

// askMembers reports whether all members have ingested a load, and whether any is still copying its
// files. A node that was away needs hours to copy a terabyte.
func (l *Loads) askMembers(ctx context.Context, here Loader, id string) (ingested, copying bool) {
	ingested = true
	for _, m := range here.Status().Members {
		reply, err := l.Ask(ctx, m.Node, &load.Query{Step: load.Look, Partition: here.ID().Partition, Load: load.State{ID: id}})
		if err != nil || reply.Load.Phase != load.Ingested && reply.Load.Phase != load.Ended {
			ingested = false
			copying = copying || err == nil && reply.Missing > 0 && reply.Trouble == ""
		}
	}
	return ingested, copying
}
