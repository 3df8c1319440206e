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

// mayHaveRemoved reports whether the absence of a row may be intended. It may at a side that is no
// standby, whose s is nil.
func (s *standby) mayHaveRemoved(row *export.Row) bool {
	return s == nil || s.rolledBack != 0 && row.Timetag.Cluster() == s.rolledBack
}

// standbyOf returns nil if a side accepts writes, or if its peer has lost history: the peer may then
// have lost deletes whose tombstones are collected.
func standbyOf(side, peers []*export.Header) *standby {
	s := &standby{}
	for _, h := range side {
		for _, peer := range peers {
			last := h.LastSeed(peer)
			if h.ReadOnly == "" || h.Outlived(peer) || last != nil && unsettled(h, peer, last.LostAt) {
				return nil
			}
			for i := range h.Seeds {
				if k := &h.Seeds[i]; k.Yield != 0 && k.Source.Cluster != peer.Cluster && unsettled(h, peer, failedBack(k)) {
					s.rolledBack = h.Cluster
				}
			}
		}
	}
	return s
}

// failedBack dates the failback of a seed with a Yield. A later resync has overwritten that time, and
// goes by the failover, whose number is a Unix time. Too early a date only keeps rows.
func failedBack(k *stream.Seeding) hlc.Timestamp {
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

// unsettled reports whether peer may not have resynced from h since an event there, 0 = none. It
// does not go by the vector, which a seed from a third cluster sets back.
func unsettled(h, peer *export.Header, event hlc.Timestamp) bool {
	return event != 0 && peer.ClosedOf(h).Time().Sub(event.Time()) < settleWithin
}
