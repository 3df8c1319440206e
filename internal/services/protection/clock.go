package protection

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// judgeClock says what it means if an archive has reached a time that is still to come. Timestamps
// never go back, so they stay there after a fast clock has been corrected.
func (f *facts) judgeClock(r *admin.Recoverable, reached time.Time) {
	ahead := reached.Sub(f.now)
	if ahead <= slack {
		return
	}
	said := fmt.Sprintf("a clock was ahead, and writes are stamped %s in the future", ahead.Round(time.Second))
	if slices.ContainsFunc(f.tables, func(t admin.Table) bool { return t.ClockAccepted.After(reached) }) {
		r.Warnings = append(r.Warnings, said+": a restore cannot select a time between the jump and "+stamp(reached))
		return
	}
	said += ", so backups and consistent cuts are refused; correct the clocks first"
	if r.State == admin.RecoverableOK {
		r.State, r.Why = admin.RecoverableClockAhead, said
	} else {
		r.Why += "; and " + said
	}
	r.Fix = f.command("cluster", "accept-clock", reached.UTC().Format(time.RFC3339))
}

// lastBackedUp returns when the newest of a table's backups was made, or zero. One that a fast clock
// has dated in the future counts from its completion, and not at all if that is in the future too.
func (f *facts) lastBackedUp(backups []archive.Backup) time.Time {
	credible := f.now.Add(slack)
	for _, b := range slices.Backward(backups) {
		if !b.ID.Time().After(credible) {
			return b.ID.Time()
		} else if !b.Completed.IsZero() && !b.Completed.After(credible) {
			return b.Completed
		}
	}
	return time.Time{}
}
