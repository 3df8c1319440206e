package damage

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// ReadPage returns the first readable rows of a range of an engine, and says where blocks are unreadable.
// Pebble's iterators end at the first such block, so it merges the tables itself. It changes no file, and fails
// only for causes outside the data.
func ReadPage(files vfs.FS, dir string, r salvage.Range) (page salvage.Page, _ error) {
	var read []liveTable
	for attempt := range pageAttempts {
		tables, listed, err := liveTables(files, dir)
		if err != nil {
			return salvage.Page{}, err
		}
		tables = slices.DeleteFunc(tables, func(t liveTable) bool { return len(salvage.Ranges{t.keys}.Within(r)) == 0 })
		slices.SortFunc(tables, func(a, b liveTable) int {
			return cmp.Or(bytes.Compare(a.keys.From, b.keys.From), cmp.Compare(a.path, b.path))
		})
		if attempt > 0 && slices.EqualFunc(tables, read, func(a, b liveTable) bool { return a.path == b.path }) {
			break
		}
		if page, err = readTables(files, tables, listed, r); err != nil || len(page.Holes) == 0 {
			return page, err
		}
		read = tables
	}
	return page, nil
}

// pageAttempts bounds the reads of a page whose holes may be tables that an open engine has just compacted.
const pageAttempts = 8

func readTables(files vfs.FS, tables []liveTable, listed bool, r salvage.Range) (_ salvage.Page, err error) {
	m := &tableMerge{files: files, wanted: r, waiting: tables}
	defer m.close()
	page, size := salvage.Page{Range: r}, 0
	for c := m.first(); c != nil; c = m.first() {
		if size >= salvage.PageBytes {
			page.To = c.key()
			break
		}
		row := m.take(c)
		page.Rows, size = append(page.Rows, row), size+len(row.Key)+len(row.Value)+rowOverheadBytes
	}
	for _, c := range m.open {
		page.Holes, err = append(page.Holes, c.holes...), cmp.Or(err, c.err)
	}
	page.Holes = salvage.Union(page.Holes...).Within(page.Range)
	if !listed {
		page.Doubt()
	}
	return page, err
}

// rowOverheadBytes is about what a row adds to the JSON of a page, beside its key and value.
const rowOverheadBytes = 32

// outsideData returns err if it says nothing about a file's contents, and nil otherwise.
func outsideData(err error) error {
	for _, cause := range []error{fs.ErrPermission, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM} {
		if errors.Is(err, cause) {
			return err
		}
	}
	return nil
}

// tableMerge reads tables side by side. It opens each when it reaches the table's first key.
type tableMerge struct {
	files   vfs.FS
	wanted  salvage.Range
	waiting []liveTable
	open    []*tableCursor
}

// first returns the cursor that has the newest version of the next key, nil at the end.
func (m *tableMerge) first() (first *tableCursor) {
	for {
		for _, c := range m.open {
			if c.valid() && (first == nil || cmp.Or(bytes.Compare(c.key(), first.key()), cmp.Compare(first.sequence(), c.sequence())) < 0) {
				first = c
			}
		}
		if len(m.waiting) == 0 || first != nil && bytes.Compare(first.key(), m.waiting[0].keys.From) < 0 {
			return first
		}
		m.open, m.waiting = append(m.open, openCursor(m.files, m.waiting[0], m.wanted)), m.waiting[1:]
	}
}

// take returns the row of a cursor, and moves all cursors past its key.
func (m *tableMerge) take(from *tableCursor) salvage.Row {
	row, sequence := from.row(), from.sequence()
	for _, c := range m.open {
		row.Unsure = row.Unsure || c.level <= from.level && c.lastSequence >= sequence && c.holes.Contain(row.Key)
		if c.deletes(row.Key, sequence) {
			row.Value, row.Deleted = nil, true
		}
		for c.valid() && bytes.Equal(c.key(), row.Key) {
			c.next()
		}
	}
	return row
}

func (m *tableMerge) close() {
	for _, c := range m.open {
		if c.file != nil {
			_ = c.file.Close() // it was only read
		}
	}
}
