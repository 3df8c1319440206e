package diagnosis

import (
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// diagnoseClock finds timestamps in the future before a row is refused for them. A source that has
// them also makes no consistent cuts, which its target sees only as silence.
func diagnoseClock(d *admin.Diagnosis, source, target *End) {
	if d.Stage != "" && d.Behind == nil { // a state says more
		return
	}
	for _, end := range []*End{target, source} {
		if end.ClockRefused {
			ahead := (time.Duration(end.ClockAheadMS) * time.Millisecond).Round(time.Second)
			d.Stage, d.Fix, d.Behind = stageApply, acceptClock, nil
			d.What = fmt.Sprintf("the link's timestamps are %s ahead of the clock of %s, which refuses rows and consistent cuts that carry them", ahead, end.Cluster)
			return
		}
	}
}

// clockText warns of timestamps in the future. An idle link keeps running until a row has one.
func (w Wording) clockText(k admin.Link) string {
	if !k.ClockRefused {
		return ""
	}
	return fmt.Sprintf("TIMESTAMPS ARE %s AHEAD, so new rows may not be duplicated: see pegasus link why %s%s",
		(time.Duration(k.ClockAheadMS) * time.Millisecond).Round(time.Second), k.Name, metaFlag(w.Metas))
}
