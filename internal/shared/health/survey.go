package health

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// Survey is the control plane's picture of a cluster, corrected by a probe of every node. The
// picture alone rests on heartbeats, and shows a stopped node as alive for meta.node_timeout.
type Survey struct {
	info       admin.Info
	nodes      []admin.Node
	partitions []admin.Partition
	control    admin.Partition // the control plane's own group

	statuses map[uint32]admin.NodeStatus // of the nodes that answered
	down     map[uint32]failedProbe
	closed   map[uint32]failedProbe                         // the members with the data role whose meta listener has not answered
	rejected map[uint32]string                              // the remedy for each node that runs with a certificate that is not trusted
	groups   map[admin.GroupID]map[uint32]admin.GroupStatus // by the node that reported
	cuts     map[uint32][]uint32                            // by running node: the running nodes that it does not reach, ascending
}

// failedProbe is why a node failed its probe.
type failedProbe struct {
	state, reason string
	remedy        string // if the error names one
}

func unanswered(state string, err error) failedProbe {
	return failedProbe{state: state, reason: err.Error(), remedy: pki.Remedy(err)}
}

// The states of a node that the control plane hears, but that has failed its probe.
const (
	stateUnreachable = "unreachable"
	stateNotReady    = "not ready"
	stateClosed      = "closed to clients" // only its meta listener has failed
)

const metaClosed = "its meta listener does not answer"

// probesAtOnce bounds the connections of a survey.
const probesAtOnce = 64

// TakeSurvey asks the control plane, and then every node that it believes to be alive.
func TakeSurvey(ctx context.Context, c admin.Cluster) (s *Survey, err error) {
	s = &Survey{statuses: map[uint32]admin.NodeStatus{}, down: map[uint32]failedProbe{}, groups: map[admin.GroupID]map[uint32]admin.GroupStatus{}}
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
func (s *Survey) probe(ctx context.Context, c admin.Cluster) error {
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
	var members sync.WaitGroup
	first := maps.Clone(addrs)
	members.Go(func() { s.closed = probeMembers(ctx, c, s.info.Metas, first) })
	members.Go(func() { s.rejected = probeDead(ctx, c, s.info.Metas, s.nodes, first) })
	defer members.Wait()
	silent, err := s.probeAt(ctx, c, addrs)
	if err != nil || !silent {
		return err
	}
	// While a probe waited for its timeout, others have taken over from that node.
	maps.DeleteFunc(addrs, func(node uint32, _ string) bool { return !s.passed(node) })
	for _, reports := range s.groups {
		maps.DeleteFunc(reports, func(node uint32, _ admin.GroupStatus) bool { return s.passed(node) })
	}
	maps.DeleteFunc(s.statuses, func(_ uint32, status admin.NodeStatus) bool { return status.NotReady == "" })
	_, err = s.probeAt(ctx, c, addrs)
	return err
}

// probeMembers tries the meta listeners that are not among the probed addresses. A member may vote although clients
// cannot reach it, and its election then locks them out.
func probeMembers(ctx context.Context, c admin.Cluster, metas []admin.Meta, probed map[uint32]string) map[uint32]failedProbe {
	errs := make([]error, len(metas))
	var probes sync.WaitGroup
	for i, m := range metas {
		if m.Alive && m.Client != "" && m.Client != probed[m.Node] {
			probes.Go(func() { _, errs[i] = c.Probe(ctx, m.Client) })
		}
	}
	probes.Wait()
	closed := map[uint32]failedProbe{}
	for i, err := range errs {
		if _, answered := errors.AsType[*admin.RefusedError](err); err != nil && !answered {
			closed[metas[i].Node] = unanswered(stateClosed, err)
		}
	}
	return closed
}

// deadWithin bounds the wait for nodes that the control plane finds dead, most of which never answer.
const deadWithin = 500 * time.Millisecond

// probeDead finds the nodes that count as dead only because nobody accepts their certificates.
func probeDead(ctx context.Context, c admin.Cluster, metas []admin.Meta, nodes []admin.Node, alive map[uint32]string) map[uint32]string {
	ctx, cancel := context.WithTimeout(ctx, deadWithin)
	defer cancel()
	addrs := map[uint32]string{}
	for _, m := range metas {
		addrs[m.Node] = m.Client
	}
	for _, n := range nodes {
		addrs[n.ID] = n.Addr
	}
	var mu sync.Mutex // guards remedies
	remedies := map[uint32]string{}
	var probes errgroup.Group
	probes.SetLimit(probesAtOnce)
	for node, addr := range addrs {
		if _, is := alive[node]; is {
			continue
		}
		probes.Go(func() error {
			_, err := c.Probe(ctx, addr)
			mu.Lock()
			defer mu.Unlock()
			remedies[node] = pki.Remedy(err)
			return nil
		})
	}
	_ = probes.Wait() // none fails
	return remedies
}

// probeAt also reports whether a probe has timed out.
func (s *Survey) probeAt(ctx context.Context, c admin.Cluster, addrs map[uint32]string) (silent bool, _ error) {
	var mu sync.Mutex // guards s and silent
	var probes errgroup.Group
	probes.SetLimit(probesAtOnce)
	for node, addr := range addrs {
		probes.Go(func() error {
			status, err := c.Probe(ctx, addr)
			if refused, ok := errors.AsType[*admin.RefusedError](err); ok && refused.Status == http.StatusForbidden {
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

func (s *Survey) record(node uint32, status admin.NodeStatus, err error) {
	if err == nil && status.Detailed() && (status.Node != node || status.Cluster != s.info.Name) {
		err = fmt.Errorf("another node answers at its address: node %d of cluster %s", status.Node, status.Cluster)
	}
	if err != nil {
		s.down[node] = unanswered(stateUnreachable, err)
		return
	}
	s.statuses[node] = status
	if status.NotReady != "" {
		s.down[node] = failedProbe{state: stateNotReady, reason: status.NotReady}
	}
	for _, g := range status.Groups {
		if s.groups[g.GroupID] == nil {
			s.groups[g.GroupID] = map[uint32]admin.GroupStatus{}
		}
		s.groups[g.GroupID][node] = g
	}
}

func (s *Survey) passed(node uint32) bool {
	status, answered := s.statuses[node]
	return answered && status.NotReady == ""
}

// correct applies the probes. They can only make the picture worse, unless a cut explains a silence.
func (s *Survey) correct() {
	for node, probe := range s.down {
		s.rejected[node] = probe.remedy
	}
	s.findCuts()
	s.excuseCutNodes()
	for i := range s.nodes {
		if o, down := s.down[s.nodes[i].ID]; down && s.nodes[i].State == "alive" {
			s.nodes[i].State, s.nodes[i].Reason = o.state, o.reason
		}
		if s.statuses[s.nodes[i].ID].DiskFull && !diskFull(s.nodes[i]) {
			s.nodes[i].Impaired, s.nodes[i].ImpairedCode = admin.DiskFull, errcode.DiskFull
		}
	}
	s.control.Serving = true
	for i := range s.info.Metas {
		m := &s.info.Metas[i]
		if !m.Alive { // the control plane's own finding counts
			delete(s.down, m.Node)
		}
		if s.statuses[m.Node].DiskFull && !slices.ContainsFunc(s.nodes, func(n admin.Node) bool { return n.ID == m.Node }) {
			m.Impaired = admin.DiskFull
		}
		m.Alive = m.Alive && s.runs(m.Node)
		if probe, closed := s.closed[m.Node]; closed && m.Alive && s.passed(m.Node) {
			m.Alive, s.down[m.Node] = false, probe
		}
		r := admin.Replica{Node: m.Node, Role: "follower", Alive: m.Alive}
		if probe := s.down[m.Node]; probe.state == stateClosed {
			r.Alive = true
			r.Broken = metaClosed
			r.BrokenCode = errcode.NotFollowing
		}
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

func (s *Survey) correctGroup(p *admin.Partition) {
	reports := s.groups[admin.GroupID{Table: p.TableID, Index: p.Index}]
	var leader admin.GroupStatus
	for _, g := range reports {
		if g.Serving {
			leader = g
		}
	}
	serving := leader.Serving
	for i := range p.Replicas {
		r := &p.Replicas[i]
		r.Alive = r.Alive && s.runs(r.Node)
		detailed, applied := s.statuses[r.Node].Detailed(), reports[r.Node].ConfIndex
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
			r.Broken, r.BrokenCode = admin.OldMembership, errcode.OldMembership
		case r.Behind:
			r.Broken, r.BrokenCode = admin.CatchingUp, errcode.NotFollowing
		}
	}
	p.Unreported = !p.Serving && leader.Serving
	p.Serving = p.Serving && serving || p.Unreported
}

// Usage lists what the nodes have reported to this survey, in the order of their ids.
func (s *Survey) Usage() (list []admin.NodeUsage) {
	for _, id := range slices.Sorted(maps.Keys(s.statuses)) {
		if u := s.statuses[id].Usage; u != nil {
			list = append(list, *u)
		}
	}
	return list
}
