package restore

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/load"
)

// metadataLinger bridges the pause between one partition and the next.
const metadataLinger = time.Minute

// metadata is what the partitions of one restore share on a node, so that the manifest and the index
// of each log segment are read once.
type metadata struct {
	indexes archive.Indexes
	users   int // guarded by metadataCache.mu

	mu     sync.Mutex // guards source; held while the manifest is read
	source *manifest.Table
}

// table returns the table that is being restored. The caller must not change it.
func (m *metadata) table(ctx context.Context, from *store.Store, want *order) (*manifest.Table, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.source != nil {
		return m.source, nil
	}
	backup, err := from.Manifest(ctx, want.Backup)
	if err != nil {
		return nil, err
	}
	if m.source = backup.Table(want.Source); m.source == nil {
		return nil, fmt.Errorf("%w: backup %s has no table %s", load.ErrRefused, backup.ID, want.Source)
	}
	return m.source, nil
}

// metadataCache holds the metadata of the restores that run on a node. The zero value is ready.
type metadataCache struct {
	mu sync.Mutex // guards of
	of map[metadataKey]*metadata
}

// metadataKey includes the spec because a rehearsal restores several tables under one load id.
type metadataKey struct{ load, spec string }

func (c *metadataCache) acquire(o *load.Order) (_ *metadata, release func()) {
	key := metadataKey{o.Load, string(o.Spec)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of == nil {
		c.of = map[metadataKey]*metadata{}
	}
	if c.of[key] == nil {
		c.of[key] = new(metadata)
	}
	m := c.of[key]
	m.users++
	return m, func() {
		time.AfterFunc(metadataLinger, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			m.users--
			if m.users == 0 {
				delete(c.of, key)
			}
		})
	}
}
