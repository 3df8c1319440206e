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

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// writersFolder has an empty file for each state of a table's writers.Notes. The names have the order of the
// states, so storing an outdated state does no harm.
const writersFolder = "writers"

const allTables = 0

// parallelNotes is how many tables get their notes at a time. A failover changes those of all tables.
const parallelNotes = 16

// A note has the first maxNotedName bytes of a cluster's name, without those that a file name cannot have.
const maxNotedName = 64

var (
	unsafeInName     = regexp.MustCompile(`[^\w.-]`)
	writerNoteFields = regexp.MustCompile(`/(\d+)/(\d+)_(.+)_(since|until|silent|answers|unanswered)$`)
)

// writerNotes returns the files of a table's notes. The other writer comes first, because it may be the outcome of a silence.
func writerNotes(table int32, n writers.Notes) (files []string) {
	add := func(o writers.Other, continues, ended string) {
		event, name := ended, unsafeInName.ReplaceAllString(o.Cluster, "-")
		if o.Continues() {
			event = continues
		}
		if o != (writers.Other{}) {
			files = append(files, fmt.Sprintf("%s/%d/%d_%.*s_%s", writersFolder, table, o.Changed().Unix(), maxNotedName, name, event))
		}
	}
	add(n.Other, "since", "until")
	add(n.Unanswered, "", "unanswered")
	if n.Silence != n.Unanswered {
		add(n.Silence, "silent", "answers")
	}
	return files
}

func parseWriterNote(file string) (table int32, n writers.Notes, ok bool) {
	fields := writerNoteFields.FindStringSubmatch(file)
	if fields == nil {
		return 0, n, false
	}
	id, idErr := strconv.ParseInt(fields[1], 10, 32)
	seconds, timeErr := strconv.ParseInt(fields[2], 10, 64)
	cluster, at := fields[3], time.Unix(seconds, 0).UTC()
	switch fields[4] {
	case "since":
		n.Other = writers.Other{Cluster: cluster, Since: at}
	case "until":
		n.Other = writers.Other{Cluster: cluster, Until: at}
	case "silent":
		n.Silence = writers.Other{Cluster: cluster, Since: at}
	case "answers":
		n.Silence = writers.Other{Cluster: cluster, Until: at}
	case "unanswered":
		n.Unanswered = writers.Other{Cluster: cluster, Until: at}
		n.Silence = n.Unanswered
	}
	return int32(id), n, idErr == nil && timeErr == nil
}

// Writers returns what NoteWriters has recorded for a table, or for each if table is 0.
func (s *Store) Writers(ctx context.Context, table int32) (map[int32]writers.Notes, error) {
	return s.folder.writers(ctx, table)
}

func (f folder) writers(ctx context.Context, table int32) (map[int32]writers.Notes, error) {
	noted, below := map[int32]writers.Notes{}, writersFolder
	if table != allTables {
		below = fmt.Sprintf("%s/%d", writersFolder, table)
	}
	for info, err := range f.list(ctx, below) {
		if err != nil {
			return nil, err
		}
		if id, n, ok := parseWriterNote(info.Name); ok {
			noted[id] = noted[id].Merge(n)
		}
	}
	return noted, nil
}

// NoteWriters records which other clusters may have accepted the writes of some tables, given by id. asked is when live was
// requested. It returns the notes that these tables have afterwards.
func (s *Store) NoteWriters(ctx context.Context, live map[int32]writers.Live, asked time.Time) (map[int32]writers.Notes, error) {
	return s.folder.noteWriters(ctx, live, asked)
}

func (f folder) noteWriters(ctx context.Context, live map[int32]writers.Live, asked time.Time) (map[int32]writers.Notes, error) {
	next := func(table int32, n writers.Notes) writers.Notes { return n.Next(live[table], asked) }
	return f.updateWriters(ctx, slices.Collect(maps.Keys(live)), next)
}

// copyWriters gives a copy of a folder the latest notes of its origin, unless done has all their files. It adds to done.
func copyWriters(ctx context.Context, from, to *Store, done map[string]bool) error {
	origin, err := from.Writers(ctx, allTables)
	var files []string
	for table, n := range origin {
		files = append(files, writerNotes(table, n)...)
	}
	if err != nil || !slices.ContainsFunc(files, func(name string) bool { return !done[name] }) {
		return err
	}
	merge := func(table int32, n writers.Notes) writers.Notes { return n.Merge(origin[table]) }
	if _, err := to.folder.updateWriters(ctx, slices.Collect(maps.Keys(origin)), merge); err != nil {
		return err
	}
	for _, name := range files {
		done[name] = true
	}
	return nil
}

// updateWriters creates the files that the next notes of some tables add, and returns those notes.
func (f folder) updateWriters(ctx context.Context, tables []int32, next func(int32, writers.Notes) writers.Notes) (map[int32]writers.Notes, error) {
	listed := int32(allTables)
	switch len(tables) {
	case 0:
		return nil, nil
	case 1:
		listed = tables[0]
	}
	noted, err := f.writers(ctx, listed)
	if err != nil {
		return nil, err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelNotes)
	updated := map[int32]writers.Notes{}
	for _, table := range tables {
		updated[table] = next(table, noted[table])
		there := writerNotes(table, noted[table])
		added := slices.DeleteFunc(writerNotes(table, updated[table]), func(name string) bool { return slices.Contains(there, name) })
		g.Go(func() error {
			for _, name := range added {
				if err := layout.Create(ctx, f.files, name, blob.Bytes(nil)); err != nil && !errors.Is(err, fs.ErrExist) {
					return err
				}
			}
			return nil
		})
	}
	return updated, g.Wait()
}
