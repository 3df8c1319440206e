package meta

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// route is where a partition is, as clients are told (M7).
type route struct {
	ballot      int64 // term of the newest leader heard of, at least 1
	primary     keys.NodeID
	secondaries []keys.NodeID
	serving     bool // the primary leads and serves as far as is known
}

// routeOf says where a partition is. Clients give up on a whole table when one partition has no primary, so there always is one: the
// leader, else the last leader heard of, else a voter that is alive, which will send them here again.
func (pt *partitionTracker) routeOf(p *partition) route {
	if parent := pt.standIn(p); parent != p {
		r := pt.routeOf(parent)
		r.ballot = 1 // below the child's first term
		return r
	}
	r := route{ballot: 1, primary: pt.ledBy(p)}
	r.serving = r.primary != 0
	if seen := pt.seen[p.ID]; seen != nil {
		r.ballot = max(1, int64(seen.term))
		if r.primary == 0 && pt.state.votes(p, seen.leader) {
			r.primary = seen.node
		}
	}
	for i := range p.Members {
		m := &p.Members[i]
		if m.Learner || m.Node == r.primary || !pt.nodes.usable(m) {
			continue
		}
		if r.primary == 0 {
			r.primary = m.Node
			continue
		}
		r.secondaries = append(r.secondaries, m.Node)
	}
	if r.primary == 0 && len(p.Members) > 0 {
		r.primary = p.Members[0].Node
	}
	return r
}

// votes says whether the number is that of a voter whose data is not lost.
func (s *state) votes(p *partition, number uint64) bool {
	m := p.member(number)
	return m != nil && m != p.Joining && !m.Learner && !s.lost(m)
}

// warmedUp says whether enough was heard since the take-over to tell clients where a table is.
func (pt *partitionTracker) warmedUp(t *metaapi.Table) bool {
	return pt.opts.Now().Sub(pt.since) > pt.opts.NodeTimeout+time.Second || pt.serves(t)
}

// queryCfg says where a table is, nil while it waits to hear that from another cluster.
func (l *leading) queryCfg(q *wire.QueryCfgRequest) *wire.QueryCfgResponse {
	t := l.state.tableByName(q.AppName)
	switch {
	case t == nil:
		return &wire.QueryCfgResponse{Err: wire.ErrObjectNotFound, IsStateful: true}
	case !l.state.placed(t):
		return &wire.QueryCfgResponse{Err: wire.ErrBusyCreating, IsStateful: true}
	case t.Status == metaapi.TableCreating:
		return unopened(t)
	case t.Turn == metaapi.TurnGone && !q.Here:
		return l.s.elsewhere(t.ID, q.PartitionIndices)
	case !l.parts.warmedUp(t):
		return &wire.QueryCfgResponse{Err: wire.ErrServiceNotActive, IsStateful: true}
	}
	resp := &wire.QueryCfgResponse{Err: wire.ErrOK, AppID: t.ID, PartitionCount: t.PartitionCount, IsStateful: true}
	all := l.state.partitionsOf(t)
	for _, p := range choose(all, q.PartitionIndices) {
		resp.Partitions = append(resp.Partitions, l.parts.configuration(t, p))
	}
	return resp
}

// unopened is the answer for a table that was made and that does not serve everywhere yet: its shape, and no primaries. Whoever made
// it asks until all primaries are there, and takes an error for the failure of the creation.
func unopened(t *metaapi.Table) *wire.QueryCfgResponse {
	resp := &wire.QueryCfgResponse{Err: wire.ErrOK, AppID: t.ID, PartitionCount: t.PartitionCount, IsStateful: true}
	for i := range t.PartitionCount {
		pid := keys.PartitionID{Table: t.ID, Index: i}
		resp.Partitions = append(resp.Partitions, wire.PartitionConfiguration{PID: pid, MaxReplicaCount: t.ReplicaCount})
	}
	return resp
}

// choose picks the partitions with the given indices, all of them where none fits.
func choose(all []*partition, indices []int32) []*partition {
	if len(indices) > len(all) {
		return all
	}
	var list []*partition
	for _, i := range indices {
		if i >= 0 && int(i) < len(all) {
			list = append(list, all[i])
		}
	}
	if len(list) == 0 {
		return all
	}
	return list
}

func (pt *partitionTracker) configuration(t *metaapi.Table, p *partition) wire.PartitionConfiguration {
	r := pt.routeOf(p)
	c := wire.PartitionConfiguration{PID: p.ID, Ballot: r.ballot, MaxReplicaCount: t.ReplicaCount, Primary: pt.state.address(r.primary)}
	for _, id := range r.secondaries {
		c.Secondaries = append(c.Secondaries, pt.state.address(id))
	}
	return c
}

// address is what clients are told of a node, 0 when it is not known.
func (s *state) address(id keys.NodeID) wire.Address {
	n := s.nodes[id]
	if n == nil {
		return 0
	}
	a, _ := wire.ParseAddress(n.ClientAddr) // checked when the node was admitted
	return a
}

// nodeAt finds a node by the address that clients are told. If a dead node's address was given to
// another one, that is the one which started last.
func (s *state) nodeAt(a wire.Address) (found *node) {
	for _, id := range s.nodeIDs() {
		n := s.nodes[id]
		if !n.Removed && s.address(id) == a && a != 0 && (found == nil || n.StartUnixMS > found.StartUnixMS) {
			found = n
		}
	}
	return found
}

// forward is the answer of a member that does not lead: who does, if that is known.
func (s *Service) forward() *wire.QueryCfgResponse {
	resp := &wire.QueryCfgResponse{Err: wire.ErrForwardToOthers, IsStateful: true}
	if m := s.leader(); m != nil && m.Node != s.opts.Self {
		if a, err := wire.ParseAddress(m.ClientAddr); err == nil {
			resp.Partitions = []wire.PartitionConfiguration{{Primary: a}}
		}
	}
	return resp
}

// chooseForward lets Options.Redirect choose the address in an answer of forward.
func (s *Service) chooseForward(c *rpc.Conn, resp *wire.QueryCfgResponse) {
	resp.Partitions = nil
	if m := s.leader(); m != nil && m.Node != s.opts.Self {
		if a := s.opts.Redirect(c, m.ClientAddr); a != 0 {
			resp.Partitions = []wire.PartitionConfiguration{{Primary: a}}
		}
	}
}

// health says how a partition does.
type health struct {
	healthy    bool // as many live, caught-up voters as wanted, and a leader
	writable   bool // a leader serves
	readable   bool // likewise
	dead       bool // without a quorum for good: it cannot heal by itself
	liveVoters int
}

func (pt *partitionTracker) healthOf(t *metaapi.Table, p *partition) health {
	p = pt.standIn(p)
	h := health{writable: pt.ledBy(p) != 0}
	h.readable = h.writable
	voters := 0
	seen := pt.seen[p.ID]
	for i := range p.Members {
		m := &p.Members[i]
		if m.Learner {
			continue
		}
		voters++
		if pt.nodes.usable(m) && (seen == nil || !slices.Contains(seen.lagging, m.Number)) {
			h.liveVoters++
		}
	}
	h.healthy = h.writable && h.liveVoters >= int(t.ReplicaCount)
	h.dead = !h.writable && pt.nodes.quorumLost(p, voters)
	return h
}

// quorumLost says whether so many voters are lost or dead that the rest is no majority.
func (lv *liveness) quorumLost(p *partition, voters int) bool {
	usable := 0
	for i := range p.Members {
		m := &p.Members[i]
		if !m.Learner && !lv.state.lost(m) && lv.alive(m.Node) {
			usable++
		}
	}
	return usable < voters/2+1
}
