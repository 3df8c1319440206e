package server

import (
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/saved"
	"github.com/pegasuskv/pegasus/core/export"
)

// Folders of the data directory.
const (
	lostDir    = "lost"    // writes that a failback has rolled back
	removedDir = "removed" // rows that any resync or repair has removed, see package saved
)

// saveRolledBack is seed.Scheduler.SaveRolledBack.
func (s *Server) saveRolledBack(name string, rows []export.Row) (string, error) {
	path := filepath.Join(s.path(lostDir), name)
	return path, saved.Append(path, rows, time.Time{})
}
