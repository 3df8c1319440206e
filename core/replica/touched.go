package replica

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// touchedSet tracks the concurrent writes of an active load, called touched rows here. Each write
// is also stored under a metadata key, so that the ingest can reapply it above the load's rows.
type touchedSet struct {
	staging *staging // for rows that do not fit in memory

	bytes atomic.Int64 // keys and values written since the load started; changed under Group.applyMu

	// Guarded by Group.applyMu.
	unsaved  bool      // bytes has changed since it was put in a batch
	gathered *gathered // nil unless it has every write since it was begun
}

// open reads the stored byte count of a newly opened engine.
func (t *touchedSet) open(eng ownReader) error {
	raw, _, err := eng.Own(ownTouchedBytes)
	if err != nil {
		return err
	}
	n := int64(0)
	if len(raw) == 8 {
		n = int64(be64(raw))
	}
	t.bytes.Store(n)
	t.unsaved, t.gathered = false, nil // both refer to the previous engine
	return nil
}

func (t *touchedSet) size() int64 { return t.bytes.Load() }

// count adds a write to the byte count and returns the total.
func (t *touchedSet) count(key []byte, v mutation.Value) int64 {
	return t.bytes.Add(int64(len(key) + len(v.Data)))
}

// put stores the copy of a write.
func (t *touchedSet) put(eng *engine.Engine, b *engine.Batch, key []byte, v mutation.Value) {
	t.unsaved = true
	b.PutOwn(ownTouched+string(key), mutation.AppendValue(nil, v))
	g := t.gathered
	if g == nil {
		return
	}
	g.bytes += len(key) + len(v.Data)
	if g.bytes > touchedBatchBytes || v.Timetag <= g.than {
		t.gathered = nil
		return
	}
	g.since.put(eng, key, v)
}

// remove deletes the copy of a row, which the ingest would otherwise bring back.
func (t *touchedSet) remove(b *engine.Batch, key []byte) {
	b.DeleteOwn(ownTouched + string(key))
	t.gathered = nil
}

// save stores the byte count, once per batch.
func (t *touchedSet) save(b *engine.Batch) {
	if t.unsaved {
		b.PutOwn(ownTouchedBytes, binary.BigEndian.AppendUint64(nil, uint64(t.size())))
		t.unsaved = false
	}
}

// forget deletes all copies.
func (t *touchedSet) forget(b *engine.Batch) {
	b.DeleteOwnRange(ownTouched)
	b.DeleteOwn(ownTouchedBytes)
	t.bytes.Store(0)
	t.unsaved, t.gathered = false, nil
}

// beginGather starts collecting writes in memory. It returns nil if an earlier attempt has them all.
func (t *touchedSet) beginGather(s *load.State) *gathered {
	if t.gathered.complete(s) {
		return nil
	}
	t.gathered = &gathered{load: s.ID, than: s.Timetag}
	return t.gathered
}

// take returns the rows that were gathered for a load, or reads them now.
func (t *touchedSet) take(eng *engine.Engine, s *load.State) (*touchedRows, error) {
	g := t.gathered
	t.gathered = nil
	if !g.complete(s) {
		return t.read(eng, s)
	}
	g.read.batches = append(g.read.batches, g.since.batches...)
	return g.read, nil
}

func (t *touchedSet) removeTables(paths []string) {
	for _, path := range paths {
		_ = t.staging.disk.fs.Remove(path) // on failure it is removed with the directory
	}
}

// touch records a write to a row if a load is active, and fails the load if there are too many.
func (a *applier) touch(key []byte, v mutation.Value) {
	s, active := a.meta.loads.active()
	if !active || s.Timetag == 0 || s.Phase == load.Overrun {
		return
	}
	if sum := a.g.loads.touched.count(key, v); s.Phase == load.Started && sum > s.MaxTouchedBytes {
		a.g.logger.Warn("concurrent writes exceed the limit of a load", "load", s.ID, "bytes", sum)
		a.g.loads.touched.forget(a.batch)
		s.Phase = load.Overrun
		a.storeLoad(s)
		return
	}
	a.g.loads.touched.put(a.eng, a.batch, key, v)
}

// touchedBatchBytes is the most touched rows that are reapplied through the memtable, which does
// not wait for the disk. Larger amounts are written as SSTables.
const touchedBatchBytes = 8 << 20

// touchedRows are the touched rows that are newer than a load. The ingest puts them above the
// load's rows: first the tables, then the batches in order.
type touchedRows struct {
	tables  []string
	batches []*engine.Batch
}

func (t *touchedRows) close() {
	for _, b := range t.batches {
		b.Close()
	}
}

// put appends a row.
func (t *touchedRows) put(eng *engine.Engine, key []byte, v mutation.Value) {
	n := len(t.batches)
	if n == 0 || t.batches[n-1].Bytes() >= applyBatchBytes {
		t.batches = append(t.batches, eng.NewBatch())
		n++
	}
	t.batches[n-1].Put(key, v)
}

// gathered holds the touched rows that a leader reads ahead of its ingest, while writes continue.
// Followers read them during the ingest, because no client waits for them.
type gathered struct {
	load  string
	than  hlc.Timetag
	read  *touchedRows // nil until all are read
	since touchedRows  // rows written since gathering began
	bytes int          // of since
}

// complete reports whether t has all touched rows that are newer than the load s.
func (t *gathered) complete(s *load.State) bool {
	return t != nil && t.read != nil && t.load == s.ID && t.than == s.Timetag
}

// putTouched makes touched rows visible.
func (a *applier) putTouched(t *touchedRows) error {
	if len(t.tables) > 0 {
		if err := a.eng.Ingest(t.tables); err != nil {
			return err
		}
	}
	for _, b := range t.batches {
		a.batch.Close()
		a.batch = b
		if err := a.flushBatch(); err != nil {
			return err
		}
	}
	return nil
}

// read returns the touched rows that are newer than a load. It needs no lock.
func (t *touchedSet) read(eng *engine.Engine, s *load.State) (rows *touchedRows, err error) {
	rows = &touchedRows{}
	if t.size() > touchedBatchBytes {
		rows.tables, err = t.writeTables(eng, s)
		return rows, err
	}
	return rows, eachTouched(eng, s.Timetag, func(key []byte, v mutation.Value) error {
		rows.put(eng, key, v)
		return nil
	})
}

// eachTouched calls fn for the touched rows that are newer than the load, in key order. A delete
// appears as a tombstone, as in a linked table; the sweep removes it later.
func eachTouched(eng *engine.Engine, than hlc.Timetag, fn func(key []byte, v mutation.Value) error) error {
	return eng.OwnRange(ownTouched, func(name string, raw []byte) error {
		v, err := mutation.ParseValue(raw)
		if err != nil || v.Timetag <= than {
			return err
		}
		return fn([]byte(name[len(ownTouched):]), v)
	})
}

// touchedTableBytes bounds a table of touched rows.
const touchedTableBytes = 64 << 20

// writeTables writes the touched rows that are newer than the load into tables.
func (t *touchedSet) writeTables(eng *engine.Engine, s *load.State) (paths []string, err error) {
	var w *engine.TableWriter
	closeOne := func() error {
		if w == nil {
			return nil
		}
		defer func() { w = nil }()
		return w.Close()
	}
	// attempt keeps the file names apart from those of an attempt that is still running.
	fs := t.staging.disk.fs
	dir := t.staging.loadDir(s.ID)
	attempt := t.staging.disk.dirSeq.Add(1)
	if err := fs.MkdirAll(dir, 0o755); err != nil { // a load without files has no directory yet
		return nil, err
	}
	t.staging.markUsed()
	err = eachTouched(eng, s.Timetag, func(key []byte, v mutation.Value) error {
		if w != nil && w.EstimatedBytes() > touchedTableBytes {
			if err := closeOne(); err != nil {
				return err
			}
		}
		if w == nil {
			path := filepath.Join(dir, fmt.Sprintf("touched-%d-%06d.sst", attempt, len(paths)))
			var err error
			if w, err = engine.NewTableWriter(fs, path); err != nil {
				return err
			}
			paths = append(paths, path)
		}
		return w.Add(key, v)
	})
	if closeErr := closeOne(); err == nil {
		err = closeErr
	}
	if err != nil {
		t.removeTables(paths)
		return nil, fmt.Errorf("write touched rows: %w", err)
	}
	return paths, nil
}
