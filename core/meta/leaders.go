package meta

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// Leaders returns the best known leader of each partition of a table, for nodes that have no
// replica of a partition. Members that are not Leading return a *metaapi.NotLeaderError.
func (s *Service) Leaders(q *metaapi.LeadersQuery) (*metaapi.LeadersReply, error) {
	reply, known := new(metaapi.LeadersReply), false
	out := s.view(func(l *leading) outcome {
		t := l.state.tables[q.Table]
		if known = t != nil; known {
			for _, p := range l.state.partitionsOf(t) {
				reply.Nodes = append(reply.Nodes, l.parts.routeOf(p).primary)
			}
		}
		return done
	})
	switch {
	case !out.ok():
		return nil, s.notLeader()
	case !known:
		return nil, fmt.Errorf("there is no table with id %d", q.Table)
	}
	return reply, nil
}

// Leading reports whether this member leads the control plane and has loaded its state.
func (s *Service) Leading() bool { return s.view(func(*leading) outcome { return done }).ok() }

// Leader returns the member that this one takes for the leader, which may be itself, or nil.
func (s *Service) Leader() *MetaMember {
	if m, ok := s.opts.Membership.Leader(s.opts.Store.Status().Leader); ok {
		return &m
	}
	return nil
}
