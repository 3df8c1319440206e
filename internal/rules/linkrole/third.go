package linkrole

import "github.com/pegasuskv/pegasus/internal/admin"

// This file keeps R4. No cluster forwards another's rows, so the survivors of a lost writer hold different
// parts of its last writes, and its failback rolls rows back without a record in any stream. If the new
// writer N has failed over from the lost cluster L, and S is a standby of both:
//
//	event                                 at  effect
//	N reports its failover                S   the link with L gets a ThirdFailover, and stops; S resyncs from N
//	S reports that it refuses L's rows    N   N resyncs from S, and sets ReconciledFailoverID
//	N reports the failback of L           S   the ThirdFailover ends; S resyncs from L
//	L reports that it is the writer again S   the same
//
// A peer's report has four maps of failover ids, by the id of a third cluster. Fences has the peer's open failovers from
// that cluster, and Lifted those that have had their failback. Reverted has that cluster's failovers for which the peer has
// rolled back. Follows has this cluster's failovers for which the peer has stopped, or 0 if it would stop.
// The report's Partners are the third clusters that the peer is linked with.

// ThirdClusters is what one end stores about the table's other links, at its own cluster and at the peer.
type ThirdClusters struct {
	// PeerFacts is what the peer last reported about its other links, which a failover needs when the peer is lost. It is
	// nil before the first answer, and if the peer's release reports nothing.
	PeerFacts *admin.PeerFacts `json:"peer,omitempty"`
	// ThirdFailover is set while a third cluster has failed over from the peer. It needs cluster version 4.
	ThirdFailover *ThirdFailover `json:"follows,omitempty"`
	// ReconciledFailoverID identifies the newest failover from a third cluster for which this end
	// has requested a resync from the peer, to get the lost cluster's writes that only the peer
	// had. It records only the request, so that there is one for each failover. The resync may
	// still be running, so a failback or switchover also checks the sync records of the partitions.
	ReconciledFailoverID int64 `json:"reconciled,omitempty"`
	// UnlinkedFailovers has the ids of this cluster's failovers whose links were removed without a failback,
	// by the id of the lost cluster. This end keeps reporting them, because the peer may not know of them yet.
	UnlinkedFailovers map[uint8]int64 `json:"abandoned,omitempty"`
	// RelayedFailbacks has the failbacks between two other clusters that this end reports to its
	// peer. The key is the id of the cluster that has rolled back, and the value the failover's id.
	//
	// For example, A, B, C and this cluster are active-active, and C is the peer. Only B fails over
	// from A, and A later rolls its last writes back. This cluster and C have those writes, hear of
	// the failback from B, and remove them by resyncing from A. But until this cluster has done so,
	// C may copy them from here again. So this cluster first finishes its resync from A, and has C
	// resync from here. Nobody can now give C those writes again, but C may still have the ones that
	// it copied. So this cluster adds the entry for A and reports it as Lifted, which makes C remove
	// them by one more resync from A (relayFailback).
	RelayedFailbacks map[uint8]int64 `json:"relayed,omitempty"`
	// HandledPeerFailbackID is the peer's newest failback with a third cluster for which this end has requested a resync.
	// It is kept only for a peer of release 0.3.0 or earlier, whose failbacks show only in its list of links.
	HandledPeerFailbackID int64 `json:"peer_yield,omitempty"`
	// PeerResync is set until the peer has made a resync that it needs, and would not start by itself.
	PeerResync *PeerResync `json:"peer_resync,omitempty"`
	// Unresolved is set while an operator must decide about rows that only the link's target may have.
	Unresolved *Unresolved `json:"unresolved,omitempty"`
}

// ThirdFailover identifies a third cluster's failover from the peer of a link.
type ThirdFailover struct {
	By string `json:"by"` // the cluster that has taken over
	ID int64  `json:"number"`
}

// stopsAtThirdFailover reports whether this cluster would stop applying link k if a third cluster
// failed over from its peer. Only a standby stops, and only if no failover between the link's own
// ends has stopped it already. Storing a ThirdFailover needs cluster version 4.
func (t *Table) stopsAtThirdFailover(k *Link) bool {
	return t.Version4 && !t.Writer() && k.receives() && !k.hasFailedOver()
}

// applyThirdFailovers acts on what the peer of k reports about its failovers from, and failbacks of, the
// other clusters that this one receives from. The reports of a lost peer count only once it is the writer again.
func (t *Table) applyThirdFailovers(k *Link, report *admin.LinkWord) {
	if k.HasFencedPeer() || k.ThirdFailover != nil && !t.peerIsWriterAgain(k, report) {
		return
	}
	if k.ThirdFailover != nil {
		t.resumeFromPeer(t.edit(k.Name, "follow", "no more: cluster "+k.Remote+" has the writes again"))
	}
	for _, third := range t.Links {
		if third.Remote != k.Remote && third.receives() {
			t.applyThirdFailover(k, third, report)
		}
	}
}

// applyThirdFailover acts on the report of N, the peer of k, about L, the peer of link third. It
// stops that link when N reports a failover from L, and resyncs it after the failback.
func (t *Table) applyThirdFailover(k, third *Link, report *admin.LinkWord) {
	thirdID := t.RemoteID(third.Remote)
	open := ThirdFailover{By: k.Remote, ID: report.Fences[thirdID]}
	endedID := report.Lifted[thirdID]
	switch {
	case open.ID != 0:
		// If N has returned to old disks, it reports a failover whose failback is long done. L then
		// says that it has rolled back for that failover, and is the writer again.
		outdated := t.peerIsWriter(third) && t.recentReport(third).Reverted[t.RemoteID(k.Remote)] >= open.ID
		// The failover counts once N is the writer, unless a later one from L is known here.
		if report.Role == admin.RoleWriter && !outdated && t.stopsAtThirdFailover(third) && t.supersedes(open, third.ThirdFailover) {
			t.edit(third.Name, "follow", "cluster "+k.Remote+" has taken over from "+third.Remote).ThirdFailover = &open
			t.resyncFrom(k.Remote, "failover from cluster "+third.Remote)
		}
	case third.ThirdFailover != nil && third.ThirdFailover.By == k.Remote:
		// N no longer reports the failover. That means a failback only if N still has its link with
		// L. Otherwise L has rolled nothing back, and must stay stopped.
		if hasCluster(report.Partners, thirdID) {
			t.resumeFromPeer(t.edit(third.Name, "follow", "no more: cluster "+k.Remote+" applies "+third.Remote+" again"))
		}
	case endedID != 0 && k.PeerFacts != nil && endedID != k.PeerFacts.Lifted[thirdID]:
		// N reports a failback that its last stored report (PeerFacts) lacked. This cluster has not
		// stopped for that failover, and so may have writes that L has rolled back.
		t.resyncFrom(third.Remote, "failback at cluster "+k.Remote)
		t.relayFailback(k, third, endedID)
	}
}

// relayFailback is for a writer that has kept applying a third cluster through its failover and failback. Until the
// writer's own resync has removed the rolled-back rows, its other targets may copy them. So each of those must resync
// from here afterwards, and then from the third cluster. reporter is the link with the cluster that had failed over.
func (t *Table) relayFailback(reporter, rolledBack *Link, failoverID int64) {
	id := t.RemoteID(rolledBack.Remote)
	for _, k := range t.Links {
		isOtherTarget := k.publishes() && k.Remote != reporter.Remote && k.Remote != rolledBack.Remote
		// A cluster that has fenced the third one off itself reports its own failback later.
		if t.Writer() && !rolledBack.HasFencedPeer() && isOtherTarget && k.RelayedFailbacks[id] < failoverID {
			t.requirePeerResync(k, PeerResync{Reason: rollbackReason(rolledBack), Failbacks: map[uint8]int64{id: failoverID}})
		}
	}
}

// rollbackReason tells an operator that the peer of a link has rolled back.
func rollbackReason(k *Link) string {
	return "the failback of cluster " + k.Remote + " has rolled writes back"
}

// peerIsWriterAgain reports whether the lost peer of k has taken the writes back since k.ThirdFailover: by a failback and
// a switchover, or by a later failover. It goes by the peer's own report, because the third cluster may be down.
func (t *Table) peerIsWriterAgain(k *Link, report *admin.LinkWord) bool {
	thirdID := t.RemoteID(k.ThirdFailover.By)
	switchedBack := report.Role == admin.RoleWriter && report.Reverted[thirdID] >= k.ThirdFailover.ID
	return switchedBack || t.supersedes(ThirdFailover{By: k.Remote, ID: report.Fences[thirdID]}, k.ThirdFailover)
}

// supersedes reports whether failover f counts instead of old, which may be nil.
func (t *Table) supersedes(f ThirdFailover, old *ThirdFailover) bool {
	return old == nil || admin.Overrules(f.ID, t.RemoteID(f.By), old.ID, t.RemoteID(old.By))
}

// setUnlinkedFailover stores in all links the id of a failover from a cluster whose own link is removed. 0 deletes the record.
func (t *Table) setUnlinkedFailover(lost string, failoverID int64) {
	lostID := t.RemoteID(lost)
	for _, k := range t.Links {
		if k.UnlinkedFailovers[lostID] == failoverID {
			continue
		}
		all := merged(k.UnlinkedFailovers, map[uint8]int64{lostID: failoverID})
		if failoverID == 0 {
			delete(all, lostID)
		}
		t.put(*k).UnlinkedFailovers = all
	}
}

// reconcile resyncs from the peer of k after a failover from a third cluster, because the peer may have more of the
// lost cluster's writes. It waits until the peer applies nothing more from that cluster.
func (t *Table) reconcile(k *Link, report *admin.LinkWord) {
	newest := t.newestFailoverWithoutLink(k, report)
	for lostID, failoverID := range report.Follows { // the peer has stopped for these
		isOpenHere := func(lost *Link) bool { return lost.HasFencedPeer() && lost.FailoverID == failoverID }
		if failoverID == k.UnlinkedFailovers[lostID] || t.any(isOpenHere) {
			newest = max(newest, failoverID)
		}
	}
	if k.needsReconciling(newest) {
		t.put(*k).ReconciledFailoverID = newest
		t.resyncFrom(k.Remote, "it may have more writes of a lost cluster")
	}
}

// newestFailoverWithoutLink returns the id of the newest failover, by this cluster or the peer of k, from a cluster
// that the other of the two has no link with any more; 0 if there is none. Without a link, that one never
// reports that it has stopped, although it may have rows of the lost cluster.
func (t *Table) newestFailoverWithoutLink(k *Link, report *admin.LinkWord) (newest int64) {
	peerWrites := report.Role == admin.RoleWriter
	for lostID, failoverID := range report.Fences {
		if peerWrites && !t.Writer() && t.linkWith(lostID) == nil {
			newest = max(newest, failoverID)
		}
	}
	for _, lost := range t.Links {
		if lost.HasFencedPeer() && t.Writer() && !peerWrites && !hasCluster(report.Partners, t.RemoteID(lost.Remote)) {
			newest = max(newest, lost.FailoverID)
		}
	}
	return newest
}

// needsReconciling reports whether this end can resync from its peer, and has not requested that
// since a failover from a third cluster.
func (k *Link) needsReconciling(failoverID int64) bool {
	return k.receives() && !k.PeerIsLost() && k.ReconciledFailoverID < failoverID
}

// unreconciledStandbys names the standbys that answer, and from which this writer has yet to request the rows of the
// fenced-off peer of link lost.
func (t *Table) unreconciledStandbys(lost *Link) (clusters []string) {
	for _, k := range t.Links {
		_, receivedFromLost := t.recentReport(k).Follows[t.RemoteID(lost.Remote)]
		if receivedFromLost && lost.HasFencedPeer() && k.needsReconciling(lost.FailoverID) && t.Writer() {
			clusters = append(clusters, k.Remote)
		}
	}
	return clusters
}
