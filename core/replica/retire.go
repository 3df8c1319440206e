package replica

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// A replica that is held or set aside must not run after a restart either, whatever the control plane
// remembers then. One that has left its group is retired: closed, and kept until it may be removed.

// stoppedName is the file that has a replica's stopMark, as JSON.
const stoppedName = "STOPPED"

// stopMark says why a replica has stopped for good. It is immutable.
type stopMark struct {
	Code    errcode.Code `json:"code"`
	Reason  string       `json:"reason"`
	Held    bool         `json:"held,omitempty"`
	Retired bool         `json:"retired,omitempty"`
	// What the engine of a retired replica last said.
	Epoch     uint64        `json:"epoch,omitempty"`
	Applied   uint64        `json:"applied,omitempty"`
	Newest    hlc.Timestamp `json:"newest,omitempty"`
	Trail     stream.Trail  `json:"trail,omitzero"`
	SizeBytes uint64        `json:"size_bytes,omitempty"`
}

// readMark returns nil for a replica that may run.
func (d *disk) readMark(dir string) (*stopMark, error) {
	text, err := d.readSmall(filepath.Join(dir, stoppedName))
	if isNotExist(err) {
		return nil, nil
	} else if deniedBySystem(err) {
		return nil, err
	}
	m := new(stopMark)
	if err != nil || json.Unmarshal([]byte(text), m) != nil || m.Code == "" {
		return &stopMark{
			Code: errcode.Ahead, Reason: "its file " + stoppedName + " is unreadable", Retired: true,
			Applied: firstIndex, SizeBytes: d.dirBytes(dir), // without a log it would count as empty
		}, nil
	}
	return m, nil
}

// stopCode classifies the failure of a replica.
func stopCode(failure error) errcode.Code {
	if code := errcode.Of(failure); code == "" || code == errcode.Held || code.SetsAside() {
		return code
	}
	return errcode.Damaged
}

// condition is Status.Condition, and makes st.History agree with it. The caller holds mu.
func (g *Group) condition(st *Status, failure error) salvage.Condition {
	c := salvage.Condition{Code: stopCode(failure), Holes: g.conf.Holes, LogUnsure: g.gate.Load() == gateHeld || g.log.Check() != nil}
	if st.Leader == 0 || failure != nil {
		trail := g.meta.Load().links.history.trail(st.Applied)
		if t := g.logTime.Load(); t != nil && t.trail != nil && t.trail.Index > trail.Index {
			trail = *t.trail
		}
		st.History, c.TrailIndex = trail.Timelines, trail.Index
	}
	return c
}

// stayStopped applies the mark of a replica that was just opened.
func (g *Group) stayStopped(m *stopMark) {
	if m == nil {
		return
	}
	g.marked.Store(true)
	g.gate.Store(gateHeld)
	if m.Code.SetsAside() {
		g.quarantine(errcode.New(m.Code, m.Reason))
	} else {
		g.quarantine(fmt.Errorf("%w since before the node's start: it will be removed from its group and rebuilt", ErrHeld))
	}
}

// markStopped writes the mark of a replica that needs one. The control plane's own group has other guards.
func (g *Group) markStopped() {
	h, failure := g.host, g.Failure()
	if failure == nil || g.marked.Load() || g.id.Partition.Table == 0 {
		return
	}
	m := stopMark{Code: stopCode(failure), Reason: failure.Error(), Held: g.gate.Load() == gateHeld}
	if !m.Held && !m.Code.SetsAside() || !h.mover.swapping.TryLock() {
		return
	}
	defer h.mover.swapping.Unlock()
	if h.Group(g.id.Partition) == g {
		g.marked.Store(h.disk.writeSmall(g.dir, stoppedName, mustJSON(m)) == nil) // else the next round tries again
	}
}

// Retire closes a replica for good, and keeps its files and its log. A new member of the partition can
// then be created beside it.
func (h *Host) Retire(order salvage.Retire) error {
	h.mover.swapping.Lock()
	defer h.mover.swapping.Unlock()
	id, dir := order.Replica, h.dirs.replicaDir(order.Replica)
	old, exists := h.closeForGood(id)
	if !exists {
		return nil
	}
	m := old
	m.Retired = true
	switch {
	case m.Code.SetsAside() || order.Aside == "":
	case order.Aside != errcode.Ahead, order.Kept == salvage.Position{}, m.Code != errcode.Superseded && wroteAfter(h.opts.Log.Log(id), order.Kept):
		m.Code = order.Aside
	default:
		m.Code = errcode.Superseded
	}
	if m == old {
		return nil
	}
	m.SizeBytes = h.disk.dirBytes(dir)
	err := h.disk.writeSmall(dir, stoppedName, mustJSON(m)) // without the file, the order is given again after a restart
	h.mu.Lock()
	if g := h.groups[id.Partition]; g != nil && g.id == id {
		h.drop(id.Partition)
	}
	delete(h.failed, id)
	h.marks[id] = &m
	h.mu.Unlock()
	h.opts.Logger.Info("replica retired", "replica", id.String(), "code", string(m.Code), "dir", dir)
	h.changed()
	if isNotExist(err) { // its data directory is lost
		return h.dirs.retireLost()
	}
	return err
}

// closeForGood closes a replica if it is open, and describes it.
func (h *Host) closeForGood(id keys.ReplicaID) (m stopMark, exists bool) {
	h.mu.RLock()
	g := h.groups[id.Partition]
	marked := h.marks[id]
	why := h.failed[id]
	h.mu.RUnlock()
	switch {
	case marked != nil:
		return *marked, true
	case g == nil || g.id != id:
		return stopMark{Code: errcode.Damaged, Reason: why}, why != ""
	}
	st := g.Status()
	if err := g.close(); err != nil {
		g.logger.Debug("closing a retired replica", "error", err)
	}
	return stopMark{
		Code: cmp.Or(st.Condition.Code, errcode.Other), Reason: cmp.Or(st.Quarantined, "it has left its group"),
		Epoch: st.Epoch, Applied: g.applied.Load(), Newest: st.Newest, Trail: g.stoppedTrail(),
	}, true
}

// wroteAfter reports whether a replica's log may change rows with a later index or term than kept.
func wroteAfter(log *logstore.Log, kept salvage.Position) bool {
	if log.Check() != nil || log.HardState() == nil { // damaged or gone
		return true
	}
	for index, _ := log.LastIndex(); ; index-- {
		if term, _ := log.Term(index); index <= kept.Index && term <= kept.Term {
			return false
		}
		if entries, err := log.Entries(index, index+1, 1); err != nil || isNormal(entries[0]) && changesRows(entries[0].GetData()) {
			return true
		}
	}
}

func changesRows(data []byte) bool {
	var e mutation.Entry
	return len(data) > 0 && (mutation.Decode(data, &e) != nil || e.Kind == mutation.KindIngest || slices.ContainsFunc(e.Batches, func(b mutation.Batch) bool {
		return slices.ContainsFunc(b.Mutations, isRow)
	}))
}

// Stopped describes the replicas that are not open: those of Failed, and the retired ones.
func (h *Host) Stopped() (list []Status) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	marks := maps.Clone(h.marks)
	for id, why := range h.failed {
		m := &stopMark{Code: errcode.Damaged, Reason: why, Held: marks[id] != nil}
		if marks[id] != nil && marks[id].Code.SetsAside() {
			m.Code = marks[id].Code
		}
		marks[id] = m
		if h.dirs.find(id) != nil {
			m.SizeBytes = 1 // it has files, but their disk may hang
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(marks), compareIDs) {
		m, log := marks[id], h.opts.Log.Log(id)
		st := Status{ID: id, Role: "follower", Quarantined: m.Reason, Epoch: m.Epoch, Applied: m.Applied, Newest: m.Newest, History: m.Trail.Timelines, SizeBytes: m.SizeBytes}
		st.LastIndex, _ = log.LastIndex()
		st.LastTerm, _ = log.Term(st.LastIndex)
		st.Condition = salvage.Condition{
			Code: m.Code, Retired: m.Retired, TrailIndex: m.Trail.Index, LogUnsure: m.Held || log.Check() != nil || log.HardState() == nil,
		}
		u := h.unopened[id]
		st.Condition.SplitCount = u.split
		if u.trail.Index > m.Trail.Index {
			st.History, st.Condition.TrailIndex = u.trail.Timelines, u.trail.Index
		}
		st.Condition.Table = u.table
		st.Epoch = max(st.Epoch, u.epoch)
		st.Newest = max(st.Newest, u.newest)
		list = append(list, st)
	}
	return list
}

// unmark lets a replica run after the next start.
func (d *disk) unmark(dir string) error {
	if err := d.fs.Remove(filepath.Join(dir, stoppedName)); !isNotExist(err) {
		return errors.Join(err, d.syncDir(dir))
	}
	return nil
}
