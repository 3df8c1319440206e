package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// findCuts collects the pairs of running nodes that do not reach each other. It needs the control
// plane's picture before its correction.
//
// The nodes confirm a cut through a third node, so both ends are known to run, even if one does not
// answer this survey or is unheard by the control plane. A probe is fresher, and needs no third node, but
// counts only if this survey has reached both ends.
func (s *Survey) findCuts() {
	s.cuts = map[uint32][]uint32{}
	mayRun := func(node uint32) bool { return s.Has(node) && s.statuses[node].NotReady == "" }
	add := func(from uint32, others []uint32, runs func(uint32) bool) {
		for _, to := range others {
			if runs(from) && runs(to) && !slices.Contains(s.cuts[from], to) {
				s.cuts[from], s.cuts[to] = append(s.cuts[from], to), append(s.cuts[to], from)
			}
		}
	}
	for _, n := range s.nodes {
		if n.State == "alive" {
			add(n.ID, n.Cut, mayRun)
		}
	}
	for _, m := range s.info.Metas {
		if m.Alive {
			add(m.Node, m.Cut, mayRun)
		}
	}
	for node, status := range s.statuses {
		add(node, status.Unreached, s.passed)
	}
	for _, others := range s.cuts {
		slices.Sort(others)
	}
}

// behindCut reports whether a node runs, although this survey has not reached it.
func (s *Survey) behindCut(node uint32) bool { return len(s.cuts[node]) > 0 && !s.passed(node) }

// runs reports whether a node has passed its probe, or is excused by a cut.
func (s *Survey) runs(node uint32) bool { return s.passed(node) || s.behindCut(node) }

// excuseCutNodes keeps the nodes behind a cut from being reported as down.
func (s *Survey) excuseCutNodes() {
	maps.DeleteFunc(s.down, func(node uint32, _ failedProbe) bool { return s.behindCut(node) })
	for i, n := range s.nodes {
		if s.behindCut(n.ID) {
			s.nodes[i].State, s.nodes[i].Reason = "alive", ""
		}
	}
	for i, m := range s.info.Metas {
		s.info.Metas[i].Alive = m.Alive || s.behindCut(m.Node)
	}
}

// cut is two sets of nodes. No node of one reaches any of the other.
type cut struct{ near, far []uint32 }

// groupCuts joins the nodes that are cut off from the same others, so that a link between sites is one cut.
func (s *Survey) groupCuts() (all []cut) {
	left := maps.Clone(s.cuts)
	nodes := slices.Sorted(maps.Keys(left))
	for _, node := range nodes {
		c := cut{far: left[node]}
		if len(c.far) == 0 {
			continue
		}
		for _, other := range nodes {
			if slices.Equal(left[other], c.far) {
				c.near, left[other] = append(c.near, other), nil
			}
		}
		for _, other := range c.far {
			left[other] = slices.DeleteFunc(slices.Clone(left[other]), func(n uint32) bool { return slices.Contains(c.near, n) })
		}
		all = append(all, c)
	}
	return all
}

// nameEnd names a site in place of all its running nodes.
func (s *Survey) nameEnd(nodes []uint32) string {
	site, names := s.sites()[nodes[0]], units.Numbered("node", nodes)
	running := slices.DeleteFunc(s.NodesAt(site), func(node uint32) bool { return !s.runs(node) })
	if site != "" && slices.Equal(running, nodes) {
		return fmt.Sprintf("site %s (%s)", site, names)
	}
	return names
}

// cutFindings returns one finding for each cut, and the finding for each node at an end.
func (s *Survey) cutFindings() (all []admin.Finding, byNode map[uint32]admin.Finding) {
	byNode = map[uint32]admin.Finding{}
	for _, c := range s.groupCuts() {
		f := admin.Finding{
			Code: codeNetworkCut, Severity: admin.SeverityDegraded, Subject: fmt.Sprintf("network between nodes %d and %d", c.near[0], c.far[0]),
			What: fmt.Sprintf("%s and %s cannot reach each other, although they run", s.nameEnd(c.near), s.nameEnd(c.far)),
			Fix:  "repair the network between them, and check the firewalls and certificates for listen.peer; no node needs a restart",
		}
		ends := slices.Concat(c.near, c.far)
		if i := slices.IndexFunc(ends, func(node uint32) bool { return s.rejected[node] != "" }); i >= 0 { // its open connections still work
			f.Fix = s.rejected[ends[i]]
		}
		all = append(all, f)
		for _, node := range ends {
			byNode[node] = f
		}
	}
	return all, byNode
}

// withCuts returns the members and the data nodes with the cuts that this survey has found.
func (s *Survey) withCuts() ([]admin.Meta, []admin.Node) {
	metas, nodes := slices.Clone(s.info.Metas), slices.Clone(s.nodes)
	for i := range metas {
		metas[i].Cut = s.cuts[metas[i].Node]
	}
	for i := range nodes {
		nodes[i].Cut = s.cuts[nodes[i].ID]
	}
	return metas, nodes
}
