package server

import (
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/services/storage/saved"
)

// Folders of the data directory.
const (
	lostDir      = "lost"      // writes that a failback has rolled back
	removedDir   = "removed"   // rows that any resync or repair has removed, see package saved
	unappliedDir = "unapplied" // writes that a failover has left in Kafka
)

// saveRolledBack is seed.Scheduler.SaveRolledBack.
func (s *Server) saveRolledBack(name string, rows []export.Row) (string, error) {
	path := filepath.Join(s.path(lostDir), name)
	if err := saved.Room(s.roomToSave).Check(s.path(lostDir), rows); err != nil {
		return path, err
	}
	return path, saved.Append(path, rows, time.Time{})
}

// roomToSave is the saved.Room of these folders.
func (s *Server) roomToSave() uint64 { return node.DiskRoom(s.cfg.Node.DataDir) }
