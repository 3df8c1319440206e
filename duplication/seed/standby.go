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

// standbyOf describes the side with the given headers as a standby of peers. It returns nil if the side accepts writes.
// It also does if a peer has lost history that the side has (Outlived), or lost some recently (LostAt): the peer may
// then have lost deletes whose tombstones are collected.
func standbyOf(side, peers []*export.Header) *standby {
	s := &standby{}
	for _, h := range side {
		for _, peer := range peers {
			lastSync := h.LastSeed(peer)
			if h.ReadOnly == "" || h.Outlived(peer) || lastSync != nil && mayNotHaveResynced(h, peer, lastSync.LostAt) {
				return nil
			}
			for i := range h.Seeds {
				record := &h.Seeds[i]
				failedBackToThird := record.Yield != 0 && record.Source.Cluster != peer.Cluster // Yield is the id of a failback
				if failedBackToThird && mayNotHaveResynced(h, peer, failbackTime(record)) {
					s.rolledBack = h.Cluster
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

// mayNotHaveResynced reports whether peer may not have resynced from partition h since a loss or failback there; 0 is
// no event. That is assumed until peer has applied h's stream for settleWithin past the event. It uses the stream's
// closed timestamp, and not the peer's vector of origins, which a sync from a third cluster sets back.
func mayNotHaveResynced(h, peer *export.Header, event hlc.Timestamp) bool {
	return event != 0 && peer.ClosedOf(h).Time().Sub(event.Time()) < settleWithin
}
