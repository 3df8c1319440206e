package pairing

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// A member is a table of the pair, and is Joining until it takes part in the pair's failovers (P4). In the peer's catalog,
// a table's Copy describes it there: Route is set once it has its link, and Writes while the peer is its writer.

// linkSteps adds and updates the links of the tables that both clusters have. A table joins once its copy is current. If a
// switchover has left it out, it is joining again, until the new owner has switched it over too.
func (s *Site) linkSteps() (steps []Step) {
	peerTables := tablesByKey(s.compatiblePeerCatalog())
	configHash := Hash(s.Config)
	mayChangeCatalog := s.Refusal() == ""
	writesMovedHere, writesAreLeaving := s.peerHasHandedOver(), s.isHandingOver()
	var readyToJoin []*Member
	for i := range s.Members {
		m := &s.Members[i]
		t, peerEntry := s.Tables[m.ID], peerTables[m.Key]
		if t == nil || !m.inCatalog() {
			continue
		}
		if step := s.linkStep(m, t, peerEntry.Copy, configHash); step != nil {
			steps = append(steps, *step)
		}
		// A switchover has moved the other tables here. It has left this one out, which was joining
		// at the peer: either the peer still writes it, or at least this cluster does not.
		leftOut := writesMovedHere && peerEntry.Joining && peerEntry.Copy != nil && (peerEntry.Copy.Writes || !t.Links.Writer())
		// A running switchover from here does not cover the table, so it must not count as joined.
		wouldStayBehind := writesAreLeaving && t.Links.Writer()
		switch k := s.pairLink(t); {
		case k == nil: // a table needs its link before it can join
		case !m.Joining && !t.Links.Writer() && s.peerHasRemovedLink(k):
			// The writer no longer has the table, so the pair must be able to fail over without it.
			steps = append(steps, Step{Name: "set table " + t.Name + " apart", Run: func(_ Cluster, next *State) error {
				next.memberByKey(m.Key).markLostByWriter()
				return nil
			}})
		case !m.Joining && leftOut && !k.HasFencedPeer(): // it has joined only here, so the switchover has left it out
			steps = append(steps, Step{Name: "set table " + t.Name + " apart", Run: func(_ Cluster, next *State) error {
				next.memberByKey(m.Key).Joining = true
				return nil
			}})
		case !m.Joining: // it has joined, and nothing is due
		case k.HasFencedPeer(): // a failover of its own link lets it join, once that has finished
			if t.Links.Writer() {
				readyToJoin = append(readyToJoin, m)
			}
		case !leftOut && !wouldStayBehind && s.mayJoin(t, peerEntry):
			readyToJoin = append(readyToJoin, m)
		case mayChangeCatalog && (leftOut || !t.Links.Writer()) && isLinked(peerEntry):
			// This cluster is the owner, and the table can join only once its writes are here too.
			steps = append(steps, s.switchStep(t, k))
		}
	}
	if len(readyToJoin) > 0 {
		steps = append(steps, s.joinStep(readyToJoin))
	}
	return steps
}

// peerHasHandedOver reports whether the other cluster has given up the writes of all tables that have joined there.
func (s *Site) peerHasHandedOver() bool {
	peer := s.compatiblePeerCatalog()
	if peer == nil {
		return false
	}
	joined := filter(peer.Tables, func(t admin.CatalogTable) bool { return !t.Joining && t.Copy != nil })
	return len(joined) > 0 && !slices.ContainsFunc(joined, func(t admin.CatalogTable) bool { return t.Copy.Writes })
}

// isHandingOver reports whether the writes of joined tables have begun to leave this cluster. A table that is written
// here would stay behind if it joined now.
func (s *Site) isHandingOver() bool {
	tables, joined := s.tablesDecidingOwner()
	return s.Owns() && joined && slices.ContainsFunc(tables, writtenElsewhere) || s.switchedAway()
}

// peerHasRemovedLink reports whether the writer has reported that it lacks link k, which has a witness, while it has
// other links of the pair. The writer may have been lost before it could say why, and k must not prevent the failover
// (P4).
func (s *Site) peerHasRemovedLink(k *linkrole.Link) bool {
	peerLacksLink := k.PeerLeaseTerms != nil && k.PeerLeaseTerms.LeaseMS == 0 // it reports no lease for it
	// If the peer lacks all links, as after a rebuild, leaving each out would leave nothing to fail
	// over.
	peerHasLink := func(m Member) bool {
		other := s.pairLink(s.Tables[m.ID])
		return other != nil && other.PeerLeaseTerms != nil && other.PeerLeaseTerms.LeaseMS > 0
	}
	return k.Witness != nil && peerLacksLink && !k.HasFencedPeer() && slices.ContainsFunc(s.Members, peerHasLink)
}

// linkStep returns the step that adds a table's link, or updates it after a rename, a rebuild or a change of the pair's
// config; nil if none is due. The cluster that has added the table adds its end last, so that its writes never wait
// for a first lease.
func (s *Site) linkStep(m *Member, t *Table, peerCopy *admin.TableCopy, configHash string) *Step {
	k := s.pairLink(t)
	if peerCopy == nil || !peerCopy.Available || !t.Available {
		return nil
	}
	neitherHasLink := k == nil && peerCopy.Route == nil
	if neitherHasLink && m.AddedBy == s.Site { // the peer adds its end first
		return nil
	}
	inputHash := Hash(configHash, t.Name, peerCopy.Name, peerCopy.ID, peerCopy.CreateUnix)
	if k != nil && m.LinkInputHash == inputHash {
		return nil
	}
	return &Step{Name: "link table " + t.Name, Chore: true, Run: func(c Cluster, next *State) error {
		q := LinkOrder{Name: m.Link, Table: t.Name, Route: admin.LinkRouting{From: m.AddedBy}, PeerTable: *peerCopy}
		if k != nil {
			q.Name, q.Route = k.Name, *s.routeOf(k)
		} else if peerCopy.Route != nil {
			q.Route = *peerCopy.Route
			// The peer's link may name this cluster as its source although only the peer has the
			// rows, as after a rebuild here. The new end must then give up the token at once, or an
			// empty table would accept writes.
			q.WritesAtPeer = peerCopy.Route.From == s.Site && (peerCopy.Writes || m.CreatedAsCopy) && !s.ActiveActive
		}
		// After a switchover of an active-active pair, a new copy here is read-only like the
		// others.
		q.WritesAtPeer = q.WritesAtPeer || k == nil && m.CreatedAsCopy && s.switchedAway()
		next.memberByKey(m.Key).LinkInputHash = inputHash
		return c.PutLink(q)
	}}
}

// switchedAway reports whether the writes of an active-active pair have moved to the other cluster.
func (s *Site) switchedAway() bool {
	tables, joined := s.tablesDecidingOwner()
	return s.ActiveActive && joined && len(filter(tables, writtenElsewhere)) == len(tables)
}

// mayJoin reports whether a linked table may join now: the owner must be its writer. The standby joins first, because
// it makes the failover.
func (s *Site) mayJoin(t *Table, peerEntry admin.CatalogTable) bool {
	switch {
	case !isLinked(peerEntry):
		return false
	case s.Owns():
		return t.Links.Writer() && !peerEntry.Joining // the standby has let it join
	}
	return peerEntry.Copy.Writes && s.peerOwns(s.LastPeerCatalog)
}

// joinStep ends Joining for those of the members whose copies are current, or that have failed over. It waits if there
// is none.
func (s *Site) joinStep(members []*Member) Step {
	return Step{Name: "protect tables", Chore: true, Run: func(_ Cluster, next *State) error {
		err := ErrLater
		for _, m := range members {
			if k := s.pairLink(s.Tables[m.ID]); k.HasFencedPeer() || s.CopyIsCurrent(k) {
				own := next.memberByKey(m.Key)
				own.Joining = false
				own.LostByWriter = false
				err = nil
			}
		}
		return err
	}}
}

// switchStep starts a switchover to this cluster for a table that was still joining when the others moved here.
func (s *Site) switchStep(t *Table, k *linkrole.Link) Step {
	return Step{Name: "become the writer of table " + t.Name, Chore: true, Run: func(c Cluster, _ *State) error {
		if !s.CopyIsCurrent(k) {
			return ErrLater
		}
		return c.Switch(k.Name)
	}}
}

// LeaseEnd returns the end of a table's write lease. s may be nil.
//
// A failover leaves a joining table its lease, and may open another table under a name that the joining one
// has taken here. Until the other cluster knows of that name, the table also needs the lease of any joined one. That
// does not apply to an owner that has itself taken over by a failover.
func (s *State) LeaseEnd(table int32, rolesOf func(table int32) *linkrole.Table) (end time.Time) {
	own := rolesOf(table).LeaseEnd()
	if m := s.Member(table); m == nil || !m.RenameUnconfirmed || s.TookOverByFailover && s.Owns() {
		return own
	}
	for _, m := range s.Members {
		if m.LeftOutOfFailover() {
			continue
		}
		if roles := rolesOf(m.ID); roles.Writer() && roles.LeaseEnd().After(end) {
			end = roles.LeaseEnd()
		}
	}
	if own.Before(end) {
		return own
	}
	return end
}
