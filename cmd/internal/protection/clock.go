package protection

import (
	"fmt"
	"slices"
	"time"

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
