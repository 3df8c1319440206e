package meta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// This file applies package spread to a cluster whose nodes are at several sites.

// nodeSites includes the nodes that are down, but not one to leave out.
func (s *state) nodeSites(without keys.NodeID) (sites spread.Sites) {
	for id, n := range s.nodes {
		if !n.Removed && id != without {
			sites = append(sites, spread.SiteOf(n.Labels))
		}
	}
	return sites
}

// labelsAfter keeps a node's site if a heartbeat has none, so that a forgotten label cannot end the placement rule.
func (n *node) labelsAfter(hb *metaapi.Heartbeat) (_ map[string]string, kept bool) {
	if spread.SiteOf(n.Labels) == "" || spread.SiteOf(hb.Labels) != "" {
		return hb.Labels, false
	}
	labels := map[string]string{}
	maps.Copy(labels, hb.Labels)
	labels[spread.SiteLabel] = spread.SiteOf(n.Labels)
	return labels, true
}

// siteUnconfirmed also covers a node that has given up its data role, and names another site in its roll calls.
func (lv *liveness) siteUnconfirmed(n *node) bool {
	site, place := spread.SiteOf(n.Labels), lv.opts.MemberPlace
	onlyMember := !lv.alive(n.ID) && (n.ID == lv.opts.Self || lv.memberAlive(n.ID))
	return n.SiteKept || site != "" && onlyMember && place != nil && place(n.ID).Site != site
}

// restoredEnvs drops a backup's consent, which was given for another situation, unless the table needs it.
func (s *state) restoredEnvs(envs map[string]string, replicas int32) map[string]string {
	without := maps.Clone(envs)
	delete(without, spread.AllowMajorityEnv)
	if s.checkSitesFit(&metaapi.Table{ReplicaCount: replicas, Envs: without}).ok() {
		return without
	}
	return envs
}

// sitePolicy needs no consent where an operator could give none: below the version of its env, and for a dropped table
// that was never filled, which cannot be recalled.
func (s *state) sitePolicy(t *metaapi.Table) spread.Policy {
	policy := spread.PolicyOf(t.Envs)
	policy.AllowMajority = policy.AllowMajority || t.Status == metaapi.TableDropped && t.Filling != "" || s.version.Finalized < metaapi.Version4
	return policy
}

// boundTables lists the tables that the placement rule applies to, dropped ones included.
func (s *state) boundTables() (list []*metaapi.Table) {
	sites := len(s.nodeSites(0).Names())
	for _, id := range s.tableIDs() {
		if t := s.tables[id]; s.sitePolicy(t).Binds(sites, int(t.ReplicaCount)) {
			list = append(list, t)
		}
	}
	return list
}

func (s *state) sitePolicies() map[int32]spread.Policy {
	all := make(map[int32]spread.Policy, len(s.tables))
	for id, t := range s.tables {
		all[id] = s.sitePolicy(t)
	}
	return all
}

// checkSitesFit refuses a replica count that placement could never reach.
func (s *state) checkSitesFit(t *metaapi.Table) outcome {
	sites, replicas := s.nodeSites(0), int(t.ReplicaCount)
	if s.sitePolicy(t).Binds(len(sites.Names()), replicas) && !sites.Fit(replicas) {
		return failed(wire.ErrInvalidParameters, "with %d replicas, one site would have a majority: add nodes to the smaller sites, "+
			"choose fewer replicas, or give the table the env %s=true", replicas, spread.AllowMajorityEnv)
	}
	return done
}

// checkHomes refuses a new home site that no node is at. A restored table may have those of another cluster.
func (s *state) checkHomes(old, next map[string]string) outcome {
	for _, home := range spread.PolicyOf(next).Homes {
		if names := s.nodeSites(0).Names(); !slices.Contains(names, home) && spread.PolicyOf(old).Preference(home) == 0 {
			return failed(wire.ErrInvalidParameters, "%s: no data node has the label %s=%s; the cluster's sites are [%s]",
				spread.HomeSitesEnv, spread.SiteLabel, home, strings.Join(names, ", "))
		}
	}
	return done
}

// checkSiteRemains refuses the removal of a node that would end the placement rule.
func (s *state) checkSiteRemains(n *node) outcome {
	if len(s.nodeSites(n.ID).Names()) < spread.MinSites && len(s.boundTables()) > 0 {
		return failed(wire.ErrInvalidState, "node %d is the last one of site %s, so one of the other two sites would get a majority of "+
			"each partition: add a node at a third site first; --force gives the site up", n.ID, spread.SiteOf(n.Labels))
	}
	return done
}

// heldAtSite says why one of the bound tables could not leave a node even if all others worked, or returns "".
func (tn *tenure) heldAtSite(n *node, bound []*metaapi.Table) string {
	site := spread.SiteOf(n.Labels)
	if site == "" || len(bound) == 0 {
		return ""
	}
	var left spread.Sites
	for _, other := range tn.state.nodes {
		if other.ID != n.ID && !other.Removed && !other.Draining {
			left = append(left, spread.SiteOf(other.Labels))
		}
	}
	fits := map[int32]bool{} // by replica count
	for _, t := range bound {
		fits[t.ReplicaCount] = fits[t.ReplicaCount] || left.Fit(int(t.ReplicaCount))
		if !fits[t.ReplicaCount] && slices.ContainsFunc(tn.state.partitionsOf(t), func(p *partition) bool { return p.isOn(n.ID) }) {
			return fmt.Sprintf("the other nodes cannot hold table %s without a majority in one site. Add a node at site %s first, or %s",
				t.Name, site, tn.liftSiteRule(t))
		}
	}
	return ""
}

// liftSiteRule tells an operator how the placement rule ends for a table.
func (tn *tenure) liftSiteRule(t *metaapi.Table) string {
	expires := time.Unix(t.DropExpireUnix, 0).UTC()
	switch {
	case t.Status != metaapi.TableDropped:
		return "accept the risk with " + spread.Consent(t.Name)
	case !tn.opts.Now().Before(expires):
		return "wait until the dropped table is deleted, which happens once its log is archived"
	}
	name := fmt.Sprint("dropped_", t.ID) // its own name may be taken, or still be used by clients
	return fmt.Sprintf("wait until the dropped table is deleted at %s, or accept the risk with pegasus table recall %d --as %s, %s, and pegasus table drop %[3]s",
		expires.Format(time.RFC3339), t.ID, name, spread.Consent(name))
}

// checkMemberSites applies the placement rule to the control plane, on behalf of the bound tables.
func (l *leading) checkMemberSites(id keys.NodeID, add bool) outcome {
	bound := l.state.boundTables()
	if len(bound) == 0 || !l.crowdsControl(id, add) {
		return done
	}
	return failed(wire.ErrInvalidState, "one site might get a majority of the control plane, and table %s would stop without that site: "+
		"add a member at another site first, and check that every member has a site label, or %s", bound[0].Name, l.liftSiteRule(bound[0]))
}

// checkOthersCommit refuses the removal of a member on which the control plane depends because of a bad disk or a
// cut. Membership.Remove judges the members that are down, by a fresh roll call.
func (l *leading) checkOthersCommit(id keys.NodeID) outcome {
	var now, after spread.Group
	why, faults := "", l.spreadJudge().Faults
	for _, m := range l.apiMetas() {
		if !m.Votes() {
			continue
		}
		voter := spread.Voter{Node: m.Node, Current: m.Alive}
		now = append(now, voter)
		if m.Node == uint32(id) {
			continue
		}
		after = append(after, voter)
		if faults.Impaired(m.Node) != "" {
			why = fmt.Sprintf("node %d: %s", m.Node, faults.Impaired(m.Node))
		}
	}
	nobody := func(uint32) bool { return false }
	rest := faults.Without(after, nobody)
	if why = cmp.Or(rest.Cut, why); why == "" || rest.Commits || !faults.Without(now, nobody).Commits {
		return done
	}
	return failed(wire.ErrInvalidState, "without node %d the control plane could not commit a write: %s; repair that first", id, why)
}

// crowdsControl judges a change both with and without the members that do not vote yet, and may never do so.
func (l *leading) crowdsControl(id keys.NodeID, add bool) bool {
	members, removed := l.opts.Membership.Members()
	var voters, all spread.Sites // of the others
	var role MemberRole
	for _, m := range members {
		switch site := l.memberSite(m.Node); {
		case slices.Contains(removed, m.Node):
		case m.Node == id:
			role = m.Role
		case m.Role == MemberVoter:
			voters, all = append(voters, site), append(all, site)
		default:
			all = append(all, site)
		}
	}
	if add && role != "" || !add && role != MemberVoter { // a repeated change, or the withdrawal of an addition
		return false
	}
	sites, dead := append(l.state.nodeSites(0), all...).Names(), id != l.opts.Self && !l.nodes.memberAlive(id)
	return slices.ContainsFunc([]spread.Sites{voters, all}, func(without spread.Sites) bool {
		switch with := append(slices.Clone(without), l.memberSite(id)); {
		case len(with) < spread.MinSites:
			return false
		case add:
			return spread.Crowds(without, with, sites)
		default: // a dead member does not hold back a site that has the majority already
			return spread.Crowds(with, without, sites) && !(dead && with.Excess() > 0)
		}
	})
}

// memberSite falls back on a node's row, because a new leader may have had no roll call from a dead member.
func (l *leading) memberSite(id keys.NodeID) (site string) {
	if l.opts.MemberPlace != nil {
		site = l.opts.MemberPlace(id).Site
	}
	if n := l.state.nodes[id]; site == "" && n != nil && !l.nodes.siteUnconfirmed(n) {
		site = spread.SiteOf(n.Labels)
	}
	return site
}

func (b *balancer) noteAwaitingSites(list []*placement.Partition) {
	b.noSite = map[keys.PartitionID]bool{}
	for _, p := range list {
		b.noSite[p.ID] = true
	}
}

func (tn *tenure) awaitsSite(t *metaapi.Table) string {
	return "no node can take a replica without giving its site a majority: start or add a node with a site label at another site, " +
		"or " + tn.liftSiteRule(t)
}

func (l *leading) spreadJudge() *spread.Judge {
	var nodes []admin.Node
	for _, n := range l.nodes.sortedNodes() {
		nodes = append(nodes, l.apiNode(n, 0, 0).Node)
	}
	return health.SpreadJudge(l.apiMetas(), nodes)
}

// votersOf counts a voter as current only on the word of both its node and its leader.
func (pt *partitionTracker) votersOf(t *metaapi.Table) (groups []spread.Group) {
	for _, p := range pt.state.partitionsOf(t) {
		p = pt.standIn(p)
		g, led := make(spread.Group, 0, len(p.Members)), pt.ledBy(p) != 0
		for i := range p.Members {
			if m := &p.Members[i]; !m.Learner {
				r := pt.nodes.report(p.ID, m)
				why, _ := pt.broken(p, m)
				current := led && pt.nodes.fresh(m.Node) && why == "" && r != nil && r.Leader != 0 && !pt.lagging(p, m, r)
				g = append(g, spread.Voter{Node: uint32(m.Node), Current: current})
			}
		}
		groups = append(groups, g)
	}
	return groups
}
