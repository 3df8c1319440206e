package linker

import (
	"context"
	"fmt"
	"iter"
	"os"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// Backups says how syncs read the backups of a link's source.
type Backups struct {
	Open       func(ctx context.Context, url string) (blob.Store, error)
	Key        *store.Key    // nil if backups are not encrypted
	Limit      *rate.Limiter // shared by all syncs
	ScratchDir string        // for fetched files; Run removes it
}

// backupOf is seed.Options.Backup for a partition of a link's source, nil where the link names no backups.
func (l *Linker) backupOf(ctx context.Context, c *links.InboundConfig, partition int32) iter.Seq2[export.Row, error] {
	if c.SeedFrom == "" {
		return nil
	}
	return func(yield func(export.Row, error) bool) {
		p, err := l.fetchBackup(ctx, c, partition)
		if err != nil {
			yield(export.Row{}, fmt.Errorf("seed_from: %w", err))
			return
		}
		defer p.Close()
		for row, err := range p.Rows(ctx, rows.Range{Stored: true}) {
			if !yield(export.Row{Key: row.Key, Value: row.Value}, err) {
				return
			}
		}
	}
}

// fetchBackup downloads a partition of the newest backup of the source's table. It takes no pin:
// the folder belongs to another cluster, and a sync can do without the backup.
func (l *Linker) fetchBackup(ctx context.Context, c *links.InboundConfig, partition int32) (*rows.Partition, error) {
	files, err := l.opts.Backups.Open(ctx, c.SeedFrom)
	if err != nil {
		return nil, err
	}
	defer files.Close()
	s, err := store.Open(ctx, blob.Metered(files, blob.Meter{ReadLimit: l.opts.Backups.Limit}))
	if err != nil {
		return nil, err
	}
	s = s.WithKey(l.opts.Backups.Key)
	id, _, err := (&restore.Spec{Source: c.SourceTable}).Choose(ctx, s, "")
	if err != nil {
		return nil, err
	}
	m, err := s.Manifest(ctx, id)
	if err != nil {
		return nil, err
	}
	t := m.Table(c.SourceTable)
	// A backup from before a split has the partition's rows in its parent, and the seed picks them out.
	if t == nil || !stream.SplitsTo(t.PartitionCount, c.SourcePartitions) && !stream.SplitsTo(c.SourcePartitions, t.PartitionCount) {
		return nil, fmt.Errorf("table %s is missing from backup %s, or does not match the source's partition count of %d: create a new backup at the source", c.SourceTable, id, c.SourcePartitions)
	}
	if err := os.MkdirAll(l.opts.Backups.ScratchDir, 0o755); err != nil {
		return nil, err
	}
	return rows.Fetch(ctx, s, &t.Partitions[partition%t.PartitionCount], l.opts.Backups.ScratchDir)
}
