package replica

import (
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// AcceptClock has received rows, loads and cuts pass with timestamps up to a limit, however far that
// is ahead of the wall clock; 0 = no further than HostOptions.MaxSkew. The limit is the node's, as
// the clock is that follows them (P1).
func (h *Host) AcceptClock(limit hlc.Timestamp) { h.acceptedClock.Store(uint64(limit)) }

// AdvanceClock makes all later timestamps of this node greater than one.
func (h *Host) AdvanceClock(floor hlc.Timestamp) { h.clock.Push(floor) }

// maxSkew is how far a timestamp from elsewhere may be ahead of the wall clock now.
func (h *Host) maxSkew() time.Duration {
	return max(h.opts.MaxSkew, hlc.Timestamp(h.acceptedClock.Load()).Time().Sub(h.opts.Wall()))
}
