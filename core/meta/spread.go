package meta

import (
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/spread"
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
func (n *node) labelsAfter(hb *metaapi.Heartbeat) map[string]string {
	if n.Removed || spread.SiteOf(n.Labels) == "" || spread.SiteOf(hb.Labels) != "" {
		return hb.Labels
	}
	labels := map[string]string{}
	maps.Copy(labels, hb.Labels)
	labels[spread.SiteLabel] = spread.SiteOf(n.Labels)
	return labels
}

// restoredEnvs drops a backup's consent, which was given for another situation, unless the table needs it.
func (s *state) restoredEnvs(envs map[string]string, replicas int32) map[string]string {
	without := maps.Clone(envs)
	if delete(without, spread.AllowMajorityEnv); s.checkSitesFit(&metaapi.Table{ReplicaCount: replicas, Envs: without}).ok() {
		return without
	}
	return envs
}

// sitePolicy needs no consent where an operator could give none: below the version of its env, and to drain a dropped table.
func (s *state) sitePolicy(t *metaapi.Table) spread.Policy {
	policy := spread.PolicyOf(t.Envs)
	policy.AllowMajority = policy.AllowMajority || t.Status == metaapi.TableDropped && s.drains() || s.version.Finalized < metaapi.Version4
	return policy
}

func (s *state) drains() bool {
	return slices.ContainsFunc(s.nodeIDs(), func(id keys.NodeID) bool { return s.nodes[id].Draining })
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
	before, left := len(s.nodeSites(0).Names()), s.nodeSites(n.ID)
	for _, t := range s.tables {
		if p, replicas := s.sitePolicy(t), int(t.ReplicaCount); p.Binds(before, replicas) && !p.Binds(len(left.Names()), replicas) {
			return failed(wire.ErrInvalidState, "node %d is the last one of site %s, so one of the other two sites would get a majority of "+
				"each partition: add a node at a third site first; --force gives the site up", n.ID, spread.SiteOf(n.Labels))
		}
	}
	return done
}

func (b *balancer) noteAwaitingSites(list []*placement.Partition) {
	b.noSite = map[keys.PartitionID]bool{}
	for _, p := range list {
		b.noSite[p.ID] = true
	}
}

func awaitsSite(t *metaapi.Table) string {
	return "no node can take a replica without giving its site a majority: start or add a node with a site label at another site, " +
		"or accept the risk with " + spread.Consent(t.Name)
}

func (l *leading) spreadJudge() *spread.Judge {
	var nodes []admin.Node
	for _, n := range l.nodes.sortedNodes() {
		nodes = append(nodes, admin.Node{ID: uint32(n.ID), Labels: n.Labels})
	}
	return admin.SpreadJudge(l.apiMetas(), nodes)
}

// votersOf counts a voter as current only on the word of both its node and its leader.
func (pt *partitionTracker) votersOf(t *metaapi.Table) (groups []spread.Group) {
	for _, p := range pt.state.partitionsOf(t) {
		p, g := pt.standIn(p), spread.Group{}
		for i := range p.Members {
			if m := &p.Members[i]; !m.Learner {
				r := pt.nodes.report(p.ID, m)
				why, _ := pt.broken(p, m)
				g[uint32(m.Node)] = pt.ledBy(p) != 0 && pt.nodes.fresh(m.Node) && why == "" && r != nil && r.Leader != 0 && !pt.lagging(p, m, r)
			}
		}
		groups = append(groups, g)
	}
	return groups
}
