package linkrole

import (
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file keeps R4. No cluster forwards another's rows, so the survivors of a lost writer hold different
// parts of its last writes, and its failback rolls rows back without a record in any stream.

// wouldFollow reports whether a third cluster's failover would stop a link.
func (t *Table) wouldFollow(k *Link) bool {
	return t.Version4 && !t.Writer() && k.Inbound != nil && !k.failedOver()
}

// follow acts on the failovers and failbacks of the cluster of k.
func (t *Table) follow(k *Link, w Word) {
	if k.Fences() || k.Follows != nil && !t.writesAgain(k, w.Link) {
		return // it is a former writer
	}
	if k.Follows != nil {
		t.unfence(t.edit(k.Name, "follow", "no more: cluster "+k.Remote+" has the writes again"))
	}
	for _, o := range t.Links {
		id := t.RemoteID(o.Remote)
		failover, lifted := Failover{By: k.Remote, Number: w.Link.Fences[id]}, w.Link.Lifted[id]
		switch {
		case o.Remote == k.Remote || o.Inbound == nil:
		case failover.Number != 0:
			forgotten := t.peerWrites(o) && t.peer(o).Reverted[t.RemoteID(k.Remote)] >= failover.Number // old disks name it again
			if w.Link.Role == admin.RoleWriter && !forgotten && t.wouldFollow(o) && t.supersedes(failover, o.Follows) {
				t.edit(o.Name, "follow", "cluster "+k.Remote+" has taken over from "+o.Remote).Follows = &failover
				t.resyncFrom(k.Remote, "failover from cluster "+o.Remote)
			}
		case o.Follows != nil && o.Follows.By == k.Remote:
			if names(w.Link.Partners, id) { // else it has lost the link, and no failback will roll the lost cluster back
				t.unfence(t.edit(o.Name, "follow", "no more: cluster "+k.Remote+" applies "+o.Remote+" again"))
			}
		case lifted != 0 && k.Peer != nil && lifted != k.Peer.Lifted[id]:
			t.resyncFrom(o.Remote, "failback at cluster "+k.Remote)
		}
	}
}

// writesAgain reports whether the lost cluster of k has taken the writes back, by a failback and a switchover
// or by a later failover. Its successor may not be there to say so.
func (t *Table) writesAgain(k *Link, w *admin.LinkWord) bool {
	by := t.RemoteID(k.Follows.By)
	return w.Role == admin.RoleWriter && w.Reverted[by] >= k.Follows.Number || t.supersedes(Failover{By: k.Remote, Number: w.Fences[by]}, k.Follows)
}

func (t *Table) supersedes(f Failover, old *Failover) bool {
	return old == nil || admin.Overrules(f.Number, t.RemoteID(f.By), old.Number, t.RemoteID(old.By))
}

func (t *Table) resyncFrom(remote, why string) {
	if k := t.from(remote); k != nil && !k.RemoteLost() {
		t.edit(k.Name, "seed", why).Seed = t.Number()
	}
}

// abandon keeps the number of a failover from a cluster in the remaining links, or with 0 forgets it.
func (t *Table) abandon(remote string, number int64) {
	id := t.RemoteID(remote)
	for _, k := range t.Links {
		if k.Abandoned[id] == number {
			continue
		}
		all := map[uint8]int64{}
		maps.Copy(all, k.Abandoned)
		if all[id] = number; number == 0 {
			delete(all, id)
		}
		t.put(*k).Abandoned = all
	}
}

// reconcile fetches the rows of a lost cluster from the standby of k, once that has stopped applying it.
func (t *Table) reconcile(k *Link, w *admin.LinkWord) {
	newest := t.unfollowed(k, w)
	for id, number := range w.Follows {
		if number == k.Abandoned[id] || t.any(func(lost *Link) bool { return lost.Fences() && lost.GivenUps == number }) {
			newest = max(newest, number)
		}
	}
	if unreconciled(k, newest) {
		t.put(*k).Reconciled = newest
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
		if lost.Fences() && t.Writer() && w.Role != admin.RoleWriter && !names(w.Partners, t.RemoteID(lost.Remote)) {
			newest = max(newest, lost.GivenUps)
		}
	}
	return newest
}

// appliesWriter reports whether k brings the rows of a cluster that may accept writes, and no failover has stopped it.
func (t *Table) appliesWriter(k *Link) bool {
	if k.Inbound == nil || k.RemoteLost() {
		return false
	}
	s := t.Session(k.Name) // only its last answer tells an active-active peer from a standby
	return !k.Holds() || s.heard.Link == nil || s.heard.Link.Role == admin.RoleWriter
}

// mayLack reports whether the cluster of k may have writes of that of o which this one has not fetched.
func (t *Table) mayLack(k, o *Link) bool {
	return t.appliesWriter(o) || o.Fences() && unreconciled(k, o.GivenUps)
}

// dropping reports whether nodes may still apply a removed link, of which they report nothing.
func (t *Table) dropping(s *Session) bool {
	return t.Now.Before(s.dropped.Add(hearsay)) || t.Outdated != nil && t.Outdated()
}

// drop fetches the last writes of the cluster of a removed link from the others that are linked with it.
func (t *Table) drop(removed *Link) {
	if !t.appliesWriter(removed) && !removed.RemoteLost() || t.from(removed.Remote) != nil {
		return
	}
	writer := admin.ClusterRef{Name: removed.Remote, ID: t.RemoteID(removed.Remote)}
	for _, k := range t.Links {
		t.Session(k.Name).dropped = t.Now
		switch {
		case k.Remote == writer.Name:
			continue
		case t.older(k):
			t.resyncPeer(k, PeerResync{Why: "the link with cluster " + writer.Name + " was removed", Removed: []admin.ClusterRef{writer}})
		case k.Inbound == nil || !t.mayLack(k, removed) || !names(k.Peer.Partners, writer.ID):
			continue
		case !names(k.Dropped, writer.ID):
			t.put(*k).Dropped = append(slices.Clone(k.Dropped), writer)
		}
		t.resyncFrom(k.Remote, "cluster "+k.Remote+" may have more writes of "+writer.Name)
	}
}

// hearDrops fetches a writer's rows from the cluster of k when that removes its link, and again once its
// nodes have stopped applying it.
func (t *Table) hearDrops(k *Link, w *admin.LinkWord) {
	if k.Inbound == nil || k.Peer == nil {
		return
	}
	gone := func(c admin.ClusterRef) bool { return !names(w.Partners, c.ID) }
	dropped, fetch := slices.Clone(k.Dropped), false
	for _, c := range k.Peer.Partners {
		switch {
		case !gone(c):
		case names(dropped, c.ID):
			fetch = true
		case t.any(func(o *Link) bool { return t.RemoteID(o.Remote) == c.ID && t.mayLack(k, o) }):
			dropped, fetch = append(dropped, c), true
		}
	}
	if !w.Dropping && slices.ContainsFunc(dropped, gone) {
		dropped, fetch = slices.DeleteFunc(dropped, gone), true
	}
	if fetch {
		t.edit(k.Name, "hear", "cluster "+k.Remote+" has removed its link to a writer").Dropped = dropped
		t.resyncFrom(k.Remote, "it may have more writes of a removed cluster")
	}
}

func unreconciled(k *Link, failover int64) bool {
	return k.Inbound != nil && !k.RemoteLost() && k.Reconciled < failover
}

// unreconciled names the standbys that answer, and may have rows of a lost cluster that were not requested yet.
func (t *Table) unreconciled(lost *Link) (names []string) {
	for _, k := range t.Links {
		if _, follows := t.peer(k).Follows[t.RemoteID(lost.Remote)]; follows && lost.Fences() && unreconciled(k, lost.GivenUps) && t.Writer() {
			names = append(names, k.Remote)
		}
	}
	return names
}
