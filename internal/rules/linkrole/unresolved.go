package linkrole

import (
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Unresolved says that the target of a link may have rows that its source lacks, and that no resync removes.
// A read-only copy cannot send the last writes of a lost cluster back, and release 0.3.0 keeps overwrites and
// deletes that were rolled back. It lasts until every partition of that target has carried out a later decision.
type Unresolved struct {
	admin.Unresolved
	// Origin is the id of a third cluster that has written those rows. While the target has a link from
	// that cluster, only a decision on that link affects them.
	Origin uint8 `json:"origin,omitempty"`
	// OlderOrigin says that the origin's release kept no record of its own, so its word does not count.
	OlderOrigin bool `json:"older_origin,omitempty"`
	// Seed and CreatedUnix are those of the target's link Link. Only a resync with a higher number counts.
	SyncID      int64 `json:"seed,omitempty"`
	CreatedUnix int64 `json:"created_unix,omitempty"`
	// Earlier is about the rows of another origin.
	Earlier *Unresolved `json:"earlier,omitempty"`
}

// revise returns the records as update leaves them, without those for which it returns false. It
// returns u if nothing has changed.
func (u *Unresolved) revise(update func(*Unresolved) bool) *Unresolved {
	if u == nil {
		return nil
	}
	next := *u
	switch next.Earlier = u.Earlier.revise(update); {
	case !update(&next):
		return next.Earlier
	case next == *u:
		return u
	}
	return &next
}

func (t *Table) unresolve(k *Link, what admin.Unresolved, origin uint8) {
	u := &Unresolved{Unresolved: what, Origin: origin, SyncID: k.SyncID}
	u.OlderOrigin = t.with(origin) != nil && t.older(t.with(origin))
	u.Earlier = k.Unresolved.revise(func(old *Unresolved) bool {
		return old.There != u.There || old.Unlinked != u.Unlinked || old.Origin != origin
	})
	t.edit(k.Name, "unresolved", u.Why).Unresolved = u
}

// AwaitsDecision reports whether Table.ReadPeer needs Listing.Resolved of one of the other cluster's links.
func (k *Link) AwaitsDecision(far *admin.Link) bool {
	for u := k.Unresolved; u != nil; u = u.Earlier {
		if u.Link == far.Name && u.SyncID != far.Seed && runs(far) {
			return true
		}
	}
	return false
}

// readDecisions ends the records whose target has carried out a decision.
func (t *Table) readDecisions(k *Link, far PeerLinks) {
	left := k.Unresolved.revise(func(u *Unresolved) bool {
		if u.There {
			return !t.decidedThere(k, u, far)
		}
		return k.SyncID == u.SyncID || k.resolution() == "" || t.syncing(k)
	})
	if left != k.Unresolved {
		t.edit(k.Name, "unresolved", "the target's decisions were read").Unresolved = left
	}
}

// decidedThere also updates u with the link that needs the decision.
func (t *Table) decidedThere(k *Link, u *Unresolved, far PeerLinks) bool {
	there := far.named(k.Name)
	if i := slices.IndexFunc(far.Links, func(f *admin.Link) bool { return f.RemoteID == u.Origin && f.Inbound != nil }); i >= 0 {
		there = far.Links[i]
	}
	if there == nil || u.Link == "" && t.any(t.rollsBack) { // a discard would copy the rows that are yet to be rolled back
		return false
	}
	if u.Unlinked && there.Name != k.Name { // a decision there would not compare the target with this cluster
		if !t.older(k) {
			return true // it reports the removal of that link itself
		}
	} else if u.Link == there.Name && u.CreatedUnix == there.Created.Unix() {
		kept := there.DecidedFor != nil && there.DecidedFor.Incarnation == admin.Unconfirmed // only a discard rolls writes back
		if resolved, known := far.Resolved[there.Name]; !known || resolved > u.SyncID && (u.Unlinked || !kept) {
			return known && (there.Name == k.Name || there.DecidedFor != nil || t.originAgrees(u))
		}
	}
	u.Link, u.CreatedUnix, u.SyncID = there.Name, there.Created.Unix(), there.Seed
	return false
}

// originAgrees reports whether the origin has accepted a decision on its link. With security, no other
// cluster may read which decision that was.
func (t *Table) originAgrees(u *Unresolved) bool {
	origin := t.with(u.Origin)
	return origin != nil && !u.OlderOrigin && t.peer(origin).Role != "" && !t.peer(origin).AwaitsDiscard
}

// awaitsDiscard reports whether the target of k may have writes that this cluster has rolled back.
func (k *Link) awaitsDiscard() bool {
	return k.Unresolved.revise(func(u *Unresolved) bool { return u.Origin == 0 }) != nil
}

// failedBack is for the older targets of a cluster that has ended the failback of the cluster of returned.
func (t *Table) failedBack(returned *Link) {
	for _, k := range t.Links {
		if k.Remote != returned.Remote && k.Stream != nil && t.older(k) {
			t.unresolve(k, admin.Unresolved{There: true, Why: rollbackOf(returned)}, t.RemoteID(returned.Remote))
		}
	}
}

// rolledBack is for the targets that will not hear of this cluster's rollback from the cluster of successor.
func (t *Table) rolledBack(successor *Link) {
	why := "a failback with cluster " + successor.Remote + " has rolled writes back"
	for _, k := range t.Links {
		switch {
		case k.Remote == successor.Remote || k.Stream == nil:
		case t.older(k):
			t.unresolve(k, admin.Unresolved{There: true, Why: why}, 0)
		case t.older(successor) || !names(k.PeerFacts.Partners, t.RemoteID(successor.Remote)):
			t.resyncPeer(k, PeerResync{Reason: why})
		}
	}
}
