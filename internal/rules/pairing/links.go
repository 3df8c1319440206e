package pairing

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// linkSteps adds and updates the links of the tables that both clusters have, and keeps P4: a table joins once its copy
// is current, is set apart again if a switchover has left it out, and is then switched over to the owner.
func (s *Site) linkSteps() (steps []Step) {
	peerTables := tablesByKey(s.agreeingPeer())
	config := Hash(s.Config)
	active := s.Refusal() == ""
	movedHere, leaving := s.peerHasHandedOver(), s.isHandingOver()
	var joining []*Member
	for i := range s.Members {
		m := &s.Members[i]
		t, there := s.Tables[m.ID], peerTables[m.Key]
		if t == nil || !m.inCatalog() {
			continue
		}
		if step := s.linkStep(m, t, there.Copy, config); step != nil {
			steps = append(steps, *step)
		}
		leftOut := movedHere && there.Joining && there.Copy != nil && (there.Copy.Writes || !t.Links.Writer())
		switch k := s.pairLink(t); {
		case k == nil:
		case !m.Joining && !t.Links.Writer() && s.peerHasRemovedLink(k):
			steps = append(steps, Step{Name: "set table " + t.Name + " apart", Run: func(_ Cluster, next *State) error {
				next.memberByKey(m.Key).markOrphaned()
				return nil
			}})
		case !m.Joining && leftOut && !k.HasFencedPeer(): // it has joined only here, so the switchover has left it out
			steps = append(steps, Step{Name: "set table " + t.Name + " apart", Run: func(_ Cluster, next *State) error {
				next.memberByKey(m.Key).Joining = true
				return nil
			}})
		case !m.Joining:
		case k.HasFencedPeer():
			if t.Links.Writer() {
				joining = append(joining, m)
			}
		case !leftOut && !(leaving && t.Links.Writer()) && s.mayJoin(t, there):
			joining = append(joining, m)
		case active && (leftOut || !t.Links.Writer()) && there.Copy != nil && there.Copy.Route != nil:
			steps = append(steps, s.switchStep(t, k))
		}
	}
	if len(joining) > 0 {
		steps = append(steps, s.joinStep(joining))
	}
	return steps
}

// peerHasHandedOver reports whether the other cluster has given up the writes of all tables that have joined there.
func (s *Site) peerHasHandedOver() bool {
	peer := s.agreeingPeer()
	if peer == nil {
		return false
	}
	joined := filter(peer.Tables, func(t admin.CatalogTable) bool { return !t.Joining && t.Copy != nil })
	return len(joined) > 0 && !slices.ContainsFunc(joined, func(t admin.CatalogTable) bool { return t.Copy.Writes })
}

// isHandingOver reports whether the writes of joined tables have begun to leave this cluster. A table that is written
// here would stay behind if it joined now.
func (s *Site) isHandingOver() bool {
	tables, joined := s.decidingTables()
	return s.Owns() && joined && slices.ContainsFunc(tables, writtenElsewhere) || s.switchedAway()
}

// peerHasRemovedLink reports whether the writer has reported that it lacks link k, which has a witness, while it has
// other links of the pair. The writer may have been lost before it could say why, and k must not prevent the failover
// (P4).
func (s *Site) peerHasRemovedLink(k *linkrole.Link) bool {
	return k.Witness != nil && k.PeerLeaseTerms != nil && k.PeerLeaseTerms.LeaseMS == 0 && !k.HasFencedPeer() && slices.ContainsFunc(s.Members, func(m Member) bool {
		o := s.pairLink(s.Tables[m.ID])
		return o != nil && o.PeerLeaseTerms != nil && o.PeerLeaseTerms.LeaseMS > 0
	})
}

// linkStep returns the step that adds a table's link, or updates it after a rename, a rebuild or a change of the pair's
// config; nil if none is due. there is the table at the other cluster. The table's home adds its end last.
func (s *Site) linkStep(m *Member, t *Table, there *admin.TableCopy, config string) *Step {
	k := s.pairLink(t)
	if there == nil || !there.Available || !t.Available || k == nil && there.Route == nil && m.Home == s.Site {
		return nil
	}
	expanded := Hash(config, t.Name, there.Name, there.ID, there.CreateUnix)
	if k != nil && m.Expanded == expanded {
		return nil
	}
	return &Step{Name: "link table " + t.Name, Chore: true, Run: func(c Cluster, next *State) error {
		q := LinkOrder{Name: m.Link, Table: t.Name, Route: admin.LinkRouting{From: m.Home}, PeerTable: *there}
		if k != nil {
			q.Name, q.Route = k.Name, *s.routeOf(k)
		} else if there.Route != nil {
			q.Route, q.WritesAtPeer = *there.Route, there.Route.From == s.Site && (there.Writes || m.Copied) && !s.ActiveActive
		}
		q.WritesAtPeer = q.WritesAtPeer || k == nil && m.Copied && s.switchedAway()
		next.memberByKey(m.Key).Expanded = expanded
		return c.PutLink(q)
	}}
}

// switchedAway reports whether the writes of an active-active pair have moved to the other cluster.
func (s *Site) switchedAway() bool {
	tables, joined := s.decidingTables()
	return s.ActiveActive && joined && len(filter(tables, writtenElsewhere)) == len(tables)
}

// mayJoin reports whether a linked table may join now: the owner must be its writer. The standby joins first, because
// it makes the failover.
func (s *Site) mayJoin(t *Table, there admin.CatalogTable) bool {
	switch {
	case there.Copy == nil || there.Copy.Route == nil:
		return false
	case s.Owns():
		return t.Links.Writer() && !there.Joining
	}
	return there.Copy.Writes && s.peerOwns(s.Peer)
}

// joinStep ends Joining for those of the members whose copies are current, or that have failed over. It waits if there
// is none.
func (s *Site) joinStep(members []*Member) Step {
	return Step{Name: "protect tables", Chore: true, Run: func(_ Cluster, next *State) error {
		err := ErrLater
		for _, m := range members {
			if k := s.pairLink(s.Tables[m.ID]); k.HasFencedPeer() || s.Current(k) {
				own := next.memberByKey(m.Key)
				own.Joining = false
				own.Orphaned = false
				err = nil
			}
		}
		return err
	}}
}

// switchStep starts a switchover to this cluster for a table that was still joining when the others moved here.
func (s *Site) switchStep(t *Table, k *linkrole.Link) Step {
	return Step{Name: "become the writer of table " + t.Name, Chore: true, Run: func(c Cluster, _ *State) error {
		if !s.Current(k) {
			return ErrLater
		}
		return c.Switch(k.Name)
	}}
}

// LeaseEnd returns the end of a table's write lease. s may be nil.
//
// A failover leaves a joining table its lease, and may open another table under a name that the joining one
// has taken here. Until the other cluster knows of that name, the table also needs the lease of a joined one.
func (s *State) LeaseEnd(table int32, rolesOf func(table int32) *linkrole.Table) (end time.Time) {
	own := rolesOf(table).LeaseEnd()
	if m := s.Member(table); m == nil || !m.Renamed || s.Alone && s.Owns() {
		return own
	}
	for _, m := range s.Members {
		if m.Apart() {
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
