package pairing

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file keeps P1 and P5.

// deciding returns the linked tables whose writer owns the catalog. Joining ones count only if there are no
// others, and joined is then false.
func (s *Site) deciding() (tables []*Table, joined bool) {
	var joining []*Table
	members := s.byID()
	for _, t := range s.sortedTables() {
		switch m := members[t.ID]; {
		case s.link(t) == nil:
		case m != nil && m.Orphaned && !m.Dropping && s.link(t).HasFencedPeer():
			tables = append(tables, t)
		case m != nil && !m.listed():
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

// fences reports whether this cluster has failed over from the other one, and awaits the failback.
func (s *Site) fences() bool {
	for _, t := range s.Tables {
		if k := s.link(t); k != nil && k.HasFencedPeer() {
			return true
		}
	}
	return false
}

// replaced reports whether the other cluster is linked with a successor of this one (linkrole.R6).
func (s *Site) replaced() bool {
	for _, t := range s.Tables {
		if k := s.link(t); k != nil && k.Replaced {
			return true
		}
	}
	return false
}

// ownedThere reports whether the other cluster takes itself for the owner. p may be nil.
func (s *Site) ownedThere(p *admin.Catalog) bool {
	return p != nil && p.Owner == s.Remote && !p.Resigned
}

// Refusal says why the catalog cannot be changed here, "" if it can.
func (s *Site) Refusal() string {
	switch {
	case s.replaced():
		return admin.ReplacedError(s.Remote).Error()
	case s.Term == 0:
		return fmt.Sprintf("pair %s has not begun, which needs cluster %s: see pegasus site status", s.Name, s.Remote)
	case s.divided() != "":
		return s.divided()
	case s.Owns():
		return s.ownersRefusal()
	case s.awaitsCatalog():
		return fmt.Sprintf("the catalog of pair %s is still moving to this cluster: retry in a few seconds, or see pegasus site status", s.Name)
	}
	return fmt.Sprintf("cluster %s owns the catalog of pair %s: make the change there", s.Remote, s.Name)
}

// awaitsCatalog reports whether this cluster is the only writer of all tables.
func (s *Site) awaitsCatalog() bool {
	tables, _ := s.deciding()
	return len(tables) > 0 && !slices.ContainsFunc(tables, writtenElsewhere) && !s.ActiveActive
}

// divided describes tables that have different writers, or none. It is "" at a plain standby.
func (s *Site) divided() string {
	tables, _ := s.deciding()
	elsewhere := filter(tables, writtenElsewhere)
	if len(elsewhere) == 0 || len(elsewhere) == len(tables) && !s.Owns() {
		return ""
	}
	remedy := "switch --to SITE"
	if s.ActiveActive {
		remedy = "switch --to both, or --to SITE"
	}
	if s.fences() && s.heard() == nil {
		remedy = "failover at " + s.Site
	}
	return fmt.Sprintf("the tables of pair %s are moving, or have different writers: cluster %s is not that of table %s. "+
		"If that lasts, run pegasus site %s", s.Name, s.Site, elsewhere[0].Name, remedy)
}

func (s *Site) ownersRefusal() string {
	if s.mayBeReplaced() {
		return fmt.Sprintf("cluster %s may have taken over pair %s, because this one lacks a write lease: see pegasus site status", s.Remote, s.Name)
	}
	if s.rolledBack() {
		return lostChanges(s.Site, s.Remote)
	}
	return ""
}

// rolledBack reports whether the other cluster has a revision of this one that this one has lost.
func (s *Site) rolledBack() bool { return s.Peer != nil && lacks(&s.CatalogState, s.Peer.Received) }

// mayBeReplaced reports whether a strict fence allows the other cluster to have taken over by now.
func (s *Site) mayBeReplaced() bool {
	tables, joined := s.deciding()
	if slices.ContainsFunc(tables, func(t *Table) bool { return t.Lapsed }) || s.outranked() && !s.failedOver() {
		return true
	}
	// The other cluster can fail over by the link of a table that is dropped here, whose lease is gone with it.
	p, leased := s.heard(), joined && slices.ContainsFunc(tables, func(t *Table) bool { return s.link(t).NeedsLease() })
	return s.Strict && !leased && s.LastDrop != 0 && (p == nil || p.Fences)
}

// soleOwner reports whether this cluster owns the catalog, and a strict fence keeps the other one from owning it.
func (s *Site) soleOwner() bool {
	tables, joined := s.deciding()
	return s.Strict && joined && s.Refusal() == "" &&
		!slices.ContainsFunc(tables, func(t *Table) bool { return !s.link(t).NeedsLease() && !s.link(t).HasFencedPeer() })
}

func lostChanges(owner, other string) string {
	return fmt.Sprintf("cluster %s has lost changes of the catalog that %s has, as after a start on old disks: to keep them, "+
		"run pegasus site failover --force at %[2]s; otherwise run pegasus site unpair --keep-links and pair the sites again", owner, other)
}

// resigns reports whether this owner has been replaced, or has handed all writes over.
func (s *Site) resigns() bool {
	tables, _ := s.deciding()
	if len(tables) > 0 && !slices.ContainsFunc(tables, func(t *Table) bool { return t.Links.Writer() || s.link(t).IsDraining() || s.link(t).HasFencedPeer() }) {
		return true
	}
	return s.outranked() && !s.failedOver()
}

// outranked reports whether the other cluster has become the owner after this one.
func (s *Site) outranked() bool {
	p := s.heard()
	return s.Owner == s.Site && s.ownedThere(p) && admin.Overrules(p.Term, s.RemoteID, s.Term, s.ClusterID)
}

// failedOver reports whether a failover has made this cluster the writer of all tables. If both clusters have
// failed over, the links that both still have decide which failover counts. Without any, the later owner does.
func (s *Site) failedOver() bool {
	tables, _ := s.deciding()
	fenced := filter(tables, func(t *Table) bool { return s.link(t).HasFencedPeer() })
	if s.outranked() && !slices.ContainsFunc(s.Peer.Tables, func(far admin.CatalogTable) bool {
		return far.Copy != nil && far.Copy.Route != nil && slices.ContainsFunc(fenced, func(t *Table) bool { return s.link(t).Name == far.Link })
	}) {
		return false
	}
	return len(fenced) > 0 && !slices.ContainsFunc(tables, writtenElsewhere) && (!s.ActiveActive || len(fenced) == len(tables))
}

// takesOver reports whether this cluster becomes the owner, and whether it has fenced off the other one.
func (s *Site) takesOver() (takes, alone bool) {
	tables, joined := s.deciding()
	p := s.agreed()
	switch {
	case slices.ContainsFunc(tables, writtenElsewhere):
		return false, false
	case s.Term == 0:
		return s.First == s.Site && p != nil && p.Term == 0, false
	case s.failedOver():
		return true, true
	case s.heard() == nil:
		return joined && s.awaitsCatalog() && s.Now.Sub(s.Asked) > silence, false
	case p == nil || s.ownedThere(p):
		return false, false
	case p.Owner == s.Site && p.Term > s.Term: // that cluster is about to hand the catalog back
		return false, false
	case s.followed() != nil:
		return s.Term == p.Term && s.Received == p.Revision && s.Owner == s.Remote, false
	}
	return len(tables) > 0 && (s.Resigned || p.Term != 0), false // the writes have come back, or disks were rolled back
}

// followed returns the catalog that this cluster must apply, or nil.
func (s *Site) followed() *admin.Catalog {
	p := s.agreed()
	switch {
	case p == nil || s.Owns() || p.Owner != s.Remote || lacks(&p.CatalogState, s.Received):
		return nil
	case p.Resigned && s.Resigned && admin.Overrules(s.Term, s.ClusterID, p.Term, s.RemoteID):
		return nil
	}
	return p
}

// forgottenThere reports whether the owner is back on disks from a time when it did not own the catalog. It has
// then made no changes of its own, so nothing needs an operator's choice.
func (s *Site) forgottenThere(p *admin.Catalog) bool {
	return p.Term != 0 && p.Term < s.Term && !s.ownedThere(p)
}

// ownershipStep returns the change of ownership that is due, or nil.
func (s *Site) ownershipStep() *Step {
	if s.Owns() {
		if !s.resigns() {
			return nil
		}
		return &Step{Name: "give up the catalog", Run: func(_ Cluster, next *State) error { next.Resigned = true; return nil }}
	}
	if p := s.agreed(); p != nil && s.Owner == s.Remote && (p.Recovers || s.forgottenThere(p)) {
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
			for name, value := range s.settings(&s.PairPart) {
				next.define(name, value)
			}
		}
		if s.Peer != nil {
			next.Term, next.Revision = max(next.Term, s.Peer.Term), max(next.Revision, s.Peer.Received)
		}
		s.beginTerm(next)
		next.Resigned, next.Alone, next.Unsent, next.Adopt = false, alone, nil, nil
		s.reclaim(next)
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
	if peer != nil && lacks(&s.CatalogState, peer.Received) { // it may not know of all tables
		return errors.New(lostChanges(s.Site, s.Remote))
	}
	far := farTables(peer)
	for _, m := range s.Members {
		if there := far[m.Key].Copy; m.listed() && (there == nil || there.Name != m.Name) {
			return fmt.Errorf("cluster %s has no copy of table %s under that name yet: see pegasus site status", s.Remote, m.Name)
		}
	}
	if peer == nil || peer.Received < s.LastDrop {
		return fmt.Errorf("cluster %s has yet to confirm the drop of a table: see pegasus site status", s.Remote)
	}
	return nil
}
