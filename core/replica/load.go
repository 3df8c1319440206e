package replica

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/errtext"
)

// The replica's side of bulk loads; see package load. While a load is active, each row that is
// written is also copied under a metadata key. The ingest puts the files' rows above all stored
// ones, and then reapplies these concurrent writes.

// Metadata keys of loads. They are part of the on-disk format.
const (
	ownLoad         = "load/"         // + id of the load: JSON of a load.State
	ownTouched      = load.Touched    // + row key: its newest value during the active load; see touched.go
	ownTouchedBytes = "touched-bytes" // u64 BE: size of the keys and values written during the load
)

// Load returns the applied state of a load, or false if this replica does not know it.
func (g *Group) Load(id string) (load.State, bool) { return g.meta.Load().loads.get(id) }

// ActiveLoad returns the load that is started but not ingested in the applied state, if any.
func (g *Group) ActiveLoad() (load.State, bool) { return g.meta.Load().loads.active() }

// IngestedLoad returns a load that this replica has ingested and whose files other members may
// still need, if any.
func (g *Group) IngestedLoad() (load.State, bool) { return g.meta.Load().loads.firstIngested() }

// EachLoading calls fn for every group that has a load. It is for one goroutine.
func (h *Host) EachLoading(fn func(*Group)) {
	h.loading.each(func(g *Group) {
		g.loads.listed.Store(false)
		g.loads.watch()
		if g.loads.listed.Load() {
			fn(g)
		}
	})
}

// TouchedBytes returns the applied bytes of concurrent writes since the active load started.
func (g *Group) TouchedBytes() int64 { return g.loads.touched.size() }

// StartLoad proposes that the partition joins a load. Unless the load is by reference, it fails with
// *load.LateError if the partition has used a timestamp at or above the load's timetag (load.L1). The
// call may be repeated with the same or a larger timetag, and does not change an ingested load. done is
// called exactly once, with the resulting state, and must neither block nor call the group.
func (g *Group) StartLoad(s load.State, done func(load.State, error)) {
	s.Phase = load.Started
	begun := false
	g.proposeLoad(s, func(out load.State, err error) {
		if begun {
			g.prop.endStart()
		}
		done(out, err)
	}, func() error {
		newest := s.Timetag.Timestamp()
		if s.ByReference {
			if known, is := g.Load(s.ID); g.prop.stopped[s.Timetag.Cluster()] && (!is || known.Phase == load.Forgone) {
				return fmt.Errorf("%w: the link from the load's cluster was stopped by a failover, or removed", load.ErrRefused)
			}
			if limit := hlc.Of(g.host.opts.Wall().Add(g.host.maxSkew())); newest > limit {
				return ErrClockSkew
			}
			g.host.clock.Push(newest) // as for a received row
			return nil
		}
		if at := g.prop.stamped; s.Timetag != 0 && at >= newest {
			if known, ok := g.Load(s.ID); !ok || known.Phase == load.Started && known.Timetag != s.Timetag {
				return &load.LateError{Newest: at}
			}
		}
		// The partition's later timestamps must be above the load's. The node's clock is not
		// advanced: that would make the load late in partitions that have not started it yet.
		g.prop.stamped = max(g.prop.stamped, newest)
		if begun = newest != 0; begun {
			g.prop.starts.begin(newest)
		}
		return nil
	})
}

// loadStarts tracks the load starts that this leader has proposed and not yet applied.
type loadStarts struct {
	count  int
	lowest hlc.Timestamp // of their timetags
}

func (l *loadStarts) begin(at hlc.Timestamp) {
	if l.count == 0 || at < l.lowest {
		l.lowest = at
	}
	l.count++
}

func (p *proposer) endStart() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.starts.count--
}

// closes returns the closed timestamp that an entry stamped ts may carry (S0). It stays below the
// timetag of a started load, whose rows are not there yet: a reader would otherwise conclude that
// they were deleted. The caller holds mu.
func (p *proposer) closes(ts hlc.Timestamp) hlc.Timestamp {
	if p.starts.count > 0 {
		ts = min(ts, p.starts.lowest-1)
	}
	if s, active := p.g.ActiveLoad(); active && s.Timetag != 0 && !s.ByReference {
		ts = min(ts, s.Timetag.Timestamp()-1)
	}
	return ts
}

// MadeLoad proposes the list of a load's files in this partition, which may be empty. start is the
// load's state when building them began; if the load was restarted since, done gets load.ErrRestarted.
func (g *Group) MadeLoad(start load.State, files load.Files, done func(load.State, error)) {
	for _, f := range files.Files {
		if err := f.Check(); err != nil {
			done(load.State{}, fmt.Errorf("load %s in partition %s: %w", start.ID, g.id.Partition, err))
			return
		}
	}
	g.proposeLoad(load.State{
		ID: start.ID, Phase: made, Timetag: start.Timetag, Index: start.Index, Files: files.Files, MaxTimetag: files.MaxTimetag, Rows: files.Rows, Sum: files.Sum,
	}, done, nil)
}

// SealLoad proposes to prepare a load whose files have timetag tag, so that concurrent writes can
// no longer fail it. done gets load.ErrOverrun if they already have, and load.ErrRestarted if the
// load has no such files. It gets ErrDiskFull if the leader's disk is full, because the ingest
// would have to wait for space and could no longer be cancelled.
func (g *Group) SealLoad(id string, tag hlc.Timetag, done func(load.State, error)) {
	if g.host.diskFull.Load() && !g.host.opts.Reserved(g.id.Partition) {
		done(load.State{}, fmt.Errorf("prepare load %s in partition %s: %w", id, g.id.Partition, ErrDiskFull))
		return
	}
	g.proposeLoad(load.State{ID: id, Phase: load.Sealed, Timetag: tag}, done, nil)
}

// CancelLoad proposes to forget a load that was not ingested. One by reference becomes load.Forgone.
func (g *Group) CancelLoad(id string, done func(load.State, error)) {
	g.proposeLoad(load.State{ID: id, Phase: cancelled}, done, nil)
}

// EndLoad proposes to record that no replica needs the files of an ingested load any more.
func (g *Group) EndLoad(id string, done func(load.State, error)) {
	g.proposeLoad(load.State{ID: id, Phase: load.Ended}, done, nil)
}

// Steps that an entry can request for a load. They are never stored as its phase.
const (
	made      load.Phase = "made"      // its files are known
	cancelled load.Phase = "cancelled" // it is to be forgotten
)

// proposeLoad proposes a step of a load. Its effect depends on all earlier entries, so done gets
// the state that is stored once it is applied.
func (g *Group) proposeLoad(want load.State, done func(load.State, error), check func() error) {
	if err := load.CheckID(want.ID); err != nil {
		done(load.State{}, err)
		return
	}
	if g.closed.Load() {
		done(load.State{}, ErrClosed)
		return
	}
	if err := g.prop.appendLoad(mutation.KindData, want, check, g.loads.outcome(&want, done)); err != nil {
		done(load.State{}, fmt.Errorf("load %s in partition %s: %w", want.ID, g.id.Partition, err))
		return
	}
	g.host.wakeRaft(g)
}

// appendLoad appends an entry for a step of a load. check, if not nil, runs atomically with the append.
func (p *proposer) appendLoad(kind mutation.Kind, s load.State, check func() error, done func(Result)) error {
	record := mutation.Mutation{Op: mutation.OpOwnPut, Key: keys.Own(ownLoad + s.ID), Value: mustJSON(s)}
	return p.appendAlone(kind, nil, done, func(e *pendingEntry) error {
		if check != nil {
			if err := check(); err != nil {
				return err
			}
		}
		e.load = true
		e.builder.Add(&mutation.Batch{TS: p.timestamp(), Mutations: []mutation.Mutation{record}})
		return nil
	})
}

// setLoad applies a step of a load.
func (a *applier) setLoad(name string, raw []byte) error {
	want, err := parseLoad(name, raw)
	if err != nil {
		return err
	}
	if _, known := a.meta.loads.get(want.ID); !known && want.Sync && want.Phase == load.Started {
		if may, err := a.mayStartFill(want.ID); !may || err != nil {
			return err
		}
	}
	s, effect, err := a.meta.loads.step(want, a.index)
	if effect != ignore && want.Phase == cancelled {
		a.g.loads.touched.forget(a.batch)
	}
	switch effect {
	case store:
		a.storeLoad(s)
	case forget:
		a.forgetLoad(name)
	}
	return err
}

func (a *applier) forgetLoad(id string) {
	a.edit().loads.forget(id)
	a.batch.DeleteOwn(ownLoad + id)
}

func (a *applier) storeLoad(s load.State) {
	a.edit().loads.put(s)
	a.batch.PutOwn(ownLoad+s.ID, mustJSON(s))
}

// IngestLoad proposes the ingest of a prepared (Sealed) load, with a timestamp above decided.
// Writes that need an evaluation wait until the entry is applied. A load that is already ingested
// succeeds at once. done gets load.ErrMissing if this replica lacks files, and load.ErrLost,
// load.ErrUnsealed or load.ErrOverrun if the partition was rolled back. It is called exactly once,
// and must neither block nor call the group.
func (g *Group) IngestLoad(id string, decided hlc.Timestamp, done func(load.State, error)) {
	s, _ := g.Load(id)
	err := error(nil)
	switch {
	case g.closed.Load():
		err = ErrClosed
	case s.Phase == load.Ingested || s.Phase == load.Ended:
		g.answerUnderLease(func(r Result) { done(s, r.Err) }, nil)
		return
	case s.Phase != load.Sealed:
		g.answerUnderLease(func(r Result) { // only a confirmed leader's state is conclusive
			done(load.State{}, fmt.Errorf("ingest load %s into partition %s: %w", id, g.id.Partition, cmp.Or(r.Err, g.meta.Load().loads.unsealed(id))))
		}, nil)
		return
	case !g.soft.Load().ready: // on a follower, the work below would delay the leader's ingest
		err = g.refusal()
	case s.Sync && s.MaxTimetag.Timestamp() > hlc.Of(g.host.opts.Wall().Add(g.host.maxSkew())): // as for a received row
		err = errtext.Reword(fmt.Sprintf("timetag %s: %v by more than %s: check the clocks of both clusters", s.MaxTimetag, ErrClockSkew, g.host.maxSkew()),
			load.ErrRefused)
	default:
		if err = g.loads.staging.complete(&s); err == nil {
			err = g.loads.gatherTouched(&s, &g.applyMu)
		}
		if err == nil {
			// The memtable must reach the disk before the files. Flushing now leaves less to flush
			// while writes are blocked.
			err = g.eng.flush()
		}
	}
	if err == nil {
		s.Decided = decided
		g.underLatches(allStripes(), func() (finish func()) {
			if err = g.prop.appendIngest(s, g.loads.outcome(&load.State{ID: s.ID, Phase: load.Ingested}, done)); err != nil {
				return func() {}
			}
			return nil
		})
	}
	if err != nil {
		done(load.State{}, fmt.Errorf("ingest load %s into partition %s: %w", id, g.id.Partition, err))
	}
}

// appendIngest appends an ingest; the caller holds all latches.
func (p *proposer) appendIngest(s load.State, done func(Result)) error {
	clock := p.g.host.clock
	clock.Push(s.Decided)
	clock.Push(s.MaxTimetag.Timestamp())
	record := load.State{
		ID: s.ID, Phase: load.Ingested, Timetag: s.Timetag, From: s.From, ByReference: s.ByReference, Decided: s.Decided,
		Made: s.Made, Files: s.Files, // for log archives, which read the log alone
	}
	if s.Sync {
		record.Sync, record.MaxTimetag = true, s.MaxTimetag
	}
	return p.appendLoad(mutation.KindIngest, record, func() error {
		if p.barred || s.Sync && !p.settledAt(&s) {
			return ErrBusy
		}
		p.barred = true
		return nil
	}, done)
}

// park defers a write while an ingest is pending, because its evaluation would miss the ingested
// rows. The caller holds the write's latch.
func (p *proposer) park(w *Write) (parked bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case !p.barred || w.Evaluate == nil:
		return false, nil
	case len(p.parked) >= p.g.host.opts.MaxQueuedWrites:
		return false, ErrBusy
	}
	p.parked = append(p.parked, w)
	return true, nil
}

// unbar allows evaluations again, and resubmits the parked writes. The caller holds mu.
func (p *proposer) unbar(out []completion) []completion {
	for _, w := range p.parked {
		out = append(out, completion{done: func(Result) { p.g.Propose(w) }})
	}
	p.barred, p.parked = false, nil
	return out
}

// ingestUnderWay reports whether raft has an ingest that is not applied yet. The caller holds mu.
func (p *proposer) ingestUnderWay() bool {
	return slices.ContainsFunc(p.inflight, func(e *pendingEntry) bool { return e.kind == mutation.KindIngest })
}

// split gives each ingest a task of its own, because it may have to wait for files, and blocks reads.
func (t applyTask) split() (tasks []applyTask) {
	from := 0
	for i, e := range t.entries {
		if !isIngest(e) {
			continue
		}
		if i > from {
			tasks = append(tasks, applyTask{entries: t.entries[from:i]})
		}
		tasks = append(tasks, applyTask{entries: t.entries[i : i+1], ingest: true})
		from = i + 1
	}
	if from == 0 {
		return []applyTask{t}
	}
	if from < len(t.entries) {
		tasks = append(tasks, applyTask{entries: t.entries[from:]})
	}
	tasks[len(tasks)-1].responses = t.responses
	return tasks
}

// LackingLoad returns the load whose ingest waits for its files on this replica, if there is one.
func (g *Group) LackingLoad() (load.State, bool) { return g.loads.ingest.lackingLoad() }

// GiveUpLoad quarantines this replica if it waits for a load's files. Call it when they no longer
// exist anywhere, so that the replica is rebuilt from its peers.
func (g *Group) GiveUpLoad(reason error) {
	if s, waits := g.LackingLoad(); waits {
		g.quarantine(fmt.Errorf("files of load %s: %w", s.ID, reason))
	}
}

// stepAside transfers leadership as soon as possible, because this member cannot serve.
func (g *Group) stepAside() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.soft.Load().role == raft.StateLeader && len(g.conf.state().GetVoters()) > 1 {
		g.beginHandover(g.host.opts.ElectionTicks)
	}
}

// breakStreams declares a gap in each stream that cannot carry the load being ingested: its rows
// are not in the log, so readers need a resync. The exceptions match stream.Cutter. A link's stream
// carries the dataset's address if that is known, and omits the rows of other clusters. An archive's
// stream carries the files, unless they are a restore's. A change feed reads the rows
// from the engine.
func (a *applier) breakStreams(l *load.State) {
	for i, s := range a.meta.streams {
		if s.ChangeFeed != nil {
			s.ChangeFeed = s.ChangeFeed.WithLoad(l.Timetag, s.Progress.Backfill)
			a.edit().streams[i] = s
			a.batch.PutOwn(ownStream+s.Name, encodeStream(s))
			continue
		}
		if carried := l.ByReference || l.From != ""; l.Sync || a.meta.standing(s.Name) && l.Made && l.Timetag != 0 || !a.meta.standing(s.Name) && carried {
			continue
		}
		next := afterGap(&s, "load "+l.ID+" was ingested", a.epoch(), a.index)
		a.edit().streams[i] = next
		a.batch.PutOwn(ownStream+s.Name, encodeStream(next))
	}
}

// AwaitsFiles reports whether a log archive has yet to reach a load's ingest, and so still needs
// its files. The wait is bounded: a stalled stream gets a gap once it exceeds its log retention.
func (g *Group) AwaitsFiles(id string) bool { return g.meta.Load().awaitsFiles(id) }

func (p *metadata) awaitsFiles(id string) bool {
	s, known := p.loads.get(id)
	return known && s.Phase == load.Ingested && slices.ContainsFunc(p.streams, func(st stream.State) bool {
		return p.standing(st.Name) && st.Progress.Scanned < s.Index
	})
}
