package salvage

import (
	"bytes"
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Review repeats a past merge for single keys. A hole is wider than the loss: newer tables and the log
// may have any number of its keys, and their deletes leave no trace in the merged replica.
type Review struct {
	merge *Merge
	whole bool // it has all copies of that merge, and all entries
	page  Page // the last one read
}

// OpenReview reads the logs of some copies. all says that the merge had no others.
func OpenReview(ctx context.Context, copies []Copy, all bool) (*Review, error) {
	m, err := Open(ctx, Options{Copies: copies, NoTail: true})
	if err != nil {
		return nil, err
	}
	return &Review{merge: m, whole: all && !m.unknown}, nil
}

// Saved is a row of a backup.
type Saved struct {
	Key     []byte
	Timetag hlc.Timetag
	AsOf    hlc.Timestamp // the backup has no later write of its partition
}

// Version is a state of a key that the copies can read.
type Version struct {
	mutation.Value
	Absent bool
	InHole bool
}

// Superseding returns a state of a saved row's key that is known to be no older, or nil. It reads ahead up
// to the key end, so keys should ascend.
func (r *Review) Superseding(ctx context.Context, s Saved, end []byte) (*Version, error) {
	m := r.merge
	if !r.page.Contains(s.Key) {
		page, err := m.readPage(ctx, Range{bytes.Clone(s.Key), end})
		if err != nil {
			return nil, err
		}
		r.page = page
	}
	v := &Version{InHole: r.page.Holes.Contain(s.Key)}
	row := Row{Deleted: true, Unsure: v.InHole}
	for _, rows := range [][]Row{r.page.Rows, m.overlay.rows} {
		if i, found := slices.BinarySearchFunc(rows, s.Key, func(r Row, key []byte) int { return bytes.Compare(r.Key, key) }); found {
			row = rows[i]
		}
	}
	if !row.Deleted {
		var err error
		if v.Value, err = mutation.ParseValue(row.Value); err != nil {
			return nil, err
		}
	}
	v.Absent = row.Deleted || v.Timetag.Deleted() || m.overlay.swept[swept{string(s.Key), v.Timetag}]
	if row.Deleted && !row.Unsure && r.hasSeen(s) || !row.Deleted && v.Timetag >= s.Timetag {
		return v, nil
	}
	return nil, nil
}

// hasSeen reports whether the copies have had the write of a saved row, so that its absence means a delete.
func (r *Review) hasSeen(s Saved) bool {
	m := r.merge
	if r.whole { // yet a replica that was left out may have had later entries
		return s.Timetag.Timestamp() <= max(m.Applied.HLC, m.Applied.MaxTimetag.Timestamp())
	}
	return s.AsOf != 0 && slices.ContainsFunc(m.copies, func(c *Copy) bool { return s.AsOf <= c.state.Applied.HLC })
}
