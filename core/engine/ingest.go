package engine

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine/space"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// ingestSuffix marks an ingest's temporary links. Open removes those left by a crash.
const ingestSuffix = ".ingesting"

// Ingest adds the rows of SSTables as newer than everything committed before. The files must
// contain only puts of rows, and must not overlap each other. They are hard-linked, or copied from
// another file system, and stay in place. Commits wait during the second phase (see BeginIngest).
//
// On success the rows are visible and durable, but Applied is unchanged: the caller's next batch
// records the ingest. After a crash or an error, the same files may be ingested again.
func (e *Engine) Ingest(paths []string) error {
	i, err := e.BeginIngest(paths)
	if err != nil {
		return err
	}
	return i.Finish()
}

// Ingesting is an ingest whose rows are not visible yet.
type Ingesting struct {
	e     *Engine
	links []string
}

// BeginIngest is the first phase of Ingest. It does most of the disk I/O, makes nothing visible,
// and lets reads and commits continue. The caller must call Finish exactly once; Close waits for
// that.
func (e *Engine) BeginIngest(paths []string) (*Ingesting, error) {
	if err := e.enter(); err != nil {
		return nil, err
	}
	e.shared.noteIngest()
	i := &Ingesting{e: e}
	if err := i.begin(paths); err != nil {
		i.end()
		return nil, i.failed(err)
	}
	return i, nil
}

// Finish makes the rows visible. It is fast if nothing was committed since BeginIngest.
func (i *Ingesting) Finish() error {
	defer i.end()
	return i.failed(i.finish())
}

func (i *Ingesting) failed(err error) error {
	if err != nil {
		err = fmt.Errorf("ingest %s into %s: %w", units.Plural(len(i.links), "file"), i.e.dir, err)
	}
	return err
}

func (i *Ingesting) end() {
	i.e.shared.noteIngest()
	for _, link := range i.links {
		_ = i.e.opts.FS.Remove(link) // already gone on success; Open removes any leftover
	}
	i.e.users.leave()
}

func (i *Ingesting) begin(paths []string) error {
	e := i.e
	if e.opts.ReadOnly {
		return ErrReadOnly
	}
	for _, path := range paths {
		if err := checkTable(e.opts.FS, path); err != nil {
			return fmt.Errorf("file %s: %w", path, err)
		}
	}
	// Pebble gets links, because it deletes the files that it ingests.
	for _, path := range paths {
		link := e.opts.FS.PathJoin(e.dir, fmt.Sprintf("%06d%s", e.links.Add(1), ingestSuffix))
		i.links = append(i.links, link) // an error may leave a partial copy
		if err := e.link(path, link); err != nil {
			return err
		}
	}
	e.flushMu.Lock()
	defer e.flushMu.Unlock()
	return e.flush()
}

func (i *Ingesting) finish() error {
	e := i.e
	e.flushMu.Lock()
	defer e.flushMu.Unlock()
	e.commitMu.Lock()
	defer e.commitMu.Unlock()
	// Otherwise Pebble would wait for an overlapping memtable's flush, forever if that fails.
	r, err := e.rotateLocked()
	if err != nil {
		return err
	}
	if err := e.finish(r); err != nil {
		return err
	}
	if err := e.skips.Change(nil, func() error { return e.db.Ingest(i.links) }); err != nil {
		return err
	}
	e.events.Add(1)
	e.forecast.invalidate()
	// gofail: var crashAfterIngest struct{}
	// crash()
	return e.failure.err()
}

// link syncs a file and then links or copies it, so that durability does not depend on the file's
// writer. Syncing first is usually free, whereas after linking there would be metadata to write.
func (e *Engine) link(path, link string) error {
	if err := e.failure.err(); err != nil {
		return err
	}
	fs := e.opts.FS
	if err := fs.Remove(link); err != nil && !isNotExist(err) {
		return err
	}
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	err = f.Sync()
	if space.IsFull(err) { // a failed sync leaves the file's state unknown, so it must not be retried
		err = fmt.Errorf("sync: %v", err)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return vfs.LinkOrCopy(fs, path, link) // a copy is synced
}
