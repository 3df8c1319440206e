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

// Options.Keep lists the source clusters of the table's other links. A header's Seeds are a holder's sync records.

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

// mustBeExactCopy reports whether the target is to have no rows but those of its links: its clients do not write, and
// on_existing does not keep its earlier rows.
func (s *seeder) mustBeExactCopy() bool { return s.opts.OneWay && s.opts.Existing != Merge }

// checkReadOnly refuses a sync into an exact copy while a holder still accepts writes: the sync would miss the rows
// that clients add after its start.
func (s *seeder) checkReadOnly() error {
	for _, h := range s.lineage.holderHeads {
		if s.mustBeExactCopy() && s.opts.ReadOnly && h.ReadOnly == "" { // the control plane forbids writes, but h has not heard yet
			return fmt.Errorf("target partition %d has yet to stop accepting client writes: if this persists, check its health", h.Partition)
		}
	}
	return nil
}

// startsOver reports whether a link that was removed and added again needs another initial sync, because a resync would
// keep rows or tombstones that on_existing forbids. With Refuse, those are the target's own writes since the earlier
// link's last sync began. Otherwise they are all rows whose origin is not the source of one of the table's links.
func (s *seeder) startsOver(ctx context.Context) (bool, error) {
	i := slices.IndexFunc(s.lineage.holderHeads, func(h *export.Header) bool {
		k := h.SeedOf(s.opts.Of)
		return k != nil && s.ofEarlierLink(k)
	})
	if !s.mustBeExactCopy() || i < 0 {
		return false, nil
	}
	target, begun := s.lineage.holderHeads[i].Cluster, s.lineage.holderHeads[i].SeedOf(s.opts.Of).Begun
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

// ofEarlierLink reports whether a holder's record is from before the link was last added: its sync id is below that of
// the link's first sync.
func (s *seeder) ofEarlierLink(k *stream.Seeding) bool { return k.Number < s.opts.FirstNumber }

// superseded reports whether a holder's record does not count, because the link was added again and starts over.
func (s *seeder) superseded(k *stream.Seeding) bool { return s.relinked && s.ofEarlierLink(k) }

// wasEmpty reports whether no holder had ever had a row before it was first synced from the
// source's table. A holder shows that by never having had a row (Fillable), or by the record of an
// earlier attempt. The answer is false if the source has replaced its table since, and if records
// cannot store it yet.
func (s *seeder) wasEmpty() bool {
	recordsEmptyStart := func(record stream.Seeding) bool {
		return record.WasEmpty && record.Source.Cluster == s.opts.Of.Cluster && record.Source.Table == s.opts.Of.Table
	}
	hadRows := func(h *export.Header) bool { return !h.Fillable && !slices.ContainsFunc(h.Seeds, recordsEmptyStart) }
	recordsCanStoreIt := s.opts.Loads != nil // both loads and the field WasEmpty need cluster version 5
	return recordsCanStoreIt && !s.lineage.sourceReplaced && !slices.ContainsFunc(s.lineage.holderHeads, hadRows)
}

// writtenHere counts the live rows whose origin is the target's cluster.
func (s *seeder) writtenHere(ctx context.Context, q export.Partition, cluster uint8) (uint64, error) {
	now := keys.ExpiryNow(s.opts.Clock())
	return s.countRows(ctx, q, math.MaxUint64, func(row *export.Row) bool { return row.Timetag.Cluster() == cluster && row.Live(now) })
}

// countRows counts a holder's rows and tombstones that match, up to limit.
func (s *seeder) countRows(ctx context.Context, q export.Partition, limit uint64, match func(*export.Row) bool) (count uint64, _ error) {
	rows, err := s.opts.Target.Rows(ctx, export.RowsQuery{Partition: q, Filter: s.filter(), Numbers: true}) // hashes in place of data
	if err != nil {
		return 0, err
	}
	cursor := export.NewCursor(rows)
	defer cursor.Close()
	for ; count < limit; cursor.Skip() {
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
