package server

import (
	"context"
	"fmt"
	"iter"
	"os"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// seedScratch is the folder of the data directory that seeds fetch backups to.
const seedScratch = "seeds"

// backupOf is seed.Options.Backup for a partition of a link's source, nil where the link names no backups.
func (l *linker) backupOf(ctx context.Context, c *links.InboundConfig, partition int32) iter.Seq2[export.Row, error] {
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

// fetchBackup brings a partition of the newest backup of the source's table here. It takes no pin: the folder is another cluster's, and a seed can do without it.
func (l *linker) fetchBackup(ctx context.Context, c *links.InboundConfig, partition int32) (*rows.Partition, error) {
	files, err := l.s.openSet(ctx, c.SeedFrom)
	if err != nil {
		return nil, err
	}
	defer files.Close()
	s, err := store.Open(ctx, blob.Metered(files, blob.Meter{ReadLimit: l.fetching}))
	if err != nil {
		return nil, err
	}
	s = s.WithKey(l.s.backupKey)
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
		return nil, fmt.Errorf("table %s of backup %s does not have the source's %d partitions: create a new backup there", c.SourceTable, id, c.SourcePartitions)
	}
	if err := os.MkdirAll(l.s.path(seedScratch), 0o755); err != nil {
		return nil, err
	}
	return rows.Fetch(ctx, s, &t.Partitions[partition%t.PartitionCount], l.s.path(seedScratch))
}
