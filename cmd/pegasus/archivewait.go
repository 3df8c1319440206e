package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/admin"
)

const (
	// archiveWait is how long a command waits for an archive. The nodes keep trying after that.
	archiveWait = 30 * time.Second
	archivePoll = 300 * time.Millisecond
)

var (
	errFolderRefuses = errors.New("the nodes cannot write to the folder")
	errArchiveBehind = errors.New("not all partitions are archived yet")
)

// pollArchives waits until no archive is pending, and prints the first storage error that it sees.
func (a *app) pollArchives(ctx context.Context, c cluster, pending func(*admin.Stream) bool) error {
	defer a.waiting("waiting for the log archive")()
	told := false
	for began := time.Now(); ; {
		list, err := archives(ctx, c, "")
		i := slices.IndexFunc(list, func(s admin.Stream) bool { return pending(&s) })
		if err != nil || i < 0 {
			return err
		}
		why, worst := list[i].Out.State, list[i].Out.Worst
		if worst != nil && worst.Why != "" {
			why = worst.Why
		}
		switch {
		case needsOperator(why):
			return fmt.Errorf("%w: %s", errFolderRefuses, why)
		case time.Since(began) > archiveWait:
			return fmt.Errorf("%w, and the nodes go on trying: %s. See pegasus archive status", errArchiveBehind, why)
		case !told && worst != nil && worst.LastError == why:
			fmt.Fprintf(a.stderr, "pegasus: the nodes are retrying after: %s\n", why)
			told = true
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(archivePoll):
		}
	}
}

// needsOperator reports whether waiting cannot cure a storage error. Nodes report errors as text.
func needsOperator(why string) bool {
	permanent := []error{fs.ErrPermission, errors.ErrUnsupported, blob.ErrFull, store.ErrForeign}
	return slices.ContainsFunc(permanent, func(err error) bool { return strings.Contains(why, err.Error()) })
}

// awaitArchive returns once every partition has written to the archive. A backup made after that is a
// base for point-in-time recovery.
func (a *app) awaitArchive(ctx context.Context, c cluster, table, name string) error {
	started := false
	err := a.pollArchives(ctx, c, func(s *admin.Stream) bool {
		if !s.Live() || s.Table != table || s.Name != name {
			return false
		}
		started = !s.Out.Reached.IsZero() && s.Out.States[admin.LinkRunning] == s.Out.Partitions
		return !started
	})
	if err == nil && !started {
		return errors.New("the archive was stopped meanwhile")
	}
	return err
}

// awaitDrained waits until the archives of a dropped table have its last writes. The drop stands
// either way, so a failure is only a warning.
func (a *app) awaitDrained(ctx context.Context, c cluster, table int32) {
	if err := a.pollArchives(ctx, c, func(s *admin.Stream) bool { return s.Dropped && s.TableID == table }); err != nil {
		fmt.Fprintf(a.stderr, "pegasus: the last writes to the dropped table may not be archived yet: %v\n", err)
	}
}

// awaitFlushed waits until archives that are about to be stopped have what was written up to now.
// If some do not get there, behind says by stream name how far they reach, and err says why.
func (a *app) awaitFlushed(ctx context.Context, c cluster, list []admin.Stream) (behind map[string]time.Time, err error) {
	now := time.Now()
	pending := func(s *admin.Stream) bool {
		listed := slices.ContainsFunc(list, func(o admin.Stream) bool { return o.TableID == s.TableID && o.Name == s.Name })
		return listed && (s.Dropped || s.Live() && s.Out.Reached.Before(now))
	}
	why := a.pollArchives(ctx, c, pending)
	if !errors.Is(why, errFolderRefuses) && !errors.Is(why, errArchiveBehind) {
		return nil, why
	}
	current, err := archives(ctx, c, "")
	if current = slices.DeleteFunc(current, func(s admin.Stream) bool { return !pending(&s) }); err != nil || len(current) == 0 {
		return nil, err
	}
	behind = map[string]time.Time{}
	for _, s := range current {
		if reached, seen := behind[s.Name]; !seen || s.Out.Reached.Before(reached) {
			behind[s.Name] = s.Out.Reached
		}
	}
	return behind, why
}

// noteArchives tells whoever has just given a table its name that the name is archived. It is advice,
// and does not fail the command.
func (a *app) noteArchives(ctx context.Context, c cluster, table string) {
	list, _ := archives(ctx, c, table)
	for _, s := range list {
		if s.Live() {
			fmt.Fprintf(a.stderr, "pegasus: the log of table %s is archived. Point-in-time recovery needs a backup of it "+
				"under this name: %s\n", table, backupCommand(table, archiveFolder(&s)))
		}
	}
}
