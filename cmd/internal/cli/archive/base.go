package archive

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Whether an archive's folder has a base: a backup that its current log can be replayed on.
const (
	basePresent = "present"
	baseMissing = "missing"
	baseUnknown = "unknown"
)

const (
	baseTimeout = 10 * time.Second // for each archive
	basesAtOnce = 8
	// generationLead bounds how far a generation is ahead of the Unix time at which it began.
	generationLead = time.Hour
	// restartWithin is how long partitions may take to publish after a restart or an error.
	restartWithin = time.Minute
)

// archiveStatus is an archive, and for a running one what its folder says about it.
type archiveStatus struct {
	admin.Stream
	Base      string `json:"base_backup,omitempty"`
	BaseError string `json:"base_backup_error,omitempty"` // why it is unknown, or the damage that makes it missing
}

func (s archiveStatus) unhealthy() bool {
	return s.Base == baseMissing || s.Out.State != admin.LinkRunning && s.Out.State != admin.StreamNoTable
}

// checkBases looks for the base of each running archive.
func checkBases(ctx context.Context, a *app.App, streams []admin.Stream) archiveList {
	list := make(archiveList, len(streams))
	var g errgroup.Group
	g.SetLimit(basesAtOnce)
	for i, s := range streams {
		list[i].Stream = s
		if !s.Live() || s.Out.State != admin.LinkRunning {
			continue
		}
		g.Go(func() error {
			switch found, err := hasBase(ctx, a, &s); {
			case errors.Is(err, archive.ErrDamaged), errors.Is(err, blob.ErrCorrupt):
				list[i].Base, list[i].BaseError = baseMissing, err.Error()
			case err != nil:
				list[i].Base, list[i].BaseError = baseUnknown, err.Error()
			case found:
				list[i].Base = basePresent
			default:
				list[i].Base = baseMissing
			}
			return nil
		})
	}
	_ = g.Wait() // errors are in the list
	return list
}

// hasBase follows the log only past the last point at which it may have broken, which is the start of
// the generation or the last error. That keeps the check cheap however long the archive has run.
func hasBase(ctx context.Context, a *app.App, s *admin.Stream) (found bool, err error) {
	began := time.Unix(int64(s.Out.Generation), 0)
	until := began
	if e := s.Out.LastError; e != nil && e.LastErrorUnixMS > began.UnixMilli() {
		until = time.UnixMilli(e.LastErrorUnixMS)
	}
	if !s.Out.Reached.IsZero() {
		until = slices.MinFunc([]time.Time{until.Add(restartWithin), s.Out.Reached}, time.Time.Compare)
	}
	ctx, cancel := context.WithTimeout(ctx, baseTimeout)
	defer cancel()
	err = a.WithBackups(ctx, app.ArchiveFolder(s), func(folder *store.Store) (err error) {
		found, err = archive.HasBase(ctx, folder, s.TableID, began.Add(-generationLead), until)
		return err
	})
	return found, err
}
