package protection

import (
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// lacksWrites explains a gap that has no other known cause.
const lacksWrites = "writes are missing from the log archive: they were not archived, or segments were deleted"

// logRanges collects, in the order of time, what the log of one table can and cannot restore.
type logRanges struct {
	ranges []admin.TimeRange
	gaps   []admin.Gap
	// pending are times without log since the last range. They are gaps only if more log follows:
	// otherwise the archive was merely stopped.
	pending []admin.Gap
}

func (r *logRanges) cover(from, to time.Time) {
	if !to.After(from) {
		return
	}
	r.confirm()
	if n := len(r.ranges); n > 0 && r.ranges[n-1].To.Equal(from) {
		r.ranges[n-1].To = to
	} else {
		r.ranges = append(r.ranges, admin.TimeRange{From: from, To: to})
	}
}

// miss notes a time that cannot be restored. certain says that it is a gap whatever surrounds it.
func (r *logRanges) miss(from, to time.Time, why string, certain bool) {
	if to.After(from) && (certain || len(r.ranges) > 0) {
		if r.pending = append(r.pending, admin.Gap{From: from, To: to, Why: why}); certain {
			r.confirm()
		}
	}
}

// confirm turns pending times into gaps. Adjacent ones become one, with the first specific cause.
func (r *logRanges) confirm() {
	for _, g := range r.pending {
		n := len(r.gaps)
		if n == 0 || !r.gaps[n-1].To.Equal(g.From) {
			r.gaps = append(r.gaps, g)
		} else if r.gaps[n-1].To = g.To; r.gaps[n-1].Why == lacksWrites {
			r.gaps[n-1].Why = g.Why
		}
	}
	r.pending = nil
}

// gapsOf returns a lane's gaps up to now. Like the verdict, it counts the time after a log that ends
// although its archive reports later writes.
func (f *facts) gapsOf(d *folder, lane *admin.Lane, found []admin.Gap) []admin.Gap {
	gaps := append([]admin.Gap{}, found...)
	if n := len(gaps); n > 0 && gaps[n-1].To.After(f.now) {
		gaps[n-1].To = latest(gaps[n-1].From, f.now)
		return gaps
	}
	n, out := d.newest[lane.TableID], f.archiveIn(d, lane.TableID)
	if out != nil && n.backup.name == lane.Source && len(n.damaged) == 0 && d.lacksReported(n, out, f.now) {
		gaps = append(gaps, admin.Gap{From: n.reaches, To: latest(n.reaches, f.now), Why: lacksWrites})
	}
	return gaps
}
