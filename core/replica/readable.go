package replica

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"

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
	a = new(salvage.Answer)
	r := h.disk.remainsOf(h.dirs.replicaDir(q.Replica), h.opts.Log.Log(q.Replica))
	switch {
	case q.Rows != nil:
		a.Page, err = damage.ReadPage(r.fs, r.dir, *q.Rows)
	case q.Staged != nil:
		a.Data, err = h.readableStaged(q)
	case q.EntriesFrom != 0:
		a.Entries, err = readableEntries(r.log, q.EntriesFrom)
	default:
		if err = h.flushForeign(q.Replica); err == nil {
			a.State, err = r.state()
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
	return g.eng.flush()
}

func (h *Host) checkRetired(q *salvage.Query) error {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if m := h.marks[q.Replica]; !q.Any && (m == nil || !m.Retired) {
		return fmt.Errorf("node %d lacks replica %s, or has not closed it yet", h.opts.Node, q.Replica)
	}
	return nil
}

// readableStaged lets a file end where it is unreadable.
func (h *Host) readableStaged(q *salvage.Query) ([]byte, error) {
	files, data := staging{disk: h.disk, dir: h.dirs.replicaDir(q.Replica)}, make([]byte, salvage.PageBytes)
	n, err := files.readAt(q.Staged.Load, q.Staged.XXH64, q.Staged.Offset, data)
	if errors.Is(err, load.ErrMissing) || damage.IsLoss(err) {
		return nil, nil
	}
	return data[:n], err
}

func readableEntries(log *logstore.Log, from uint64) ([]salvage.Entry, error) {
	entries, err := log.Intact(from, salvage.PageBytes)
	return salvageEntries(entries), err
}

// salvageEntries omits the data of configuration changes.
func salvageEntries(entries []*raftpb.Entry) (list []salvage.Entry) {
	for _, e := range entries {
		entry := salvage.Entry{Index: e.GetIndex(), Term: e.GetTerm()}
		if isNormal(e) {
			entry.Data = e.GetData()
		}
		list = append(list, entry)
	}
	return list
}

// lastOwnPut returns the timestamp of an entry, and the last value that it puts under a metadata
// key. Both are zero for an entry without an effect (replica.P2).
func lastOwnPut(e salvage.Entry, key []byte) (at hlc.Timestamp, value []byte, found bool) {
	var entry mutation.Entry
	if len(e.Data) == 0 || mutation.Decode(e.Data, &entry) != nil || entry.Term != e.Term {
		return 0, nil, false
	}
	for _, batch := range entry.Batches {
		for _, m := range batch.Mutations {
			if m.Op == mutation.OpOwnPut && bytes.Equal(m.Key, key) {
				value, found = m.Value, true
			}
		}
	}
	return entry.HLC, value, found
}

// remains reads what is left of a replica without opening its engine, which may be damaged.
type remains struct {
	fs  engine.FS
	dir string // of the engine
	log *logstore.Log
}

func (d *disk) remainsOf(replicaDir string, log *logstore.Log) remains {
	return remains{fs: d.fs, dir: d.engineDir(replicaDir), log: log}
}

func (r remains) state() (salvage.State, error) {
	applied, sure, err := engine.ReadableApplied(r.fs, r.dir)
	inherited := r.showsParent(sure)
	if index, term := r.log.Truncated(); !sure && (inherited || index > applied.Index) { // only flushed entries are truncated
		applied.Index, applied.Term = index, term
	}
	s := salvage.State{Applied: salvage.Applied(applied), Term: r.log.HardState().GetTerm(), Commit: r.log.HardState().GetCommit()}
	s.Inherited = inherited
	s.LastIndex, _ = r.log.LastIndex()
	s.LastTerm, _ = r.log.Term(s.LastIndex)
	for more := r.log.Check() != nil; more && err == nil; { // a damaged log ends at its damage
		var entries []salvage.Entry
		entries, err = readableEntries(r.log, s.LastIndex+1)
		if more = len(entries) > 0; more {
			s.LastIndex, s.LastTerm = entries[len(entries)-1].Index, entries[len(entries)-1].Term
		}
	}
	if applied.Index > s.LastIndex || applied.Term > s.LastTerm { // a snapshot has replaced the log
		s.LastIndex, s.LastTerm = applied.Index, applied.Term
	}
	history, _ := damage.ReadPage(r.fs, r.dir, ownRange(ownHistory))
	s.TrailUnsure = !sure || inherited || history.Doubts(keys.Own(ownHistory)) ||
		r.log.Check() != nil && r.trail(applied, sure).Index < min(s.Commit, s.LastIndex)
	return s, err
}

func ownRange(name string) salvage.Range {
	return salvage.Range{From: keys.Own(name), To: keys.Own(name + "\x00")}
}

// own returns the newest readable value of a metadata key, or nil.
func (r remains) own(name string) []byte {
	page, _ := damage.ReadPage(r.fs, r.dir, ownRange(name))
	if len(page.Rows) == 0 {
		return nil
	}
	return page.Rows[0].Value
}

// showsParent reports whether a split's child has lost its own metadata keys, and so shows the older ones
// in the files that it has from its parent. sure says that its newest keys are readable.
func (r remains) showsParent(sure bool) bool {
	index := r.log.ID().Partition.Index
	var owner keys.Owner
	if json.Unmarshal(r.own("owner"), &owner) == nil {
		return owner.Index != index
	}
	table, err := parseTable(r.own(ownTable))
	return !sure && err == nil && table.PartitionCount > 0 && index >= table.OriginalCount()
}

// trail returns as much of a replica's history as its files prove. sure says that applied is current.
func (r remains) trail(applied engine.Applied, sure bool) stream.Trail {
	var stored history
	page, err := damage.ReadPage(r.fs, r.dir, ownRange(ownHistory))
	if err != nil || r.showsParent(sure) || len(page.Rows) > 0 && json.Unmarshal(page.Rows[0].Value, &stored) != nil {
		return stream.Trail{}
	}
	if !sure || page.Doubts(keys.Own(ownHistory)) {
		return stored.trail(stored.Timelines.At(math.MaxUint64).From)
	}
	return loggedTrail(stored, applied, r.log)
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

func (r remains) summary() unopened {
	var c conf
	_ = json.Unmarshal(r.own(ownConf), &c) // else the epoch is unknown
	applied, sure, _ := engine.ReadableApplied(r.fs, r.dir)
	u := unopened{table: r.own(ownTable), epoch: c.Epoch, newest: applied.HLC, trail: r.trail(applied, sure)}
	for last, more := applied.Index, true; more; {
		entries, _ := readableEntries(r.log, last+1)
		for _, e := range entries {
			at, table, found := lastOwnPut(e, tableKey)
			if found {
				u.table = bytes.Clone(table)
			}
			u.newest, last = max(u.newest, at), e.Index
		}
		more = len(entries) > 0
	}
	if t, err := parseTable(u.table); err == nil && t.PartitionCount > t.OriginalCount() {
		u.split = t.PartitionCount
	}
	return u
}
