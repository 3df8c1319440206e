package server

import (
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/saved"
	"github.com/pegasuskv/pegasus/core/export"
)

// Folders of the data directory.
const (
	lostDir    = "lost"    // writes that a failback has rolled back
	removedDir = "removed" // rows that any resync or repair has removed, see package saved
)

// lostRows is the file of one failback and source partition. It is created with the first row.
type lostRows struct {
	path string

	mu   sync.Mutex // guards rows, and orders appends
	rows int
}

// keep writes rows, and returns when they are on disk.
func (l *lostRows) keep(rows []export.Row) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rows += len(rows)
	return saved.Append(l.path, rows, time.Time{})
}
