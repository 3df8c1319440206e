package applier

import (
	"time"

	"github.com/pegasuskv/pegasus/core/stream"
)

// aheadBy is how far the source's timestamps may be in the future and still tell the lag.
const aheadBy = 2 * time.Second

// arrivals measures the lag by this node's clock alone: since when the target has not had all that
// was in the topic. It does not see what the source has yet to publish.
type arrivals struct {
	end      stream.Position // of the topic, when it was read at seen
	seen     time.Time
	complete time.Time // the newest such time whose end is stored
}

// lag returns the age of what the target lacks; the caller holds mu. Timestamps in the future would
// make it zero for as long as they stay there, whatever the backlog.
func (a *Applier) lag(s *Status, now time.Time) time.Duration {
	r := &a.arrivals
	stored := func() bool { return a.bytes == 0 || s.Position.Compare(r.end) >= 0 }
	if r.complete.IsZero() {
		r.complete, r.seen = s.Began, s.Began
	}
	if stored() {
		r.complete = r.seen
		if !s.Unread && !a.full() {
			r.end, r.seen = a.read.at, a.heard
		}
	}
	if stored() {
		r.complete = r.seen
	}
	if lag := now.Sub(s.Reached.Time()); lag >= -aheadBy {
		return max(0, lag)
	}
	return now.Sub(r.complete)
}
