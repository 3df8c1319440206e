package replica

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// winsTie reports whether m is the pre-vote request of a rival that should vote for g instead. Members
// whose requests cross, as they often do over distance, would grant each other's and then split the vote.
// Between equal logs the lower member wins, but only early in a vacancy, because that member may reach no
// majority. Ignoring a pre-vote is always safe. The caller holds Group.mu.
func winsTie(g *Group, m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgPreVote || m.GetFrom() < g.id.Member || g.quiet.vacancy.ticks >= g.host.opts.ElectionTicks/2 {
		return false
	}
	if st := g.rn.BasicStatus(); st.RaftState != raft.StatePreCandidate || m.GetTerm() != st.GetTerm()+1 || !g.mayLead() {
		return false
	}
	if last, err := g.log.LastIndex(); err != nil || last != m.GetIndex() {
		return false
	}
	term, err := g.log.Term(m.GetIndex())
	return err == nil && term == m.GetLogTerm()
}
