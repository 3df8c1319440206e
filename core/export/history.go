package export

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Histories are the exceptions to Vector: the holes of the partition's own log, those of the logs
// that it receives (S6), and the writes that it has left to a seed that will never end.
func (h *Header) Histories() stream.Histories {
	all := stream.Histories{{Cluster: h.Cluster, Partition: h.Partition, Partitions: h.Partitions, Holes: h.Holes}}
	for i := range h.Seeds {
		for _, o := range h.Seeds[i].Histories {
			if o.Cluster == h.Seeds[i].Source.Cluster {
				all = append(all, o)
			}
		}
		s := &h.Seeds[i]
		all = append(all, s.Abandoned...)
		if !s.Done && h.replaced(s) {
			all = append(all, s.Deferred(h.Cluster)...)
		}
	}
	return append(all, h.salvageHoles()...)
}

// salvageHoles cover the writes that a salvage may have lost, whichever cluster has made them.
func (h *Header) salvageHoles() (all stream.Histories) {
	if h.Salvaged == 0 {
		return nil
	}
	clusters := []uint8{h.Cluster}
	for cluster := range h.Vector() {
		clusters = append(clusters, cluster)
	}
	slices.Sort(clusters)
	for _, cluster := range slices.Compact(clusters) {
		all = append(all, stream.History{Cluster: cluster, Partition: h.Partition, Partitions: h.Partitions, Holes: stream.Holes{{Before: h.Salvaged + 1, Merged: true}}})
	}
	return all
}

// Forgot reports whether the partition's log has lost the entry with a timestamp. The caller must
// have seen that entry before it asked for the header.
func (h *Header) Forgot(ts hlc.Timestamp) bool { return ts > h.HLC || h.Holes.Exclude(ts) }

// Continues reports whether the partition still has everything that an earlier header described.
func (h *Header) Continues(earlier *Header) bool {
	return h.Is(earlier.Incarnation) && !h.Forgot(earlier.HLC) && !h.Trail.Forks(earlier.Trail)
}

// IncarnationOf returns Header.Incarnation. Table ids alone repeat in a new cluster, and in a control
// plane that was rolled back.
func IncarnationOf(clusterUUID string, table int32, createdUnix int64) string {
	return fmt.Sprintf("%s/%d/%d", clusterUUID, table, createdUnix)
}

// Is reports whether the table is of an incarnation. The empty one, which was recorded before
// incarnations were, matches any table.
func (h *Header) Is(incarnation string) bool {
	return incarnation == "" || incarnation == h.Incarnation
}

// LastSeed is the newest seed that brought keys of the partition peer from peer's cluster, whichever
// table had them then. It is nil if there is none.
func (h *Header) LastSeed(peer *Header) (last *stream.Seeding) {
	for i := range h.Seeds {
		s := &h.Seeds[i]
		if s.Source.Cluster == peer.Cluster && peer.Concerns(s) && h.Concerns(s) &&
			(last == nil || s.Begun > last.Begun) {
			last = s
		}
	}
	return last
}

// HoldsPredecessor reports whether the partition was last seeded from a table that peer's has replaced.
func (h *Header) HoldsPredecessor(peer *Header) bool {
	if s := h.LastSeed(peer); s != nil {
		return !peer.isSourceOf(s)
	}
	// A successor with the same id and more partitions overwrites the record with its first seed.
	return slices.ContainsFunc(h.Seeds, func(s stream.Seeding) bool {
		return s.Source.Cluster == peer.Cluster && s.Replaced != 0
	})
}

// Received is what the partition holds of another cluster's partition, zero if nothing.
func (h *Header) Received(of stream.PartitionOf) Inbound {
	if i := slices.IndexFunc(h.Inbound, func(in Inbound) bool { return in.Source == of }); i >= 0 {
		return h.Inbound[i]
	}
	return Inbound{}
}

// Outlived reports whether the partition holds history that peer has lost, and has not completed
// a seed from peer since. It does not depend on the order in which the headers were read.
func (h *Header) Outlived(peer *Header) bool {
	if h.HoldsPredecessor(peer) {
		return true
	}
	s := h.LastSeed(peer)
	return s != nil &&
		(s.Lost && !s.Done || peer.Holes.Exclude(s.Closed) || peer.Holes.Exclude(h.Received(s.Source).Closed) ||
			h.forksFrom(peer, s))
}

// forksFrom reports whether what the partition has received since seed s, or is receiving with it, is
// of another history than peer's log (S7).
func (h *Header) forksFrom(peer *Header, s *stream.Seeding) bool {
	return s.Source.Partition == peer.Partition &&
		(h.Received(s.Source).Trail.Forks(peer.Trail) || !s.Done && s.Trail.Forks(peer.Trail))
}

// Overlap returns the time in which peer's log has entries that the partition's closed timestamp
// covers, although they are not in the history that it has received. Peer's clock went back with its
// disks, or the disks held uncommitted entries that the lost history had overwritten. A timetag then
// does not tell which history a row is from, so the result counts as a hole (S6).
func (h *Header) Overlap(peer *Header) (_ stream.History, found bool) {
	s := h.LastSeed(peer)
	if s == nil || !peer.isSourceOf(s) || !h.forksFrom(peer, s) {
		return stream.History{}, false
	}
	in := h.Received(s.Source)
	shared := in.Trail.Shared(peer.Trail)
	hole := stream.Hole{After: peer.Holes.LastBefore(shared + 1), Before: max(h.HLC, in.Closed) + 1, Merged: true}
	lost, branched := in.Trail.Leaves(peer.Trail)
	if branched && peer.Trail.Timelines.At(shared+1).From <= shared { // no hole of peer's is at the fork
		hole.After = max(peer.Holes.TermStart(shared), s.Branched(lost))
	}
	if idle, found := peer.Holes.At(in.Closed); found {
		if !branched {
			return stream.History{}, false
		}
		hole.Before = idle.After + 1
	}
	if in.Closed <= hole.After || hole.Before <= hole.After+1 {
		return stream.History{}, false
	}
	return stream.History{Cluster: peer.Cluster, Partition: peer.Partition, Partitions: peer.Partitions, Holes: stream.Holes{hole}}, true
}

// Witnesses are the partition's seeds that stream.Witnessed may use to judge the rows of another
// cluster's partitions. A seed from a table that has been replaced since says nothing about them.
func (h *Header) Witnesses(peers ...*Header) []stream.Seeding {
	return slices.DeleteFunc(slices.Clone(h.Seeds), func(s stream.Seeding) bool {
		origin := &Header{Cluster: s.Source.Cluster, Partition: s.Source.Partition, Partitions: s.Partitions}
		return h.Salvaged != 0 || slices.ContainsFunc(peers, func(peer *Header) bool {
			if peer.Cluster == origin.Cluster {
				return peer.Incarnation != s.Incarnation
			}
			last := peer.LastSeed(origin)
			return last != nil && last.Incarnation != s.Incarnation
		})
	})
}
