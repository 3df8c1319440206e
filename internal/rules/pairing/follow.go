package pairing

import (
	"bytes"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// A cluster follows the owner in this order: revocations, the list of tables and settings, the tables
// themselves, their envs, and last the new grants and tokens. It then stores the owner's revision in Received.
// A member is a table of the pair, and is Joining until it takes part in the pair's failovers.

// catalogToApply returns the owner's catalog, but nil while the owner lacks some of this cluster's revocations (P2).
func (s *Site) catalogToApply() *admin.Catalog {
	if peer := s.ownersCatalog(); peer != nil && s.pendingRevocations() == 0 {
		return peer
	}
	return nil
}

// copyStep returns the step that stores the owner's list of tables and its settings in one write, so that a takeover
// finds them as of one moment. It is nil if they are stored. This cluster's own changes that the owner never got become
// Unsent.
func (s *Site) copyStep() *Step {
	peer := s.catalogToApply()
	if peer == nil {
		return nil
	}
	members := s.membersAfter(peer)
	sameSetting := func(a, b admin.CatalogSetting) bool { return a.Key == b.Key && bytes.Equal(a.Value, b.Value) }
	sameOwner := s.Owner == peer.Owner && s.Term == peer.Term
	lostOwnRevision := s.Revision < peer.Received // as on old disks; a later revision here must exceed that one
	if sameOwner && !lostOwnRevision && slices.Equal(members, s.Members) &&
		slices.Equal(s.Dropped, peer.Dropped) && maps.EqualFunc(s.Settings, peer.Settings, sameSetting) {
		return nil
	}
	return &Step{Name: "copy the catalog", Run: func(_ Cluster, next *State) error {
		next.Unsent = truncateChanges(append(next.Unsent, unconfirmedChanges(&s.CatalogState, peer.Received)...), s.Site)
		next.Owner = peer.Owner
		next.Term = peer.Term
		next.Revision = max(s.Revision, peer.Received)
		next.Resigned = false
		next.TookOverByFailover = false
		next.Pending = nil
		next.History = nil
		next.UnconfirmedDrop = 0
		next.Members = members
		next.Dropped = peer.Dropped
		next.Settings = peer.Settings
		for name := range s.localSettings(&s.PairPart) {
			// When the pair begins, the owner's schedules and feeds replace those of the same name here, as the operator
			// was told. An entry without a hash makes one count as the catalog's, and as outdated.
			if v, shared := peer.Settings[name]; shared && !s.hasBegun() {
				next.AppliedSettings[name] = appliedSetting{Key: v.Key}
			}
		}
		next.AdoptableTables = filter(next.AdoptableTables, func(id int32) bool { return next.Member(id) == nil })
		return nil
	}}
}

// membersAfter returns this cluster's members once it has the owner's catalog. A table here that the catalog lacks stays a
// member (P3). Tables that are excluded here, or that the peer only offers for the catalog, are left out.
func (s *Site) membersAfter(peer *admin.Catalog) (members []Member) {
	own := map[string]Member{}
	for _, m := range s.Members {
		own[m.Key] = m
	}
	for _, t := range filter(peer.Tables, func(t admin.CatalogTable) bool { return s.Covers(t.Name) && !t.Offered }) {
		m := own[t.Key]
		m.TableIdentity = t.TableIdentity
		m.Name = t.Name
		m.AddedBy = t.Home
		m.DroppedByOwner = false
		m.UnknownToOwner = false
		if !m.hasTable() {
			m.ID, m.Joining = s.adoptedTable(&t)
		}
		// A rename that this cluster made as the owner is settled once the table here has the name
		// that the owner's catalog gives it.
		m.RenameUnconfirmed = m.RenameUnconfirmed && s.Tables[m.ID].Name != m.Name
		members = append(members, m)
	}
	listed := (&State{Members: members}).membersByID()
	for _, m := range s.Members {
		if m.hasTable() && listed[m.ID] == nil {
			m.DroppedByOwner = m.DroppedByOwner || wasDropped(peer.Dropped, m.Key)
			// Without a record of a drop, the owner has lost the table or never got it. The table
			// stays, but no longer takes part in the pair's failovers.
			if m.UnknownToOwner = !m.DroppedByOwner; m.UnknownToOwner {
				m.markLostByWriter()
			}
			members = append(members, m)
		}
	}
	return members
}

// adoptedTable returns the id of the table here that becomes the copy of one in the owner's
// catalog, or 0. It is the table with the same link, or one of the same name that the operator has
// allowed the pair to adopt. Only the former can have joined already, because any other still needs
// a link.
func (s *Site) adoptedTable(peerEntry *admin.CatalogTable) (id int32, joining bool) {
	if isLinked(*peerEntry) {
		for _, t := range s.Tables {
			if k := s.pairLink(t); k != nil && k.Name == peerEntry.Link {
				return t.ID, peerEntry.Joining
			}
		}
	}
	if t := s.tableNamed(peerEntry.Name); t != nil && s.Member(t.ID) == nil && slices.Contains(s.AdoptableTables, t.ID) {
		return t.ID, true
	}
	return 0, true
}

// followSteps applies the owner's envs, and then its grants and tokens, which completes the owner's revision.
func (s *Site) followSteps() (steps []Step) {
	peer := s.catalogToApply()
	if peer == nil {
		return nil
	}
	if steps = s.envSteps(peer); len(steps) > 0 {
		return steps
	}
	change, differs := s.policyChange(peer)
	if !differs && s.Received == peer.Revision {
		return nil
	}
	return []Step{{Name: "apply grants and tokens", Run: func(c Cluster, next *State) error {
		if slices.ContainsFunc(change.Grant, s.coversFormerName) { // the grant would open the wrong table
			return ErrLater
		}
		next.Received = peer.Revision
		if !differs {
			return nil
		}
		policy, err := applyRevocationsFirst(s.Policy, change)
		c.SetPolicy(policy)
		return err
	}}}
}

// coversFormerName reports whether a grant covers a table that has lost its name at the owner, and not yet here.
func (s *Site) coversFormerName(g access.Grant) bool {
	return slices.ContainsFunc(s.Members, func(m Member) bool {
		t := s.Tables[m.ID]
		return t != nil && g.Covers(t.Name) && (m.DroppedByOwner || !g.Covers(m.Name))
	})
}

// envSteps returns a step for each table whose shared envs differ from those in the owner's catalog.
func (s *Site) envSteps(peer *admin.Catalog) (steps []Step) {
	peerTables := tablesByKey(peer)
	for _, m := range s.Members {
		t, peerCopy := s.Tables[m.ID], peerTables[m.Key].Copy
		if t == nil || peerCopy == nil || maps.Equal(sharedEnvs(t.Envs), sharedEnvs(peerCopy.Envs)) {
			continue
		}
		steps = append(steps, Step{Name: "set the envs of table " + t.Name, Run: func(c Cluster, _ *State) error {
			envs := cloneMap(t.Envs)
			maps.DeleteFunc(envs, func(env, _ string) bool { return !StaysLocal(env) })
			maps.Copy(envs, sharedEnvs(peerCopy.Envs))
			return c.SetEnvs(t.ID, envs)
		}})
	}
	return steps
}
