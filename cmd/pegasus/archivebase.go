package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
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
	BaseError string `json:"base_backup_error,omitempty"` // why it is unknown
}

func (s archiveStatus) unhealthy() bool {
	return s.Base == baseMissing || s.Out.State != admin.LinkRunning && s.Out.State != admin.StreamNoTable
}

func archiveFolder(s *admin.Stream) string { return strings.TrimPrefix(s.Name, archive.StreamPrefix) }

func backupCommand(table, to string) string {
	return fmt.Sprintf("pegasus backup create --tables %s --to %s", table, to)
}

// checkBases looks for the base of each running archive.
func (a *app) checkBases(ctx context.Context, streams []admin.Stream) archiveList {
	list := make(archiveList, len(streams))
	var g errgroup.Group
	g.SetLimit(basesAtOnce)
	for i, s := range streams {
		list[i].Stream = s
		if !s.Live() || s.Out.State != admin.LinkRunning {
			continue
		}
		g.Go(func() error {
			switch found, err := a.hasBase(ctx, &s); {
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
func (a *app) hasBase(ctx context.Context, s *admin.Stream) (found bool, err error) {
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
	err = a.withBackups(ctx, archiveFolder(s), func(folder *store.Store) (err error) {
		found, err = archive.HasBase(ctx, folder, s.TableID, began.Add(-generationLead), until)
		return err
	})
	return found, err
}

// noteUnusedLog warns that a restore of the newest backup leaves out the log archived beside it. It is
// advice, and does not fail the command.
func (a *app) noteUnusedLog(ctx context.Context, c cluster, spec *restore.Spec) {
	list, _ := archives(ctx, c, spec.SourceName())
	if slices.ContainsFunc(list, func(s admin.Stream) bool { return archiveFolder(&s) == spec.From }) {
		fmt.Fprintf(a.stderr, "pegasus: this restores the newest backup only. For later writes in the log archive "+
			"of table %s, add --at TIME or --exact TIME\n", spec.SourceName())
	}
}
