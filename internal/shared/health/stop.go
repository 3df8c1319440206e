package health

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/rules/takeover"
)

// Has says whether the cluster has a node, in any role.
func (s *Survey) Has(node uint32) bool {
	return slices.Contains(s.info.RemovedMetas, node) ||
		slices.ContainsFunc(s.nodes, func(n admin.Node) bool { return n.ID == node }) ||
		slices.ContainsFunc(s.info.Metas, func(m admin.Meta) bool { return m.Node == node })
}

// SafeToStop judges stopping the nodes together.
func (s *Survey) SafeToStop(nodes []uint32) admin.StopVerdict {
	return s.safeToStop(nodes, s.spreadJudge().Faults, s.uneven())
}

func (s *Survey) safeToStop(nodes []uint32, faults spread.Faults, uneven []takeover.Uneven) admin.StopVerdict {
	var found notes
	for _, u := range uneven {
		if u.Risks(nodes) {
			found.refuse(codeClientsDiffer)("%s: %s", s.describeUneven(u), u.Remedy(s.info.Name))
		}
	}
	if why := s.quorumWithout(s.control, nodes, faults); why != "" {
		found.refuse(codeNoQuorum)("the control plane %s", why)
	}
	for _, p := range s.partitions {
		if why := s.quorumWithout(p, nodes, faults); why != "" {
			found.refuse(codeNoQuorum)("partition %d of %s %s", p.Index, p.Table, why)
		}
	}
	return found.verdict(nodes)
}

// NodeLosses judges the loss of each node with its disks. Unlike a StopCheck, it has no files verified.
func (s *Survey) NodeLosses() (list []admin.StopVerdict) {
	var ids []uint32
	for _, n := range s.nodes {
		ids = append(ids, n.ID)
	}
	for _, m := range s.info.Metas {
		ids = append(ids, m.Node)
	}
	slices.Sort(ids)
	faults, uneven := s.spreadJudge().Faults, s.uneven()
	for _, id := range slices.Compact(ids) {
		v := s.safeToStop([]uint32{id}, faults, uneven)
		found := notes{v.Findings}
		(&StopCheck{Nodes: v.Nodes}).checkAside(s, &found)
		list = append(list, found.verdict(v.Nodes))
	}
	return list
}

// quorumWithout says why the group cannot spare the nodes, "" if it can or has no voter on them. It relies
// on no voter that this survey has not reached.
func (s *Survey) quorumWithout(p admin.Partition, nodes []uint32, faults spread.Faults) string {
	stops := func(node uint32) bool { return slices.Contains(nodes, node) }
	if !slices.ContainsFunc(p.Replicas, func(r admin.Replica) bool { return r.Role != "learner" && stops(r.Node) }) {
		return ""
	}
	g, others := make(spread.Group, 0, 8), ""
	for _, r := range p.Replicas {
		if r.Role == "learner" {
			continue
		}
		g = append(g, spread.Voter{Node: r.Node, Current: r.Problem() == "" && !s.behindCut(r.Node)})
		switch {
		case stops(r.Node):
		case s.behindCut(r.Node):
			others += fmt.Sprintf("; node %d cannot be checked from here, and cannot reach node %d", r.Node, s.cuts[r.Node][0])
		case r.Problem() != "":
			others += "; " + r.Problem()
		case faults.Impaired(r.Node) != "":
			others += fmt.Sprintf("; node %d: %s", r.Node, faults.Impaired(r.Node))
		}
	}
	if len(g) < p.Wanted {
		others += fmt.Sprintf("; it lacks %d of its %d replicas: see pegasus events", p.Wanted-len(g), p.Wanted)
	}
	switch rest := faults.Without(g, stops); {
	case rest.Cut != "":
		return "could not elect a leader: " + rest.Cut
	case !rest.Commits:
		return fmt.Sprintf("would keep %d of %d voters and needs %d%s", rest.Working, len(g), rest.Needed, others)
	case !p.Serving:
		return "has no serving leader"
	case p.Unreported:
		return "has a leader that the control plane has not heard from yet"
	}
	return ""
}

func (s *Survey) reportUnknownTables(on []uint32, report func(string, ...any)) {
	for _, u := range s.info.UnknownTables {
		if slices.ContainsFunc(u.Nodes, func(node uint32) bool { return slices.Contains(on, node) }) {
			report("%s", u.Problem())
		}
	}
}

// Drained judges stopping the nodes for good: they must hold nothing, and get nothing. That is true
// of a node that was removed or has never joined.
func (s *Survey) Drained(nodes []uint32) admin.StopVerdict {
	var found notes
	notDrained, onlyCopy := found.refuse(codeNotDrained), found.refuse(codeOnlyCopy)
	for _, m := range s.info.Metas {
		if slices.Contains(nodes, m.Node) {
			notDrained("node %d is a member of the control plane: run pegasus cluster member remove %[1]d", m.Node)
		}
	}
	for _, n := range s.nodes {
		if !slices.Contains(nodes, n.ID) {
			continue
		}
		reportAbsent(n, onlyCopy)
		switch {
		case n.Replicas > 0:
			notDrained("node %d holds %s: run pegasus node drain %[1]d --wait", n.ID, units.Plural(n.Replicas, "replica"))
		case !n.Draining:
			notDrained("node %d can get replicas at any time: run pegasus node drain %[1]d --wait", n.ID)
		case n.State != "dead" && unheard(n):
			found.refuse(codeUnreported)(notReported, n.ID)
		}
	}
	s.reportUnknownTables(nodes, onlyCopy)
	s.reportUncompared(nodes, onlyCopy)
	for _, p := range s.partitions {
		for _, a := range p.Aside {
			if slices.Contains(nodes, a.Node) && s.mayKeep(a) {
				onlyCopy("node %d has a replica of partition %d of %s set aside: see %s", a.Node, p.Index, p.Table, admin.DamageRunbook)
			}
		}
		if p.State() != admin.Healthy && slices.ContainsFunc(p.Retired, func(node uint32) bool { return slices.Contains(nodes, node) }) {
			onlyCopy("partition %d of %s may still need its former replicas on nodes %v: see pegasus cluster health", p.Index, p.Table, p.Retired)
		}
	}
	return found.verdict(nodes)
}
