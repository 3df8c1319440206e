package replica

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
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
func (g *Group) Load(id string) (load.State, bool) {
	s, ok := g.streams.Load().loads[id]
	return s, ok
}

// ActiveLoad is the load that is between its start and its ingest, as this replica has applied it; false if there is none.
func (g *Group) ActiveLoad() (load.State, bool) {
	p := g.streams.Load()
	return p.active()
}

// IngestedLoad is a load that other members may still need files of, as this replica has applied it; false if there is none.
func (g *Group) IngestedLoad() (load.State, bool) {
	p := g.streams.Load()
	if len(p.ingested) == 0 {
		return load.State{}, false
	}
	return p.loads[p.ingested[0]], true
}

// TouchedBytes is how much was written to the partition since its active load has started, as this replica has applied it.
func (g *Group) TouchedBytes() int64 { return g.touched.Load() }

func (p *portState) active() (load.State, bool) {
	s, ok := p.loads[p.loading]
	return s, ok
}

func parseLoad(name string, raw []byte) (s load.State, err error) {
	if err = json.Unmarshal(raw, &s); err == nil && s.ID != name {
		err = fmt.Errorf("it is of load %q", s.ID)
	}
	if err != nil {
		return s, fmt.Errorf("record of load %q: %w", name, err)
	}
	return s, nil
}

// readLoad takes in an own record.
func (p *portState) readLoad(name string, raw []byte) error {
	s, err := parseLoad(name[len(ownLoad):], raw)
	if err == nil {
		p.putLoad(s)
	}
	return err
}

func (p *portState) putLoad(s load.State) {
	p.loads[s.ID] = s
	p.ingested = slices.DeleteFunc(p.ingested, func(id string) bool { return id == s.ID })
	if s.Phase == load.Ingested {
		p.ingested = append(p.ingested, s.ID)
	}
	if s.Phase.Active() {
		p.loading = s.ID
	} else if p.loading == s.ID {
		p.loading = ""
	}
}

// openLoads takes over what an engine says that was opened.
func (g *Group) openLoads(p *portState) error {
	raw, _, err := g.eng.Own(ownTouchedBytes)
	if err != nil {
		return err
	}
	touched := int64(0)
	if len(raw) == 8 {
		touched = int64(binary.BigEndian.Uint64(raw))
	}
	g.touched.Store(touched)
	g.gathered = nil // it belongs to another engine
	s, _ := p.active()
	g.halfway.Store(s.Phase == load.Ingesting)
	g.staged.Store(true) // until somebody has looked
	return nil
}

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

// lacks is the timetag of a load by reference that was given up, and whose rows no seed of the source partition has brought since; 0 = there is none.
func (p *portState) lacks(src stream.PartitionOf) hlc.Timetag {
	for _, l := range p.loads {
		if l.Phase != load.Forgone || l.Timetag.Cluster() != src.Cluster {
			continue
		}
		if seed := p.seeds[src]; !seed.Done || seed.Closed < l.Timetag.Timestamp() {
			return l.Timetag
		}
	}
	return 0
}

// follows completes what is stored of a source partition with the loads of its cluster that this partition follows (L4).
func (p *portState) follows(s *stream.Stored) {
	closed := s.Closed
	if s.Lacks = p.lacks(s.Source); s.Lacks != 0 {
		s.Closed = min(s.Closed, s.Lacks.Timestamp()-1)
	}
	for _, l := range p.loads {
		at := l.Timetag.Timestamp()
		if !l.ByReference || l.Phase == load.Forgone || l.Timetag.Cluster() != s.Source.Cluster {
			continue
		}
		if l.Phase.Active() {
			s.Closed = min(s.Closed, at-1)
		}
		if l.Phase.Active() || closed < at {
			s.Loads = append(s.Loads, l.Timetag)
		}
	}
	slices.Sort(s.Loads)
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
			if limit := hlc.Of(g.host.opts.Wall().Add(g.host.opts.MaxSkew)); newest > limit {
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
		done(g.outcome(&want))
	})
	if err != nil {
		done(load.State{}, fmt.Errorf("load %s in partition %s: %w", want.ID, g.id.Partition, err))
		return
	}
	g.host.wakeRaft(g)
}

// outcome compares what was wanted of a load with what is stored.
func (g *Group) outcome(want *load.State) (load.State, error) {
	p := g.streams.Load()
	s, ok := p.loads[want.ID]
	err := error(nil)
	switch {
	case want.Phase == cancelled:
		if ok && s.Phase != load.Forgone {
			err = fmt.Errorf("it is %s", s.Phase)
		}
	case !ok && want.Phase == load.Started:
		err = fmt.Errorf("%w: %s", load.ErrOther, p.loading)
	case !ok:
		err = load.ErrLost
	case s.Phase == load.Overrun:
		err = load.ErrOverrun
	case s.Phase == load.Started && (want.Phase == made && (!s.Made || !s.SameStart(want)) || want.Phase == load.Sealed):
		err = load.ErrRestarted
	case want.Phase == made && !s.Made:
		err = fmt.Errorf("it is %s, and its files are not known", s.Phase)
	}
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
		e.builder.Add(&mutation.Batch{TS: p.timestamp(), Mutations: []mutation.Mutation{record}})
		return nil
	})
}

// setLoad applies a step of a load, or nothing where it does not follow what is stored.
func (a *applier) setLoad(name string, raw []byte) error {
	want, err := parseLoad(name, raw)
	if err != nil {
		return err
	}
	s, known := a.port.loads[name]
	switch want.Phase {
	case load.Started:
		over := s.ByReference && s.Phase == load.Overrun // it starts over
		if other, busy := a.port.active(); busy && other.ID != name || known && !over && (s.Phase != load.Started || s.Timetag >= want.Timetag) {
			return nil
		}
		if known && !over { // once more, with a larger timetag: what was kept so far is still needed, and files have to be made anew
			s.Timetag, s.Made, s.Files, s.Rows, s.Sum, s.MaxTimetag = want.Timetag, false, nil, 0, "", 0
		} else {
			s = load.State{
				ID: name, Phase: load.Started, Timetag: want.Timetag, From: want.From, ByReference: want.ByReference,
				MaxTouchedBytes: want.MaxTouchedBytes, Index: a.index,
			}
		}
	case made:
		if !known || s.Phase != load.Started || !s.SameStart(&want) {
			return nil
		}
		s.Made, s.Files, s.Rows, s.Sum, s.MaxTimetag = true, want.Files, want.Rows, want.Sum, max(want.MaxTimetag, s.Timetag)
	case load.Sealed:
		if !known || s.Phase != load.Started || !s.Made || s.Timetag != want.Timetag {
			return nil
		}
		s.Phase = load.Sealed
	case load.Ended:
		if !known || s.Phase != load.Ingested {
			return nil
		}
		s.Phase, s.Files = load.Ended, nil
	case cancelled:
		if !known || !s.Phase.Active() {
			return nil
		}
		if !s.ByReference {
			a.forgetLoad(name)
			return nil
		}
		a.forgetTouched()
		s.Phase, s.Made, s.Files, s.Index = load.Forgone, false, nil, a.index
	default:
		return fmt.Errorf("record of load %q: unknown phase %q", name, want.Phase)
	}
	a.storeLoad(s)
	return nil
}

func (a *applier) storeLoad(s load.State) {
	a.edit().putLoad(s)
	a.batch.PutOwn(ownLoad+s.ID, mustJSON(s))
}

func (a *applier) forgetLoad(id string) {
	p := a.edit()
	delete(p.loads, id)
	p.loading = ""
	a.batch.DeleteOwn(ownLoad + id)
	a.forgetTouched()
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
			done(load.State{}, fmt.Errorf("ingest load %s into partition %s: %w", id, g.id.Partition, cmp.Or(r.Err, g.unsealed(id))))
		}, nil)
		return
	case !g.soft.Load().ready: // the leader's ingest would wait here behind what follows
		err = g.refusal()
	default:
		if err = g.lacks(&s); err == nil {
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
				done(g.outcome(&load.State{ID: s.ID, Phase: load.Ingested}))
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

// unsealed is why a load that is not sealed cannot be ingested.
func (g *Group) unsealed(id string) error {
	switch s, known := g.Load(id); {
	case !known:
		return load.ErrLost
	case s.Phase == load.Overrun:
		return load.ErrOverrun
	case s.Phase == load.Started:
		return load.ErrUnsealed
	}
	return ErrBusy // it has changed a moment ago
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

func isIngest(e *raftpb.Entry) bool {
	return isNormal(e) && mutation.KindOf(e.GetData()) == mutation.KindIngest
}

// mayIngest says whether the files of an ingest are here. If not, the replica stops in front of it, until they are staged, and does not
// stand for election.
func (g *Group) mayIngest(e *raftpb.Entry) (bool, error) {
	s, err := ingestOf(e, &g.scratch)
	if err != nil {
		return false, err
	}
	s, ok := g.Load(s.ID)
	if !ok || !ingestible(s.Phase) || g.scratch.Term != e.GetTerm() || g.lacks(&s) == nil {
		g.lacking.Store(nil)
		return true, nil
	}
	if g.lacking.Swap(&s) == nil {
		g.logger.Warn("files of a load are missing here: applying stops until they are staged", "load", s.ID, "index", e.GetIndex())
		g.stepAside()
	}
	return false, nil
}

// roomPauseNanos is the pause between two attempts of an ingest that finds no room: what is started over may be much work.
const roomPauseNanos = int64(1e9)

// awaitRoom has an ingest wait that has found no room on the disk. It can be repeated, and nodes of one size are full at the same time: if replicas stopped
// for good there, a partition could lose all of them at one entry.
func (g *Group) awaitRoom(err error) {
	if g.roomAt.Swap(g.host.opts.Mono()+roomPauseNanos) == 0 {
		g.logger.Warn("no room to take in a load: applying stops until there is some", "error", err)
		g.stepAside()
	}
}

func (g *Group) lacksRoom() bool { return g.host.opts.Mono() < g.roomAt.Load() }

// stuck says whether the next entry is an ingest that waits for files or for room.
func (g *Group) stuck() bool { return g.lacking.Load() != nil || g.roomAt.Load() != 0 }

// ingestible says whether an ingest has an effect on a load.
func ingestible(p load.Phase) bool { return p == load.Sealed || p == load.Ingesting }

// LackingLoad is the load whose ingest waits for its files on this replica, false if none does.
func (g *Group) LackingLoad() (load.State, bool) {
	if s := g.lacking.Load(); s != nil {
		return *s, true
	}
	return load.State{}, false
}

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
		g.lease.given = true // (P3)
		g.lease.until.Store(0)
		g.transferring, g.transferTicks = true, g.host.opts.ElectionTicks
	}
}

// ingestOf reads the entry of an ingest.
func ingestOf(e *raftpb.Entry, entry *mutation.Entry) (s load.State, err error) {
	if err := mutation.Decode(e.GetData(), entry); err != nil {
		return s, err
	}
	if len(entry.Batches) != 1 || len(entry.Batches[0].Mutations) != 1 {
		return s, fmt.Errorf("an ingest of %d batches, want one with one mutation", len(entry.Batches))
	}
	m := &entry.Batches[0].Mutations[0]
	name, ok := strings.CutPrefix(string(m.Key), string(keys.Own(ownLoad)))
	if !ok || m.Op != mutation.OpOwnPut {
		return s, fmt.Errorf("an ingest with operation %d on key %x", m.Op, m.Key)
	}
	return parseLoad(name, m.Value)
}

// ingests are the groups with a load to take in. That waits for the disk several times, and the other groups of the applier would wait with it. So it is
// done beside the applier, one group after the other: all at once they would only wait for each other, and their clients for all of them.
type ingests struct {
	leaders   *scheduler // clients wait for them
	followers *scheduler
	ingested  *scheduler   // to be made durable
	taken     atomic.Int32 // loads that were taken in since the last look
}

func newIngests() *ingests {
	return &ingests{leaders: newScheduler(), followers: newScheduler(), ingested: newScheduler()}
}

// put has an ingest carried out, which is the next thing that the group has to apply.
func (i *ingests) put(g *Group) {
	g.aside.Store(true)
	if g.soft.Load().role == raft.StateLeader {
		i.leaders.push(g)
	} else {
		i.followers.push(g)
	}
}

func (i *ingests) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return i.leaders.run(ctx, func() bool { return i.leaders.each((*Group).takeIn) }) })
	g.Go(func() error { return i.followers.run(ctx, func() bool { return i.followers.each((*Group).takeIn) }) })
	g.Go(func() error { return every(ctx, settleEvery, i.settle) })
	return g.Wait()
}

// settleEvery is the pause between two looks for ingests to be made durable.
const settleEvery = 2 * time.Second

// settle makes ingests durable once no more of them come: it would hold up those for which clients wait.
func (i *ingests) settle() {
	if i.taken.Swap(0) == 0 {
		i.ingested.each((*Group).settle)
	}
}

// StepIngests takes in the loads that StepApply has stopped at. Who steps a host calls it after each StepApply.
func (h *Host) StepIngests() {
	h.ingests.leaders.each((*Group).takeIn)
	h.ingests.followers.each((*Group).takeIn)
	h.ingests.ingested.each((*Group).settle)
}

// takeIn applies what waits, with an ingest at its head.
func (g *Group) takeIn() {
	g.applyTasks(true)
	g.aside.Store(false)
	g.host.wakeApply(g)
	if g.lacksRoom() {
		return
	}
	g.host.ingests.taken.Add(1)
	g.host.ingests.ingested.push(g)
}

// settle makes an ingest durable. A start would take the files in once more, above themselves, and compactions write all of it anew.
func (g *Group) settle() {
	g.finishCheckpoints() // a flush would wait for them
	_ = g.flush()         // an engine that fails at it says so itself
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

// ingest makes the rows of staged files visible, and over them what was written since the load has started. It may be repeated after a crash
// at any place, or where there was no room: the engine keeps the files' rows, and stands before the entry until all is there.
func (a *applier) ingest(want load.State, at hlc.Timestamp) (err error) {
	g := a.g
	s, known := a.port.loads[want.ID]
	if !known || !ingestible(s.Phase) {
		a.applied.HLC = at
		return nil
	}
	first := g.host.opts.Mono()
	s.Phase = load.Ingesting
	a.storeLoad(s)
	if err := a.flushBatch(); err != nil {
		return err
	}
	g.finishCheckpoints() // a flush would wait for them
	var files []string
	for _, f := range s.Files {
		files = append(files, filepath.Join(g.loadDir(s.ID), stagedName(f.XXH64)))
	}
	touched, err := a.takeTouched(&s)
	if err != nil {
		return err
	}
	defer func() {
		touched.close()
		if err != nil {
			g.removeTables(touched.tables) // the next attempt writes them anew
		}
	}()
	begun, err := a.eng.BeginIngest(files) // nothing is left to be flushed while reads wait
	if err != nil {
		return err
	}
	// gofail: var crashBeforeIngest struct{}
	// crash()

	began := g.host.opts.Mono()
	// The engine is only swapped by who applies, and closed by who waits for that: it is the same one after the change of locks.
	g.engMu.RUnlock()
	g.engMu.Lock()
	defer func() {
		g.engMu.Unlock()
		g.engMu.RLock()
	}()
	if err := begun.Finish(); err != nil {
		return err
	}
	g.halfway.Store(true) // until what was written since lies above it, should that fail
	// gofail: var crashAmidIngest struct{}
	// crash()
	if err := a.putTouched(touched); err != nil {
		return err
	}
	s.Phase, s.Decided, s.Index = load.Ingested, want.Decided, a.index
	a.storeLoad(s)
	a.forgetTouched()
	a.breakStreams(&want)
	a.applied.Index, a.applied.Term, a.applied.HLC = a.index, a.term, at
	a.applied.MaxTimetag = max(a.applied.MaxTimetag, s.MaxTimetag)
	if err := a.flushBatch(); err != nil {
		return err
	}
	g.halfway.Store(false)
	now := g.host.opts.Mono()
	g.logger.Info("load ingested", "load", s.ID, "files", len(s.Files), "index", a.index, "reads_waited", time.Duration(now-began), "writes_waited", time.Duration(now-first))
	return nil
}

// breakStreams declares a gap in streams: the rows of the ingest at hand are not in the log, so readers have to be seeded. Those of a link carry
// where the rows are from instead, if that is known, and leave out what came from another cluster; those of an archive carry the files of all loads but
// of those whose rows have timetags of their own: as stream.Cutter has it.
func (a *applier) breakStreams(l *load.State) {
	for i, s := range a.port.streams {
		if carried := l.ByReference || l.From != ""; a.port.standing(s.Name) && l.Made && l.Timetag != 0 || !a.port.standing(s.Name) && carried {
			continue
		}
		next := startStream(s.Name, s.Generation, a.epoch(), a.index)
		next.Gap = &stream.Gap{Reason: "load " + l.ID + " was ingested", From: s.Progress.Sent, To: next.Progress.Sent}
		a.edit().streams[i] = next
		a.batch.PutOwn(ownStream+s.Name, encodeStream(next))
	}
}

// standing says whether a stream is one that was asked for by itself: a log archive.
func (p *portState) standing(name string) bool {
	return slices.ContainsFunc(p.table.Streams, func(t metaapi.Stream) bool { return t.Name == name && t.Standing })
}

// AwaitsFiles says whether a log archive has not come to the ingest of a load yet, whose files it needs then. A stream that does not get on is broken off
// once more log is held for it than its table allows for.
func (g *Group) AwaitsFiles(id string) bool {
	p := g.streams.Load()
	s, known := p.loads[id]
	return known && s.Phase == load.Ingested && slices.ContainsFunc(p.streams, func(st stream.State) bool {
		return p.standing(st.Name) && st.Progress.Scanned < s.Index
	})
}
