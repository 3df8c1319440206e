package meta

import (
	"time"

	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// GivenUp records that another cluster has fenced this one off.
type GivenUp admin.GivenUp

// PeerWord is a cluster's reply to a remote cluster's poll. Replying grants write leases (meta.M9).
// It duplicates admin.PeerWord, because an alias would change the released type.
type PeerWord struct {
	GivenUp map[string]GivenUp `json:"links"`             // links on which the caller is fenced off
	Roles   map[string]int64   `json:"roles,omitempty"`   // lease by link, in milliseconds from the request
	Serving []string           `json:"serving,omitempty"` // links of Roles whose writes the answering cluster accepts
	// Terms has the links with a strict fence. It is absent if the caller is unknown, as after a rebuild.
	Terms map[string]admin.LeaseTerms `json:"terms,omitzero"`
	// Tables has every link with the caller. It is absent in earlier releases.
	Tables map[string]admin.LinkWord `json:"tables,omitempty"`
	// Cluster is the identity of the answering cluster. It is absent in earlier releases.
	Cluster string `json:"cluster,omitempty"`
}

func (w *PeerWord) api() *admin.PeerWord {
	out := &admin.PeerWord{GivenUp: map[string]admin.GivenUp{}, Roles: w.Roles, Serving: w.Serving, Terms: w.Terms, Tables: w.Tables, Cluster: w.Cluster}
	for name, g := range w.GivenUp {
		out.GivenUp[name] = admin.GivenUp(g)
	}
	return out
}

// Role is the write lease that this cluster holds for a link's table.
type Role struct {
	Link string
	Left time.Duration // negative: the lease expired that long ago, and writes are refused
}

// Roles returns the write leases of the links that accept writes here under a strict fence. It is
// empty on members that do not lead.
func (s *Service) Roles() (list []Role) {
	s.mu.Lock()
	defer s.unlock()
	if s.lead == nil {
		return nil
	}
	now := s.opts.Now()
	for _, name := range sortedKeys(s.lead.state.Links) {
		k := s.lead.state.Links[name]
		if !k.NeedsLease() || !s.lead.state.TableLinks(k.TableID).Writer() {
			continue
		}
		list = append(list, Role{Link: name, Left: s.lead.links.Leases.EstimatedEnd(name).Sub(now)})
	}
	return list
}

// LostSite is a group of links whose writer is lost, and that nothing is known to keep from failing over.
type LostSite struct {
	Group string // identifies it
	Links []string
	Why   string
}

// LostSites returns the groups that should fail over now. It is empty on members that do not lead.
func (s *Service) LostSites() (list []LostSite) {
	s.mu.Lock()
	defer s.unlock()
	if s.lead != nil {
		for _, g := range s.lead.links.Witnesses.LostGroups() {
			list = append(list, LostSite(g))
		}
	}
	return list
}

// Pair returns the status of the cluster's pair. It is nil without one, and on members that do not lead.
func (s *Service) Pair() (status *admin.Pair) {
	s.view(func(l *leading) outcome { status = l.links.PairStatus(); return done })
	return status
}

// Paused reports whether a table lacks its write lease here, or is being handed over. Only the leader knows.
func (s *Service) Paused(table string) (paused, known bool) {
	out := s.view(func(l *leading) outcome {
		t := l.state.tableByName(table)
		paused = t != nil && t.Linked && l.links.SiteOf(t).State == wire.SitePaused
		return done
	})
	return paused, out.ok()
}

// RemoteAt returns the remote cluster whose control plane has these addresses. Only the leader knows.
func (s *Service) RemoteAt(metas []string) (found admin.Remote, ok bool) {
	return s.links.RemoteAt(metas)
}

// LinkPerRemote returns one link of each remote cluster that is not fenced off, by the link's name.
// Only the leader knows any. It leaves out those that a pair is adding or dropping, which the remote cluster may lack.
func (s *Service) LinkPerRemote() map[string]admin.Remote { return s.links.LinkPerRemote() }

// NoteFailedFailover shows why the job for a LostSite has failed, until the site is no longer lost.
func (s *Service) NoteFailedFailover(group, why string) { s.links.NoteFailedFailover(group, why) }

// AutomaticStates returns the state of automatic failover by link. It is empty on members that do not lead.
func (s *Service) AutomaticStates() map[string]string { return s.links.AutomaticStates() }

// Writers says by table id what backup folders should note about other writers. It fails on a member that does not lead.
func (s *Service) Writers(q writers.Query) (map[int32]writers.Live, error) {
	return s.links.Writers(q)
}

// KeepApplying lets the appliers of a link run despite the fence with that number, until stop is
// called. The table must not open for writes before that.
func (s *Service) KeepApplying(link string, fence int64) (stop func()) {
	return s.links.KeepApplying(link, fence)
}

// CutTables lists the tables whose streams need periodic consistent cuts. It is empty on members
// that do not lead.
func (s *Service) CutTables() (list []checkpoint.Table) { return s.links.CutTables() }

// CutGroups lists the tables that are cut together for the links of a group. A link without a group is
// listed once its switchover has asked for a cut. It is empty on members that do not lead.
func (s *Service) CutGroups() (list []checkpoint.Group) { return s.links.CutGroups() }
