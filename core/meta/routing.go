package meta

import (
	"cmp"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
)

// route is the routing of a partition that clients get (meta.M7).
type route struct {
	ballot      int64 // term of the newest known leader, at least 1
	primary     keys.NodeID
	secondaries []keys.NodeID
	serving     bool // the primary is a serving leader, as far as is known
}

// routeOf returns the routing of a partition. Clients fail a whole table if one partition has no
// primary, so it names one if it can: the leader, else the last known leader, else a live voter,
// which sends clients back to meta.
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

// votes reports whether number is a voter whose data is not lost.
func (s *state) votes(p *partition, number uint64) bool {
	m := p.member(number)
	return m != nil && m != p.Joining && !m.Learner && !s.lost(m)
}

// warmedUp reports whether this leader has enough reports since its take-over to route a table.
func (pt *partitionTracker) warmedUp(t *metaapi.Table) bool {
	return pt.opts.Now().Sub(pt.since) > pt.opts.NodeTimeout+time.Second || pt.serves(t)
}

// queryCfg returns a table's routing, or nil if that must first be fetched from another cluster.
func (l *leading) queryCfg(q *wire.QueryCfgRequest, aliases bool) *wire.QueryCfgResponse {
	t := l.state.tableByName(q.AppName)
	resp := l.routing(t, q)
	if resp != nil && q.WithCluster {
		resp.Cluster = l.clusterView(q.WithCatalog)
	}
	if resp == nil || resp.Err != wire.ErrOK {
		return resp
	}
	alias := int32(0)
	if far := resp.Site; far != nil { // the route is another cluster's
		alias, resp.Site = far.Alias, nil
	} else if t.Linked && l.state.version.Acknowledged >= metaapi.Version3 {
		alias = wire.TableAlias(t.Name)
	}
	if q.WithSite {
		resp.Site = l.links.SiteOf(t)
		resp.Site.Alias = alias
	}
	if aliases {
		resp.UseAlias(alias)
	}
	return resp
}

func (l *leading) routing(t *metaapi.Table, q *wire.QueryCfgRequest) *wire.QueryCfgResponse {
	switch {
	case t == nil:
		return &wire.QueryCfgResponse{Err: wire.ErrObjectNotFound, IsStateful: true}
	case !l.state.placed(t):
		return &wire.QueryCfgResponse{Err: wire.ErrBusyCreating, IsStateful: true}
	case t.Status == metaapi.TableCreating:
		return unopened(t)
	case tablemode.Of(t) == tablemode.Redirecting && !q.Here:
		return l.s.redirects.Lookup(t.ID, q.PartitionIndices)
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

// unopened returns the routing of a new table that does not fully serve yet: its partitions,
// without primaries. The creating client polls until all have one, and would treat an error as a
// failed creation.
func unopened(t *metaapi.Table) *wire.QueryCfgResponse {
	resp := &wire.QueryCfgResponse{Err: wire.ErrOK, AppID: t.ID, PartitionCount: t.PartitionCount, IsStateful: true}
	for i := range t.PartitionCount {
		pid := keys.PartitionID{Table: t.ID, Index: i}
		resp.Partitions = append(resp.Partitions, wire.PartitionConfiguration{PID: pid, MaxReplicaCount: t.ReplicaCount})
	}
	return resp
}

// choose returns the partitions with the given indices, or all of them if no index is valid.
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

// address returns a node's advertised address, 0 if it is unknown.
func (s *state) address(id keys.NodeID) wire.Address {
	n := s.nodes[id]
	if n == nil {
		return 0
	}
	a, _ := wire.ParseAddress(n.ClientAddr) // checked when the node was admitted
	return a
}

// nodeAt finds a node by its advertised address. If a dead node's address was reused, it returns
// the node that started last.
func (s *state) nodeAt(a wire.Address) (found *node) {
	for _, id := range s.nodeIDs() {
		n := s.nodes[id]
		if !n.Removed && s.address(id) == a && a != 0 && (found == nil || n.StartUnixMS > found.StartUnixMS) {
			found = n
		}
	}
	return found
}

// forward returns the response of a member that does not lead, which names the leader if known.
func (s *Service) forward() *wire.QueryCfgResponse {
	resp := &wire.QueryCfgResponse{Err: wire.ErrForwardToOthers, IsStateful: true}
	if m := s.Leader(); m != nil && m.Node != s.opts.Self {
		if a, err := wire.ParseAddress(m.ClientAddr); err == nil {
			resp.Partitions = []wire.PartitionConfiguration{{Primary: a}}
		}
	}
	return resp
}

// chooseForward lets Options.Redirect choose the address in a response from forward.
func (s *Service) chooseForward(c *rpc.Conn, resp *wire.QueryCfgResponse) {
	resp.Partitions = nil
	if m := s.Leader(); m != nil && m.Node != s.opts.Self {
		if a := s.opts.Redirect(c, m.ClientAddr); a != 0 {
			resp.Partitions = []wire.PartitionConfiguration{{Primary: a}}
		}
	}
}

// partitionHealth is the condition of a partition.
type partitionHealth struct {
	healthy    bool // has a leader, and the wanted number of live, caught-up voters
	writable   bool // a leader serves reads and writes
	dead       bool // no leader, and too many voters are lost or dead to elect one
	liveVoters int
}

func (pt *partitionTracker) healthOf(t *metaapi.Table, p *partition) partitionHealth {
	p = pt.standIn(p)
	h := partitionHealth{writable: pt.ledBy(p) != 0}
	voters, sound := 0, 0
	seen := pt.seen[p.ID]
	for i := range p.Members {
		m := &p.Members[i]
		if m.Learner {
			continue
		}
		voters++
		if pt.nodes.usable(m) && (seen == nil || !slices.Contains(seen.lagging, m.Number)) {
			switch _, code := pt.broken(p, m); code {
			case "":
				sound++
				h.liveVoters++
			case errcode.OldMembership: // normal for a heartbeat after each change, so no alert counts it
				h.liveVoters++
			}
		}
	}
	h.healthy = h.writable && sound >= int(t.ReplicaCount)
	h.dead = !h.writable && pt.nodes.quorumLost(p, voters)
	return h
}

// broken says why a member's replica could not help to replace the leader, "" if it could.
func (pt *partitionTracker) broken(p *partition, m *member) (string, errcode.Code) {
	switch r := pt.nodes.report(p.ID, m); {
	case pt.state.lost(m):
		return "its data is lost", errcode.Other
	case !m.Confirmed:
		return admin.NotCreated, errcode.NotCreated
	case r == nil:
	case r.Quarantined != "":
		return r.Quarantined, cmp.Or(r.Condition.Code, errcode.Other)
	case forks(r, pt.leaderReport(p)):
		return forked, errcode.Other
	case !m.Learner && r.ConfIndex < p.ConfIndex && pt.nodes.alive(m.Node):
		return admin.OldMembership, errcode.OldMembership
	}
	return "", ""
}

// quorumLost reports whether the voters that are neither lost nor dead are fewer than a majority.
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
