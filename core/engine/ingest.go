package engine

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine/space"
)

// ingestSuffix marks the links that an ingest works on; Open removes those that an interrupted one left.
const ingestSuffix = ".ingesting"

// Ingest adds the rows of SST files, which must hold nothing but puts of rows and not overlap each other, above all that was committed
// before. The files stay where they are: they are linked, or copied from another file system. Commits wait meanwhile. When it returns
// without error the rows are visible and durable, while Applied is as it was; the caller's next batch tells that they are there.
// After a crash, or an error, the same files may be ingested again.
func (e *Engine) Ingest(paths []string) error {
	i, err := e.BeginIngest(paths)
	if err != nil {
		return err
	}
	return i.Finish()
}

// Ingesting is an ingest whose rows are still to be shown.
type Ingesting struct {
	e     *Engine
	links []string
}

// BeginIngest is the first half of Ingest, and most of what waits for the disk: it shows nothing, and reads and commits go on. Who called it must call
// Finish, once: Close waits for it.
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

// Finish shows the rows. It is short where nothing was committed since BeginIngest.
func (i *Ingesting) Finish() error {
	defer i.end()
	return i.failed(i.finish())
}

func (i *Ingesting) failed(err error) error {
	if err != nil {
		err = fmt.Errorf("ingest %d files into %s: %w", len(i.links), i.e.dir, err)
	}
	return err
}

func (i *Ingesting) end() {
	i.e.shared.noteIngest()
	for _, link := range i.links {
		_ = i.e.opts.FS.Remove(link) // gone already if all went well, else Open will do it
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
	// Pebble is given links, because it removes what it has ingested.
	for _, path := range paths {
		link := e.opts.FS.PathJoin(e.dir, fmt.Sprintf("%06d%s", e.links.Add(1), ingestSuffix))
		i.links = append(i.links, link) // a part of a copy may be there after an error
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
	// Pebble would wait for the flush of a memtable that overlaps the files, and that wait has no end if the flush fails.
	r, err := e.rotateLocked()
	if err != nil {
		return err
	}
	if err := e.finish(r); err != nil {
		return err
	}
	if err := e.db.Ingest(i.links); err != nil {
		return err
	}
	e.events.Add(1)
	e.forecast.invalidate()
	// gofail: var crashAfterIngest struct{}
	// crash()
	return e.failure.err()
}

// link makes a link or copy of a synced file: that the rows are durable must not depend on whoever wrote it. The file is synced before it is linked:
// as a rule there is nothing to write then, while a link would have to be.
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
	if space.IsFull(err) { // nobody knows what is on the disk: this is no lack of room that can be waited for
		err = fmt.Errorf("sync: %v", err)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return vfs.LinkOrCopy(fs, path, link) // a copy is synced
}
