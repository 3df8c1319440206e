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
	source uint8 // the id of its cluster
	// removable returns the timestamp up to which the source has seen all writes of an origin.
	removable func(origin uint8) hlc.Timestamp
	// overruled returns the timestamp up to which the target's rows of an origin lose whatever their timetags.
	overruled func(origin uint8) hlc.Timestamp
	// salvaged is the exception to overruled: the target's writes that the source had received, and may have lost to damage.
	salvaged stream.Origin
	// deleted returns the timestamp up to which the target has seen all writes of an origin.
	deleted func(origin uint8) hlc.Timestamp
	// histories are the exceptions to removable and deleted (S6).
	histories stream.Histories
	// sourceSeeds and targetSeeds may show that a side has seen a row all the same, see stream.Former.
	sourceSeeds, targetSeeds []stream.Seeding
	// sourceStandby and targetStandby are nil unless that side is a standby.
	sourceStandby, targetStandby *standby
	// refilled is the target if it only follows a source that accepts writes, else nil.
	refilled *standby
	// pending are the origins whose rolled-back writes the source may be about to remove.
	pending []uint8
}

// hasSeen reports whether a side has had a row: its finished syncs show that, or it has all writes of the row's origin
// up to bound, and the row is in no hole. A bound of 0 covers nothing, not even rows without an origin, whose timetag
// is 0.
func (r *rules) hasSeen(row *export.Row, bound hlc.Timestamp, seeds []stream.Seeding) bool {
	if stream.Witnessed(seeds, row.Key, row.Timetag) {
		return true
	}
	return bound != 0 && row.Timetag.Timestamp() <= bound && !r.histories.Miss(row.Key, row.Timetag)
}

// sourceRemoved reports whether the source lacks a row of the target because it has deleted the row or rolled it back.
func (r *rules) sourceRemoved(row *export.Row, seeds []stream.Seeding) bool {
	return r.sourceStandby.mayHaveRemoved(row) && r.hasSeen(row, r.removable(row.Timetag.Cluster()), seeds)
}

// isOverruled reports whether a row of the target loses whatever its timetag.
func (r *rules) isOverruled(row *export.Row) bool {
	origin, at := row.Timetag.Cluster(), row.Timetag.Timestamp()
	if r.salvaged.Closed != 0 && origin == r.salvaged.Cluster && at <= r.salvaged.Closed {
		return false
	}
	return r.overruled(origin) != 0 && at <= r.overruled(origin)
}

// needsRepair reports whether the target partition would drop a plain put of src, so that the row must be stored by a
// repair. A partition drops the rows that a finished sync from a third cluster covers, although that cluster may have
// lacked them, or the partition may have lost them since.
func (r *rules) needsRepair(src, dst *export.Row, targetSeeds []stream.Seeding) bool {
	// A tombstone of an absent row is not worth it: the partition has collected it.
	if r.refilled.mayHaveRemoved(src) || dst == nil && src.Timetag.Deleted() {
		return false
	}
	dropped, restored := false, hlc.Timestamp(0)
	for i := range targetSeeds {
		if s := &targetSeeds[i]; s.Done && s.Source.Cluster != r.source && s.Covers(src.Key, src.Timetag) {
			if origin := src.Timetag.Cluster(); s.Source.Cluster == origin && slices.Contains(r.pending, origin) {
				return false // the target has already synced from the origin itself
			}
			dropped, restored = true, max(restored, s.Restored)
		}
	}
	return dropped && src.Timetag.Timestamp() > restored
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
		if dst.Timetag.Deleted() || !r.isOverruled(dst) && !r.sourceRemoved(dst, r.sourceSeeds) {
			return leave, nil
		}
		return remove, nil
	case dst == nil:
		if r.targetStandby.mayHaveRemoved(src) && r.hasSeen(src, r.deleted(src.Timetag.Cluster()), r.targetSeeds) {
			return leave, nil
		}
		return put, nil
	case src.Timetag > dst.Timetag:
		return put, nil
	case src.Timetag == dst.Timetag:
		// The same mutation: if they differ all the same, one of them is damaged. A standby's does not win.
		hash, err := digest.NewHasher(digest.Options{}).AddRow(src.Key, src.Value)
		if err != nil || r.sourceStandby != nil || bytes.Equal(hash[:], dst.Data) {
			return leave, err
		}
		return replace, nil
	case r.isOverruled(dst):
		return replace, nil
	case dst.Timetag.Cluster() == r.source && r.sourceRemoved(dst, nil):
		return replace, nil // the source made this write and has an older row, so its failback has rolled the write back
	}
	return leave, nil
}

// repairOf stores src if the target still has dst, which may be nil.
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
