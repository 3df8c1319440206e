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
