package pairing

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file keeps P1 and P5.

// decidingTables returns the linked tables whose writer owns the catalog. Tables that are still joining count only if
// there are no others, and joined is then false.
func (s *Site) decidingTables() (tables []*Table, joined bool) {
	var joining []*Table
	members := s.membersByID()
	for _, t := range s.sortedTables() {
		switch m := members[t.ID]; {
		case s.pairLink(t) == nil:
		case m != nil && m.Orphaned && !m.Dropping && s.pairLink(t).HasFencedPeer():
			tables = append(tables, t)
		case m != nil && !m.inCatalog():
		case m == nil || !m.Joining:
			tables = append(tables, t)
		case m.Home == s.Owner && !(m.Copied && m.Home == s.Site): // else it has never been written at the owner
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
	case s.Term == 0:
		return fmt.Sprintf("pair %s has not begun, which needs cluster %s: see pegasus site status", s.Name, s.Remote)
	case s.mixedWriters() != "":
		return s.mixedWriters()
	case s.Owns():
		return s.ownersRefusal()
	case s.writesAllTables():
		return fmt.Sprintf("the catalog of pair %s is still moving to this cluster: retry in a few seconds, or see pegasus site status", s.Name)
	}
	return fmt.Sprintf("cluster %s owns the catalog of pair %s: make the change there", s.Remote, s.Name)
}

// writesAllTables reports whether this cluster is the only writer of all deciding tables, so that the catalog is or
// will be here.
func (s *Site) writesAllTables() bool {
	tables, _ := s.decidingTables()
	return len(tables) > 0 && !slices.ContainsFunc(tables, writtenElsewhere) && !s.ActiveActive
}

// mixedWriters tells an operator that the deciding tables have different writers, or none. It is "" if this cluster
// writes them all, or is a plain standby.
func (s *Site) mixedWriters() string {
	tables, _ := s.decidingTables()
	elsewhere := filter(tables, writtenElsewhere)
	if len(elsewhere) == 0 || len(elsewhere) == len(tables) && !s.Owns() {
		return ""
	}
	remedy := "switch --to SITE"
	if s.ActiveActive {
		remedy = "switch --to both, or --to SITE"
	}
	if s.hasFencedPeer() && s.recentPeer() == nil {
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
		return lostChanges(s.Site, s.Remote)
	}
	return ""
}

// hasLostRevisions reports whether the other cluster has received a revision from this one that this one has lost.
func (s *Site) hasLostRevisions() bool {
	return s.Peer != nil && hasLostRevision(&s.CatalogState, s.Peer.Received)
}

// peerMayHaveTakenOver reports whether the other cluster may have become the owner by now: a write lease has lapsed
// here, that cluster has a later term, or it could fail over by a table that was dropped here.
func (s *Site) peerMayHaveTakenOver() bool {
	tables, joined := s.decidingTables()
	if slices.ContainsFunc(tables, func(t *Table) bool { return t.Lapsed }) || s.peerIsLaterOwner() && !s.hasFailedOver() {
		return true
	}
	// The other cluster can fail over by the link of a table that is dropped here, whose lease is gone with it.
	peer, leased := s.recentPeer(), joined && slices.ContainsFunc(tables, func(t *Table) bool { return s.pairLink(t).NeedsLease() })
	return s.Strict && !leased && s.LastDrop != 0 && (peer == nil || peer.Fences)
}

// isSoleOwner reports whether this cluster owns the catalog, and a strict fence keeps the other one from owning it.
func (s *Site) isSoleOwner() bool {
	tables, joined := s.decidingTables()
	return s.Strict && joined && s.Refusal() == "" &&
		!slices.ContainsFunc(tables, func(t *Table) bool { return !s.pairLink(t).NeedsLease() && !s.pairLink(t).HasFencedPeer() })
}

// lostChanges tells an operator what to do about an owner that has lost changes which the other cluster has.
func lostChanges(owner, other string) string {
	return fmt.Sprintf("cluster %s has lost changes of the catalog that %s has, as after a start on old disks: to keep them, "+
		"run pegasus site failover --force at %[2]s; otherwise run pegasus site unpair --keep-links and pair the sites again", owner, other)
}

// mustResign reports whether this owner must give up the catalog: it has handed the writes of all deciding tables over,
// or the other cluster has become the owner after it.
func (s *Site) mustResign() bool {
	tables, _ := s.decidingTables()
	if len(tables) > 0 && !slices.ContainsFunc(tables, func(t *Table) bool {
		return t.Links.Writer() || s.pairLink(t).IsDraining() || s.pairLink(t).HasFencedPeer()
	}) {
		return true
	}
	return s.peerIsLaterOwner() && !s.hasFailedOver()
}

// peerIsLaterOwner reports whether both clusters take themselves for the owner, and the other one's term counts.
func (s *Site) peerIsLaterOwner() bool {
	peer := s.recentPeer()
	return s.Owner == s.Site && s.peerOwns(peer) && admin.Overrules(peer.Term, s.RemoteID, s.Term, s.ClusterID)
}

// hasFailedOver reports whether a failover has made this cluster the writer of all tables. If both clusters have
// failed over, the links that both still have decide which failover counts. Without any, the later owner does.
func (s *Site) hasFailedOver() bool {
	tables, _ := s.decidingTables()
	fenced := filter(tables, func(t *Table) bool { return s.pairLink(t).HasFencedPeer() })
	if s.peerIsLaterOwner() && !slices.ContainsFunc(s.Peer.Tables, func(there admin.CatalogTable) bool {
		return there.Copy != nil && there.Copy.Route != nil && slices.ContainsFunc(fenced, func(t *Table) bool { return s.pairLink(t).Name == there.Link })
	}) {
		return false
	}
	return len(fenced) > 0 && !slices.ContainsFunc(tables, writtenElsewhere) && (!s.ActiveActive || len(fenced) == len(tables))
}

// takesOver reports whether this cluster, which is not the owner, becomes it now. That needs the writes of all deciding
// tables, and then the start of the pair, a failover, a silent owner, or the last catalog of an owner that has
// resigned. alone is set for a failover.
func (s *Site) takesOver() (takes, alone bool) {
	tables, joined := s.decidingTables()
	peer := s.agreeingPeer()
	switch {
	case slices.ContainsFunc(tables, writtenElsewhere):
		return false, false
	case s.Term == 0:
		return s.First == s.Site && peer != nil && peer.Term == 0, false
	case s.hasFailedOver():
		return true, true
	case s.recentPeer() == nil:
		return joined && s.writesAllTables() && s.Now.Sub(s.Asked) > takeoverDelay, false
	case peer == nil || s.peerOwns(peer):
		return false, false
	case peer.Owner == s.Site && peer.Term > s.Term: // that cluster is about to hand the catalog back
		return false, false
	case s.ownersCatalog() != nil:
		return s.Term == peer.Term && s.Received == peer.Revision && s.Owner == s.Remote, false
	}
	return len(tables) > 0 && (s.Resigned || peer.Term != 0), false // the writes have come back, or disks were rolled back
}

// ownersCatalog returns the other cluster's catalog if this cluster follows it, and nil if that cluster is not the
// owner, or has lost revisions.
func (s *Site) ownersCatalog() *admin.Catalog {
	peer := s.agreeingPeer()
	switch {
	case peer == nil || s.Owns() || peer.Owner != s.Remote || hasLostRevision(&peer.CatalogState, s.Received):
		return nil
	case peer.Resigned && s.Resigned && admin.Overrules(s.Term, s.ClusterID, peer.Term, s.RemoteID):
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
	if peer := s.agreeingPeer(); peer != nil && s.Owner == s.Remote && (peer.Recovers || s.peerHasForgottenItsTerm(peer)) {
		// The owner gets this copy of its catalog as in a switchover.
		return &Step{Name: "hand the catalog back", Run: func(_ Cluster, next *State) error {
			s.beginTerm(next)
			next.Resigned = true
			return nil
		}}
	}
	takes, alone := s.takesOver()
	if !takes {
		return nil
	}
	return &Step{Name: "take over the catalog", Run: func(_ Cluster, next *State) error {
		if s.Term == 0 {
			for name, value := range s.localSettings(&s.PairPart) {
				next.putSetting(name, value)
			}
		}
		if s.Peer != nil {
			next.Term, next.Revision = max(next.Term, s.Peer.Term), max(next.Revision, s.Peer.Received)
		}
		s.beginTerm(next)
		next.Resigned = false
		next.Alone = alone
		next.Unsent = nil
		next.Adopt = nil
		s.relistStrays(next)
		s.enrol(next)
		return nil
	}}
}

// MayHandOver refuses a switchover while the other cluster lacks a table, a drop or a rename. Clients would find
// no writer there, or the wrong table. peer is the last answer.
func (s *State) MayHandOver(peer *admin.Catalog) error {
	if !s.Owns() || peer == nil && len(s.Pending) == 0 {
		return nil
	}
	if peer != nil && hasLostRevision(&s.CatalogState, peer.Received) { // it may not know of all tables
		return errors.New(lostChanges(s.Site, s.Remote))
	}
	peerTables := tablesByKey(peer)
	for _, m := range s.Members {
		if there := peerTables[m.Key].Copy; m.inCatalog() && (there == nil || there.Name != m.Name) {
			return fmt.Errorf("cluster %s has no copy of table %s under that name yet: see pegasus site status", s.Remote, m.Name)
		}
	}
	if peer == nil || peer.Received < s.LastDrop {
		return fmt.Errorf("cluster %s has yet to confirm the drop of a table: see pegasus site status", s.Remote)
	}
	return nil
}
