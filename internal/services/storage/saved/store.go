package saved

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
)

const (
	// FileSpan is how long rows are appended to one file, from the time in its name.
	FileSpan = 10 * time.Second
	// nameLayout follows the table's prefix in the name of a file.
	nameLayout = "20060102T150405.000000Z.jsonl"
)

// Store is the folder of one node: a node.RowSaver. It never deletes a file. It is safe for
// concurrent use.
type Store struct {
	dir  string
	room Room
	log  *slog.Logger

	mu     sync.Mutex          // guards opened, and orders appends
	opened map[int32]time.Time // by table: when its current file was started
}

// NewStore returns the store in a folder, which is created with the first row.
func NewStore(dir string, room Room, log *slog.Logger) *Store {
	return &Store{dir: dir, room: room, log: log, opened: map[int32]time.Time{}}
}

func prefix(table int32) string { return fmt.Sprintf("table-%d.", table) }

func (s *Store) path(table int32, started time.Time) string {
	return filepath.Join(s.dir, prefix(table)+started.UTC().Format(nameLayout))
}

// Save returns once the rows are durable.
func (s *Store) Save(table int32, rows []export.Row) error {
	return s.SaveAsOf(table, rows, time.Time{}, nil)
}

// SaveAsOf is Save for rows that were discarded at an earlier time; zero = now. See Row.Replaces.
func (s *Store) SaveAsOf(table int32, rows []export.Row, removed time.Time, replaces map[uint8]hlc.Timestamp) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.room.check(s.dir, rows, lineBytes+clusterBytes*uint64(len(replaces))); err != nil {
		return err
	}
	now := time.Now()
	if now.Sub(s.opened[table]) >= FileSpan {
		s.opened[table] = now
		s.log.Warn("saving rows that a resync, repair or failover discards; pegasus link undelete restores them",
			"table", table, "file", s.path(table, now))
	}
	return appendLike(s.path(table, s.opened[table]), rows, &Row{Removed: cmp.Or(removed, now), Replaces: replaces})
}

// List returns the start times of a table's files, oldest first.
func (s *Store) List(table int32) (files []time.Time, err error) {
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		rest, ok := strings.CutPrefix(e.Name(), prefix(table))
		if started, err := time.Parse(nameLayout, rest); ok && err == nil {
			files = append(files, started)
		}
	}
	return files, err
}

// Open opens a file that List has named.
func (s *Store) Open(table int32, started time.Time) (io.ReadCloser, error) {
	return os.Open(s.path(table, started))
}
