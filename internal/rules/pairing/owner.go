package pairing

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file decides which cluster owns the catalog (P1, P5). s.Site names this cluster, and s.Remote the peer. Each stores
// the last Owner that it knows of, a Term that rises with each new owner, and in Received the other's revision that it has
// applied. A member is a table of the pair, and is Joining until it takes part in the pair's failovers.
//
// A Term of 0 means that a cluster knows of no owner: the pair has not begun, or that cluster has
// lost its catalog. Resigned says that a cluster is the last owner that it knows of, and has given
// the catalog up. recentPeerCatalog returns the peer's catalog if that was read within the last
// seconds, and otherwise nil. compatiblePeerCatalog is also nil if the two clusters have different
// settings for the pair.

// tablesDecidingOwner returns the linked tables whose writer owns the catalog. Tables that are still joining count only if
// there are no others, and joined is then false.
func (s *Site) tablesDecidingOwner() (tables []*Table, joined bool) {
	var joining []*Table
	members := s.membersByID()
	for _, t := range s.sortedTables() {
		switch m := members[t.ID]; {
		case s.pairLink(t) == nil:
		case m != nil && m.LostByWriter && !m.DroppedByOwner && s.pairLink(t).HasFencedPeer():
			// The writer had lost the table, and an operator has failed its link over to keep it.
			tables = append(tables, t)
		case m != nil && !m.inCatalog(): // the owner has dropped the table, or does not know it
		case m == nil || !m.Joining: // a table that is linked before it becomes a member is never joining
			tables = append(tables, t)
		case m.AddedBy == s.Owner && !(m.CreatedAsCopy && m.AddedBy == s.Site):
			// A joining table counts only if its writes began at the owner: the owner has added it,
			// and has not just got it back as a copy, as after a rebuild.
			joining = append(joining, t)
		}
	}
	if len(tables) == 0 {
		return joining, false
	}
	return tables, true
}

func writtenElsewhere(t *Table) bool { return !t.Links.Writer() }

// hasFencedPeer reports whether this cluster has failed over from the other one, and awaits the failback.
func (s *Site) hasFencedPeer() bool {
	for _, t := range s.Tables {
		if k := s.pairLink(t); k != nil && k.HasFencedPeer() {
			return true
		}
	}
	return false
}

// isReplaced reports whether the other cluster is linked with a successor of this one (linkrole.R6).
func (s *Site) isReplaced() bool {
	for _, t := range s.Tables {
		if k := s.pairLink(t); k != nil && k.Replaced {
			return true
		}
	}
	return false
}

// peerOwns reports whether the other cluster, whose catalog is peer, takes itself for the owner. peer may be nil.
func (s *Site) peerOwns(peer *admin.Catalog) bool {
	return peer != nil && peer.Owner == s.Remote && !peer.Resigned
}

// Refusal says why the catalog cannot be changed here, "" if it can.
func (s *Site) Refusal() string {
	switch {
	case s.isReplaced():
		return admin.ReplacedError(s.Remote).Error()
	case !s.hasBegun():
		return fmt.Sprintf("pair %s has not begun, which needs cluster %s: see pegasus site status", s.Name, s.Remote)
	case s.mixedWritersText() != "":
		return s.mixedWritersText()
	case s.Owns():
		return s.ownersRefusal()
	case s.writesAllTables():
		return fmt.Sprintf("the catalog of pair %s is still moving to this cluster: retry in a few seconds, or see pegasus site status", s.Name)
	}
	return fmt.Sprintf("cluster %s owns the catalog of pair %s: make the change there", s.Remote, s.Name)
}

// writesAllTables reports whether this cluster is the only writer of all deciding tables, so that
// the catalog is or will be here. In an active-active pair the peer may write them too.
func (s *Site) writesAllTables() bool {
	tables, _ := s.tablesDecidingOwner()
	return len(tables) > 0 && !slices.ContainsFunc(tables, writtenElsewhere) && !s.ActiveActive
}

// mixedWritersText tells an operator that the deciding tables have different writers, or none. It is "" if this cluster
// writes them all, or is a plain standby.
func (s *Site) mixedWritersText() string {
	tables, _ := s.tablesDecidingOwner()
	elsewhere := filter(tables, writtenElsewhere)
	if len(elsewhere) == 0 || len(elsewhere) == len(tables) && !s.Owns() {
		return ""
	}
	remedy := "switch --to SITE"
	if s.ActiveActive {
		remedy = "switch --to both, or --to SITE"
	}
	if s.hasFencedPeer() && s.recentPeerCatalog() == nil { // a failover has moved only some tables
		remedy = "failover at " + s.Site
	}
	return fmt.Sprintf("the tables of pair %s are moving, or have different writers: cluster %s is not that of table %s. "+
		"If that lasts, run pegasus site %s", s.Name, s.Site, elsewhere[0].Name, remedy)
}

// ownersRefusal says why an owner must accept no change of the catalog now, or returns "".
func (s *Site) ownersRefusal() string {
	if s.peerMayHaveTakenOver() {
		return fmt.Sprintf("cluster %s may have taken over pair %s, because this one lacks a write lease: see pegasus site status", s.Remote, s.Name)
	}
	if s.hasLostRevisions() {
		return lostChangesText(s.Site, s.Remote)
	}
	return ""
}

// hasLostRevisions reports whether the other cluster has received a revision from this one that this one has lost.
func (s *Site) hasLostRevisions() bool {
	return s.LastPeerCatalog != nil && hasLostRevision(&s.CatalogState, s.LastPeerCatalog.Received)
}

// peerMayHaveTakenOver reports whether the other cluster may have become the owner by now: a write lease has lapsed
// here, that cluster has a later term, or it could fail over using the link of a table that was dropped here.
func (s *Site) peerMayHaveTakenOver() bool {
	tables, joined := s.tablesDecidingOwner()
	// A later term at the peer does not count if this cluster's failover has overruled it.
	if slices.ContainsFunc(tables, func(t *Table) bool { return t.LeaseLapsed }) || s.peerIsLaterOwner() && !s.isWriterByFailover() {
		return true
	}
	// The other cluster can fail over by the link of a table that is dropped here, whose lease is gone with it. The valid
	// lease of a remaining table rules that out, and so does a recent answer without a fence.
	hasLease := joined && slices.ContainsFunc(tables, func(t *Table) bool { return s.pairLink(t).NeedsLease() })
	peer := s.recentPeerCatalog()
	peerMayHaveFailedOver := peer == nil || peer.Fences // Fences: it has fenced this cluster off
	// Only a strict fence promises a single owner. Without one, this doubt does not stop changes.
	return s.Strict && !hasLease && s.UnconfirmedDrop != 0 && peerMayHaveFailedOver
}

// isSoleOwner reports whether this cluster owns the catalog, and a strict fence keeps the other one from owning it.
func (s *Site) isSoleOwner() bool {
	tables, joined := s.tablesDecidingOwner()
	peerCouldWrite := func(t *Table) bool { return !s.pairLink(t).NeedsLease() && !s.pairLink(t).HasFencedPeer() }
	return s.Strict && joined && s.Refusal() == "" && !slices.ContainsFunc(tables, peerCouldWrite)
}

// lostChangesText tells an operator what to do about an owner that has lost changes which the other cluster has.
func lostChangesText(owner, other string) string {
	return fmt.Sprintf("cluster %s has lost changes of the catalog that %s has, as after a start on old disks: to keep them, "+
		"run pegasus site failover --force at %[2]s; otherwise run pegasus site unpair --keep-links and pair the sites again", owner, other)
}

// mustResign reports whether this owner must give up the catalog: it has handed the writes of all deciding tables over,
// or the other cluster has become the owner after it.
func (s *Site) mustResign() bool {
	tables, _ := s.tablesDecidingOwner()
	mayStayHere := func(t *Table) bool { // a drain can be undone, and a failover ends here
		return t.Links.Writer() || s.pairLink(t).IsDraining() || s.pairLink(t).HasFencedPeer()
	}
	if len(tables) > 0 && !slices.ContainsFunc(tables, mayStayHere) {
		return true
	}
	return s.peerIsLaterOwner() && !s.isWriterByFailover()
}

// peerIsLaterOwner reports whether both clusters take themselves for the owner, and the other one has the higher term,
// or the same term and the lower id.
func (s *Site) peerIsLaterOwner() bool {
	peer := s.recentPeerCatalog()
	return s.Owner == s.Site && s.peerOwns(peer) && admin.Overrules(peer.Term, s.RemoteID, s.Term, s.ClusterID)
}

// isWriterByFailover reports whether a failover has made this cluster the writer of all tables. If both clusters have
// failed over, the links that both still have decide which failover counts. Without any, the later owner does.
func (s *Site) isWriterByFailover() bool {
	tables, _ := s.tablesDecidingOwner()
	fenced := filter(tables, func(t *Table) bool { return s.pairLink(t).HasFencedPeer() })
	hasFencedLink := func(peerEntry admin.CatalogTable) bool {
		return isLinked(peerEntry) && slices.ContainsFunc(fenced, func(t *Table) bool { return s.pairLink(t).Name == peerEntry.Link })
	}
	if s.peerIsLaterOwner() && !slices.ContainsFunc(s.LastPeerCatalog.Tables, hasFencedLink) {
		return false
	}
	peerWritesNone := !s.ActiveActive || len(fenced) == len(tables) // in an active-active pair, only a fence stops it
	return len(fenced) > 0 && !slices.ContainsFunc(tables, writtenElsewhere) && peerWritesNone
}

// takesOver reports whether this cluster, which is not the owner, becomes it now. It must be the
// writer of all deciding tables, and one of five things must have happened:
//
//  1. The pair begins here.
//  2. This cluster has failed over.
//  3. A switchover has moved the writes here, and the owner has fallen silent.
//  4. The owner has resigned, and this cluster has applied its last catalog.
//  5. Neither cluster is the owner, and the peer has no catalog for this one to follow.
func (s *Site) takesOver() (takes, byFailover bool) {
	tables, joined := s.tablesDecidingOwner()
	peer := s.recentPeerCatalog()
	sameSettings := s.compatiblePeerCatalog() != nil // implies that peer is not nil
	switch {
	case slices.ContainsFunc(tables, writtenElsewhere):
		return false, false
	case !s.hasBegun():
		// (1) The settings name the First owner. If the peer already knows of an owner, this
		// cluster was rebuilt, and its empty catalog must not replace the peer's (P5).
		return s.First == s.Site && sameSettings && peer.Term == 0, false
	case s.isWriterByFailover(): // (2)
		return true, true
	case peer == nil:
		// (3) The owner's last changes may be missing here, so it gets takeoverDelay to answer
		// again. Tables that are still joining are no evidence of a switchover.
		silentFor := s.Now.Sub(s.PeerAskedAt) // since the last request that the peer answered
		return joined && s.writesAllTables() && silentFor > takeoverDelay, false
	case !sameSettings || s.peerOwns(peer): // wait for an operator, or for the owner to resign
		return false, false
	case peer.Owner == s.Site && peer.Term > s.Term:
		// This cluster is on old disks, and has forgotten that it became the owner. The peer has
		// the newer catalog, and is about to hand it back.
		return false, false
	case s.ownersCatalog() != nil: // (4)
		return s.Term == peer.Term && s.Received == peer.Revision && s.Owner == s.Remote, false
	}
	// (5) The writes have come back after this cluster resigned, or disks were rolled back. Without
	// a linked table, nothing shows that the writes are here. If the peer has lost its whole
	// catalog, only a former owner takes over by itself, and a standby waits for an operator.
	peerHasCatalog := peer.Term != 0
	return len(tables) > 0 && (s.Resigned || peerHasCatalog), false
}

// ownersCatalog returns the other cluster's catalog if this cluster follows it, and nil if that cluster is not the
// owner, or has lost revisions.
func (s *Site) ownersCatalog() *admin.Catalog {
	peer := s.compatiblePeerCatalog()
	switch {
	case peer == nil || s.Owns() || peer.Owner != s.Remote || hasLostRevision(&peer.CatalogState, s.Received):
		return nil
	case peer.Resigned && s.Resigned && admin.Overrules(s.Term, s.ClusterID, peer.Term, s.RemoteID):
		// Both have resigned, and this cluster was the later owner, so the peer's catalog is older.
		return nil
	}
	return peer
}

// peerHasForgottenItsTerm reports whether the owner is back on disks from a time before it owned the catalog. It has
// then made no changes of its own, so nothing needs an operator's choice.
func (s *Site) peerHasForgottenItsTerm(peer *admin.Catalog) bool {
	return peer.Term != 0 && peer.Term < s.Term && !s.peerOwns(peer)
}

// ownershipStep returns the step by which this cluster resigns, hands its copy of the catalog back to an owner that has
// lost it, or becomes the owner. It is nil if none is due.
func (s *Site) ownershipStep() *Step {
	if s.Owns() {
		if !s.mustResign() {
			return nil
		}
		return &Step{Name: "give up the catalog", Run: func(_ Cluster, next *State) error { next.Resigned = true; return nil }}
	}
	if peer := s.compatiblePeerCatalog(); peer != nil && s.Owner == s.Remote && (peer.Recovers || s.peerHasForgottenItsTerm(peer)) {
		// The owner has lost the pair (Recovers) or its term. This cluster begins a term and resigns at once, so that the
		// owner gets this copy of its catalog as in a switchover.
		return &Step{Name: "hand the catalog back", Run: func(_ Cluster, next *State) error {
			s.beginTerm(next)
			next.Resigned = true
			return nil
		}}
	}
	takes, byFailover := s.takesOver()
	if !takes {
		return nil
	}
	return &Step{Name: "take over the catalog", Run: func(_ Cluster, next *State) error {
		if !s.hasBegun() { // the first owner's schedules and feeds begin the catalog
			for name, value := range s.localSettings(&s.PairPart) {
				next.putSetting(name, value)
			}
		}
		if s.LastPeerCatalog != nil { // the new term and revision must exceed what the peer has seen
			next.Term, next.Revision = max(next.Term, s.LastPeerCatalog.Term), max(next.Revision, s.LastPeerCatalog.Received)
		}
		s.beginTerm(next)
		next.Resigned = false
		next.TookOverByFailover = byFailover
		next.Unsent = nil
		next.AdoptableTables = nil
		s.relistUnknownTables(next)
		s.enrol(next)
		return nil
	}}
}

// MayHandOver refuses a switchover while the other cluster lacks a table, a drop or a rename. Clients would find
// no writer there, or the wrong table. peer is the last answer.
func (s *State) MayHandOver(peer *admin.Catalog) error {
	// Pending has the changes that the peer has not confirmed. If there are none, a leader that has
	// had no answer yet knows that the peer lacks nothing.
	if !s.Owns() || peer == nil && len(s.Pending) == 0 {
		return nil
	}
	if peer != nil && hasLostRevision(&s.CatalogState, peer.Received) { // this owner may not know of all tables
		return errors.New(lostChangesText(s.Site, s.Remote))
	}
	peerTables := tablesByKey(peer)
	for _, m := range s.Members {
		if peerCopy := peerTables[m.Key].Copy; m.inCatalog() && (peerCopy == nil || peerCopy.Name != m.Name) {
			return fmt.Errorf("cluster %s has no copy of table %s under that name yet: see pegasus site status", s.Remote, m.Name)
		}
	}
	if peer == nil || peer.Received < s.UnconfirmedDrop {
		return fmt.Errorf("cluster %s has yet to confirm the drop of a table: see pegasus site status", s.Remote)
	}
	return nil
}
