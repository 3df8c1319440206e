package seed

import (
	"context"
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// splitSkipper is what a Target needs to be synced from a table that has split. A *export.Client is one.
type splitSkipper interface {
	SkipSplits(ctx context.Context, q export.SkipSplitsQuery) error
}

var errSplitting = errcode.New(errcode.Splitting, "the source partition is about to split, and is synced afterwards")

// headers reads the headers of the holders and then that of the source. If the source has split, the
// sync covers only the keys that it has now, and the holders learn that the others need a sync too.
func (s *seeder) headers(ctx context.Context) (source *export.Header, heads []*export.Header, err error) {
	if source, heads, err = s.readHeaders(ctx, 0); err != nil {
		return nil, nil, err
	}
	original, count := source.OriginalPartitions, source.Partitions
	// hasSplit says that the source table has split, and that the link's count (Sources) is one
	// that the table has had. original is 0 for a table that has never split.
	hasSplit := stream.SplitsTo(original, s.opts.Sources)
	switch {
	case source.Cluster != s.opts.Of.Cluster || !hasSplit && count != s.opts.Sources:
		return nil, nil, errcode.Errorf(errcode.LinkOutdated, "the source has cluster id %d and partition count %d, but the link says %d and %d: apply the link again",
			source.Cluster, count, s.opts.Of.Cluster, s.opts.Sources)
	case source.Splitting:
		return nil, nil, errSplitting
	case count < s.opts.Sources:
		return nil, nil, errcode.Errorf(errcode.LinkOutdated, "the source's partition count is %d, but the link says %d: apply the link again", count, s.opts.Sources)
	case !hasSplit || count == s.opts.Sources && !holdsAncestor(heads, source):
		return source, heads, nil // the holders have missed no split
	}
	// If the applier has seen a fork, restart the source's stream now: the applier forgets the fork once its holders
	// change.
	if at, ok := source.Stream(s.opts.Stream); ok && s.opts.Forked {
		s.lineage = compareLineage(&s.opts, source, heads)
		if err := s.restartForkedStream(ctx, at.Position); err != nil {
			return nil, nil, err
		}
	}
	if err := s.skipSplits(ctx, stream.SkippedSplits{Source: s.opts.Of, Original: original, From: s.opts.Sources, To: count}); err != nil {
		return nil, nil, err
	}
	s.setSources(count)
	return s.readHeaders(ctx, count)
}

// holdsAncestor reports whether a holder has a sync record from before a split of the source: one with a lower
// partition count, whose keys (Class) include those of the source partition.
func holdsAncestor(heads []*export.Header, source *export.Header) bool {
	return slices.ContainsFunc(heads, func(h *export.Header) bool {
		return slices.ContainsFunc(h.Seeds, func(s stream.Seeding) bool {
			return s.Source.Cluster == source.Cluster && s.Source.Table == source.Table &&
				s.Partitions < source.Partitions && s.Class().Contains(source.Class())
		})
	})
}

// readHeaders reads the holders' headers, and then the source's. Unless count is 0, the source must have that many
// partitions.
func (s *seeder) readHeaders(ctx context.Context, count int32) (*export.Header, []*export.Header, error) {
	heads, err := s.holderHeaders(ctx)
	if err != nil {
		return nil, nil, err
	}
	from := s.sourcePartition()
	from.Count = count
	source, err := export.Head(ctx, s.opts.Source, from)
	return source, heads, err
}

// skipSplits tells the holders that the source has split without their having applied the split records. It goes to all
// holders under the count before the splits: some may now get only rows of a child.
func (s *seeder) skipSplits(ctx context.Context, skip stream.SkippedSplits) error {
	target, ok := s.opts.Target.(splitSkipper)
	if !ok {
		return errors.New("the source table has split, and this target does not support syncing across a split")
	}
	for _, q := range s.holders {
		if err := target.SkipSplits(ctx, export.SkipSplitsQuery{Partition: q, Skip: skip}); err != nil {
			return err
		}
	}
	return nil
}
