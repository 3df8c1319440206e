package seed

import (
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// standby is a read-only side of a two-way link. Its clients delete nothing, and it keeps the
// tombstones of others until its peer has them (S3). So if it lacks a row of its peer, it is damaged.
type standby struct {
	// rolledBack is its cluster if it has failed back to a third one, else 0. That leaves no
	// tombstones, and the peer may still have the writes.
	rolledBack uint8
}

// mayHaveRemoved reports whether a side may lack a row on purpose. A side that is no standby, for which s is nil,
// always may. A standby may only for its own writes after a failback.
func (s *standby) mayHaveRemoved(row *export.Row) bool {
	return s == nil || s.rolledBack != 0 && row.Timetag.Cluster() == s.rolledBack
}

// standbyOf describes the side with the given headers as a standby of peers. It returns nil if the side accepts writes,
// or if the peer has lost history: the peer may then have lost deletes whose tombstones are collected.
func standbyOf(side, peers []*export.Header) *standby {
	s := &standby{}
	for _, h := range side {
		for _, peer := range peers {
			last := h.LastSeed(peer)
			if h.ReadOnly == "" || h.Outlived(peer) || last != nil && mayNotHaveResynced(h, peer, last.LostAt) {
				return nil
			}
			for i := range h.Seeds {
				if k := &h.Seeds[i]; k.Yield != 0 && k.Source.Cluster != peer.Cluster && mayNotHaveResynced(h, peer, failbackTime(k)) {
					s.rolledBack = h.Cluster
				}
			}
		}
	}
	return s
}

// failbackTime returns when the failback in a sync's record began. If a later resync has overwritten that time, it
// returns the time of the failover, which is its id. Too early a time only keeps rows.
func failbackTime(k *stream.Seeding) hlc.Timestamp {
	if k.Yielded < k.Yield {
		return k.Begun
	}
	return min(k.Begun, hlc.Of(time.Unix(k.Yield, 0)))
}

// resyncingFrom returns the clusters from which a partition is resyncing. An attempt that is older
// than settleWithin counts as abandoned.
func resyncingFrom(h *export.Header) (clusters []uint8) {
	for i := range h.Seeds {
		if k := &h.Seeds[i]; !k.Done && !k.First && h.Concerns(k) && h.HLC.Time().Sub(k.Begun.Time()) < settleWithin {
			clusters = append(clusters, k.Source.Cluster)
		}
	}
	return clusters
}

// settleWithin is how far a peer may follow a stream past a loss or a failback before it resyncs.
const settleWithin = 7 * 24 * time.Hour

// mayNotHaveResynced reports whether peer may not have resynced from partition h since an event there; 0 is no event.
// It does not go by the vector, which a sync from a third cluster sets back.
func mayNotHaveResynced(h, peer *export.Header, event hlc.Timestamp) bool {
	return event != 0 && peer.ClosedOf(h).Time().Sub(event.Time()) < settleWithin
}
