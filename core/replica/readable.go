package replica

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Readable answers a query about what is left of a retired replica.
func (h *Host) Readable(q *salvage.Query) (a *salvage.Answer, err error) {
	if err := h.checkRetired(q); err != nil {
		return nil, err
	}
	a, dir, log := new(salvage.Answer), h.engineDir(h.replicaDir(q.Replica)), h.opts.Log.Log(q.Replica)
	switch {
	case q.Rows != nil:
		a.Page, err = damage.ReadPage(h.fs, dir, *q.Rows)
	case q.Staged != nil:
		a.Data, err = h.readableStaged(q)
	case q.EntriesFrom != 0:
		a.Entries, err = readableEntries(log, q.EntriesFrom)
	default:
		if err = h.flushForeign(q.Replica); err == nil {
			a.State, err = h.readableState(dir, log)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read replica %s on node %d: %w", q.Replica, h.opts.Node, err)
	}
	return a, h.checkRetired(q) // a removal would look like damage
}

// flushForeign puts the rows that a running parent retains for its child into files, where a merge reads them.
func (h *Host) flushForeign(id keys.ReplicaID) error {
	g := h.Group(id.Partition)
	if g == nil || g.id != id || g.closed.Load() || !g.Owner().Foreign {
		return nil
	}
	_, err := withEngine(g, func(e *engine.Engine) (struct{}, error) { return struct{}{}, e.Flush() })
	return err
}

func (h *Host) checkRetired(q *salvage.Query) error {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if m := h.marks[q.Replica]; !q.Any && (m == nil || !m.Retired) {
		return fmt.Errorf("node %d lacks replica %s, or has not closed it yet", h.opts.Node, q.Replica)
	}
	return nil
}

// engineDir returns the engine of a replica. Without a valid CURRENT that is the oldest one, because
// a newer one may be an incomplete snapshot.
func (h *Host) engineDir(dir string) string {
	current, _ := h.readCurrent(dir)
	names, _ := h.fs.List(dir)
	oldest := -1
	for _, name := range names {
		if name == current {
			return filepath.Join(dir, name)
		}
		if n, err := strconv.Atoi(strings.TrimPrefix(name, "db-")); err == nil && (oldest < 0 || n < oldest) {
			oldest = n
		}
	}
	return filepath.Join(dir, fmt.Sprint("db-", oldest))
}

// readableStaged lets a file end where it is unreadable.
func (h *Host) readableStaged(q *salvage.Query) ([]byte, error) {
	files, data := staging{disk: h.disk, dir: h.replicaDir(q.Replica)}, make([]byte, salvage.PageBytes)
	n, err := files.readAt(q.Staged.Load, q.Staged.XXH64, q.Staged.Offset, data)
	if errors.Is(err, load.ErrMissing) || damage.IsLoss(err) {
		return nil, nil
	}
	return data[:n], err
}

func readableEntries(log *logstore.Log, from uint64) (list []salvage.Entry, _ error) {
	entries, err := log.Intact(from, salvage.PageBytes)
	for _, e := range entries {
		entry := salvage.Entry{Index: e.GetIndex(), Term: e.GetTerm()}
		if isNormal(e) {
			entry.Data = e.GetData()
		}
		list = append(list, entry)
	}
	return list, err
}

func (h *Host) readableState(dir string, log *logstore.Log) (salvage.State, error) {
	applied, sure, err := engine.ReadableApplied(h.fs, dir)
	inherited := h.showsParent(dir, log.ID().Partition.Index, sure)
	if index, term := log.Truncated(); !sure && (inherited || index > applied.Index) { // only flushed entries are truncated
		applied.Index, applied.Term = index, term
	}
	s := salvage.State{Applied: salvage.Applied(applied), Term: log.HardState().GetTerm(), Commit: log.HardState().GetCommit()}
	s.Inherited = inherited
	s.LastIndex, _ = log.LastIndex()
	s.LastTerm, _ = log.Term(s.LastIndex)
	for more := log.Check() != nil; more && err == nil; { // a damaged log ends at its damage
		var entries []salvage.Entry
		entries, err = readableEntries(log, s.LastIndex+1)
		if more = len(entries) > 0; more {
			s.LastIndex, s.LastTerm = entries[len(entries)-1].Index, entries[len(entries)-1].Term
		}
	}
	if applied.Index > s.LastIndex || applied.Term > s.LastTerm { // a snapshot has replaced the log
		s.LastIndex, s.LastTerm = applied.Index, applied.Term
	}
	history, _ := damage.ReadPage(h.fs, dir, ownRange(ownHistory))
	s.TrailUnsure = !sure || inherited || history.Doubts(keys.Own(ownHistory)) ||
		log.Check() != nil && h.unopenedTrail(log.ID(), dir, applied, sure).Index < min(s.Commit, s.LastIndex)
	return s, err
}

func ownRange(name string) salvage.Range {
	return salvage.Range{From: keys.Own(name), To: keys.Own(name + "\x00")}
}

// readableOwn returns the newest readable value of a metadata key, or nil.
func (h *Host) readableOwn(dir, name string) []byte {
	page, _ := damage.ReadPage(h.fs, dir, ownRange(name))
	if len(page.Rows) == 0 {
		return nil
	}
	return page.Rows[0].Value
}

// showsParent reports whether a split's child has lost its own metadata keys, and so shows the older ones
// in the files that it has from its parent. sure says that its newest keys are readable.
func (h *Host) showsParent(dir string, index int32, sure bool) bool {
	var owner keys.Owner
	if json.Unmarshal(h.readableOwn(dir, "owner"), &owner) == nil {
		return owner.Index != index
	}
	table, err := parseTable(h.readableOwn(dir, ownTable))
	return !sure && err == nil && table.PartitionCount > 0 && index >= table.OriginalCount()
}

// unopened is what a rebuilt control plane needs of a replica that is not open. No other copy may be left,
// if the control plane was in the same damaged logs.
type unopened struct {
	table  json.RawMessage // the newest descriptor, or nil
	epoch  uint64
	newest hlc.Timestamp // of its readable entries
	trail  stream.Trail
	split  int32 // see salvage.Condition.SplitCount
}

func (h *Host) readUnopened(id keys.ReplicaID, dir string) unopened {
	dir = h.engineDir(dir)
	var c conf
	_ = json.Unmarshal(h.readableOwn(dir, ownConf), &c) // else the epoch is unknown
	applied, sure, _ := engine.ReadableApplied(h.fs, dir)
	u := unopened{table: h.readableOwn(dir, ownTable), epoch: c.Epoch, newest: applied.HLC, trail: h.unopenedTrail(id, dir, applied, sure)}
	for last, more := applied.Index, true; more; {
		entries, _ := readableEntries(h.opts.Log.Log(id), last+1)
		for _, e := range entries {
			u.add(e)
			last = e.Index
		}
		more = len(entries) > 0
	}
	if t, err := parseTable(u.table); err == nil && t.PartitionCount > t.OriginalCount() {
		u.split = t.PartitionCount
	}
	return u
}

func (u *unopened) add(e salvage.Entry) {
	var entry mutation.Entry
	if len(e.Data) == 0 || mutation.Decode(e.Data, &entry) != nil || entry.Term != e.Term { // replica.P2
		return
	}
	u.newest = max(u.newest, entry.HLC)
	for _, batch := range entry.Batches {
		for _, m := range batch.Mutations {
			if m.Op == mutation.OpOwnPut && bytes.Equal(m.Key, tableKey) {
				u.table = bytes.Clone(m.Value)
			}
		}
	}
}
