package archive

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// lister is a store.Store, which notes stray files for a warning, or its files.
type lister interface {
	List(ctx context.Context, folder string) iter.Seq2[blob.Info, error]
}

// listFolder returns the segments and shared files below a folder.
func listFolder(ctx context.Context, files lister, folder string) (all []named, _ error) {
	for info, err := range files.List(ctx, folder) {
		if err != nil {
			return nil, err
		}
		if n, err := parseName(info.Name, info.Bytes); err == nil {
			n.modified = info.Modified
			all = append(all, n)
		}
	}
	return all, nil
}

// listAll returns the segments of all tables that are wanted. A shared file is there once for each of its tables,
// or once without a table if its directory is damaged. dirs may be nil.
func listAll(ctx context.Context, s *store.Store, dirs *directories, wanted func(named) bool) ([]named, error) {
	files, err := listFolder(ctx, s, Folder)
	if err != nil {
		return nil, err
	}
	return expand(ctx, s, dirs, only(files, wanted))
}

func anyFile(named) bool { return true }

// expand replaces each shared file by its tables, as listAll does.
func expand(ctx context.Context, s *store.Store, dirs *directories, files []named) ([]named, error) {
	all := only(files, func(n named) bool { return !n.shared })
	for _, read := range cmp.Or(dirs, new(directories)).of(ctx, s, only(files, named.hasTables)) {
		switch {
		case errors.Is(read.err, ErrDamaged):
			all = append(all, read.file)
		case read.err != nil:
			return nil, read.err
		default:
			all = append(all, read.members()...)
		}
	}
	return all, nil
}

// finder lists the log of tables: their own segments, and the shared files that have them. The zero value is ready.
// It is not safe for concurrent use.
type finder struct {
	dirs *directories
	seen *listings // nil = every call lists the folder
}

// listings let one reading of a folder list the shared files once, and each table once.
type listings struct {
	last   *listing // without own; nil = it must be listed
	tables map[int32]*listing
}

type listing struct {
	own, shared []named
	findings    []store.Finding // about the log of all tables
}

// forget has the next call for a table list the folder.
func (f *finder) forget(table int32) {
	if f.seen != nil {
		f.seen.last = nil
		delete(f.seen.tables, table)
	}
}

func (f *finder) listing(ctx context.Context, s *store.Store, table int32) (_ *listing, err error) {
	seen := cmp.Or(f.seen, new(listings))
	if l := seen.tables[table]; l != nil {
		return l, nil
	}
	if f.dirs == nil {
		f.dirs = new(directories)
	}
	if seen.last == nil {
		var common listing
		if common.shared, err = listFolder(ctx, s, sharedFolder); err != nil {
			return nil, err
		}
		if common.findings, err = s.Findings(ctx, Folder); err != nil {
			return nil, err
		}
		common.shared = only(common.shared, named.hasTables)
		f.dirs.retain(common.shared)
		seen.last = &common
	}
	l := *seen.last
	if l.own, err = listFolder(ctx, s, tableFolder(table)); err != nil {
		return nil, err
	}
	if seen.tables == nil {
		seen.tables = map[int32]*listing{}
	}
	seen.tables[table] = &l
	return &l, nil
}

// foundLog is a part of one table's log.
type foundLog struct {
	segments []named // by their first entry
	findings []store.Finding
	exists   bool // the table has log, of any time
}

// find returns the segments with anything after since. Shared files that begin after until are not opened, and
// may lack the table. So may a file with a damaged directory, which is returned only if the table has other log.
func (f *finder) find(ctx context.Context, s *store.Store, table int32, since, until hlc.Timestamp) (foundLog, error) {
	l, err := f.listing(ctx, s, table)
	if err != nil {
		return foundLog{}, err
	}
	found := foundLog{segments: only(l.own, func(n named) bool { return n.to > since }), findings: l.findings, exists: len(l.own) > 0}
	if !found.exists { // only the shared files can tell
		until = Newest
	}
	var opened, doubtful []named
	for _, file := range l.shared {
		switch {
		case file.from > until:
			doubtful = append(doubtful, file.of(table, nil))
		case file.to > since || !found.exists:
			opened = append(opened, file)
		}
	}
	for _, read := range f.dirs.of(ctx, s, opened) {
		switch {
		case errors.Is(read.err, ErrDamaged):
			doubtful = append(doubtful, read.file.of(table, nil))
		case read.err != nil:
			return foundLog{}, read.err
		case read.directory.member(table) != nil:
			found.segments, found.exists = append(found.segments, read.file.of(table, read.directory)), true
		}
	}
	if found.exists {
		found.segments = slices.DeleteFunc(append(found.segments, doubtful...), func(n named) bool { return n.to <= since })
	}
	slices.SortFunc(found.segments, func(a, b named) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.name, b.name)) })
	return found, nil
}

// cachedIndexBytes bounds the indexes that directories keep. The oldest are then read table by table.
const cachedIndexBytes = 96 << 20

// directories remembers those of a folder's shared files, so that all tables together read each once. The zero
// value is ready, and safe for concurrent use.
type directories struct {
	reading sync.Mutex // held by the caller that reads; the others would read the same files

	mu    sync.Mutex // guards what follows
	known map[string]opening
	bytes int // of their indexes
}

// opening is the result of reading a directory.
type opening struct {
	file      named
	directory *directory // empty if the file is gone
	err       error
	lasting   bool // else the next listing has the file read again
}

// members returns the file as a segment of each of its tables.
func (o *opening) members() (all []named) {
	for _, m := range o.directory.Tables {
		all = append(all, o.file.of(m.Table, o.directory))
	}
	return all
}

// of returns a result for each file.
func (c *directories) of(ctx context.Context, s *store.Store, files []named) []opening {
	results := make([]opening, len(files))
	if len(c.lookUp(files, results)) == 0 {
		return results
	}
	c.reading.Lock()
	defer c.reading.Unlock()
	var g errgroup.Group
	g.SetLimit(readAtOnce)
	for _, i := range c.lookUp(files, results) {
		g.Go(func() error { results[i] = c.read(ctx, s, files[i]); return nil })
	}
	_ = g.Wait()
	return results
}

// lookUp fills in the known results, and returns the places of the others.
func (c *directories) lookUp(files []named, results []opening) (missing []int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, file := range files {
		if known, is := c.known[file.name]; is && known.file.bytes == file.bytes {
			results[i] = known
			results[i].file = file
		} else {
			missing = append(missing, i)
		}
	}
	return missing
}

func (c *directories) read(ctx context.Context, s *store.Store, file named) opening {
	d, err := readDirectory(ctx, s, file)
	result := opening{file: file, directory: d, err: err, lasting: err == nil}
	switch {
	case errors.Is(err, fs.ErrNotExist): // segments that replace it have existed for mergeGrace
		result.directory, result.err = new(directory), nil
	case err != nil && !errors.Is(err, ErrDamaged):
		return result
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if result.lasting {
		if c.bytes+len(d.indexes) > cachedIndexBytes {
			d.indexes = nil
		}
		c.bytes += len(d.indexes)
	}
	if c.known == nil {
		c.known = map[string]opening{}
	}
	c.known[file.name] = result
	return result
}

// retain forgets all files but the listed ones, and leaves room for the indexes of new ones.
func (c *directories) retain(listed []named) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kept := make(map[string]opening, len(c.known))
	c.bytes = 0
	for _, file := range listed {
		if known := c.known[file.name]; known.lasting {
			kept[file.name], c.bytes = known, c.bytes+len(known.directory.indexes)
		}
	}
	c.known = kept
	if c.bytes <= cachedIndexBytes*3/4 {
		return
	}
	for _, old := range slices.SortedFunc(maps.Values(kept), func(a, b opening) int { return cmp.Compare(a.file.to, b.file.to) }) {
		if c.bytes <= cachedIndexBytes*3/4 {
			break
		}
		without := *old.directory // callers may be reading it
		c.bytes -= len(without.indexes)
		without.indexes = nil
		old.directory = &without
		kept[old.file.name] = old
	}
}
