package seed

import (
	"bytes"
	"slices"

	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// rules decide for each key whether the source's row or the target's stays (S4).
type rules struct {
	sourceCluster uint8
	// sourceSeenUpTo returns the timestamp up to which the source has seen all writes of an origin.
	sourceSeenUpTo func(origin uint8) hlc.Timestamp
	// overruledUpTo returns the timestamp up to which the target's rows of an origin lose whatever their timetags.
	overruledUpTo func(origin uint8) hlc.Timestamp
	// salvaged is the exception to overruledUpTo: the target's writes that the source had received, and may have lost
	// to damage.
	salvaged stream.Origin
	// targetSeenUpTo returns the timestamp up to which the target has seen all writes of an origin.
	targetSeenUpTo func(origin uint8) hlc.Timestamp
	// holes are the exceptions to sourceSeenUpTo and targetSeenUpTo (S6). Miss reports whether a row is in one of them.
	holes stream.Histories
	// sourceRecords and targetRecords are sync records, which may prove that a side had received a row that is now in a
	// hole.
	sourceRecords, targetRecords []stream.Seeding
	// sourceStandby and targetStandby are nil unless that side is a standby.
	sourceStandby, targetStandby *standby
	// standbyToRefill is the target if it is a standby whose missing rows the writer must restore, else nil.
	standbyToRefill *standby
	// sourceResyncsFrom are the clusters that the source is resyncing from. It may be about to remove their rolled-back
	// writes.
	sourceResyncsFrom []uint8
}

// hasSeen reports whether a side has had a row: its sync records prove that (stream.Witnessed), or it has all writes of
// the row's origin up to bound, and the row is in no hole. A bound of 0 covers nothing, not even rows without an
// origin, whose timetag is 0.
func (r *rules) hasSeen(row *export.Row, bound hlc.Timestamp, records []stream.Seeding) bool {
	if stream.Witnessed(records, row.Key, row.Timetag) {
		return true
	}
	return bound != 0 && row.Timetag.Timestamp() <= bound && !r.holes.Miss(row.Key, row.Timetag)
}

// sourceRemoved reports whether the source lacks a row of the target because it has deleted the row or rolled it back:
// it has had the row, and is no standby, which deletes nothing. records may prove that it has had the row.
func (r *rules) sourceRemoved(row *export.Row, records []stream.Seeding) bool {
	return r.sourceStandby.mayHaveRemoved(row) && r.hasSeen(row, r.sourceSeenUpTo(row.Timetag.Cluster()), records)
}

// isOverruled reports whether a row of the target loses whatever its timetag.
func (r *rules) isOverruled(row *export.Row) bool {
	origin, at := row.Timetag.Cluster(), row.Timetag.Timestamp()
	if r.salvaged.Closed != 0 && origin == r.salvaged.Cluster && at <= r.salvaged.Closed {
		return false
	}
	return r.overruledUpTo(origin) != 0 && at <= r.overruledUpTo(origin)
}

// needsRepair reports whether the target partition would drop a plain put of src, so that the row must be stored by a
// repair. A partition drops the rows that a finished sync from a third cluster covers (S4), although that cluster may
// have lacked them, or the partition may have lost them since. Only a standby is repaired, because other targets may
// have deleted the row. Rows from before a restore of the third cluster's table stay dropped.
func (r *rules) needsRepair(src, dst *export.Row, targetRecords []stream.Seeding) bool {
	// A tombstone of an absent row needs no repair: the partition has collected it.
	// mayHaveRemoved is also true if the target is no standby, because standbyToRefill is then nil.
	if r.standbyToRefill.mayHaveRemoved(src) || dst == nil && src.Timetag.Deleted() {
		return false
	}
	dropped, restoredAt := false, hlc.Timestamp(0)
	for i := range targetRecords {
		if record := &targetRecords[i]; record.Done && record.Source.Cluster != r.sourceCluster && record.Covers(src.Key, src.Timetag) {
			if origin := src.Timetag.Cluster(); record.Source.Cluster == origin && slices.Contains(r.sourceResyncsFrom, origin) {
				// The origin itself lacked the row, perhaps after a rollback. The source is
				// resyncing from the origin too, and may be about to remove the row.
				return false
			}
			dropped, restoredAt = true, max(restoredAt, record.Restored)
		}
	}
	return dropped && src.Timetag.Timestamp() > restoredAt
}

type action int

const (
	leave   action = iota
	put            // the source's row; the larger timetag still decides
	remove         // the target's row, while it has the timetag that was seen
	replace        // the target's row by the source's, while it is the one that was seen
)

// decide returns what to do with a key, given the source's row and the target's. One of the two may be nil. dst has the
// row's hash in place of its data.
func (r *rules) decide(src, dst *export.Row) (action, error) {
	switch {
	case src == nil:
		// A tombstone is left to tombstone collection (S3).
		if dst.Timetag.Deleted() || !r.isOverruled(dst) && !r.sourceRemoved(dst, r.sourceRecords) {
			return leave, nil
		}
		return remove, nil
	case dst == nil:
		if r.targetStandby.mayHaveRemoved(src) && r.hasSeen(src, r.targetSeenUpTo(src.Timetag.Cluster()), r.targetRecords) {
			return leave, nil // the target has had the row, and deleted it
		}
		return put, nil
	case src.Timetag > dst.Timetag:
		return put, nil
	case src.Timetag == dst.Timetag:
		// The same write. If the hashes differ, one copy is damaged, and the source's wins unless the source is a
		// standby.
		hash, err := digest.NewHasher(digest.Options{}).AddRow(src.Key, src.Value)
		if err != nil || r.sourceStandby != nil || bytes.Equal(hash[:], dst.Data) {
			return leave, err
		}
		return replace, nil
	case r.isOverruled(dst): // from here on, the target's row is the newer one
		return replace, nil
	case dst.Timetag.Cluster() == r.sourceCluster && r.sourceRemoved(dst, nil):
		return replace, nil // the source made this write and has an older row, so its failback has rolled the write back
	}
	return leave, nil
}

// repairOf returns the repair that stores src if the target still has dst, whose Data is its hash. A nil dst expects no
// row.
func repairOf(src, dst *export.Row) export.Repair {
	r := export.Repair{Key: src.Key, Put: &export.Stored{ExpireTS: src.ExpireTS, Timetag: src.Timetag, Data: src.Data}}
	if dst != nil {
		r.Was = digest.Sum(dst.Data).String()
	}
	return r
}

// putOf is the mutation that stores a row with its timetag.
func putOf(row *export.Row) mutation.Mutation {
	if row.Timetag.Deleted() {
		return mutation.Mutation{Op: mutation.OpDelete, Key: row.Key, Timetag: row.Timetag}
	}
	return mutation.Mutation{Op: mutation.OpPut, Key: row.Key, ExpireTS: row.ExpireTS, Timetag: row.Timetag, Value: row.Data}
}
