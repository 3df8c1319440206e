package replica

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/engine/space"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// applyTask is one message to raft's apply thread, or the installation of a snapshot. A group's
// tasks run in order.
type applyTask struct {
	entries   []*raftpb.Entry
	responses []*raftpb.Message

	snapshot    *raftpb.SnapshotMetadata
	snapshotDir string
	install     uint64 // number of the snapshot, see heldAppend

	ingest bool // its one entry is an ingest, see split
}

// enqueueApply queues a task. Only a leader has clients that wait for it, so a follower lets small
// tasks accumulate, and applies them as one batch; see tickApply.
func (g *Group) enqueueApply(t applyTask) {
	s := g.soft.Load()
	if waiting := g.tasks.push(t); s.role == raft.StateLeader || waiting >= lazyApplyBytes || t.changesConf() || waitsForDisk(t) {
		g.host.wakeApply(g)
	}
}

// lazyApplyBytes is the amount of queued entries at which a follower applies at once.
const lazyApplyBytes = 64 << 10

// tickApply wakes the applier for the tasks that are due, and reports whether any wait. Those of a
// follower are due after an election timeout, or once a heartbeat has their index: the writes have
// paused then, or are so many that they fill a batch. The caller holds mu.
func (g *Group) tickApply() (waiting bool) {
	q := &g.quiet
	s := g.soft.Load()
	applied := g.applied.Load()
	if applied >= g.handedOut && g.tasks.empty() {
		q.unapplied = 0
		return false
	}
	q.unapplied++
	if q.unapplied >= g.host.opts.ElectionTicks || s.role != raft.StateFollower {
		q.unapplied, q.applyTo = 0, g.handedOut
	}
	if applied < q.applyTo || applied >= g.handedOut { // the latter is a snapshot
		g.host.wakeApply(g)
	}
	return true
}

func (t *applyTask) bytes() int { return dataBytes(t.entries) }

func dataBytes(entries []*raftpb.Entry) (n int) {
	for _, e := range entries {
		n += len(e.GetData())
	}
	return n
}

func (t *applyTask) changesConf() bool {
	return slices.ContainsFunc(t.entries, func(e *raftpb.Entry) bool { return e.GetType() != raftpb.EntryNormal })
}

// applyTasks runs the queued tasks, up to the first one that belongs on another worker.
func (g *Group) applyTasks(on worker) {
	if !g.applyMu.TryLock() {
		if on == sharedApplier && g.host.applyAside(g) {
			return
		}
		g.applyMu.Lock()
	}
	var due []completion
	defer func() {
		if r := recover(); r != nil {
			g.quarantine(g.panicError("apply", r))
		}
		g.finish(due)
	}()
	defer g.applyMu.Unlock()
	if g.barrier.paused() { // tasks stay queued; endBarrier wakes the applier
		return
	}
	tasks := g.tasks.take()
	for len(tasks) > 0 {
		if g.closed.Load() {
			return
		}
		if g.barrier.paused() {
			g.tasks.putBack(tasks)
			break
		}
		var err error
		var rest []applyTask
		n, may := 1, true
		if tasks[0].ingest {
			if may, err = g.mayIngest(tasks[0].entries[0]); err == nil && (!may || g.loads.ingest.backingOff(g.host.opts.Mono())) {
				g.tasks.putBack(tasks)
				break
			}
			if err == nil && on != ingestWorker {
				g.tasks.putBack(tasks)
				if on == sharedApplier {
					g.host.ingests.put(g)
				}
				break
			}
		}
		if on == sharedApplier && g.host.aside.open.Load() && slices.ContainsFunc(tasks[:batchOf(tasks)], waitsForDisk) {
			g.tasks.putBack(tasks)
			g.host.applyAside(g)
			break
		}
		if tasks[0].snapshot != nil {
			err = g.installSnapshot(tasks[0])
		} else if err == nil {
			// Decided before the batch is built, because building it changes the group's state.
			if n = batchOf(tasks); !g.eng.hasRoom(tasks[:n]) {
				g.tasks.putBack(tasks)
				break
			}
			rest, due, err = g.applyEntries(tasks[:n], due)
		}
		if tasks[0].ingest && space.IsFull(err) {
			if g.loads.ingest.awaitRoom(g.host.opts.Mono()) {
				g.logger.Warn("no disk space to ingest a load: the replica stops applying until space is freed", "error", err)
				g.stepAside()
			}
			g.tasks.putBack(tasks)
			break
		}
		if err != nil {
			g.quarantine(err)
			return
		}
		if tasks[0].ingest {
			g.loads.ingest.foundRoom()
		}
		tasks = tasks[n:]
		if len(rest) > 0 {
			tasks = slices.Concat(rest, tasks)
		}
	}
	g.reads.applied(g.applied.Load())
}

// applyBatchBytes bounds the entries that are applied as one batch. A single entry may exceed it.
// Pebble reuses no larger buffer, and growing one allocates several times its size.
const applyBatchBytes = 1 << 20

// batchOf returns how many leading tasks to apply as one batch.
func batchOf(tasks []applyTask) int {
	bytes := tasks[0].bytes()
	for n := 1; n < len(tasks); n++ {
		bytes += tasks[n].bytes()
		if tasks[n].snapshot != nil || tasks[n].ingest || tasks[0].ingest || bytes > applyBatchBytes {
			return n
		}
	}
	return len(tasks)
}

// applier builds the engine batch for a run of committed entries.
type applier struct {
	g       *Group
	eng     *engine.Engine
	batch   *engine.Batch
	applied engine.Applied
	changes []appliedChange
	index   uint64     // of the current entry
	term    uint64     // of the current entry
	meta    *metadata  // includes the effects of all earlier entries
	edited  bool       // meta is a copy that is not published yet
	born    bool       // a split among the entries has a child to fill
	barrier *storedCut // the cut record in the last entry, if any; see cut.go
}

type appliedChange struct {
	cc   *raftpb.ConfChange
	next conf
}

// applyEntries applies tasks up to the first cut record. rest is the tasks after it.
func (g *Group) applyEntries(tasks []applyTask, due []completion) (rest []applyTask, _ []completion, err error) {
	g.eng.mu.RLock()
	defer g.eng.mu.RUnlock()
	a := &applier{g: g, eng: g.eng.current, batch: g.eng.current.NewBatch(), applied: g.eng.current.Applied(), meta: g.meta.Load()}
	defer func() { a.batch.Close() }()
	done := g.doneScratch[:0]
	for i := 0; i < len(tasks); i++ {
		for n, e := range tasks[i].entries {
			if a.batch.Len() > 0 && a.batch.Bytes()+len(e.GetData()) > applyBatchBytes {
				if err := a.flushBatch(); err != nil {
					return nil, due, err
				}
			}
			dropped, err := a.entry(e)
			if err != nil {
				return nil, due, fmt.Errorf("apply entry %d of term %d: %w", e.GetIndex(), e.GetTerm(), err)
			}
			done = append(done, appliedEntry{index: e.GetIndex(), term: e.GetTerm(), dropped: dropped})
			if a.barrier != nil {
				tasks, rest = splitTasks(tasks, i, n+1)
				break
			}
		}
	}
	g.doneScratch = done
	// gofail: var crashBeforeApply struct{}
	// crash()
	if err := a.commit(); err != nil {
		return nil, due, err
	}
	// gofail: var crashBeforeAnswer struct{}
	// crash()
	g.afterApply(a)
	if a.barrier != nil {
		g.atCut(a)
	}
	due = g.prop.applied(done, g.host.opts.Mono(), due)
	g.reportApplied(tasks, len(a.changes) > 0)
	g.streams.notify()
	return rest, due, nil
}

// splitTasks splits tasks after the first n entries of task i. That task's responses go with its
// second part, because raft must learn of it only once it is fully applied.
func splitTasks(tasks []applyTask, i, n int) (now, later []applyTask) {
	t := tasks[i]
	if n == len(t.entries) {
		return tasks[:i+1], tasks[i+1:]
	}
	now = append(slices.Clone(tasks[:i]), applyTask{entries: t.entries[:n]})
	t.entries = t.entries[n:]
	return now, append([]applyTask{t}, tasks[i+1:]...)
}

// reportApplied queues the tasks' responses for raft. Raft uses them mainly to limit unapplied
// bytes, so they wait for the group's next round, unless many bytes are unreported, the
// configuration changed, or a new leader waits to become ready.
func (g *Group) reportApplied(tasks []applyTask, changed bool) {
	responses := g.answers[:0]
	for i := range tasks {
		g.unreported += tasks[i].bytes()
		for _, m := range tasks[i].responses {
			responses = append(responses, inMessage{msg: m, local: true})
		}
	}
	g.answers = responses
	if len(responses) == 0 {
		return
	}
	g.inbox.add(responses...)
	s := g.soft.Load()
	if changed || g.unreported >= unreportedBytes || s.role == raft.StateLeader && !s.ready {
		g.unreported = 0
		g.host.wakeRaft(g)
	}
	clear(responses)
}

// unreportedBytes is how much may be applied before raft is woken to learn of it. It is far below
// MaxCommittedSizePerReady, at which raft stops handing out entries.
const unreportedBytes = 256 << 10

func (g *Group) afterApply(a *applier) {
	g.applied.Store(a.applied.Index)
	if a.applied.Term > g.appliedTerm.Load() {
		g.appliedTerm.Store(a.applied.Term)
	}
	if a.born && a.meta.birth != nil {
		// gofail: var crashAfterSplit struct{}
		// crash()
		id := keys.PartitionID{Table: g.id.Partition.Table, Index: g.id.Partition.Index + a.meta.birth.Count/2}
		if child := g.host.Group(id); child != nil {
			child.queueBirth()
		}
		g.host.changed()
	}
	if len(a.changes) == 0 {
		return
	}
	g.mu.Lock()
	// gofail: var crashAfterConfChange struct{}
	// crash()
	for _, c := range a.changes {
		if g.rn != nil { // else close is waiting for this applier
			g.rn.ApplyConfChange(c.cc)
		}
		g.conf, g.quiet.checked = c.next, false
		g.proposedConfAt = 0
	}
	if g.soft.Load().role == raft.StateLeader {
		g.forgetSeats()
	}
	g.learnNodes()
	g.mu.Unlock()
	g.host.changed()
}

// entry adds one committed entry to the batch. A dropped entry has no effect (replica.P2), but
// still advances the applied index.
func (a *applier) entry(e *raftpb.Entry) (dropped bool, err error) {
	if e.GetIndex() != a.applied.Index+1 {
		return false, fmt.Errorf("broken promise: applied index is %d", a.applied.Index)
	}
	a.index, a.term = e.GetIndex(), e.GetTerm()
	if a.term != a.applied.Term {
		a.endTimeline()
	}
	switch {
	case !isNormal(e):
		dropped, err = a.confChange(e)
	case len(e.GetData()) > 0:
		if dropped, err = a.mutations(e); err == nil {
			a.checkFill()
		}
	}
	a.applied.Index, a.applied.Term = e.GetIndex(), e.GetTerm()
	return dropped, err
}

func isNormal(e *raftpb.Entry) bool { return e.GetType() == raftpb.EntryNormal }

// conf returns the configuration at the entry that is being applied.
func (a *applier) conf() conf {
	if n := len(a.changes); n > 0 {
		return a.changes[n-1].next
	}
	return a.g.conf
}

func (a *applier) confChange(e *raftpb.Entry) (dropped bool, err error) {
	c, cc, err := parseConfChange(e.GetData())
	if err != nil {
		return false, err
	}
	current := a.conf()
	if c.Term != e.GetTerm() {
		a.g.logger.Warn("ignoring a configuration change that was decided in another term", "index", e.GetIndex(), "decided", c.Term, "term", e.GetTerm())
		return true, nil
	}
	if e.GetTerm() <= current.Floor {
		a.g.logger.Warn("ignoring a configuration change from before a forced recovery", "index", e.GetIndex(), "term", e.GetTerm(), "epoch", current.Epoch)
		return true, nil
	}
	next := current.with(e.GetIndex(), c)
	a.changes = append(a.changes, appliedChange{cc: cc, next: next})
	a.batch.PutOwn(ownConf, mustJSON(next))
	a.g.logger.Info("configuration changed", "kind", string(c.Kind), "changed_member", c.Member.Number, "node", c.Member.Node, "index", e.GetIndex())
	return false, nil
}

func (a *applier) mutations(e *raftpb.Entry) (dropped bool, err error) {
	entry := &a.g.scratch
	if err := mutation.Decode(e.GetData(), entry); err != nil {
		return false, err
	}
	if entry.Term != e.GetTerm() { // (replica.P2)
		a.g.logger.Warn("ignoring a write that was evaluated in another term", "index", e.GetIndex(), "evaluated", entry.Term, "term", e.GetTerm())
		return true, nil
	}
	if entry.HLC <= a.applied.HLC { // (replica.P1)
		return false, fmt.Errorf("broken promise: timestamp %d after %d", entry.HLC, a.applied.HLC)
	}
	if err := a.atMark(entry); err != nil {
		return false, err
	}
	a.noteTerm(entry)
	if entry.Kind == mutation.KindSweep {
		return false, a.sweep(entry)
	}
	if entry.Kind == mutation.KindSplit {
		return false, a.split(entry)
	}
	if entry.Kind == mutation.KindIngest {
		a.g.rowsAt = a.index
		s, err := ingestOf(e, entry)
		if err != nil {
			return false, err
		}
		return false, a.ingest(s, entry.HLC)
	}
	a.applied.HLC = entry.HLC
	a.setClosed(entry)
	for bi := range entry.Batches {
		muts := entry.Batches[bi].Mutations
		for i := range muts {
			if err := a.mutation(&muts[i]); err != nil {
				return false, err
			}
		}
	}
	return false, nil
}

func (a *applier) mutation(m *mutation.Mutation) error {
	if own := m.Op == mutation.OpOwnPut || m.Op == mutation.OpOwnDelete; own != keys.IsOwn(m.Key) {
		return fmt.Errorf("operation %d on key %x: row and metadata keys are mixed up", m.Op, m.Key)
	}
	if m.Timetag > a.applied.MaxTimetag {
		a.applied.MaxTimetag = m.Timetag
	}
	switch m.Op {
	case mutation.OpPut:
		a.g.rowsAt = a.index
		v := mutation.Value{ExpireTS: m.ExpireTS, Timetag: m.Timetag, Data: m.Value}
		a.batch.Put(m.Key, v)
		a.touch(m.Key, v)
	case mutation.OpDelete:
		a.g.rowsAt = a.index
		a.delete(m)
	case mutation.OpOwnPut:
		return a.ownPut(string(m.Key[len(keys.OwnPrefix):]), m.Value)
	case mutation.OpOwnDelete:
		a.ownDelete(m.Key)
	case mutation.OpSweep:
		return fmt.Errorf("sweep operation in an entry of client writes")
	}
	return nil
}

// delete removes a row. A linked table stores a tombstone instead, which must win against older
// writes of other clusters.
func (a *applier) delete(m *mutation.Mutation) {
	a.touch(m.Key, mutation.Value{Timetag: m.Timetag})
	if a.meta.table.Linked {
		a.batch.Put(m.Key, mutation.Value{Timetag: m.Timetag})
		return
	}
	a.batch.Delete(m.Key)
}

func (a *applier) ownPut(name string, value []byte) error {
	if rest, ok := strings.CutPrefix(name, ownStream); ok {
		return a.setStream(rest, value)
	}
	if rest, ok := strings.CutPrefix(name, ownFrom); ok {
		return a.setPosition(rest, value)
	}
	if rest, ok := strings.CutPrefix(name, ownSeed); ok {
		return a.setSeed(rest, value)
	}
	if name == ownTimeline {
		return a.addTimeline(value)
	}
	if name == ownMark { // see atMark
		return nil
	}
	if name == ownCut {
		return a.setCut(value)
	}
	if rest, ok := strings.CutPrefix(name, ownLoad); ok {
		defer a.noteLoad()
		return a.setLoad(rest, value)
	}
	a.batch.PutOwn(name, value)
	if name == ownTable {
		table := append([]byte(nil), value...)
		a.g.table.Store(&table)
		return a.setTable(table)
	}
	return nil
}

// sweep removes the rows whose timetag is unchanged since the scan. It commits the pending batch
// first, so that the comparison sees all earlier entries.
func (a *applier) sweep(entry *mutation.Entry) error {
	if a.batch.Len() > 0 {
		if err := a.flushBatch(); err != nil {
			return err
		}
	}
	a.applied.HLC = entry.HLC
	for bi := range entry.Batches {
		if err := a.sweepBatch(entry.Batches[bi].Mutations, keys.ExpiryNow(entry.HLC.Time())); err != nil {
			return err
		}
	}
	return nil
}

func (a *applier) sweepBatch(muts []mutation.Mutation, now uint32) error {
	stored, err := readSwept(a.eng, muts)
	if err != nil {
		return err
	}
	defer stored.close()
	for i := range muts {
		switch m := &muts[i]; m.Op {
		case mutation.OpSweep:
			err = a.sweepRow(stored, m, now)
		case mutation.OpOwnPut:
			err = a.ownPut(string(m.Key[len(keys.OwnPrefix):]), m.Value)
		default:
			err = fmt.Errorf("operation %d in a sweep", m.Op)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sweepRow removes a row if it still has the timetag that the mutation names.
func (a *applier) sweepRow(stored storedRows, m *mutation.Mutation, now uint32) error {
	v, ok, err := stored.get(m.Key)
	if err != nil || !ok || v.Timetag != m.Timetag {
		return err
	}
	a.batch.Delete(m.Key)
	if !v.Live(now) {
		return nil
	}
	// Only a resync or a repair removes a live row.
	a.g.rowsAt = a.index
	if _, loading := a.meta.loads.active(); loading {
		a.g.loads.touched.remove(a.batch, m.Key)
	}
	return nil
}

// flushBatch commits the batch, as the state before the current entry, and starts a new one.
func (a *applier) flushBatch() error {
	if err := a.commit(); err != nil {
		return err
	}
	a.batch.Close()
	a.batch = a.eng.NewBatch()
	return nil
}

func (a *applier) commit() error {
	a.g.loads.touched.save(a.batch)
	a.batch.SetApplied(a.applied)
	if !a.eng.Fits(a.batch) {
		a.g.checkpoints.finish() // Commit would block until they are finished
	}
	if err := a.eng.CommitNow(a.batch); err != nil {
		return fmt.Errorf("commit to the engine: %w", err)
	}
	if a.edited {
		a.g.meta.Store(a.meta)
		a.g.loads.watch()
		a.g.streams.noteFloor(a.applied.Index, a.meta.streams.held())
		a.edited = false
	}
	return nil
}

func be64(b []byte) uint64 { return binary.BigEndian.Uint64(b) }

// SweptTo returns the expiry time up to which the sweep may have removed rows, in seconds since
// keys.EpochUnixSeconds.
func SweptTo(e *engine.Engine) (uint32, error) {
	raw, ok, err := e.Own(ownSweptTo)
	if err != nil || !ok {
		return 0, err
	}
	if len(raw) != 4 {
		return 0, fmt.Errorf("record %q has %d bytes, want 4", ownSweptTo, len(raw))
	}
	return binary.BigEndian.Uint32(raw), nil
}

// SweepMutations converts the rows that engine.SweepScan found at now into input for ProposeSweep.
func SweepMutations(rows []engine.SweepRow, now uint32) []mutation.Mutation {
	out := make([]mutation.Mutation, 0, len(rows)+1)
	for _, r := range rows {
		out = append(out, mutation.Mutation{Op: mutation.OpSweep, Key: r.Key, Timetag: r.Timetag})
	}
	return append(out, mutation.Mutation{Op: mutation.OpOwnPut, Key: keys.Own(ownSweptTo), Value: binary.BigEndian.AppendUint32(nil, now)})
}
