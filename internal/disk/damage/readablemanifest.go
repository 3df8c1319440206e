package damage

import (
	"cmp"
	"fmt"
	"io"
	"math"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/record"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/basics/cursor"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// liveTable is a table as the manifest describes it. Pebble shows that only while no table is missing or truncated.
type liveTable struct {
	path                        string
	level                       uint64
	keys                        salvage.Range
	firstSequence, lastSequence uint64
}

// liveTables returns the tables of an engine. listed is false if the manifest is unreadable, so that
// they are all those in the directory.
func liveTables(files vfs.FS, dir string) (tables []liveTable, listed bool, _ error) {
	known := map[string]liveTable{} // by file name
	err := replayManifest(files, dir, known)
	if listed = err == nil; !listed {
		names, unlisted := files.List(dir)
		if err := cmp.Or(outsideData(err), outsideData(unlisted)); err != nil {
			return nil, false, err
		}
		for _, name := range names {
			if _, is := known[name]; !is && IsTable(name) {
				known[name] = liveTable{keys: salvage.Range{To: []byte("\xff\xff\xff")}, lastSequence: math.MaxUint64}
			}
		}
	}
	for name, t := range known {
		t.path = files.PathJoin(dir, name)
		tables = append(tables, t)
	}
	return tables, listed, nil
}

func replayManifest(files vfs.FS, dir string, tables map[string]liveTable) error {
	db, err := pebble.Peek(dir, files)
	if err != nil || !db.Exists {
		return cmp.Or(err, errMalformed)
	}
	f, err := files.Open(db.ManifestFilename)
	if err != nil {
		return err
	}
	defer f.Close()
	for records := record.NewReader(f, 0); ; {
		r, err := records.Next()
		if err == io.EOF && len(tables) > 0 {
			return nil
		} else if err != nil {
			return err
		}
		edit, err := io.ReadAll(r)
		if err = cmp.Or(err, replayEdit(&cursor.Cursor{Rest: edit}, tables)); err != nil {
			return err
		}
	}
}

// The tags of a manifest record for tables without range keys.
const (
	editComparer, editLog, editNextFile, editLastSequence, editPreviousLog = 1, 2, 3, 4, 9
	editDeletedTable, editNewTable, editNewTableWithFields                 = 6, 100, 103
	editEndOfFields                                                        = 1
)

// replayEdit relies on deletions coming first, as they do when a table moves to another level.
func replayEdit(f *cursor.Cursor, tables map[string]liveTable) error {
	name := func() string { return fmt.Sprintf("%06d%s", f.Uvarint(), TableSuffix) }
	for len(f.Rest) > 0 && f.Err == nil {
		switch tag := f.Uvarint(); tag {
		case editComparer:
			f.Bytes(f.Uvarint())
		case editLog, editNextFile, editLastSequence, editPreviousLog:
			f.Uvarint()
		case editDeletedTable:
			f.Uvarint()
			delete(tables, name())
		case editNewTable, editNewTableWithFields:
			level := f.Uvarint()
			name := name()
			_ = f.Uvarint()
			first, last := readUserKey(f), readUserKey(f)
			tables[name] = liveTable{level: level, keys: salvage.Range{From: first, To: successor(last)}, firstSequence: f.Uvarint(), lastSequence: f.Uvarint()}
			for tag == editNewTableWithFields && f.Uvarint() != editEndOfFields && f.Err == nil {
				f.Bytes(f.Uvarint())
			}
		default:
			return errMalformed
		}
	}
	return f.Err
}

func readUserKey(f *cursor.Cursor) []byte {
	key := f.Bytes(f.Uvarint())
	return key[:max(0, len(key)-trailerBytes)]
}
