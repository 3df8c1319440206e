package seed

import (
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// standby is a read-only side of a two-way link. Its clients delete nothing, and it keeps the
// tombstones of others until its peer has them (S3). So if it lacks a row of its peer, it is
// damaged, and a sync must copy the row to it instead of concluding that the row was deleted (S4).
type standby struct {
	// rolledBackOrigin is the standby's own cluster id if it has recently failed back to a third
	// cluster, else 0. A rollback leaves no tombstones, and the peer may still have those writes.
	rolledBackOrigin uint8
}

// mayHaveRemoved reports whether a side may lack a row on purpose. A side that is no standby, for which s is nil,
// always may. A standby may only for its own writes after a failback.
func (s *standby) mayHaveRemoved(row *export.Row) bool {
	return s == nil || s.rolledBackOrigin != 0 && row.Timetag.Cluster() == s.rolledBackOrigin
}

// standbyOf describes one side of a sync as a standby, or returns nil if its missing rows may be
// deletes. side has the headers of that side's partitions, and peers those of the other side. A
// header's Seeds are its records of the syncs into that partition.
func standbyOf(side, peers []*export.Header) *standby {
	s := &standby{}
	for _, h := range side {
		for _, peer := range peers {
			if acceptsWrites := h.ReadOnly == ""; acceptsWrites {
				return nil
			}
			// A peer that has lost history may have lost a delete, and have the row again, after
			// the standby has collected the tombstone. That is possible while h has history that
			// the peer lacks (Outlived). It stays possible after h's newest sync from the peer has
			// recorded the loss (LostAt), until the peer has resynced from h in turn.
			lastSync := h.LastSeed(peer)
			if h.Outlived(peer) || lastSync != nil && mayNotHaveResynced(h, peer, lastSync.LostAt) {
				return nil
			}
			// A failback to a third cluster has removed some of the standby's own writes on
			// purpose. The peer has them until it resyncs from h, and must not copy them back.
			for i := range h.Seeds {
				record := &h.Seeds[i]
				failedBackToThird := record.Yield != 0 && record.Source.Cluster != peer.Cluster // Yield is the id of a failback
				if failedBackToThird && mayNotHaveResynced(h, peer, failbackTime(record)) {
					s.rolledBackOrigin = h.Cluster
				}
			}
		}
	}
	return s
}

// failbackTime returns when the failback in a sync's record began. If a later resync has overwritten that time, it
// returns the time of the failover, which is the failback's id (Yield). A time that is too early only keeps rows.
func failbackTime(record *stream.Seeding) hlc.Timestamp {
	if record.Yielded < record.Yield { // that failback had not finished before this sync, so this sync is the failback
		return record.Begun
	}
	return min(record.Begun, hlc.Of(time.Unix(record.Yield, 0)))
}

// resyncingFrom returns the clusters from which a partition has an unfinished resync. It ignores initial syncs (First),
// records of keys that a split has moved away (Concerns), and attempts older than settleWithin, which count as
// abandoned.
func resyncingFrom(h *export.Header) (clusters []uint8) {
	for i := range h.Seeds {
		if record := &h.Seeds[i]; !record.Done && !record.First && h.Concerns(record) && h.HLC.Time().Sub(record.Begun.Time()) < settleWithin {
			clusters = append(clusters, record.Source.Cluster)
		}
	}
	return clusters
}

// settleWithin is how far a peer may follow a stream past a loss or a failback before it resyncs.
const settleWithin = 7 * 24 * time.Hour

// mayNotHaveResynced reports whether peer may not have resynced from partition h since an event: h
// has found that the peer has lost history, or h has failed back. 0 is no event. The resync is
// assumed to be due until peer has applied h's stream for settleWithin past the event. That uses
// the stream's closed timestamp (ClosedOf), and not the peer's vector of origins, which a sync from
// a third cluster sets back.
func mayNotHaveResynced(h, peer *export.Header, event hlc.Timestamp) bool {
	return event != 0 && peer.ClosedOf(h).Time().Sub(event.Time()) < settleWithin
}
