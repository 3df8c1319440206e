package linkrole

import "github.com/pegasuskv/pegasus/internal/admin"

// Unresolved records that the target of a link may have rows that its source lacks, and that no resync removes.
// A read-only copy cannot send the last writes of a lost cluster back, and release 0.3.0 keeps overwrites and
// deletes that were rolled back. The record lasts until every partition of that target has carried out a later
// decision of an operator (link resolve). The target is the peer if There is set, and otherwise this cluster. Link names
// the target's link that needs the decision, once that is known. Unlinked says that the rows are those of a cluster whose
// link was removed here; otherwise a failback has rolled them back.
type Unresolved struct {
	admin.Unresolved
	// Origin is the id of the third cluster that has written those rows; 0 if this cluster has. While the target has a
	// link from the origin, only a decision on that link affects the rows.
	Origin uint8 `json:"origin,omitempty"`
	// OlderOrigin says that the origin's release kept no such record of its own, so its report proves nothing.
	OlderOrigin bool `json:"older_origin,omitempty"`
	// SyncID and CreatedUnix are those of the target's link that needs the decision. Only a resync with a higher id counts.
	SyncID      int64 `json:"seed,omitempty"`
	CreatedUnix int64 `json:"created_unix,omitempty"`
	// Earlier is the next record of the list, which is about the rows of another origin.
	Earlier *Unresolved `json:"earlier,omitempty"`
}

// editAndFilter returns the list that begins with u, without the records for which keep returns false. keep gets a copy of
// each record, which it may change. The result is u itself if nothing has changed.
func (u *Unresolved) editAndFilter(keep func(*Unresolved) bool) *Unresolved {
	if u == nil {
		return nil
	}
	changed := *u
	changed.Earlier = u.Earlier.editAndFilter(keep)
	switch {
	case !keep(&changed):
		return changed.Earlier
	case changed == *u:
		return u
	}
	return &changed
}

// addUnresolved adds a record to the list of a link, in place of any about the same rows.
func (t *Table) addUnresolved(k *Link, what admin.Unresolved, origin uint8) {
	u := &Unresolved{Unresolved: what, Origin: origin, SyncID: k.SyncID}
	u.OlderOrigin = t.linkWith(origin) != nil && t.peerMayBeOlder(t.linkWith(origin))
	u.Earlier = k.Unresolved.editAndFilter(func(old *Unresolved) bool {
		return old.There != u.There || old.Unlinked != u.Unlinked || old.Origin != origin
	})
	t.edit(k.Name, "unresolved", u.Why).Unresolved = u
}

// AwaitsDecision reports whether one of the peer's links has ended a resync that may have carried out a decision
// which this end awaits. ApplyPeerLinks then needs PeerLinks.Resolved for that link.
func (k *Link) AwaitsDecision(peerLink *admin.Link) bool {
	for u := k.Unresolved; u != nil; u = u.Earlier {
		if u.Link == peerLink.Name && u.SyncID != peerLink.Seed && isRunning(peerLink) { // Seed is its sync id
			return true
		}
	}
	return false
}

// endResolved removes those Unresolved records of a link whose target has since carried out a decision.
func (t *Table) endResolved(k *Link, peer PeerLinks) {
	remaining := k.Unresolved.editAndFilter(func(u *Unresolved) bool {
		if u.There {
			return !t.peerHasResolved(k, u, peer)
		}
		resolvedHere := k.SyncID != u.SyncID && k.currentResolution() != "" && !t.isSyncing(k)
		return !resolvedHere
	})
	if remaining != k.Unresolved {
		t.edit(k.Name, "unresolved", "the target's decisions were read").Unresolved = remaining
	}
}

// peerHasResolved reports whether the peer of k has carried out a decision that ends record u. The
// decision is needed on the peer's link from the rows' origin, or else on its end of k. If there is
// none yet, peerHasResolved may store that link and its sync id (Seed) in u, so that only a later
// resync counts.
func (t *Table) peerHasResolved(k *Link, u *Unresolved, peer PeerLinks) bool {
	deciding := peer.find(func(other *admin.Link) bool { return other.RemoteID == u.Origin && other.Inbound != nil })
	if deciding == nil {
		deciding = peer.named(k.Name)
	}
	// The status advises a discard once u.Link is set. During a rollback here, that discard would
	// copy rows that are yet to be rolled back.
	if deciding == nil || u.Link == "" && t.any(t.mayBeRollingBack) {
		return false
	}
	switch {
	case u.Unlinked && deciding.Name != k.Name:
		// The peer still has its link from the removed writer. A decision on that link would not
		// compare the peer with this cluster.
		if !t.peerMayBeOlder(k) {
			return true // the peer keeps a record of its own when it removes that link
		}
	case u.Link == deciding.Name && u.CreatedUnix == deciding.Created.Unix(): // u is about this very link
		resolvedID, known := peer.Resolved[deciding.Name]
		if !known {
			return false
		}
		// Unconfirmed marks a decision to keep the rows. That settles the rows of a removed writer,
		// but writes that were rolled back must be discarded.
		kept := deciding.DecidedFor != nil && deciding.DecidedFor.Incarnation == admin.Unconfirmed
		if resolvedID > u.SyncID && (u.Unlinked || !kept) {
			// The decision on a link with a third cluster may be unreadable here, and its source must then vouch for it.
			return deciding.Name == k.Name || deciding.DecidedFor != nil || t.originAcceptsDecision(u)
		}
	}
	u.Link, u.CreatedUnix = deciding.Name, deciding.Created.Unix()
	u.SyncID = deciding.Seed
	return false
}

// originAcceptsDecision reports whether the origin of the rows says that it awaits no discard any
// more. In a secured cluster, only the origin may read which decision its target has made. A report
// without a Role means that the origin has not answered recently.
func (t *Table) originAcceptsDecision(u *Unresolved) bool {
	origin := t.linkWith(u.Origin)
	return origin != nil && !u.OlderOrigin && t.recentReport(origin).Role != "" && !t.recentReport(origin).AwaitsDiscard
}

// awaitsDiscard reports whether the target of k may have writes that this cluster has made and rolled back.
func (k *Link) awaitsDiscard() bool {
	return k.Unresolved.editAndFilter(func(u *Unresolved) bool { return u.Origin == 0 }) != nil
}

// warnOlderTargetsOfFailback follows the end of the failback of the peer of link rolledBack. This cluster's other targets
// of release 0.3.0 or earlier may keep the writes that were rolled back, so each gets an Unresolved record.
func (t *Table) warnOlderTargetsOfFailback(rolledBack *Link) {
	for _, k := range t.Links {
		if k.Remote != rolledBack.Remote && k.publishes() && t.peerMayBeOlder(k) {
			t.addUnresolved(k, admin.Unresolved{There: true, Why: rollbackReason(rolledBack)}, t.RemoteID(rolledBack.Remote))
		}
	}
}

// warnTargetsOfRollback follows this cluster's own rollback on link failback. Its other targets normally learn of that from the
// new writer, and resync. One that would not gets a PeerResync, and one of an older release an Unresolved record.
func (t *Table) warnTargetsOfRollback(failback *Link) {
	reason := "a failback with cluster " + failback.Remote + " has rolled writes back"
	for _, k := range t.Links {
		switch {
		case k.Remote == failback.Remote || !k.publishes():
		case t.peerMayBeOlder(k):
			t.addUnresolved(k, admin.Unresolved{There: true, Why: reason}, 0)
		case t.peerMayBeOlder(failback) || !t.peerIsLinkedWith(k, failback.Remote):
			// The new writer reports no failbacks, or this target has no link on which to hear
			// them.
			t.requirePeerResync(k, PeerResync{Reason: reason})
		}
	}
}
