package linkrole

import "github.com/pegasuskv/pegasus/internal/admin"

// This file keeps R4. No cluster forwards another's rows, so the survivors of a lost writer hold different
// parts of its last writes, and its failback rolls rows back without a record in any stream.

// wouldFollow reports whether a third cluster's failover would stop a link.
func (t *Table) wouldFollow(k *Link) bool {
	return t.Version4 && !t.Writer() && k.Inbound != nil && !k.failedOver()
}

// follow acts on the failovers and failbacks of the cluster of k.
func (t *Table) follow(k *Link, w PeerState) {
	if k.HasFencedPeer() || k.ThirdFailover != nil && !t.writesAgain(k, w.Link) {
		return // it is a former writer
	}
	if k.ThirdFailover != nil {
		t.unfence(t.edit(k.Name, "follow", "no more: cluster "+k.Remote+" has the writes again"))
	}
	for _, o := range t.Links {
		id := t.RemoteID(o.Remote)
		failover, lifted := ThirdFailover{By: k.Remote, ID: w.Link.Fences[id]}, w.Link.Lifted[id]
		switch {
		case o.Remote == k.Remote || o.Inbound == nil:
		case failover.ID != 0:
			forgotten := t.peerWrites(o) && t.peer(o).Reverted[t.RemoteID(k.Remote)] >= failover.ID // old disks name it again
			if w.Link.Role == admin.RoleWriter && !forgotten && t.wouldFollow(o) && t.supersedes(failover, o.ThirdFailover) {
				t.edit(o.Name, "follow", "cluster "+k.Remote+" has taken over from "+o.Remote).ThirdFailover = &failover
				t.resyncFrom(k.Remote, "failover from cluster "+o.Remote)
			}
		case o.ThirdFailover != nil && o.ThirdFailover.By == k.Remote:
			if names(w.Link.Partners, id) { // else it has lost the link, and no failback will roll the lost cluster back
				t.unfence(t.edit(o.Name, "follow", "no more: cluster "+k.Remote+" applies "+o.Remote+" again"))
			}
		case lifted != 0 && k.PeerFacts != nil && lifted != k.PeerFacts.Lifted[id]:
			t.resyncFrom(o.Remote, "failback at cluster "+k.Remote)
			t.relayFailback(k, o, lifted)
		}
	}
}

// relayFailback is for a writer that has kept applying the cluster of returned. Until its own resync has ended,
// a fourth cluster may copy rolled-back rows from it, and so must resync from that cluster again.
func (t *Table) relayFailback(successor, returned *Link, number int64) {
	id := t.RemoteID(returned.Remote)
	for _, k := range t.Links {
		if t.Writer() && !returned.HasFencedPeer() && k.Stream != nil && k.Remote != successor.Remote && k.Remote != returned.Remote && k.RelayedFailbacks[id] < number {
			t.resyncPeer(k, PeerResync{Reason: rollbackOf(returned), Failbacks: map[uint8]int64{id: number}})
		}
	}
}

func rollbackOf(returned *Link) string {
	return "the failback of cluster " + returned.Remote + " has rolled writes back"
}

// writesAgain reports whether the lost cluster of k has taken the writes back, by a failback and a switchover
// or by a later failover. Its successor may not be there to say so.
func (t *Table) writesAgain(k *Link, w *admin.LinkWord) bool {
	by := t.RemoteID(k.ThirdFailover.By)
	return w.Role == admin.RoleWriter && w.Reverted[by] >= k.ThirdFailover.ID || t.supersedes(ThirdFailover{By: k.Remote, ID: w.Fences[by]}, k.ThirdFailover)
}

func (t *Table) supersedes(f ThirdFailover, old *ThirdFailover) bool {
	return old == nil || admin.Overrules(f.ID, t.RemoteID(f.By), old.ID, t.RemoteID(old.By))
}

func (t *Table) resyncFrom(remote, why string) {
	if k := t.from(remote); k != nil && !k.PeerIsLost() {
		t.edit(k.Name, "seed", why).SyncID = t.NextSyncID()
	}
}

// abandon keeps the number of a failover from a cluster in the remaining links, or with 0 forgets it.
func (t *Table) abandon(remote string, number int64) {
	id := t.RemoteID(remote)
	for _, k := range t.Links {
		if k.UnlinkedFailovers[id] == number {
			continue
		}
		all := union(k.UnlinkedFailovers, map[uint8]int64{id: number})
		if number == 0 {
			delete(all, id)
		}
		t.put(*k).UnlinkedFailovers = all
	}
}

// reconcile fetches the rows of a lost cluster from the standby of k, once that has stopped applying it.
func (t *Table) reconcile(k *Link, w *admin.LinkWord) {
	newest := t.unfollowed(k, w)
	for id, number := range w.Follows {
		if number == k.UnlinkedFailovers[id] || t.any(func(lost *Link) bool { return lost.HasFencedPeer() && lost.FailoverID == number }) {
			newest = max(newest, number)
		}
	}
	if unreconciled(k, newest) {
		t.put(*k).ReconciledFailoverID = newest
		t.resyncFrom(k.Remote, "it may have more writes of a lost cluster")
	}
}

// unfollowed returns the newest failover of this cluster or that of k, from a cluster whose link the other
// of the two has removed. That one follows no failover, and still has rows of the lost cluster.
func (t *Table) unfollowed(k *Link, w *admin.LinkWord) (newest int64) {
	for id, number := range w.Fences {
		if w.Role == admin.RoleWriter && !t.Writer() && t.with(id) == nil {
			newest = max(newest, number)
		}
	}
	for _, lost := range t.Links {
		if lost.HasFencedPeer() && t.Writer() && w.Role != admin.RoleWriter && !names(w.Partners, t.RemoteID(lost.Remote)) {
			newest = max(newest, lost.FailoverID)
		}
	}
	return newest
}

func unreconciled(k *Link, failover int64) bool {
	return k.Inbound != nil && !k.PeerIsLost() && k.ReconciledFailoverID < failover
}

// unreconciled names the standbys that answer, and may have rows of a lost cluster that were not requested yet.
func (t *Table) unreconciled(lost *Link) (names []string) {
	for _, k := range t.Links {
		if _, follows := t.peer(k).Follows[t.RemoteID(lost.Remote)]; follows && lost.HasFencedPeer() && unreconciled(k, lost.FailoverID) && t.Writer() {
			names = append(names, k.Remote)
		}
	}
	return names
}
