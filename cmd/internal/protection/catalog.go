package protection

import (
	"context"
	"errors"
	"maps"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/admin"
)

const (
	// maxBackups bounds the backups of a folder that are looked at. Older ones are only counted.
	maxBackups = 10000
	// manifestsAtOnce bounds the manifests in memory.
	manifestsAtOnce = 4
)

// entry is one table in one backup.
type entry struct {
	admin.LaneBackup
	tableID int32
	name    string
}

// catalog remembers which tables each backup of a folder has. Manifests never change, so each is
// read once.
type catalog struct {
	entries map[manifest.ID][]entry
}

// update returns the entries of all intact manifests, oldest first, and the number of backups.
func (c *catalog) update(ctx context.Context, s *store.Store) (all []entry, backups int, err error) {
	ids, err := s.Backups(ctx)
	if err != nil {
		return nil, 0, err
	}
	backups, ids = len(ids), ids[max(0, len(ids)-maxBackups):]
	known, unread := map[manifest.ID][]entry{}, []manifest.ID(nil)
	for _, id := range ids {
		if entries, read := c.entries[id]; read {
			known[id] = entries
		} else {
			unread = append(unread, id)
		}
	}
	c.entries = known
	read, err := readEntries(ctx, s, unread)
	if maps.Copy(known, read); err != nil {
		return nil, 0, err
	}
	for _, id := range ids {
		all = append(all, known[id]...)
	}
	return all, backups, nil
}

// readEntries returns what it has read also after an error.
func readEntries(ctx context.Context, s *store.Store, ids []manifest.ID) (map[manifest.ID][]entry, error) {
	var mu sync.Mutex // guards read
	read := map[manifest.ID][]entry{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(manifestsAtOnce)
	for _, id := range ids {
		g.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			m, err := s.Manifest(ctx, id)
			if err != nil && !unusable(err) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			if read[id] = nil; err == nil {
				read[id] = entriesOf(m)
			}
			return nil
		})
	}
	return read, g.Wait()
}

// unusable reports whether a manifest is damaged or was just removed.
func unusable(err error) bool {
	return errors.Is(err, manifest.ErrInvalid) || errors.Is(err, store.ErrNoBackup)
}

func entriesOf(m *manifest.Manifest) (entries []entry) {
	for _, t := range m.Tables {
		e := entry{admin.LaneBackup{ID: string(m.ID), At: m.ID.Time(), Schedule: m.Schedule}, t.ID, t.Name}
		for _, p := range t.Partitions {
			e.Rows += p.Digest.Rows
			for _, f := range p.Files {
				e.Bytes += f.Bytes
			}
		}
		entries = append(entries, e)
	}
	return entries
}
