package replica

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/engine/space"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// firstIndex is the index and the term of a new group's initial state. A member that is added later
// starts at 0 instead, so that its leader sends a snapshot.
const firstIndex = 1

// Spec describes a replica to be created.
type Spec struct {
	ID keys.ReplicaID
	// Initial lists all members of a new group, which start from the same state. It is empty for a
	// member that joins a running group.
	Initial []Member
	Table   []byte // JSON table descriptor, stored under a metadata key
	// Campaign makes this member campaign at once. Set it for one of the initial members.
	Campaign bool
	// Rows are the initial rows of a new group. They require a single initial member, because all
	// initial members must start from the same state.
	Rows []mutation.Mutation
	// Epoch is the epoch of a group that replaces a lost one; otherwise 0.
	Epoch uint64
	// Gated makes the replica wait for Group.Admit.
	Gated bool
	// SizeBytes is the expected size once caught up, 0 = unknown. It guides the choice of a disk.
	SizeBytes uint64
	// Parent makes the replica the child of a split, which gets its first state from this node's
	// replica of that partition. Initial must be empty.
	Parent *keys.PartitionID
}

// ErrExists is returned by Create if the node already has a member of that group.
var ErrExists = errors.New("replica exists")

// Create creates a replica durably and starts it. Creating it again returns ErrExists.
func (h *Host) Create(spec Spec) error { return h.create(spec, spec.fill) }

func (h *Host) create(spec Spec, fill func(*engine.Engine) error) error {
	p := spec.ID.Partition
	if len(spec.Rows) > 0 && len(spec.Initial) != 1 {
		return fmt.Errorf("create replica %s: only a group with one member can begin with rows, this one has %d", spec.ID, len(spec.Initial))
	}
	if h.diskFull.Load() && !h.opts.Reserved(p) {
		return fmt.Errorf("create replica %s: %w", spec.ID, ErrDiskFull)
	}
	if err := h.reserve(spec.ID); err != nil {
		return err
	}
	defer func() {
		h.mu.Lock()
		delete(h.creating, p)
		h.mu.Unlock()
	}()
	g, err := h.make(spec, fill)
	if err != nil {
		return fmt.Errorf("create replica %s: %w", spec.ID, err)
	}
	g.noVoteUntil = 0 // a new replica has granted no lease
	g.barrier.reveal()
	g.gate.Store(gateOf(spec.Gated))
	if spec.Campaign {
		g.eager = eagerTicks
	}
	h.mu.Lock()
	h.put(g)
	h.mu.Unlock()
	if spec.Campaign && !spec.Gated { // a gated replica campaigns at its first ticks after Admit
		g.mu.Lock()
		err = g.campaign()
		g.mu.Unlock()
	}
	h.wakeRaft(g)
	if spec.Parent != nil { // running compactions get time to finish their current file
		h.opts.Shared.HoldCompactions()
	}
	g.queueBirth()
	h.changed()
	return err
}

// make chooses a data directory, creates the replica's files there, and opens the replica.
func (h *Host) make(spec Spec, fill func(*engine.Engine) error) (*Group, error) {
	d, err := h.placeFor(spec)
	if err != nil {
		return nil, err
	}
	if err := h.dirs.checkMarker(d.path); err != nil {
		return nil, err
	}
	h.dirs.placed(spec.ID, d)
	dir := h.dirs.replicaDir(spec.ID)
	if err := h.initialise(dir, spec, fill); err != nil {
		h.disk.removeDir(dir)
		h.dirs.forgetPlace(spec.ID)
		if !errors.Is(err, errMerge) {
			h.dirs.avoid(d, err)
		}
		return nil, err
	}
	return h.open(spec.ID, dir)
}

func (h *Host) reserve(id keys.ReplicaID) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if g := h.groups[id.Partition]; g != nil {
		return fmt.Errorf("create replica %s: %w as member %d", id, ErrExists, g.id.Member)
	}
	if why, ok := h.absent[id]; ok { // a control plane that was rolled back must hear that the number is taken
		h.failed[id] = why
	}
	if why, ok := h.failed[id]; ok {
		return fmt.Errorf("create replica %s: %w, quarantined: %s", id, ErrExists, why)
	}
	if h.creating[id.Partition] {
		return fmt.Errorf("create replica %s: %w: being created", id, ErrExists)
	}
	h.creating[id.Partition] = true
	return nil
}

// initialise writes a replica's first state. CURRENT comes last: a crash before it leaves garbage,
// and a crash after it a complete replica.
func (h *Host) initialise(dir string, spec Spec, fill func(*engine.Engine) error) error {
	if err := h.disk.fs.RemoveAll(dir); err != nil {
		return err
	}
	if err := h.opts.Log.Remove(spec.ID); err != nil {
		return err
	}
	name := fmt.Sprintf("db-%d", h.disk.dirSeq.Add(1))
	if err := h.disk.fs.MkdirAll(filepath.Join(dir, name), 0o755); err != nil {
		return err
	}
	e, err := engine.Open(filepath.Join(dir, name), h.engineOptions(nil))
	if err != nil {
		return err
	}
	err = fill(e)
	if err == nil {
		err = e.Flush()
	}
	if err = errors.Join(err, e.Close()); err != nil {
		return err
	}
	if err := h.disk.syncDir(dir); err != nil {
		return err
	}
	// gofail: var crashInReplicaCreation struct{}
	// crash()
	if err := h.disk.writeCurrent(dir, name); err != nil {
		return err
	}
	return h.disk.syncDir(filepath.Dir(dir))
}

// fill writes the first state into an empty engine.
func (spec *Spec) fill(e *engine.Engine) error {
	table, err := parseTable(spec.Table)
	if err != nil {
		return err
	}
	b := e.NewBatch()
	defer b.Close()
	b.PutOwn(ownTable, spec.Table)
	if spec.Parent != nil {
		b.PutOwn(ownUnborn, []byte(strconv.Itoa(int(2*(spec.ID.Partition.Index-spec.Parent.Index)))))
	}
	for i := range spec.Rows {
		b.Put(spec.Rows[i].Key, mutation.Value{Data: spec.Rows[i].Value})
	}
	if len(spec.Initial) > 0 {
		c := conf{Index: firstIndex, Members: spec.Initial, Epoch: spec.Epoch}
		b.PutOwn(ownConf, mustJSON(c))
		for _, named := range table.Streams {
			b.PutOwn(ownStream+named.Name, encodeStream(newStream(&named, epochOf(c), firstIndex)))
		}
		b.SetApplied(engine.Applied{Index: firstIndex, Term: firstIndex})
	} else {
		b.SetApplied(engine.Applied{})
	}
	return e.Commit(b)
}

// openAll opens the replicas on disk, several at a time.
func (h *Host) openAll() error {
	var opening errgroup.Group
	opening.SetLimit(h.opts.Openers)
	known := map[keys.ReplicaID]bool{}
	found, err := h.dirs.findReplicas()
	if err != nil {
		return err
	}
	ids := slices.SortedFunc(maps.Keys(found), compareIDs) // in order, for simulations
	for _, id := range ids {
		known[id] = true
		h.dirs.placed(id, h.dirs.oneOf(id, h.dirs.withoutMoved(id, found[id])))
	}
	for _, id := range ids { // memtable sizes depend on how many were placed
		opening.Go(func() error { return h.openExisting(id, h.dirs.replicaDir(id)) })
	}
	if err := opening.Wait(); err != nil {
		return err
	}
	return h.removeStrayLogs(known)
}

func compareIDs(a, b keys.ReplicaID) int {
	return cmp.Or(cmp.Compare(a.Partition.Table, b.Partition.Table), cmp.Compare(a.Partition.Index, b.Partition.Index), cmp.Compare(a.Member, b.Member))
}

// removeStrayLogs removes the logs of replicas without a directory, whose removal was interrupted.
// If a data directory is lost, they may have been in it, and are marked as failed instead.
func (h *Host) removeStrayLogs(known map[keys.ReplicaID]bool) error {
	h.absent = map[keys.ReplicaID]string{}
	for _, id := range h.opts.Log.Replicas() {
		if !known[id] && h.dirs.mayBeInLostDir(id) {
			h.noteAbsent(id)
		} else if !known[id] {
			if err := h.opts.Log.Remove(id); err != nil {
				return fmt.Errorf("remove log of %s: %w", id, err)
			}
		}
	}
	return nil
}

// openExisting opens a replica or quarantines it. It returns only errors that are the node's fault
// rather than the replica's.
func (h *Host) openExisting(id keys.ReplicaID, dir string) error {
	log := h.opts.Log.Log(id)
	mark, err := h.disk.readMark(dir)
	unmarked := mark == nil && err == nil
	if _, err := h.disk.readCurrent(dir); errors.Is(err, errNoCurrent) && unmarked && log.HardState() == nil && log.Check() == nil {
		// Creation writes CURRENT before the log, so this one never finished. With a log, either
		// CURRENT was lost or a removal was interrupted, which will be ordered again.
		h.opts.Logger.Info("removing a replica whose creation was interrupted", "replica", id.String())
		h.disk.removeDir(dir)
		h.dirs.forgetPlace(id)
		return nil
	}
	var g *Group
	if err == nil && (mark == nil || !mark.Retired) {
		if g, err = h.open(id, dir); err == nil {
			g.stayStopped(mark)
		}
	}
	var left unopened
	if g == nil {
		left = h.disk.remainsOf(dir, log).summary()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if g == nil {
		h.unopened[id] = left
	}
	if g == nil && mark != nil {
		h.marks[id] = mark
		if mark.Retired {
			return nil
		}
	}
	if deniedBySystem(err) {
		return fmt.Errorf("cannot open replica %s for a reason outside the data (check ulimit -n, file owners and free space): %w", id, err)
	}
	if err != nil {
		h.damage.noteQuarantine(id, dir, err)
		h.opts.Logger.Error("replica quarantined: it does not open and will be rebuilt from its peers, if it has any", "replica", id.String(), "error", err)
		h.failed[id] = err.Error()
		return nil
	}
	if other := h.groups[id.Partition]; other != nil {
		g = h.quarantineOlder(g, other)
	}
	h.put(g)
	return nil
}

// deniedBySystem reports whether an operating system error is unrelated to the stored data. The
// replicas are then intact and must not be discarded, so the node refuses to start until an
// operator fixes the cause.
func deniedBySystem(err error) bool {
	return exhausted(err) ||
		errors.Is(err, syscall.EACCES) || errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EROFS) // the wrong user, or mounted read-only
}

// exhausted reports whether err is a temporary lack of file descriptors, memory or disk space.
func exhausted(err error) bool {
	return space.IsFull(err) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// quarantineOlder chooses between two members of one group on this node, as left by a failed
// removal. It returns the one that is in its own configuration, or else the newer one, and
// quarantines the other. The caller holds mu.
func (h *Host) quarantineOlder(a, b *Group) *Group {
	_, aKnown := a.conf.find(a.id.Member)
	_, bKnown := b.conf.find(b.id.Member)
	if bKnown && !aKnown || aKnown == bKnown && b.id.Member > a.id.Member {
		a, b = b, a
	}
	why := fmt.Sprintf("this node also has %s, which runs instead", a.id)
	if err := b.close(); err != nil {
		why += ": " + err.Error()
	}
	h.opts.Logger.Error("replica quarantined: a node can have only one member of a group", "replica", b.id.String(), "running", a.id.String())
	h.failed[b.id] = why
	return a
}

// open opens a replica that has a CURRENT file, and reconciles its log with its engine (replica.P4).
func (h *Host) open(id keys.ReplicaID, dir string) (_ *Group, err error) {
	g := newGroup(h, id, dir)
	current, err := h.disk.readCurrent(dir)
	if err != nil {
		return nil, err
	}
	if err := h.disk.checkOpens(filepath.Join(dir, current), g.log); err != nil {
		return nil, err
	}
	if g.eng.current, err = g.openEngine(filepath.Join(dir, current)); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.eng.current.Close())
		}
	}()
	if g.conf, err = readConf(g.eng.current); err != nil {
		return nil, err
	}
	if err := errors.Join(g.loadMetadata(), g.split.child.open(g.eng.current)); err != nil {
		return nil, err
	}
	applied := g.eng.current.Applied()
	if err := h.reconcile(g, filepath.Join(dir, current), applied); err != nil {
		return nil, err
	}
	h.clock.Push(applied.HLC)
	g.applied.Store(applied.Index)
	g.rowsAt = applied.Index
	g.appliedTerm.Store(applied.Term)
	g.noVoteUntil = h.promises.noVoteUntil()
	g.committedAtOpen = g.log.HardState().GetCommit()
	g.barrier.hide(h.opts.Mono()) // leaders may still be paused at a barrier that it has passed
	g.gate.Store(gateOf(h.opts.Gated))
	if err := g.newRaft(applied.Index); err != nil {
		return nil, err
	}
	// Sweep last: until now CURRENT could have been wrong, and another directory the only copy.
	if err := h.disk.sweepDir(dir, current); err != nil {
		return nil, err
	}
	return g, nil
}

func (h *Host) engineOptions(onFatal func(error)) engine.Options {
	return engine.Options{
		FS: h.disk.fs, Shared: h.opts.Shared, Logger: h.opts.Logger,
		MemTableBytes:               cmp.Or(h.opts.MemTableBytes, h.opts.Shared.MemTableBytes(int(h.dirs.replicas.Load()))),
		DisableAutomaticCompactions: h.opts.DisableAutomaticCompaction, OnFatal: onFatal,
	}
}

func (g *Group) engineOptions() engine.Options {
	opts := g.host.engineOptions(g.checkEngine)
	opts.OnRepair = func(found error) { g.host.damage.noteRepair(g.diskDir, found) }
	if g.host.opts.DisableAutomaticCompaction { // a simulation allows no goroutine, so maintain finds the failure
		opts.OnFatal = nil
	}
	return opts
}

// checkEngine quarantines the replica if its engine has a failure.
func (g *Group) checkEngine(failure error) {
	if failure != nil {
		g.quarantine(fmt.Errorf("engine: %w", failure))
	}
}

// openEngine opens an existing engine. Creating an empty one instead would hide the data loss.
func (g *Group) openEngine(dir string) (*engine.Engine, error) {
	opts := g.engineOptions()
	opts.MustExist = true
	opts.OnRoom, opts.FinishCheckpoints = func() { g.host.wakeApply(g) }, g.checkpoints.finish
	e, err := engine.Open(dir, opts)
	if err == nil {
		g.eng.opened.Store(e)
	}
	return e, err
}

// loadMetadata initializes the components from a newly opened engine. Nothing is applied meanwhile.
func (g *Group) loadMetadata() error {
	raw, ok, err := g.eng.current.Own(ownTable)
	if err != nil {
		return err
	}
	if ok {
		g.table.Store(&raw)
	}
	m, err := readMetadata(g.eng.current)
	if err != nil {
		return err
	}
	g.meta.Store(m)
	g.streams.noteFloor(g.eng.current.Applied().Index, m.streams.held())
	if err := g.loads.touched.open(g.eng.current); err != nil {
		return err
	}
	s, _ := m.loads.active()
	g.loads.ingest.setPartial(s.Phase == load.Ingesting)
	g.loads.staging.markUsed() // until a sweep finds no staged files
	return nil
}

// reconcile makes the log and the HardState consistent with the applied state. The engine may be
// ahead, if a snapshot was installed and the log not yet reset. It is an error if the log lacks the
// entries that follow the applied index.
func (h *Host) reconcile(g *Group, dir string, applied engine.Applied) error {
	if err := checkLog(g.log, applied.Index); err != nil {
		return err
	}
	held, err := h.disk.hasHeld(dir)
	if err != nil {
		return err
	}
	if hs := g.log.HardState(); held && hs != nil {
		if err := g.held.restore(dir, hs, applied); err != nil {
			return err
		}
	}
	last, err := g.log.LastIndex()
	if err != nil {
		return err
	}
	hs := g.log.HardState()
	if hs == nil {
		hs = &raftpb.HardState{}
	}
	write := logstore.Write{Log: g.log, Sync: true}
	fits := false
	if applied.Index <= last {
		term, err := g.log.Term(applied.Index)
		if err != nil {
			return fmt.Errorf("term of applied entry %d: %w", applied.Index, err)
		}
		fits = term == applied.Term
	}
	if !fits {
		write.Reset = &logstore.Position{Index: applied.Index, Term: applied.Term}
		last = applied.Index
	}
	next := &raftpb.HardState{
		Term:   new(max(hs.GetTerm(), applied.Term)),
		Vote:   new(hs.GetVote()),
		Commit: new(min(max(hs.GetCommit(), applied.Index), last)),
	}
	if next.GetTerm() != hs.GetTerm() {
		next.Vote = new(uint64(0))
	}
	if write.Reset == nil && next.GetTerm() == hs.GetTerm() && next.GetCommit() == hs.GetCommit() {
		return nil
	}
	write.HardState = next
	return h.writeNow(write)
}

// checkOpens finds out without a write whether the engine in dir fits its log. Opening it for writing
// deletes the tables that its MANIFEST does not name, which may be because that has lost its end.
func (d *disk) checkOpens(dir string, log *logstore.Log) error {
	applied, _, _, err := d.inspect(dir)
	return cmp.Or(err, checkLog(log, applied.Index))
}

// checkLog fails if the log lacks the entries that follow the applied index.
func checkLog(log *logstore.Log, applied uint64) error {
	switch truncated, _ := log.Truncated(); {
	case log.Check() != nil:
		return log.Check()
	case log.HardState() == nil && applied > firstIndex: // the log is written before anything is applied
		return fmt.Errorf("engine has applied up to %d, but there is no log: its entries are lost", applied)
	case applied < truncated:
		return fmt.Errorf("engine has applied up to %d, the log starts at %d: entries in between are missing", applied, truncated+1)
	}
	return nil
}

// writeNow writes to the log store and waits for the result, whether or not Store.Run is running.
func (h *Host) writeNow(w logstore.Write) error {
	done := make(chan error, 1)
	w.Done = func(err error) { done <- err }
	h.opts.Log.Append(w)
	h.opts.Log.Step()
	return <-done
}

// Remove deletes a replica and its data. Removing an unknown replica is not an error. The log of one in a lost
// directory stays until that returns or is replaced.
func (h *Host) Remove(id keys.ReplicaID) error {
	h.mover.swapping.Lock()
	defer h.mover.swapping.Unlock()
	h.mu.Lock()
	g := h.groups[id.Partition]
	if g != nil && g.id == id {
		h.drop(id.Partition)
	} else {
		g = nil
	}
	delete(h.failed, id)
	delete(h.marks, id)
	absent := h.dirs.find(id) == nil && h.dirs.mayBeInLostDir(id)
	h.mu.Unlock()
	if g != nil {
		if err := g.close(); err != nil {
			h.opts.Logger.Warn("cannot close a replica that is being removed", "replica", id.String(), "error", err)
		}
	}
	// Remove the directory first, and durably. The next start removes a log without a directory,
	// but would open a directory without its log, as a replica that has forgotten its votes.
	if err := h.dirs.retireLost(); err != nil {
		return fmt.Errorf("remove replica %s: %w", id, err)
	}
	if absent { // only its files can tell whether the log has writes that the partition lacks
		h.changed()
		return nil
	}
	dir := h.dirs.replicaDir(id)
	if err := h.dirs.checkMarker(filepath.Dir(dir)); err != nil { // the files may return, and then need their log
		return fmt.Errorf("remove replica %s: %w", id, err)
	}
	if err := h.disk.removeCurrent(dir); err != nil {
		return fmt.Errorf("remove replica %s: %w", id, err)
	}
	// gofail: var crashInReplicaRemoval struct{}
	// crash()
	if err := h.disk.fs.RemoveAll(dir); err != nil {
		return fmt.Errorf("remove replica %s: %w", id, err)
	}
	if err := h.opts.Log.Remove(id); err != nil {
		return fmt.Errorf("remove log of %s: %w", id, err)
	}
	h.dirs.forgetPlace(id)
	h.changed()
	return nil
}

// close ends a group: nothing of it runs when close returns.
func (g *Group) close() error {
	g.shut(ErrClosed)
	// The holders of the locks below may be waiting for disk space that only this removal can free.
	g.eng.opened.Load().Interrupt()
	g.mu.Lock()
	g.rn = nil
	g.snapSender.abortUseless(g.soft.Load(), &g.conf)
	g.mu.Unlock()
	g.applyMu.Lock()
	defer g.applyMu.Unlock()
	g.checkpoints.abandon()
	g.restoring.Lock()
	defer g.restoring.Unlock()
	g.eng.mu.Lock()
	defer g.eng.mu.Unlock()
	if g.eng.current == nil {
		return nil
	}
	err := g.eng.current.Close()
	g.eng.current = nil
	return err
}
