package sst

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// DB is a directory with a database that nobody writes to, such as a checkpoint.
type DB struct {
	dir      string
	tables   []Meta
	families map[string]uint32
}

// maxManifestBytes bounds the memory that a manifest takes.
const maxManifestBytes = 1 << 30

// OpenDB reads which tables a database consists of. It fails if there are writes in a log, which no table has yet.
func OpenDB(dir string) (*DB, error) {
	current, err := os.ReadFile(filepath.Join(dir, "CURRENT"))
	if err != nil {
		return nil, fmt.Errorf("open database: %w", err)
	}
	name := strings.TrimSpace(string(current))
	if !strings.HasPrefix(name, "MANIFEST-") || strings.ContainsAny(name, "/\\") {
		return nil, corrupt("CURRENT names %.40q, which is not a MANIFEST file", name)
	}
	info, err := os.Stat(filepath.Join(dir, name))
	if err != nil {
		return nil, fmt.Errorf("open database: %w", err)
	}
	if info.Size() > maxManifestBytes {
		return nil, corrupt("%s is too large: %d bytes", name, info.Size())
	}
	manifest, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return nil, fmt.Errorf("open database: %w", err)
	}
	db := &DB{dir: dir}
	if db.tables, db.families, err = ParseManifest(manifest); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return db, db.checkLogs()
}

func (db *DB) checkLogs() error {
	logs, err := filepath.Glob(filepath.Join(db.dir, "*.log"))
	if err != nil {
		return err
	}
	for _, log := range logs {
		if info, err := os.Stat(log); err != nil || info.Size() > 0 {
			return errors.Join(err, fmt.Errorf("%w: %s has writes that were not flushed to an SSTable", ErrUnsupported, filepath.Base(log)))
		}
	}
	return nil
}

// Rows goes through the rows of a column family in order: of each key the newest entry, unless that is a deletion. It is not safe for
// concurrent use.
type Rows struct {
	// Deleted, if set, is called by Next with each key that it skips as deleted. The key is valid during the call.
	Deleted func(key []byte)
	// Open opens a table by its file name, when its first row is needed. The file is closed after its last row.
	// It may be replaced before the first call of Next.
	Open func(name string) (*os.File, error)
	// After, if set before the first call of Next, is a key up to which the rows are skipped.
	After []byte

	heads []*run
	last  []byte // the newest key whose older entries are to be left out
	begun bool
}

// run is a sequence of tables that do not overlap.
type run struct {
	rows   *Rows
	tables []runTable // those that are still to be opened
	name   string     // of file
	file   *os.File
	iter   *Iter
}

type runTable struct {
	name     string
	smallest []byte // key
	sequence uint64 // of its entries, if it was ingested
	external bool   // it is in no database, so sequence numbers in the file mean nothing
}

func newRows(dir string) *Rows {
	return &Rows{Open: func(name string) (*os.File, error) { return os.Open(filepath.Join(dir, name)) }}
}

// Ingest makes the zero Rows those of an empty database that has ingested the named tables, in that order. The caller sets Open.
func (r *Rows) Ingest(names []string) {
	for i, name := range names {
		r.heads = append(r.heads, &run{rows: r, tables: []runTable{{name: name, sequence: uint64(i), external: true}}})
	}
}

// Rows opens a column family. fs.ErrNotExist if there is none with this name.
func (db *DB) Rows(family string) (*Rows, error) {
	number, ok := db.families[family]
	if !ok {
		return nil, fmt.Errorf("column family %q: %w", family, fs.ErrNotExist)
	}
	levels := map[int]*run{}
	r := newRows(db.dir)
	for _, m := range db.tables {
		if m.ColumnFamily != number {
			continue
		}
		one := levels[m.Level]
		if one == nil || m.Level == 0 {
			one = &run{rows: r}
			levels[m.Level], r.heads = one, append(r.heads, one)
		}
		one.tables = append(one.tables, runTable{name: m.FileName(), smallest: m.Smallest, sequence: m.LargestSequence})
	}
	return r, nil
}

// Close releases the files.
func (r *Rows) Close() (err error) {
	for _, h := range r.heads {
		err = errors.Join(err, h.close())
	}
	r.heads = nil
	return err
}

// Next returns the next row, valid until the next call. io.EOF after the last one.
func (r *Rows) Next() (key, value []byte, err error) {
	if !r.begun {
		if err := r.begin(); err != nil {
			return nil, nil, err
		}
	} else if err := r.advance(); err != nil {
		return nil, nil, err
	}
	for {
		if len(r.heads) == 0 {
			return nil, nil, io.EOF
		}
		newest := r.heads[0].iter
		if r.last == nil || !bytes.Equal(newest.Key, r.last) {
			r.last = append(r.last[:0], newest.Key...)
			if r.last == nil {
				r.last = []byte{}
			}
			if newest.Kind == Put {
				return newest.Key, newest.Value, nil
			}
			if r.Deleted != nil {
				r.Deleted(newest.Key)
			}
		}
		if err := r.advance(); err != nil {
			return nil, nil, err
		}
	}
}

// Sequence is the sequence number of the row that Next has returned, or of the deletion that Deleted is told of.
// A later write has a higher one, but a compaction may set it to 0.
func (r *Rows) Sequence() uint64 { return r.heads[0].iter.Sequence }

// begin brings every run to its first entry.
func (r *Rows) begin() error {
	r.begun = true
	var with []*run
	for _, h := range r.heads {
		switch err := h.seek(r.After); err {
		case nil:
			with = append(with, h)
		case io.EOF:
		default:
			return err
		}
	}
	r.heads = with
	for i := len(with)/2 - 1; i >= 0; i-- {
		r.sink(i)
	}
	return nil
}

// advance moves the first run on, and brings the smallest entry to the front.
func (r *Rows) advance() error {
	switch err := r.heads[0].next(); err {
	case nil:
	case io.EOF:
		r.heads[0] = r.heads[len(r.heads)-1]
		r.heads = r.heads[:len(r.heads)-1]
	default:
		return err
	}
	r.sink(0)
	return nil
}

func (r *Rows) sink(i int) {
	for {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(r.heads); child++ {
			if r.heads[child].before(r.heads[least]) {
				least = child
			}
		}
		if least == i {
			return
		}
		r.heads[i], r.heads[least] = r.heads[least], r.heads[i]
		i = least
	}
}

// before orders by key, the newest entry of a key first.
func (h *run) before(other *run) bool {
	if order := bytes.Compare(h.iter.Key, other.iter.Key); order != 0 {
		return order < 0
	}
	return h.iter.Sequence > other.iter.Sequence
}

// seek goes to the first entry above a key, or to the first of all if the key is nil. It does not open tables that end before the key.
func (h *run) seek(after []byte) error {
	if after == nil {
		return h.next()
	}
	for len(h.tables) > 1 && bytes.Compare(h.tables[1].smallest, after) <= 0 {
		h.tables = h.tables[1:]
	}
	for {
		if err := h.next(); err != nil || bytes.Compare(h.iter.Key, after) > 0 {
			return err
		}
	}
}

// next goes to the next entry of the run. io.EOF after the last one; the run is closed then.
func (h *run) next() error {
	for {
		if h.iter == nil {
			if len(h.tables) == 0 {
				return io.EOF
			}
			if err := h.open(h.tables[0]); err != nil {
				return fmt.Errorf("%s: %w", h.name, err)
			}
			h.tables = h.tables[1:]
		}
		err := h.iter.Next()
		if err == io.EOF {
			if err := h.close(); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			return fmt.Errorf("%s: %w", h.name, err)
		}
		return nil
	}
}

func (h *run) open(table runTable) error {
	h.name = table.name
	f, err := h.rows.Open(table.name)
	if err != nil {
		return err
	}
	h.file = f
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, h.close())
	}
	t, err := Open(f, info.Size())
	if err == nil {
		t.SetSequence(table.sequence)
		if table.external {
			t.hasGlobal = true
			t.globalSequence = table.sequence
		}
		h.iter, err = t.Iter()
	}
	if err != nil {
		return errors.Join(err, h.close())
	}
	return nil
}

func (h *run) close() error {
	if h.file == nil {
		return nil
	}
	err := h.file.Close()
	h.file, h.iter = nil, nil
	return err
}
