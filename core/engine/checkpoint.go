package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/vfs"
)

// Checkpoint makes dir a copy of the engine, by hard links where the file system allows, at exactly the Applied of the moment of the
// call (E4). dir must not exist, else the error wraps fs.ErrExist. Commits go on meanwhile as far as they fit into one memtable, and
// wait then. On failure nothing is left in dir.
func (e *Engine) Checkpoint(dir string) error {
	c, err := e.BeginCheckpoint(dir)
	if err != nil {
		return err
	}
	return c.Finish()
}

// Checkpointing is a checkpoint whose state is fixed and whose files are still to be made.
type Checkpointing struct {
	e        *Engine
	dir      string
	want     Applied
	flush    rotation
	flushing sync.Once
}

// BeginCheckpoint is the first half of Checkpoint, which is short: the state is that of this moment, whatever is committed later. No table is
// written until who called it calls Flush, Finish or Abandon. One of the latter two must be called, once, from any goroutine: Close waits for it.
func (e *Engine) BeginCheckpoint(dir string) (*Checkpointing, error) {
	if err := e.enter(); err != nil {
		return nil, err
	}
	e.flushMu.Lock()
	c := &Checkpointing{e: e, dir: dir}
	err := ErrReadOnly
	if !e.opts.ReadOnly {
		c.want, c.flush, err = e.closeGate()
	}
	if err != nil {
		e.flushMu.Unlock()
		e.users.leave()
		return nil, fmt.Errorf("checkpoint %s to %s: %w", e.dir, dir, err)
	}
	return c, nil
}

// Applied is what the checkpoint stands at.
func (c *Checkpointing) Applied() Applied { return c.want }

// Flush lets the tables be written that the checkpoint is made of, and does not wait for them. Finish does so as well.
func (c *Checkpointing) Flush() { c.flushing.Do(c.e.fence.tables.Unlock) }

// Abandon gives the checkpoint up before there are files.
func (c *Checkpointing) Abandon() {
	c.Flush()
	c.end()
}

func (c *Checkpointing) end() {
	c.e.openGate()
	c.e.flushMu.Unlock()
	c.e.users.leave()
}

// Finish makes the files. On failure nothing is left of them.
func (c *Checkpointing) Finish() error {
	c.Flush()
	defer c.end()
	if err := c.finish(); err != nil {
		return fmt.Errorf("checkpoint %s to %s: %w", c.e.dir, c.dir, err)
	}
	return nil
}

func (c *Checkpointing) finish() error {
	e := c.e
	if err := e.finish(c.flush); err != nil {
		return err
	}
	if err := e.db.Checkpoint(c.dir); err != nil {
		return errors.Join(err, e.fence.takeOutside())
	}
	if err := errors.Join(e.failure.err(), e.fence.takeOutside(), e.verify(c.dir, c.want)); err != nil {
		return errors.Join(err, e.opts.FS.RemoveAll(c.dir))
	}
	return nil
}

// Fits says whether Commit would take b without waiting for the checkpoint that is being made, if there is one.
func (e *Engine) Fits(b *Batch) bool {
	g := e.gate.Load()
	if g == nil {
		return true
	}
	const lengths = 3                                  // of the kind, and of the lengths of key and value
	record := lengths + len(appliedKey) + appliedBytes // which Commit adds
	return g.fits(sizeOf(b.b.Len()+record, int(b.b.Count())+1, e.opts.MemTableBytes))
}

// closeGate rotates away the memtable that the checkpoint is made of, and from then on lets through only commits that surely stay in the fresh
// one. Who called it unlocks fence.tables, which lets the flush begin, and opens the gate; after an error there is nothing to undo.
func (e *Engine) closeGate() (want Applied, r rotation, err error) {
	e.commitMu.Lock()
	defer e.commitMu.Unlock()
	before := e.db.Metrics().MemTable
	e.fence.tables.Lock()
	if r, err = e.rotateLocked(); err != nil {
		e.fence.tables.Unlock()
		return Applied{}, r, err
	}
	g := &gate{done: make(chan struct{})}
	g.room = e.freshBytes(before.Size) - emptyTableBytes
	e.gate.Store(g)
	return e.Applied(), r, nil
}

// freshBytes is how much the memtable holds that commits go to now. It is empty: made by the rotation just now, or left so by an earlier
// one. Its size is by how much all memtables have grown; if that cannot be told, the smallest that Pebble makes.
func (e *Engine) freshBytes(before uint64) int64 {
	const smallestMemTableBytes = 256 << 10
	grown := int64(e.db.Metrics().MemTable.Size) - int64(before)
	return max(grown, min(smallestMemTableBytes, int64(e.opts.MemTableBytes)))
}

func (e *Engine) openGate() { close(e.gate.Swap(nil).done) }

// verify holds the checkpoint to its promise, and takes out the empty log file that Pebble keeps.
func (e *Engine) verify(dir string, want Applied) error {
	fs := e.opts.FS
	if err := removeEmptyLogs(fs, dir); err != nil {
		return err
	}
	got, err := readApplied(dir, Options{FS: fs, Shared: e.shared})
	if err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("%w: checkpoint is at %+v, want %+v", ErrCorrupt, got, want)
	}
	return nil
}

// removeEmptyLogs refuses a log with content: it would mean that part of the state is not in the tables.
func removeEmptyLogs(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasSuffix(name, logSuffix) {
			continue
		}
		path := fs.PathJoin(dir, name)
		info, err := fs.Stat(path)
		if err != nil {
			return err
		}
		if info.Size() > 0 {
			return fmt.Errorf("%w: checkpoint has a write-ahead log of %d bytes: %s", ErrCorrupt, info.Size(), name)
		}
		if err := fs.Remove(path); err != nil {
			return err
		}
	}
	return syncDir(fs, dir)
}

// ReadApplied says what the checkpoint in dir says of itself. It changes nothing there.
func ReadApplied(fs FS, dir string) (Applied, error) { return readApplied(dir, Options{FS: fs}) }

func readApplied(dir string, opts Options) (Applied, error) {
	opts.ReadOnly = true
	e, err := Open(dir, opts)
	if err != nil {
		return Applied{}, err
	}
	return e.Applied(), e.Close()
}
