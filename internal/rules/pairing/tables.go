package pairing

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// A member is a table of the pair. Its Name is the one in the catalog, which the table here may have yet to get. s.Site
// names this cluster, and s.Remote the other. A step returns ErrLater while it waits for something that needs no operator.

// UnlinkedReason is why a member without a link refuses writes (P4).
const UnlinkedReason = "the table is new in a pair, and this cluster is not known to be its writer: see pegasus site status"

// readOnlySteps keeps P4 for members without a link: only the owner that has created such a table accepts its writes.
func (s *Site) readOnlySteps() (steps []Step) {
	isOwner, members := s.Owns() && !s.peerMayHaveTakenOver(), s.membersByID()
	for _, t := range s.sortedTables() {
		m, readOnly := members[t.ID], ""
		// A table that this cluster has added can be a copy too, if it was rebuilt since.
		if m != nil && (m.AddedBy != s.Site || m.CreatedAsCopy || !isOwner) {
			readOnly = UnlinkedReason
		}
		hasOtherReason := t.ReadOnly != "" && t.ReadOnly != UnlinkedReason
		if len(t.Links) == 0 && t.ReadOnly != readOnly && !hasOtherReason { // otherwise its links decide
			steps = append(steps, Step{Name: "set the role of table " + t.Name, Chore: true, Run: func(c Cluster, _ *State) error {
				c.SetReadOnly(t.ID, readOnly)
				return nil
			}})
		}
	}
	return steps
}

// offers reports whether this cluster offers a member to the owner: it created the table as the owner, lost the catalog
// before it could send it, and the name is still free.
func (s *Site) offers(m Member) bool {
	return m.UnknownToOwner && !m.CreatedAsCopy && s.pairLink(s.Tables[m.ID]) == nil && !s.hasTableNamed(m.Name)
}

// acceptSteps adds the tables that the other cluster offers to the owner's catalog.
func (s *Site) acceptSteps(peer *admin.Catalog) (steps []Step) {
	for _, t := range peer.Tables {
		if t.Offered && s.memberByKey(t.Key) == nil && !s.hasTableNamed(t.Name) && s.Covers(t.Name) {
			steps = append(steps, Step{Name: "add table " + t.Name, Run: func(_ Cluster, next *State) error {
				if wasDropped(s.Dropped, t.Key) {
					return ErrLater // the offer is outdated
				}
				id := admin.TableIdentity{Key: t.Key, Link: s.freeLinkName(next, t.Name)}
				next.Members = append(next.Members, Member{TableIdentity: id, Name: t.Name, AddedBy: s.Remote, Joining: true})
				s.revise(next)
				return nil
			}})
		}
	}
	return steps
}

func wasDropped(list []admin.TableIdentity, key string) bool {
	return slices.ContainsFunc(list, func(d admin.TableIdentity) bool { return d.Key == key })
}

// dropSteps drops the tables that the owner has dropped, once their last rows have arrived (P3). It also drops a table
// that this cluster never sent as the owner, if the new owner has another of that name.
func (s *Site) dropSteps() (steps []Step) {
	for _, m := range s.Members {
		t := s.Tables[m.ID]
		k := s.pairLink(t)
		cannotRejoin := m.UnknownToOwner && k == nil && !s.offers(m)
		if t == nil || !m.DroppedByOwner && !cannotRejoin {
			continue
		}
		steps = append(steps, Step{Name: "drop table " + t.Name, Run: func(c Cluster, next *State) error {
			// The owner's last writes should arrive first, because the table can be recalled. A
			// former writer does not wait for them, or it would go on accepting writes of a dropped
			// table.
			expectsRows := k != nil && (s.ActiveActive || !k.IsActiveSource())
			if expectsRows && !s.LinkIsDrained(k) {
				return ErrLater
			}
			if m.UnknownToOwner && !m.CreatedAsCopy { // it may have rows that only this cluster has
				what := fmt.Sprintf("table %s is DROPPED at %s, because %s has another of that name: pegasus table recall %d --as NAME", t.Name, s.Site, s.Remote, t.ID)
				next.Unsent = truncateChanges(append(next.Unsent, admin.CatalogChange{Time: s.Now.UTC(), What: what}), s.Site)
			}
			next.removeMember(m.Key)
			return c.Drop(t.ID)
		}})
	}
	return steps
}

// renameSteps gives tables the names that they have in the catalog. It renames them together, because two may have
// exchanged their names. A name that another table keeps here gets a step that only reports the conflict.
func (s *Site) renameSteps() (steps []Step) {
	wanted := map[int32]string{}
	for _, m := range s.Members {
		if t := s.Tables[m.ID]; t != nil && m.inCatalog() && t.Name != m.Name {
			wanted[m.ID] = m.Name
		}
	}
	possible := maps.Clone(wanted)
	nameStaysTaken := func(_ int32, name string) bool {
		return s.tableNamed(name) != nil && possible[s.tableNamed(name).ID] == ""
	}
	for before := 0; len(possible) != before; { // repeated, because a table that keeps its name may block another
		before = len(possible)
		maps.DeleteFunc(possible, nameStaysTaken)
	}
	if len(possible) > 0 {
		steps = append(steps, Step{Name: "rename tables", Run: func(c Cluster, _ *State) error { return c.Rename(possible) }})
	}
	for _, m := range s.Members {
		if wanted[m.ID] != "" && possible[m.ID] == "" {
			steps = append(steps, Step{
				Name: fmt.Sprintf("rename table %s to %s", s.Tables[m.ID].Name, m.Name), Run: func(Cluster, *State) error { return s.checkNameIsFree(m.Name) },
			})
		}
	}
	return steps
}

// checkNameIsFree fails if a table here has a name: with ErrLater if the pair is about to drop or rename that table.
func (s *Site) checkNameIsFree(name string) error {
	t := s.tableNamed(name)
	if t == nil {
		return nil
	}
	if m := s.Member(t.ID); m != nil && (!m.inCatalog() || m.Name != name) {
		return ErrLater
	}
	return fmt.Errorf("it has another table named %s: rename or drop that table there", name)
}

// createSteps creates the copies of the other cluster's tables. It waits until that cluster has all revocations from here,
// because a copy gets its allowed users (P2).
func (s *Site) createSteps() (steps []Step) {
	peerTables := tablesByKey(s.compatiblePeerCatalog())
	for _, m := range s.Members {
		if peerCopy := peerTables[m.Key].Copy; !m.hasTable() && peerCopy != nil {
			steps = append(steps, Step{Name: "create table " + m.Name, Run: func(c Cluster, next *State) (err error) {
				if s.pendingRevocations() > 0 {
					return ErrLater
				}
				if err = s.checkNameIsFree(m.Name); err == nil {
					next.memberByKey(m.Key).CreatedAsCopy, next.memberByKey(m.Key).LacksReplicas = true, s.OpenNodes < s.Replicas
					next.memberByKey(m.Key).ID, err = c.Create(m.Name, peerCopy.Partitions, sharedEnvs(peerCopy.Envs), UnlinkedReason)
				}
				return err
			}})
		}
	}
	return steps
}

// replicaSteps gives the copies that were created with too few replicas as many as the nodes allow by now. Open nodes are
// those that may get replicas.
func (s *Site) replicaSteps() (steps []Step) {
	count := min(s.Replicas, s.OpenNodes)
	for _, m := range s.Members {
		if t := s.Tables[m.ID]; m.LacksReplicas && t != nil && t.Available && t.Replicas < count {
			steps = append(steps, Step{Name: "add replicas to table " + t.Name, Chore: true, Run: func(c Cluster, next *State) error {
				next.memberByKey(m.Key).LacksReplicas = count < s.Replicas
				return c.SetReplicas(t.ID, count)
			}})
		}
	}
	return steps
}

// lackOfReplicas describes the copies that wait for nodes, or is "". A cluster that never had more nodes lacks none.
func (s *Site) lackOfReplicas() string {
	wanted := min(s.Replicas, s.Nodes)
	short := filter(s.Members, func(m Member) bool {
		return m.LacksReplicas && s.Tables[m.ID] != nil && s.Tables[m.ID].Replicas < wanted
	})
	if len(short) == 0 {
		return ""
	}
	t, others := s.Tables[short[0].ID], ""
	if len(short) > 1 {
		others = fmt.Sprintf(", and %d more lack replicas", len(short)-1)
	}
	return fmt.Sprintf("table %s has only %d of %d replicas at %s%s, because nodes were draining or removed: "+
		"run pegasus node undrain there, or add a node, and the pair adds the replicas", t.Name, t.Replicas, wanted, s.Site, others)
}
