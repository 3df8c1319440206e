package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// writersFolder has an empty file for each state of a table's writers.Other. The states carry their own order, so they
// may be written and copied in any order.
const writersFolder = "writers"

const allTables = 0

// A note has the first maxNotedName bytes of a cluster's name, without those that a file name cannot have.
const maxNotedName = 64

var unsafeInName = regexp.MustCompile(`[^\w.-]`)

func writerNote(table int32, o writers.Other) string {
	event, name := "until", unsafeInName.ReplaceAllString(o.Cluster, "-")
	if o.Continues() {
		event = "since"
	}
	return fmt.Sprintf("%s/%d/%d_%.*s_%s", writersFolder, table, o.Changed().Unix(), maxNotedName, name, event)
}

var writerNoteFields = regexp.MustCompile(`/(\d+)/(\d+)_(.+)_(since|until)$`)

func parseWriterNote(file string) (table int32, o writers.Other, ok bool) {
	fields := writerNoteFields.FindStringSubmatch(file)
	if fields == nil {
		return 0, o, false
	}
	id, idErr := strconv.ParseInt(fields[1], 10, 32)
	seconds, timeErr := strconv.ParseInt(fields[2], 10, 64)
	o = writers.Other{Cluster: fields[3], Until: time.Unix(seconds, 0).UTC()}
	if fields[4] == "since" {
		o.Since, o.Until = o.Until, time.Time{}
	}
	return int32(id), o, idErr == nil && timeErr == nil
}

// OtherWriters returns the latest state that NoteOtherWriters has recorded for a table, or for each if table is 0.
func (s *Store) OtherWriters(ctx context.Context, table int32) (map[int32]writers.Other, error) {
	return s.folder.otherWriters(ctx, table)
}

func (f folder) otherWriters(ctx context.Context, table int32) (map[int32]writers.Other, error) {
	noted, below := map[int32]writers.Other{}, writersFolder
	if table != allTables {
		below = fmt.Sprintf("%s/%d", writersFolder, table)
	}
	for info, err := range f.list(ctx, below) {
		if err != nil {
			return nil, err
		}
		if id, o, ok := parseWriterNote(info.Name); ok {
			noted[id] = writers.Later(noted[id], o)
		}
	}
	return noted, nil
}

// NoteOtherWriters records the other writers of some tables, by table id, unless the folder has those states or later ones.
func (s *Store) NoteOtherWriters(ctx context.Context, others map[int32]writers.Other) error {
	return s.folder.noteOtherWriters(ctx, others)
}

func (f folder) noteOtherWriters(ctx context.Context, others map[int32]writers.Other) error {
	others = maps.Clone(others)
	maps.DeleteFunc(others, func(_ int32, o writers.Other) bool { return o == writers.Other{} })
	tables := slices.Sorted(maps.Keys(others))
	if len(tables) == 0 {
		return nil
	}
	listed := int32(allTables)
	if len(tables) == 1 {
		listed = tables[0]
	}
	noted, err := f.otherWriters(ctx, listed)
	if err != nil {
		return err
	}
	for _, table := range tables {
		name := writerNote(table, writers.Later(noted[table], others[table]))
		if name == writerNote(table, noted[table]) {
			continue
		}
		if _, err := f.files.Create(ctx, name, blob.Bytes(nil)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// copyOtherWriters gives a copy of a folder the latest notes of its origin.
func copyOtherWriters(ctx context.Context, from, to *Store) error {
	noted, err := from.OtherWriters(ctx, allTables)
	if err != nil {
		return err
	}
	return to.NoteOtherWriters(ctx, noted)
}
