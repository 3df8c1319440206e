package replica

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
)

// The child's side of a partition split. The control plane creates an empty replica of the child
// beside each replica of the parent. Once that parent has applied the split, the child takes a
// checkpoint of it as its own first state. Each node does so at another index of the parent, and
// all get the same rows, because the parent no longer changes them (replica.P7).

// Metadata keys of splits. They are part of the on-disk format.
const (
	ownBirth  = "birth"  // in the parent, until the child is released: JSON of a birth
	ownUnborn = "unborn" // in an empty child: the partition count that it is made for, in decimal
)

// birth is the state of a child at the split entry, apart from its rows.
type birth struct {
	Count      int32             `json:"count"`
	HLC        hlc.Timestamp     `json:"hlc"`
	MaxTimetag hlc.Timetag       `json:"max_timetag"`
	Records    map[string][]byte `json:"records"` // its metadata keys
}

// inherit returns the metadata keys that the child starts with: the parent's, except for those that
// refer to the parent's log. The batch must be empty.
func (a *applier) inherit(members []Member) (map[string][]byte, error) {
	records := map[string][]byte{}
	err := a.eng.OwnRange("", func(name string, value []byte) error {
		private := slices.Contains([]string{"applied", "owner", ownBirth, ownCut, ownTouchedBytes}, name)
		if !private && !strings.HasPrefix(name, ownTouched) {
			records[name] = bytes.Clone(value)
		}
		return nil
	})
	c := conf{Index: firstIndex, Members: members}
	records[ownConf] = mustJSON(c)
	for _, s := range a.meta.streams {
		records[ownStream+s.Name] = encodeStream(childStream(&s, epochOf(c)))
	}
	holes := slices.Clone(a.meta.links.history.Holes)
	for i := range holes {
		holes[i].Index = 0
	}
	records[ownHistory] = mustJSON(history{Holes: holes, Timelines: a.meta.links.history.Timelines.Child(a.index), Salvaged: a.meta.links.history.Salvaged})
	return records, err
}

// gestation is the volatile state of a replica that was created as a child.
type gestation struct {
	count int32 // of the table after the split; 0 if the replica was not opened as an empty child
	// waiting keeps the replica out of its group while the local parent can still fill it: the
	// leader would send a snapshot. It never becomes true again.
	waiting atomic.Bool
	queued  atomic.Bool // a job that checks the parent is queued
	// ledBefore is set once the child has a state and a leader.
	ledBefore atomic.Bool
}

func (c *gestation) open(e *engine.Engine) error {
	raw, found, err := e.Own(ownUnborn)
	if err != nil || !found {
		return err
	}
	count, err := strconv.ParseInt(string(raw), 10, 32)
	if err != nil {
		return fmt.Errorf("record %q: %w", ownUnborn, err)
	}
	c.count = int32(count)
	c.waiting.Store(true)
	return nil
}

// Unborn reports whether the replica is the child of a split and has no state yet.
func (g *Group) Unborn() bool { return g.split.unborn() }

// Newborn returns the table's partition count after the split that creates this partition, until
// the replica learns of a first leader or is ready to lead. Otherwise it returns 0.
func (g *Group) Newborn() (count int32) {
	if g.split.child.count == 0 || g.split.child.ledBefore.Load() {
		return 0
	}
	if s := g.soft.Load(); !g.Unborn() && (s.ready || s.leader != 0 && s.leader != g.id.Member) {
		g.split.child.ledBefore.Store(true)
		return 0
	}
	return g.split.child.count
}

func (g *Group) queueBirth() {
	if g.split.child.waiting.Load() && g.split.child.queued.CompareAndSwap(false, true) && !g.host.queueJob(job{group: g, birth: true}) {
		g.split.child.queued.Store(false) // maintain tries again
	}
}

// errNoParent: the local parent cannot give the child its state, now or later.
var errNoParent = errors.New("no replica of the parent on this node retains the child's rows")

// tryBirth fills the child if its parent has split.
func (g *Group) tryBirth() {
	g.split.child.queued.Store(false)
	g.applyMu.Lock() // also keeps close from removing the directory
	defer g.applyMu.Unlock()
	if !g.split.child.waiting.Load() || g.closed.Load() {
		return
	}
	began := g.host.opts.Mono()
	parent := g.host.Group(keys.PartitionID{Table: g.id.Partition.Table, Index: keys.ParentOf(g.id.Partition.Index, g.split.child.count)})
	if parent != nil && !parent.closed.Load() && parent.Owner().Count < g.split.child.count {
		return
	}
	if g.host.dirs.checkMarker(g.diskDir) != nil { // maintain tries again
		return
	}
	dir := g.host.disk.newDir(g.dir, "db")
	forked, err := g.forkParent(parent, dir)
	switch {
	case err == nil:
		if err := g.beBorn(forked, parent); err != nil {
			g.quarantine(fmt.Errorf("start the child of a split: %w", err))
			return
		}
		g.logger.Info("child of a split filled from its parent", "ms", (g.host.opts.Mono()-began)/1e6)
	case errors.Is(err, errNoParent):
		g.host.disk.removeDir(dir)
		g.logger.Info("child of a split waits for a snapshot", "reason", err)
	default:
		g.host.disk.removeDir(dir)
		g.logger.Warn("cannot fill the child of a split yet", "error", err)
		parent.verifier.verifyAfter(err)
		return
	}
	g.split.child.waiting.Store(false)
	g.host.wakeRaft(g)
	g.host.changed()
}

// forkParent opens the child's first state in dir.
func (g *Group) forkParent(parent *Group, dir string) (*engine.Engine, error) {
	if parent == nil || parent.closed.Load() {
		return nil, errNoParent
	}
	// The two flushes would make both halves compact the same files, and slow every sync down.
	g.host.opts.Shared.HoldCompactions()
	b, err := parent.eng.with(func(e *engine.Engine) (*birth, error) {
		if err := e.Checkpoint(dir); err != nil {
			return nil, err
		}
		return readRecord[*birth](e, ownBirth) // after the checkpoint: if the record still exists, no row was purged
	})
	if err != nil {
		return nil, err
	}
	if b == nil || b.Count != g.split.child.count {
		return nil, errNoParent
	}
	// gofail: var crashAfterSplitCheckpoint struct{}
	// crash()
	owner := keys.Owner{Index: g.id.Partition.Index, Count: b.Count, Original: parent.Owner().Original, Foreign: true}
	applied := engine.Applied{Index: firstIndex, Term: firstIndex, HLC: b.HLC, MaxTimetag: b.MaxTimetag}
	if err := g.host.disk.syncDir(g.dir); err != nil {
		return nil, err
	}
	return engine.Fork(dir, g.engineOptions(), owner, b.Records, applied)
}

// beBorn replaces the empty engine, and restarts raft from the new one. Nothing else drives the
// group meanwhile, since it has been waiting since it was opened. A vote in its log survives.
func (g *Group) beBorn(forked *engine.Engine, parent *Group) error {
	dir := forked.Dir()
	err := g.replaceEngine(dir, func(string) (*engine.Engine, error) {
		g.eng.opened.Store(forked)
		return forked, nil
	})
	if err != nil {
		return errors.Join(err, forked.Close())
	}
	// gofail: var crashAfterBirth struct{}
	// crash()
	applied := g.eng.current.Applied()
	c, err := readConf(g.eng.current)
	if err == nil {
		err = errors.Join(g.loadMetadata(), g.host.reconcile(g, dir, applied))
	}
	if err != nil {
		return err
	}
	g.rowsAt = applied.Index
	g.appliedTerm.Store(applied.Term)
	g.applied.Store(applied.Index)
	g.loads.watch()
	_, leads := parent.Serving()

	g.mu.Lock()
	defer g.mu.Unlock()
	if g.rn == nil { // the group is closing
		return nil
	}
	g.conf = c
	if err := g.newRaft(applied.Index); err != nil {
		return err
	}
	g.split.child.waiting.Store(false)
	if leads { // clients already send the child's requests to this node
		g.eager = eagerTicks
		if !g.mute() && g.host.opts.Mono() >= g.noVoteUntil {
			return g.campaign()
		}
	}
	return nil
}
