package protection

import (
	"errors"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// lacksWrites explains a gap that has no other known cause.
const lacksWrites = "writes are missing from the log archive: they were not archived, or segments were deleted"

// addRanges gives a lane its ranges, and its gaps up to now. Like the verdict, it counts the time after
// a log that ends although its archive reports later writes.
func (f *facts) addRanges(d *folder, lane *admin.Lane, ranges []archive.Range, plan *archive.Plan) {
	lane.Ranges, lane.Gaps = []admin.TimeRange{}, []admin.Gap{}
	for _, r := range ranges {
		from, to := r.From.Time().UTC(), r.To.Time().UTC()
		if r.Why == nil {
			lane.Ranges = append(lane.Ranges, admin.TimeRange{From: from, To: to})
			continue
		}
		if r.To == archive.Newest {
			to = latest(from, f.now)
		}
		lane.Gaps = append(lane.Gaps, admin.Gap{From: from, To: to, Why: whyOf(r)})
	}
	if n := len(ranges); n > 0 && ranges[n-1].To == archive.Newest || plan.Base == nil || plan.Base.Name != lane.Source {
		return
	}
	if r := f.recoverableIn(d, lane.TableID); r.State == admin.RecoverableNeedsBackup {
		lane.Gaps = append(lane.Gaps, admin.Gap{From: r.Until, To: latest(r.Until, f.now), Why: lacksWrites})
	}
}

func whyOf(r archive.Range) string {
	if r.Unexplained() {
		return lacksWrites
	} else if gap, is := errors.AsType[*archive.GapError](r.Why); is {
		return gap.Cause.Error()
	}
	return r.Why.Error()
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
