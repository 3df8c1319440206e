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

// mayFill reports whether to copy the rows by a load. The holder must never have had a row, so that the rules would put
// every row of the source. It must also be the only holder, or each would read the whole source partition.
func (s *seeder) mayFill() bool {
	size := s.lineage.source.Bytes // 0 if the source is too old to say
	return s.opts.Loads != nil && s.opts.Backup == nil && s.opts.Sources%s.opts.Targets == 0 && s.lineage.heads[0].Fillable &&
		(size == 0 || size*uint64(s.opts.Sources/s.opts.Targets) >= s.opts.LeastLoadBytes)
}

// bringsNothing reports whether the source has never had a row, and the rules remove none of the target's. A writer
// then need not read its table for the first sync from a new standby.
func (s *seeder) bringsNothing() bool {
	return s.lineage.source.Fillable && s.onExistingApplies() && s.opts.Existing == Merge && s.rollbackOrigin == 0
}

// fill brings the rows of all source partitions of the holder by a load, unless the holder refuses that. The syncs of
// the other partitions then only have to finish.
func (s *seeder) fill(ctx context.Context) error {
	all, err := s.openAllSources(ctx)
	if err != nil {
		return err
	}
	order := &fill.Order{Link: s.opts.Link, Stream: s.opts.Stream, Prefixes: s.opts.Prefixes}
	var seeds []stream.Seeding
	var total uint64
	for _, o := range all {
		if o.opts.Sources != s.opts.Sources {
			return errSplitting
		}
		seeds, order.Sources = append(seeds, o.record), append(order.Sources, fill.SourceOf(o.lineage.source, s.opts.Stream))
		total += o.lineage.source.Bytes
	}
	holder, id := s.holders[0].ID(), fill.LoadID(s.opts.Targets, seeds)
	sum, err := s.opts.Loads.Stage(ctx, holder, id, order, func(bytes int64) {
		s.progress.Bytes = uint64(bytes)
		s.progress.Total = total
		s.progress.Partitions = len(all)
		s.report()
	})
	if errors.Is(err, load.ErrOther) {
		now, failed := export.Head(ctx, s.opts.Target, s.holders[0])
		if failed == nil && (!now.Fillable || len(now.Seeds) > len(all)) {
			return nil
		}
		// An attempt on a former leader has replaced a record, and the next one resumes that.
		err = errtext.Reword(fmt.Sprintf("target partition %d has refused an outdated load: the sync resumes by itself", holder.Index), err)
	}
	if err != nil {
		return err
	}
	read, err := fill.Decode(sum)
	if err != nil || len(read) != len(all) {
		return errors.Join(fmt.Errorf("load %s describes %d source partitions, want %d", id, len(read), len(all)), err)
	}
	for i, o := range all {
		if err := o.coverSnapshot(ctx, &read[i]); err != nil {
			return err
		}
	}
	if err := s.opts.Loads.Ingest(ctx, holder, id); err != nil {
		return err
	}
	s.record.Next = keys.OwnPrefix
	return nil
}

// openAllSources begins or resumes the syncs of all source partitions of the holder, and returns them in order.
func (s *seeder) openAllSources(ctx context.Context) (all []*seeder, _ error) {
	for _, p := range (position.Shape{Sources: s.opts.Sources, Targets: s.opts.Targets}).Held(s.holders[0].Partition) {
		o := s
		if opts := s.opts; p != opts.Of.Partition {
			opts.Of.Partition = p
			o = newSeeder(opts)
			if err := o.open(ctx); err != nil {
				return nil, fmt.Errorf("partition %d, which has the same target: %w", p, err)
			}
		}
		all = append(all, o)
	}
	return all, nil
}

// coverSnapshot updates the sync's record for a snapshot that a load has read rows from, after checking that the source
// still has that history (fill.F2).
func (s *seeder) coverSnapshot(ctx context.Context, read *fill.Source) error {
	now, err := export.Head(ctx, s.opts.Source, s.sourcePartition())
	if err != nil {
		return err
	}
	if err := errors.Join(s.checkSameStream(now), read.Check(now, s.opts.Stream)); err != nil {
		return err
	}
	if err := s.coverPredecessors(ctx, now); err != nil {
		return err
	}
	s.noteNewest(now)
	return s.storeRecord(ctx)
}
