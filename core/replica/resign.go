package replica

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// resignAfter is for how many reviews a leader must have an heir before it hands over. When all
// disks turn slow at once, the other nodes need that long to notice and to say so.
const resignAfter = 5

// resignation is what an impaired leader remembers between reviews. Group.mu guards it.
type resignation struct {
	last  int64  // the last review; one is missed while the group is locked
	since int64  // the review from which it has had an heir, 0 = it has none
	sent  uint64 // the newest entry that it had sent at the last review
}

// voter is a leader's view of another voter.
type voter struct {
	member     uint64
	impairment impairment
	prompt     bool // it answers heartbeats, and has stored what was sent before the last review
}

// heirOf returns the voter to which a leader should hand over, or 0 (replica.P10). spread chooses
// among equals.
func heirOf(own impairment, others []voter, spread uint32) uint64 {
	var best []uint64
	votes, least := 0, own
	if own < slowLog {
		votes++
	}
	for _, v := range others {
		if !v.prompt || v.impairment >= slowLog {
			continue
		}
		votes++
		if v.impairment < least {
			best, least = nil, v.impairment
		}
		if v.impairment == least {
			best = append(best, v.member)
		}
	}
	if least == own || votes <= (len(others)+1)/2 {
		return 0
	}
	return best[spread%uint32(len(best))]
}

// heirOfRejected is heirOf for a leader whose only fault is a rejected certificate. It counts on no other
// impaired voter: if that one's certificate is rejected too, the heir cannot connect to it for its vote.
func heirOfRejected(others []voter, spread uint32) uint64 {
	for i, v := range others {
		others[i].prompt = v.prompt && v.impairment == unimpaired
	}
	return heirOf(suspect, others, spread)
}

// review lets an impaired leader resign, and returns the group's members. It never waits: a group
// that is locked gets ticks, which end its shared heartbeats if it stays so (replica.P9).
func (g *Group) review(number int64) []Member {
	if !g.mu.TryLock() {
		g.rouse()
		return nil
	}
	defer g.mu.Unlock()
	r, heir := &g.handover.resignation, uint64(0)
	if number-r.last > resignAfter { // it belongs to an earlier impairment
		*r = resignation{}
	}
	r.last = number
	if g.rn != nil && !g.closed.Load() && g.soft.Load().role == raft.StateLeader && !g.handover.wanted {
		own, spread := g.host.fitness.disks, uint32(g.id.Partition.Table+g.id.Partition.Index)
		if _, rejected := g.host.CertificateFault(); rejected && own == unimpaired {
			heir = heirOfRejected(g.reviewVoters(), spread)
		} else {
			heir = heirOf(own, g.reviewVoters(), spread)
		}
	}
	if heir == 0 {
		r.since = 0
	} else if r.since = cmp.Or(r.since, number); number-r.since >= resignAfter {
		g.logger.Info("handing over leadership: this node is impaired", "to", heir)
		g.beginHandover(g.host.opts.ElectionTicks)
		g.handover.heir = heir // for the raft worker: a transfer may read the log
		g.host.wakeRaft(g)
	}
	return g.conf.Members
}

// reviewVoters describes the other voters of a leader. The caller holds mu.
func (g *Group) reviewVoters() (others []voter) {
	r, now := &g.handover.resignation, g.host.opts.Lease()
	due := r.sent
	r.sent = 0
	g.rn.WithProgress(func(id uint64, typ raft.ProgressType, pr tracker.Progress) {
		if id != g.id.Member && typ == raft.ProgressTypePeer {
			prompt := pr.State == tracker.StateReplicate && pr.Match >= due && g.lease.promisedBy(id) > now
			others = append(others, voter{id, g.impairmentOf(id), prompt})
			r.sent = max(r.sent, pr.Next-1)
		}
	})
	return others
}

func (g *Group) impairmentOf(member uint64) impairment {
	if member == g.id.Member {
		return g.host.fitness.self()
	}
	return g.host.fitness.of((*g.nodes.Load())[member])
}

// anyVoter reports whether the impairment of some voter matches. The caller holds mu.
func (g *Group) anyVoter(matches func(impairment) bool) bool {
	return slices.ContainsFunc(g.conf.Members, func(m Member) bool { return !m.Learner && matches(g.impairmentOf(m.Number)) })
}

// vacancy measures how long a member has known no leader. Group.mu guards it.
type vacancy struct {
	ticks int
	term  uint64 // at the first of them
}

// deferTimeouts is for how many election timeouts an impaired member leaves an election to fitter
// ones. They may be down, or lack entries that it has.
const deferTimeouts = 3

// mayLead reports whether this member may campaign, or take over a leadership. The caller holds mu.
func (g *Group) mayLead() bool {
	own, s := g.host.fitness.self(), g.soft.Load()
	switch {
	case g.loads.ingest.stuck():
		return false
	case own == unimpaired || s.role == raft.StateCandidate: // the latter was decided before
		return true
	case s.leader != 0: // a transfer: the leader may have no better choice
		return own < slowData || own <= g.impairmentOf(s.leader)
	}
	return g.quiet.vacancy.ticks >= deferTimeouts*g.host.opts.ElectionTicks || !g.anyVoter(func(i impairment) bool { return i < own })
}

// awaitsSlowVotes counts a tick without a leader, and reports whether raft must not see it. A vote
// is synced before it is sent, so on slow disks every election would time out first. Each failed one
// therefore quadruples the timeout, up to 16 times. A later timeout breaks no promise (replica.P3).
func (g *Group) awaitsSlowVotes(term uint64) bool {
	v := &g.quiet.vacancy
	v.ticks++
	if v.ticks == 1 {
		v.term = term
	}
	if term <= v.term+1 || !g.anyVoter(func(i impairment) bool { return i == slowLog }) {
		return false
	}
	failed := min(term-v.term-1, 2)
	return v.ticks%(1<<(2*failed)) != 0
}
