package seed

import (
	"context"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/basics/errtext"
	"github.com/pegasuskv/pegasus/internal/rules/fill"
)

// mayUseLoad reports whether to copy the rows by a load, which needs loads to be enabled and no backup to read from.
// The holder must never have had a row (Fillable), so that the rules would put every row of the source. It must be the
// only holder, or each would read the whole source partition. It must also get enough bytes from all its source
// partitions.
func (s *seeder) mayUseLoad() bool {
	size := s.lineage.source.Bytes // 0 if the source is too old to say
	singleHolder := s.opts.Sources%s.opts.Targets == 0
	return s.opts.Loads != nil && s.opts.Backup == nil && singleHolder && s.lineage.holderHeads[0].Fillable &&
		(size == 0 || size*uint64(s.opts.Sources/s.opts.Targets) >= s.opts.LeastLoadBytes)
}

// bringsNothing reports whether the sync can skip its comparison. The source has never had a row (Fillable), and an
// initial sync that merges removes none of the target's rows, unless it is a failback. A writer then need not read its
// table for the first sync from a new standby.
func (s *seeder) bringsNothing() bool {
	return s.lineage.source.Fillable && s.onExistingApplies() && s.opts.Existing == Merge && s.rollbackOrigin == 0
}

// fill brings the rows of all source partitions of the holder by a load, unless the holder refuses that. The syncs of
// the other partitions then only have to finish.
func (s *seeder) fill(ctx context.Context) error {
	syncs, err := s.openAllSources(ctx)
	if err != nil {
		return err
	}
	order := &fill.Order{Link: s.opts.Link, Stream: s.opts.Stream, Prefixes: s.opts.Prefixes}
	var records []stream.Seeding
	var totalBytes uint64
	for _, other := range syncs {
		if other.opts.Sources != s.opts.Sources { // that partition has split, and this one not yet
			return errSplitting
		}
		records, order.Sources = append(records, other.record), append(order.Sources, fill.SourceOf(other.lineage.source, s.opts.Stream))
		totalBytes += other.lineage.source.Bytes
	}
	holder, id := s.holders[0].ID(), fill.LoadID(s.opts.Targets, records)
	summary, err := s.opts.Loads.Stage(ctx, holder, id, order, func(bytes int64) {
		s.progress.Bytes = uint64(bytes)
		s.progress.Total = totalBytes
		s.progress.Partitions = len(syncs)
		s.report()
	})
	if errors.Is(err, load.ErrOther) { // the holder does not admit this load
		head, headErr := export.Head(ctx, s.opts.Target, s.holders[0])
		if headErr == nil && (!head.Fillable || len(head.Seeds) > len(syncs)) {
			return nil // the holder has got a row, or the record of another sync: continue row by row
		}
		// An attempt on a former leader has replaced a sync record, and so the load's id. The next attempt resumes that
		// record.
		err = errtext.Reword(fmt.Sprintf("target partition %d has refused an outdated load: the sync resumes by itself", holder.Index), err)
	}
	if err != nil {
		return err
	}
	snapshots, err := fill.Decode(summary) // the newest snapshot that the load has read of each source partition
	if err != nil || len(snapshots) != len(syncs) {
		return errors.Join(fmt.Errorf("load %s describes %d source partitions, want %d", id, len(snapshots), len(syncs)), err)
	}
	for i, other := range syncs {
		if err := other.coverSnapshot(ctx, &snapshots[i]); err != nil {
			return err
		}
	}
	if err := s.opts.Loads.Ingest(ctx, holder, id); err != nil {
		return err
	}
	s.record.Next = keys.OwnPrefix // the key after all rows, so nothing is left to copy
	return nil
}

// openAllSources begins or resumes the syncs of all source partitions of the holder, and returns them in order.
func (s *seeder) openAllSources(ctx context.Context) (all []*seeder, _ error) {
	for _, p := range (position.Shape{Sources: s.opts.Sources, Targets: s.opts.Targets}).Held(s.holders[0].Partition) {
		other := s
		if opts := s.opts; p != opts.Of.Partition {
			opts.Of.Partition = p
			other = newSeeder(opts)
			if err := other.open(ctx); err != nil {
				return nil, fmt.Errorf("partition %d, which has the same target: %w", p, err)
			}
		}
		all = append(all, other)
	}
	return all, nil
}

// coverSnapshot updates the sync's record for a snapshot that a load has read rows from, after checking that the source
// still has that history (fill.F2).
func (s *seeder) coverSnapshot(ctx context.Context, snapshot *fill.Source) error {
	current, err := export.Head(ctx, s.opts.Source, s.sourcePartition())
	if err != nil {
		return err
	}
	if err := errors.Join(s.checkSameStream(current), snapshot.Check(current, s.opts.Stream)); err != nil {
		return err
	}
	if err := s.widenReplacedTableHoles(ctx, current); err != nil {
		return err
	}
	s.noteNewest(current)
	return s.storeRecord(ctx)
}
