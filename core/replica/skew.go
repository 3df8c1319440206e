package replica

import (
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// AcceptClock accepts received rows, loads and cuts with timestamps up to limit, however far that
// is ahead of the wall clock; 0 = only HostOptions.MaxSkew applies. The limit is per node, because
// the node's clock advances past these timestamps (replica.P1).
func (h *Host) AcceptClock(limit hlc.Timestamp) { h.acceptedClock.Store(uint64(limit)) }

// AdvanceClock makes all later timestamps of this node greater than floor.
func (h *Host) AdvanceClock(floor hlc.Timestamp) { h.clock.Push(floor) }

// maxSkew returns how far a received timestamp may currently be ahead of the wall clock.
func (h *Host) maxSkew() time.Duration {
	return max(h.opts.MaxSkew, hlc.Timestamp(h.acceptedClock.Load()).Time().Sub(h.opts.Wall()))
}
