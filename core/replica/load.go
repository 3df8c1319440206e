package replica

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Loads, as package load describes them. While one is active, what is written to a row is kept under an own record as well, whole: the ingest
// puts the files' rows above all that is stored, and these above them again.

// Own records of loads. They are part of the on-disk format.
const (
	ownLoad         = "load/"         // + id of the load: JSON of a load.State
	ownTouched      = load.Touched    // + key of a row: its newest value since the start of the active load, as rows have it; see touched.go
	ownTouchedBytes = "touched-bytes" // u64 BE: keys and values of all writes since then
)

// Load is what this replica has applied of a load, false if it does not know it.
func (g *Group) Load(id string) (load.State, bool) { return g.meta.Load().loads.get(id) }

// ActiveLoad is the load that is between its start and its ingest, as this replica has applied it; false if there is none.
func (g *Group) ActiveLoad() (load.State, bool) { return g.meta.Load().loads.active() }

// IngestedLoad is a load that other members may still need files of, as this replica has applied it; false if there is none.
func (g *Group) IngestedLoad() (load.State, bool) { return g.meta.Load().loads.firstIngested() }

// TouchedBytes is how much was written to the partition since its active load has started, as this replica has applied it.
func (g *Group) TouchedBytes() int64 { return g.touched.size() }

// Newer says of each of some keys, which ascend, whether what lies there is newer than the rows of a load by reference. What this replica has not applied
// yet is kept apart (see touch), once it knows the load. Snapshots of other members are not installed meanwhile.
func (g *Group) Newer(id string, sorted [][]byte) (newer []bool, err error) {
	s, known := g.Load(id)
	if !known {
		return nil, load.ErrUnknown
	}
	g.engMu.RLock()
	defer g.engMu.RUnlock()
	if g.eng == nil {
		return nil, ErrClosed
	}
	it, err := g.eng.NewIter(engine.IterOptions{})
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(it.Close(), err) }()
	newer = make([]bool, len(sorted))
	it.First()
	for i, key := range sorted {
		if !it.Find(key) {
			continue
		}
		v, err := it.Value()
		if err != nil {
			return nil, err
		}
		newer[i] = v.Timetag > s.Timetag
	}
	return newer, nil
}

// StartLoad proposes that the partition takes part in a load. *load.LateError, if something was stamped at or above its timetag (L1), unless it is
// one by reference. Started again, with the same timetag or a larger one, it goes on; one that was ingested stays that. done is called exactly once,
// with what became of it, and must neither block nor call the group.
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
			if limit := hlc.Of(g.host.opts.Wall().Add(g.host.maxSkew())); newest > limit {
				return ErrClockSkew
			}
			g.host.clock.Push(newest) // as by a row that is received
			return nil
		}
		if at := g.prop.stamped; s.Timetag != 0 && at >= newest {
			if known, ok := g.Load(s.ID); !ok || known.Phase == load.Started && known.Timetag != s.Timetag {
				return &load.LateError{Newest: at}
			}
		}
		// What this partition stamps from now on is above the load. The clock of the node stays: others that have not started yet would be late by it.
		g.prop.stamped = max(g.prop.stamped, newest)
		if begun = newest != 0; begun {
			g.prop.starts.begin(newest)
		}
		return nil
	})
}

// loadStarts are the starts of loads that are not applied yet, by this leader.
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

// closes is the moment that an entry stamped ts may close (S0). The rows of a load that has started are still to come, with its timetag: who was
// told that everything up to it has arrived would take them for deleted. The caller holds mu.
func (p *proposer) closes(ts hlc.Timestamp) hlc.Timestamp {
	if p.starts.count > 0 {
		ts = min(ts, p.starts.lowest-1)
	}
	if s, active := p.g.ActiveLoad(); active && s.Timetag != 0 && !s.ByReference {
		ts = min(ts, s.Timetag.Timestamp()-1)
	}
	return ts
}

// MadeLoad proposes that these are the files of a load in this partition; none is fine. start is the load as it was when they were begun:
// load.ErrRestarted, if it was started once more since.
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

// SealLoad proposes that writes cannot make a load fail any more, which has files with this timetag. load.ErrOverrun, if they have; load.ErrRestarted, if it
// has no such files. ErrDiskFull where the leader has little room: the ingest would have to wait for it, and may not be called off then.
func (g *Group) SealLoad(id string, tag hlc.Timetag, done func(load.State, error)) {
	if g.host.diskFull.Load() && !g.host.opts.Reserved(g.id.Partition) {
		done(load.State{}, fmt.Errorf("seal load %s in partition %s: %w", id, g.id.Partition, ErrDiskFull))
		return
	}
	g.proposeLoad(load.State{ID: id, Phase: load.Sealed, Timetag: tag}, done, nil)
}

// CancelLoad proposes to forget a load that was not ingested, or to forgo it.
func (g *Group) CancelLoad(id string, done func(load.State, error)) {
	g.proposeLoad(load.State{ID: id, Phase: cancelled}, done, nil)
}

// EndLoad proposes that no replica needs the files of an ingested load any more.
func (g *Group) EndLoad(id string, done func(load.State, error)) {
	g.proposeLoad(load.State{ID: id, Phase: load.Ended}, done, nil)
}

// Steps that are wanted of a load, and never stored as its phase.
const (
	made      load.Phase = "made"      // its files are known
	cancelled load.Phase = "cancelled" // it is to be forgotten
)

// proposeLoad proposes a step of a load. What becomes of it depends on all that is before it in the log; so done is told what is stored then.
func (g *Group) proposeLoad(want load.State, done func(load.State, error), check func() error) {
	if err := load.CheckID(want.ID); err != nil {
		done(load.State{}, err)
		return
	}
	if g.closed.Load() {
		done(load.State{}, ErrClosed)
		return
	}
	err := g.prop.appendLoad(mutation.KindData, want, check, func(r Result) {
		if r.Err != nil {
			done(load.State{}, r.Err)
			return
		}
		done(g.loadOutcome(&want))
	})
	if err != nil {
		done(load.State{}, fmt.Errorf("load %s in partition %s: %w", want.ID, g.id.Partition, err))
		return
	}
	g.host.wakeRaft(g)
}

// loadOutcome compares a proposed step of a load with what was applied.
func (g *Group) loadOutcome(want *load.State) (load.State, error) {
	s, err := g.meta.Load().loads.outcome(want)
	if err != nil {
		err = fmt.Errorf("load %s in partition %s: %w", want.ID, g.id.Partition, err)
	}
	return s, err
}

// appendLoad appends an entry that is about a load; check, if not nil, is called when nothing can come between it and the entry.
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
	s, effect, err := a.meta.loads.step(want, a.index)
	if effect != ignore && want.Phase == cancelled {
		a.g.touched.forget(a.batch)
	}
	switch effect {
	case store:
		a.storeLoad(s)
	case forget:
		a.edit().loads.forget(name)
		a.batch.DeleteOwn(ownLoad + name)
	}
	return err
}

func (a *applier) storeLoad(s load.State) {
	a.edit().loads.put(s)
	a.batch.PutOwn(ownLoad+s.ID, mustJSON(s))
}

// IngestLoad proposes the ingest of a sealed load, which was decided at a moment: the entry is stamped above it. Until it is applied nothing is
// evaluated: such writes wait. If it was ingested before, that is the answer. load.ErrMissing, if this replica lacks files; load.ErrLost,
// load.ErrUnsealed or load.ErrOverrun, if the partition was set back. done is called exactly once, and must neither block nor call the group.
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
		g.answerUnderLease(func(r Result) { // who leads has heard of everything
			done(load.State{}, fmt.Errorf("ingest load %s into partition %s: %w", id, g.id.Partition, cmp.Or(r.Err, g.meta.Load().loads.unsealed(id))))
		}, nil)
		return
	case !g.soft.Load().ready: // the leader's ingest would wait here behind what follows
		err = g.refusal()
	default:
		if err = g.staging.complete(&s); err == nil {
			err = g.gatherTouched(&s)
		}
		if err == nil {
			err = g.flush() // what is in memory has to go to the disk before the files: while writes wait, only what comes from here on
		}
	}
	if err == nil {
		s.Decided = decided
		g.underLatches(allStripes(), func() (finish func()) {
			if err = g.prop.appendIngest(s, func(r Result) {
				if r.Err != nil {
					done(load.State{}, r.Err)
					return
				}
				done(g.loadOutcome(&load.State{ID: s.ID, Phase: load.Ingested}))
			}); err != nil {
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
	return p.appendLoad(mutation.KindIngest, record, func() error {
		if p.barred {
			return ErrBusy
		}
		p.barred = true
		return nil
	}, done)
}

// park keeps a write back while an ingest is on its way, whose rows an evaluation would miss. The caller holds the latch of the write.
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

// unbar lets go what was kept back. The caller holds mu.
func (p *proposer) unbar(out []completion) []completion {
	for _, w := range p.parked {
		out = append(out, completion{done: func(Result) { p.g.Propose(w) }})
	}
	p.barred, p.parked = false, nil
	return out
}

// ingestUnderWay says whether an ingest was handed to raft and is not applied. The caller holds mu.
func (p *proposer) ingestUnderWay() bool {
	return slices.ContainsFunc(p.inflight, func(e *pendingEntry) bool { return e.kind == mutation.KindIngest })
}

// split makes a task of its own of each ingest: it may have to wait for its files, and reads stay out while it is carried out.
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
func (g *Group) LackingLoad() (load.State, bool) { return g.ingest.lackingLoad() }

// GiveUpLoad stops this replica for good, if it waits for files: they are nowhere any more, so it has to be made anew from its peers.
func (g *Group) GiveUpLoad(reason error) {
	if s, waits := g.LackingLoad(); waits {
		g.quarantine(fmt.Errorf("files of load %s: %w", s.ID, reason))
	}
}

// stepAside hands the leadership over as soon as it can be: this member cannot serve.
func (g *Group) stepAside() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.soft.Load().role == raft.StateLeader && len(g.conf.state().GetVoters()) > 1 {
		g.beginHandover(g.host.opts.ElectionTicks)
	}
}

// flush makes durable what is applied.
func (g *Group) flush() error {
	g.engMu.RLock()
	defer g.engMu.RUnlock()
	if g.eng == nil {
		return ErrClosed
	}
	return g.eng.Flush()
}

// breakStreams declares a gap in streams: the rows of the ingest at hand are not in the log, so readers have to be seeded. Those of a link carry
// where the rows are from instead, if that is known, and leave out what came from another cluster; those of an archive carry the files of all loads but
// of those whose rows have timetags of their own: as stream.Cutter has it. A change feed reads the rows from the engine.
func (a *applier) breakStreams(l *load.State) {
	for i, s := range a.meta.streams {
		if s.ChangeFeed != nil {
			s.ChangeFeed = s.ChangeFeed.WithLoad(l.Timetag, s.Progress.Backfill)
			a.edit().streams[i] = s
			a.batch.PutOwn(ownStream+s.Name, encodeStream(s))
			continue
		}
		if carried := l.ByReference || l.From != ""; a.meta.standing(s.Name) && l.Made && l.Timetag != 0 || !a.meta.standing(s.Name) && carried {
			continue
		}
		next := afterGap(&s, "load "+l.ID+" was ingested", a.epoch(), a.index)
		a.edit().streams[i] = next
		a.batch.PutOwn(ownStream+s.Name, encodeStream(next))
	}
}

// AwaitsFiles says whether a log archive has not come to the ingest of a load yet, whose files it needs then. A stream that does not get on is broken off
// once more log is held for it than its table allows for.
func (g *Group) AwaitsFiles(id string) bool {
	p := g.meta.Load()
	s, known := p.loads.get(id)
	return known && s.Phase == load.Ingested && slices.ContainsFunc(p.streams, func(st stream.State) bool {
		return p.standing(st.Name) && st.Progress.Scanned < s.Index
	})
}
