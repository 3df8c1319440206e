package replica

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// A request of a link can arrive long after its sender has stopped. The surviving clusters compare their
// copies only once, so no row of a lost or unlinked cluster may follow the descriptor that stops its link.

// errLinkStopped wraps ErrBusy, because a sender may hear first that the link has resumed.
var errLinkStopped = fmt.Errorf("the link from that cluster is stopped at this partition: %w", ErrBusy)

// followed returns metaapi.Inbound.Follows by source cluster, or nil if no link follows a failover.
func followed(t *metaapi.Table) (all map[uint8]int64) {
	for _, in := range t.Inbound {
		if in.Follows != 0 {
			if all == nil {
				all = map[uint8]int64{}
			}
			all[in.Cluster] = in.Follows
		}
	}
	return all
}

// describe takes in the newest table descriptor in the log. The caller holds mu.
func (p *proposer) describe(t *metaapi.Table) {
	p.readOnly, p.hasFeed = t.ReadOnly != "", hasFeed(t)
	stopped := make(map[uint8]bool, len(t.Inbound))
	for cluster := range p.stopped {
		stopped[cluster] = true
	}
	for _, in := range t.Inbound {
		stopped[in.Cluster] = in.Follows != 0
	}
	for cluster, is := range stopped {
		if is && !p.stopped[cluster] {
			p.epoch++ // a request may have passed the check already
		}
	}
	p.stopped = stopped
}
