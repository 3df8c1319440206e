package seed

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/stream"
)

// refuseExisting returns ErrExisting if a holder has rows that no link has brought. Once another link of the table
// has begun its sync, rows of any origin may be from there, except those that the target's clients have written.
func (s *seeder) refuseExisting(ctx context.Context) error {
	for _, q := range s.holders {
		rows, err := s.liveRows(ctx, q)
		if err != nil {
			return err
		}
		if rows > 0 && len(s.opts.Keep) > 0 {
			head, err := export.Head(ctx, s.opts.Target, q) // after the count, because a sync stores its record before its rows
			if err == nil && slices.ContainsFunc(head.Seeds, s.ofAnotherLink) {
				rows, err = s.writtenHere(ctx, q, head.Cluster)
			}
			if err != nil {
				return err
			}
		}
		if rows > 0 {
			return fmt.Errorf("%w (partition %s has %d)", ErrExisting, q.ID(), rows)
		}
	}
	return nil
}

// ofAnotherLink reports whether a holder's record is of a sync by another link of the table.
func (s *seeder) ofAnotherLink(k stream.Seeding) bool {
	return slices.Contains(s.opts.Keep, k.Source.Cluster)
}

// liveRows counts a holder's rows of this sync that are neither deleted nor expired.
func (s *seeder) liveRows(ctx context.Context, q export.Partition) (rows uint64, _ error) {
	d, err := s.opts.Target.Digests(ctx, export.DigestsQuery{
		Partition: q, Filter: s.filter(), AtSeconds: keys.ExpiryNow(s.opts.Clock()), RangeRows: math.MaxInt32,
	})
	if err != nil {
		return 0, err
	}
	for i := range d.Ranges {
		rows += d.Ranges[i].Of(0).Rows
	}
	return rows, nil
}

// mustBeExactCopy reports whether the target is to have no rows but those of its links.
func (s *seeder) mustBeExactCopy() bool { return s.opts.OneWay && s.opts.Existing != Merge }

// checkReadOnly refuses a sync into an exact copy while a holder still accepts writes: the sync would miss the rows
// that clients add after its start.
func (s *seeder) checkReadOnly() error {
	for _, h := range s.lineage.heads {
		if s.mustBeExactCopy() && s.opts.ReadOnly && h.ReadOnly == "" {
			return fmt.Errorf("target partition %d has yet to stop accepting client writes: if this persists, check its health", h.Partition)
		}
	}
	return nil
}

// startsOver reports whether a link that was added again needs another initial sync, because a resync would keep rows or
// tombstones that Options.Existing forbids. Refuse allows no removal, so only the target's writes since the last sync count.
func (s *seeder) startsOver(ctx context.Context) (bool, error) {
	i := slices.IndexFunc(s.lineage.heads, func(h *export.Header) bool {
		k := h.SeedOf(s.opts.Of)
		return k != nil && s.ofEarlierLink(k)
	})
	if !s.mustBeExactCopy() || i < 0 {
		return false, nil
	}
	target, begun := s.lineage.heads[i].Cluster, s.lineage.heads[i].SeedOf(s.opts.Of).Begun
	forbidden := func(row *export.Row) bool {
		origin := row.Timetag.Cluster()
		if s.opts.Existing == Refuse {
			return origin == target && row.Timetag.Timestamp() > begun
		}
		return origin != s.opts.Of.Cluster && !slices.Contains(s.opts.Keep, origin)
	}
	for _, q := range s.holders {
		if found, err := s.countRows(ctx, q, 1, forbidden); found > 0 || err != nil {
			return found > 0, err
		}
	}
	return false, nil
}

// ofEarlierLink reports whether a holder's record is from before the link was last added.
func (s *seeder) ofEarlierLink(k *stream.Seeding) bool { return k.Number < s.opts.FirstNumber }

// superseded reports whether a holder's record does not count, because the link was added again and starts over.
func (s *seeder) superseded(k *stream.Seeding) bool { return s.relinked && s.ofEarlierLink(k) }

// wasEmpty reports whether no holder had ever had a row before it was first synced from the source's table.
func (s *seeder) wasEmpty() bool {
	began := func(k stream.Seeding) bool {
		return k.WasEmpty && k.Source.Cluster == s.opts.Of.Cluster && k.Source.Table == s.opts.Of.Table
	}
	hadRows := func(h *export.Header) bool { return !h.Fillable && !slices.ContainsFunc(h.Seeds, began) }
	atVersion5 := s.opts.Loads != nil
	return atVersion5 && !s.lineage.replaced && !slices.ContainsFunc(s.lineage.heads, hadRows)
}

// writtenHere counts the live rows whose origin is the target's cluster.
func (s *seeder) writtenHere(ctx context.Context, q export.Partition, cluster uint8) (uint64, error) {
	now := keys.ExpiryNow(s.opts.Clock())
	return s.countRows(ctx, q, math.MaxUint64, func(row *export.Row) bool { return row.Timetag.Cluster() == cluster && row.Live(now) })
}

// countRows counts a holder's rows and tombstones that match, up to most.
func (s *seeder) countRows(ctx context.Context, q export.Partition, most uint64, match func(*export.Row) bool) (count uint64, _ error) {
	rows, err := s.opts.Target.Rows(ctx, export.RowsQuery{Partition: q, Filter: s.filter(), Numbers: true})
	if err != nil {
		return 0, err
	}
	cursor := export.NewCursor(rows)
	defer cursor.Close()
	for ; count < most; cursor.Skip() {
		row, err := cursor.Peek()
		if row == nil || err != nil {
			return count, err
		}
		if match(row) {
			count++
		}
	}
	return count, nil
}
