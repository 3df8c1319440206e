package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/spread"
)

// Survey is the control plane's picture of a cluster, corrected by a probe of every node. The
// picture alone rests on heartbeats, and shows a stopped node as alive for meta.node_timeout.
type Survey struct {
	info       Info
	nodes      []Node
	partitions []Partition
	control    Partition // the control plane's own group

	statuses map[uint32]NodeStatus // of the nodes that answered
	down     map[uint32]failedProbe
	groups   map[GroupID]map[uint32]GroupStatus // by the node that reported
}

// failedProbe is why a node failed its probe.
type failedProbe struct{ state, reason string }

// probesAtOnce bounds the connections of a survey.
const probesAtOnce = 64

// TakeSurvey asks the control plane, and then every node that it believes to be alive.
func TakeSurvey(ctx context.Context, c Cluster) (s *Survey, err error) {
	s = &Survey{statuses: map[uint32]NodeStatus{}, down: map[uint32]failedProbe{}, groups: map[GroupID]map[uint32]GroupStatus{}}
	if s.info, err = c.Info(ctx); err != nil {
		return nil, err
	}
	if s.nodes, err = c.Nodes(ctx); err != nil {
		return nil, err
	}
	if s.partitions, err = c.Partitions(ctx, ""); err != nil {
		return nil, err
	}
	if err := s.probe(ctx, c); err != nil {
		return nil, err
	}
	s.correct()
	return s, ctx.Err()
}

// probe fails only if the caller may not ask, which says nothing about the nodes.
func (s *Survey) probe(ctx context.Context, c Cluster) error {
	addrs := map[uint32]string{}
	for _, m := range s.info.Metas {
		if m.Alive {
			addrs[m.Node] = m.Client
		}
	}
	for _, n := range s.nodes {
		if n.State == "alive" {
			addrs[n.ID] = n.Addr
		}
	}
	silent, err := s.probeAt(ctx, c, addrs)
	if err != nil || !silent {
		return err
	}
	// While a probe waited for its timeout, others have taken over from that node.
	maps.DeleteFunc(addrs, func(node uint32, _ string) bool { return !s.passed(node) })
	for _, reports := range s.groups {
		maps.DeleteFunc(reports, func(node uint32, _ GroupStatus) bool { return s.passed(node) })
	}
	maps.DeleteFunc(s.statuses, func(_ uint32, status NodeStatus) bool { return status.NotReady == "" })
	_, err = s.probeAt(ctx, c, addrs)
	return err
}

// probeAt also reports whether a probe has timed out.
func (s *Survey) probeAt(ctx context.Context, c Cluster, addrs map[uint32]string) (silent bool, _ error) {
	var mu sync.Mutex // guards s and silent
	var probes errgroup.Group
	probes.SetLimit(probesAtOnce)
	for node, addr := range addrs {
		probes.Go(func() error {
			status, err := c.Probe(ctx, addr)
			if refused, ok := errors.AsType[*RefusedError](err); ok && refused.Status == http.StatusForbidden {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			s.record(node, status, err)
			silent = silent || errors.Is(err, context.DeadlineExceeded)
			return nil
		})
	}
	err := probes.Wait() // any other failure is a result
	return silent, err
}

func (s *Survey) record(node uint32, status NodeStatus, err error) {
	if err == nil && status.detailed() && (status.Node != node || status.Cluster != s.info.Name) {
		err = fmt.Errorf("another node answers at its address: node %d of cluster %s", status.Node, status.Cluster)
	}
	if err != nil {
		s.down[node] = failedProbe{"unreachable", err.Error()}
		return
	}
	s.statuses[node] = status
	if status.NotReady != "" {
		s.down[node] = failedProbe{"not ready", status.NotReady}
	}
	for _, g := range status.Groups {
		if s.groups[g.GroupID] == nil {
			s.groups[g.GroupID] = map[uint32]GroupStatus{}
		}
		s.groups[g.GroupID][node] = g
	}
}

func (s *Survey) passed(node uint32) bool {
	status, answered := s.statuses[node]
	return answered && status.NotReady == ""
}

// correct applies the probes. They can only make the picture worse.
func (s *Survey) correct() {
	for i := range s.nodes {
		if o, down := s.down[s.nodes[i].ID]; down && s.nodes[i].State == "alive" {
			s.nodes[i].State, s.nodes[i].Reason = o.state, o.reason
		}
	}
	s.control.Serving = true
	for i := range s.info.Metas {
		m := &s.info.Metas[i]
		if !m.Alive { // the control plane's own finding counts
			delete(s.down, m.Node)
		}
		m.Alive = m.Alive && s.passed(m.Node)
		r := Replica{Node: m.Node, Role: "follower", Alive: m.Alive}
		if m.Leader {
			r.Role = "leader"
		}
		if m.Votes() {
			s.control.Replicas = append(s.control.Replicas, r)
		}
	}
	s.correctGroup(&s.control)
	for i := range s.partitions {
		s.correctGroup(&s.partitions[i])
	}
}

func (s *Survey) correctGroup(p *Partition) {
	reports := s.groups[GroupID{p.TableID, p.Index}]
	var leader GroupStatus
	for _, g := range reports {
		if g.Serving {
			leader = g
		}
	}
	serving := leader.Serving
	for i := range p.Replicas {
		r := &p.Replicas[i]
		r.Alive = r.Alive && s.passed(r.Node)
		detailed, applied := s.statuses[r.Node].detailed(), reports[r.Node].ConfIndex
		serving = serving || r.Role == "leader" && r.Alive && !detailed
		if leader.Serving {
			r.Behind = slices.Contains(leader.Lagging, r.Node)
		}
		switch {
		case !r.Alive || r.Broken != "" || r.Role == "learner":
		case detailed && !reports[r.Node].HasLeader:
			r.Broken, r.BrokenCode = "its replica follows no leader", errcode.NotFollowing
		case leader.Serving && !slices.Contains(leader.Voters, r.Node):
			r.Broken, r.BrokenCode = "its replica no longer votes", errcode.NotFollowing
		case applied != nil && leader.ConfIndex != nil && *applied < *leader.ConfIndex:
			r.Broken, r.BrokenCode = OldMembership, errcode.OldMembership
		case r.Behind:
			r.Broken, r.BrokenCode = catchingUp, errcode.NotFollowing
		}
	}
	p.unreported = !p.Serving && leader.Serving
	p.Serving = p.Serving && serving || p.unreported
}

// Health judges the cluster.
func (s *Survey) Health() Health {
	h := judge(s.info, s.nodes, s.partitions, s.down)
	s.judgeListeners(&h)
	if !s.control.Serving {
		h.complain("the control plane has no serving leader")
	}
	for _, r := range s.control.Replicas {
		own, reported := s.groups[GroupID{}][r.Node]
		switch {
		case r.Broken == "":
		case s.control.Serving && reported && !own.HasLeader:
			h.complain("meta member %d: %s: if that lasts, check its network; if the other members run on disks from before a rebuild "+
				"of the control plane, restart the others and rebuild it again (docs/runbooks/quorum-lost.md)", r.Node, r.Broken)
		default:
			h.complain("meta member %d: %s", r.Node, r.Broken)
		}
	}
	s.judgeSurvival(&h)
	s.judgeConfigs(&h)
	s.judgeSecurity(&h)
	h.Healthy = len(h.Problems) == 0
	return h
}

// judgeConfigs compares what the nodes are configured with. Differences that a rolling change passes
// through are warnings; a meta.members that promises a member which does not exist is a problem.
func (s *Survey) judgeConfigs(h *Health) {
	var members, outdated []uint32
	for _, m := range s.info.Metas {
		members = append(members, m.Node)
	}
	slices.Sort(members)
	known := slices.Concat(members, s.info.RemovedMetas)
	timeouts := map[int64]bool{}
	for _, node := range slices.Sorted(maps.Keys(s.statuses)) {
		status := s.statuses[node]
		if !status.detailed() {
			continue
		}
		timeouts[status.ElectionMillis] = true
		if !slices.Equal(status.MetaMembers, members) {
			outdated = append(outdated, node)
		}
		for _, id := range status.MetaMembers {
			if !slices.Contains(known, id) {
				known = append(known, id)
				h.complain("meta.members of node %d names node %d, which is not in the control plane: pegasus cluster member add %[2]d", node, id)
			}
		}
	}
	if len(outdated) > 0 {
		h.warn("meta.members on nodes %v differs from the control plane's members %v: update it and send SIGHUP, "+
			"or change the members with pegasus cluster member", outdated, members)
	}
	if h.Metas%2 == 0 && h.Metas > 0 {
		h.warn("the control plane has %d voters, which tolerate no more failures than %d: add or remove one with pegasus cluster member", h.Metas, h.Metas-1)
	}
	if len(timeouts) > 1 {
		h.warn("election timeouts differ between nodes (%v ms): align raft.tick and raft.election_ticks", slices.Sorted(maps.Keys(timeouts)))
	}
}

// StopVerdict says whether every raft group keeps its quorum without some nodes.
type StopVerdict struct {
	Nodes    []uint32 `json:"nodes"`
	Safe     bool     `json:"safe"`
	Problems []string `json:"problems"`
	Warnings []string `json:"warnings,omitempty"`
}

// Has says whether the cluster has a node, in any role.
func (s *Survey) Has(node uint32) bool {
	return slices.Contains(s.info.RemovedMetas, node) ||
		slices.ContainsFunc(s.nodes, func(n Node) bool { return n.ID == node }) ||
		slices.ContainsFunc(s.info.Metas, func(m Meta) bool { return m.Node == node })
}

// SafeToStop judges stopping the nodes together.
func (s *Survey) SafeToStop(nodes []uint32) StopVerdict {
	found, judge := Health{Problems: []string{}}, s.spreadJudge()
	if why := s.control.quorumWithout(nodes, judge); why != "" {
		found.complain("the control plane %s", why)
	}
	for _, p := range s.partitions {
		if why := p.quorumWithout(nodes, judge); why != "" {
			found.complain("partition %d of %s %s", p.Index, p.Table, why)
		}
	}
	return StopVerdict{Nodes: nodes, Safe: len(found.Problems) == 0, Problems: found.Problems}
}

// NodeLosses judges the loss of each node with its disks. Unlike a StopCheck, it has no files verified.
func (s *Survey) NodeLosses() (list []StopVerdict) {
	var ids []uint32
	for _, n := range s.nodes {
		ids = append(ids, n.ID)
	}
	for _, m := range s.info.Metas {
		ids = append(ids, m.Node)
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		v := s.SafeToStop([]uint32{id})
		found := Health{Problems: v.Problems}
		(&StopCheck{Nodes: v.Nodes}).checkAside(s, &found)
		list = append(list, StopVerdict{Nodes: v.Nodes, Safe: len(found.Problems) == 0, Problems: found.Problems})
	}
	return list
}

// quorumWithout says why the group cannot spare the nodes, "" if it can or has no voter on them.
func (p Partition) quorumWithout(nodes []uint32, judge *spread.Judge) string {
	voters, working, affected, others := 0, make([]uint32, 0, 8), false, ""
	for _, r := range p.Replicas {
		switch {
		case r.Role == "learner":
			continue
		case slices.Contains(nodes, r.Node):
			affected = true
		case r.problem() == "":
			working = append(working, r.Node)
		default:
			others += "; " + r.problem()
		}
		voters++
	}
	if voters < p.Wanted {
		others += fmt.Sprintf("; it lacks %d of its %d replicas: see pegasus events", p.Wanted-voters, p.Wanted)
	}
	switch divided := judge.Divided(working, voters/2+1); {
	case affected && len(working) <= voters/2:
		return fmt.Sprintf("would keep %d of %d voters and needs %d%s", len(working), voters, voters/2+1, others)
	case affected && divided != "":
		return "could not elect a leader: " + divided
	case affected && !p.Serving:
		return "has no serving leader"
	case affected && p.unreported:
		return "has a leader that the control plane has not heard from yet"
	}
	return ""
}

func (s *Survey) reportUnknownTables(on []uint32, report func(string, ...any)) {
	for _, u := range s.info.UnknownTables {
		if slices.ContainsFunc(u.Nodes, func(node uint32) bool { return slices.Contains(on, node) }) {
			report("%s", u.problem())
		}
	}
}

// Drained judges stopping the nodes for good: they must hold nothing, and get nothing. That is true
// of a node that was removed or has never joined.
func (s *Survey) Drained(nodes []uint32) StopVerdict {
	found := Health{Problems: []string{}}
	for _, m := range s.info.Metas {
		if slices.Contains(nodes, m.Node) {
			found.complain("node %d is a member of the control plane: run pegasus cluster member remove %[1]d", m.Node)
		}
	}
	for _, n := range s.nodes {
		if !slices.Contains(nodes, n.ID) {
			continue
		}
		n.reportAbsent(found.complain)
		switch {
		case n.Replicas > 0:
			found.complain("node %d holds %s: run pegasus node drain %[1]d --wait", n.ID, units.Plural(n.Replicas, "replica"))
		case !n.Draining:
			found.complain("node %d can get replicas at any time: run pegasus node drain %[1]d --wait", n.ID)
		case n.State != "dead" && n.unheard():
			found.complain(notReported, n.ID)
		}
	}
	s.reportUnknownTables(nodes, found.complain)
	s.reportUncompared(nodes, found.complain)
	for _, p := range s.partitions {
		for _, a := range p.Aside {
			if slices.Contains(nodes, a.Node) && s.mayKeep(a) {
				found.complain("node %d has a replica of partition %d of %s set aside: see %s", a.Node, p.Index, p.Table, damageRunbook)
			}
		}
		if p.State() != Healthy && slices.ContainsFunc(p.Retired, func(node uint32) bool { return slices.Contains(nodes, node) }) {
			found.complain("partition %d of %s may still need its former replicas on nodes %v: see pegasus cluster health", p.Index, p.Table, p.Retired)
		}
	}
	return StopVerdict{Nodes: nodes, Safe: len(found.Problems) == 0, Problems: found.Problems}
}
