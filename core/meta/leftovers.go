package meta

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// This file decides when a replica that has left its group is deleted (meta.M15).

// leftover is such a replica.
type leftover struct {
	node  keys.NodeID
	since time.Time // when this leader first saw that it had left
}

// verification is an order to read a member's files, or the last one that has found them intact.
type verification struct {
	member member
	began  time.Time
	wanted time.Time // when a leftover last waited for it
	// replaces is the member whose place this one has taken, with a snapshot that it has verified.
	replaces uint64
}

func (v *verification) order(id keys.PartitionID) salvage.Verify {
	return salvage.Verify{Replica: keys.ReplicaID{Partition: id, Member: v.member.Number}, Token: v.began.UnixNano()}
}

const (
	// moveWithin is how long after a promotion the new voter's snapshot counts for the member that it replaces.
	moveWithin = time.Minute
	// reportsWithin is how much older a leader's report may be than that of a follower.
	reportsWithin = 2 * time.Second
)

// covers reports whether v is recent enough for a leftover to go.
func (v *verification) covers(member uint64, left leftover) bool {
	return !v.began.Before(left.since) || v.replaces == member && left.since.Sub(v.began) < moveWithin
}

// keepsCopies reports whether a node's release obeys salvage.Orders.
func (lv *liveness) keepsCopies(id keys.NodeID) bool {
	return lv.seen[id] != nil && lv.seen[id].hb.Copies != nil
}

// orderLeftover has a replica removed, or else kept from running.
func (pt *partitionTracker) orderLeftover(node keys.NodeID, r *metaapi.ReplicaReport, reply *metaapi.HeartbeatReply) {
	p, id := pt.state.partitions[r.Partition], r.ID()
	left := pt.noteLeftover(node, r)
	retire, wanted := pt.judgeLeftover(p, r, left)
	switch {
	case !wanted && pt.canSpare(p, r, left) && pt.childCanSpare(p, r, left):
		reply.Remove = append(reply.Remove, metaapi.RemoveReplica{Partition: id.Partition, Member: id.Member})
		if p.discarded(id.Member) {
			reply.Copies.Discard = append(reply.Copies.Discard, id)
		}
	case !pt.nodes.keepsCopies(node):
		reply.Hold = append(reply.Hold, id)
	case wanted && r.Condition.Retired && r.Condition.Code.SetsAside(): // nothing is left to order
	default:
		reply.Copies.Retire = append(reply.Copies.Retire, retire)
		if p.gaveUp(r) && r.Quarantined == "" {
			reply.Hold = append(reply.Hold, id) // at once, because it may still find a majority
		}
	}
}

// noteLeaving notes the members that next lacks, for a recovery that is planned before their next heartbeats.
func (pt *partitionTracker) noteLeaving(p *partition, next []member) {
	for i, old := range p.Members {
		if r := pt.nodes.report(p.ID, &p.Members[i]); r != nil && !slices.ContainsFunc(next, func(m member) bool { return m.Number == old.Number }) {
			pt.noteLeftover(old.Node, r)
		}
	}
}

func (pt *partitionTracker) noteLeftover(node keys.NodeID, r *metaapi.ReplicaReport) leftover {
	left, known := pt.leftovers[r.Partition][r.Member]
	if known {
		return left
	}
	left = leftover{node: node, since: pt.opts.Now()}
	if pt.leftovers[r.Partition] == nil {
		pt.leftovers[r.Partition] = map[uint64]leftover{}
	}
	pt.leftovers[r.Partition][r.Member] = left
	return left
}

// judgeLeftover reports whether a replica may have rows that its partition lacks.
func (pt *partitionTracker) judgeLeftover(p *partition, r *metaapi.ReplicaReport, left leftover) (order salvage.Retire, wanted bool) {
	order.Replica = r.ID()
	kept, abandoned := p.abandonedAt(r)
	leader := pt.leaderReport(p)
	shared, ahead := outruns(r, leader)
	switch code := r.Condition.Code; {
	case p.discarded(r.Member):
		return order, false
	case code.SetsAside():
		return order, true
	case abandoned && kept == salvage.Position{}:
		order.Aside = errcode.Ahead
		return order, true
	case p.Holes != nil && r.Member < p.Holes.Member && !isEmpty(r):
		order.Aside = errcode.Ahead
		if p.merged(r.Member) {
			order.Aside = errcode.Salvaged
		}
		return order, true
	case abandoned && code != errcode.Superseded:
		if leader == nil || !r.Condition.Retired && pt.nodes.keepsCopies(left.node) { // the node decides once, so both histories must be known
			return order, true
		}
		order.Aside, order.Kept = errcode.Ahead, kept
		if ahead && trailOf(r).Forks(trailOf(leader)) {
			order.Kept.Index = min(kept.Index, shared)
		}
		return order, true
	case p.Compared.Disputed && !isEmpty(r): // it may be the one that is right
		order.Aside = errcode.Differs
		return order, true
	case code == errcode.Superseded || p.merged(r.Member):
		return order, false
	}
	if ahead && pt.nodes.last(pt.ledBy(p)).at.Sub(left.since) >= reportsWithin {
		order.Aside, order.Kept = errcode.Ahead, salvage.Position{Index: shared, Term: math.MaxInt64}
	}
	return order, ahead
}

// outruns reports whether a replica has applied entries that a leader lacks, and up to which index they agree.
func outruns(r, leader *metaapi.ReplicaReport) (shared uint64, ahead bool) {
	if leader == nil || r.Leader == leader.Member && r.Term == leader.Term && r.Quarantined == "" && !forks(r, leader) && !mayFork(r, leader) {
		return 0, false
	}
	own, theirs := trailOf(r), trailOf(leader)
	return own.Shared(theirs), committed(r) > leader.Applied || own.Forks(theirs) || forks(r, leader) || mayFork(r, leader)
}

// canSpare reports whether a partition has a verified copy besides a leftover.
func (pt *partitionTracker) canSpare(p *partition, r *metaapi.ReplicaReport, left leftover) bool {
	canVerify := func(m member) bool { return pt.nodes.keepsCopies(m.Node) }
	if pt.ledBy(p) == 0 || p.Recover != 0 {
		blank := r.LastIndex == 0 && isEmpty(r)
		return blank && p.Unborn || // recoverChildren may need its place
			!p.gaveUp(r) && (blank || !pt.nodes.keepsCopies(left.node) && !slices.ContainsFunc(p.Members, canVerify))
	}
	return isEmpty(r) || pt.verifiedFor(p, r.Member, left)
}

// childCanSpare is canSpare for the child of a split, whose rows a leftover of its parent has too. A split
// ends only once the purges have read all files of both.
func (pt *partitionTracker) childCanSpare(p *partition, r *metaapi.ReplicaReport, left leftover) bool {
	split := pt.state.tables[p.ID.Table].Split
	if split == nil || p.ID.Index >= split.From || isEmpty(r) || !pt.nodes.keepsCopies(left.node) {
		return true
	}
	child := pt.state.childOf(p, split.From)
	leader := pt.leaderReport(p)
	retained := leader != nil && (leader.Split.Count <= split.From || leader.Split.HoldsChild)
	if child == nil || child.Unborn && child.Sources == nil && retained && !slices.ContainsFunc(pt.copiesOf(child), func(c replicaCopy) bool { return !isEmpty(c.ReplicaReport) }) {
		return true
	}
	return pt.ledBy(child) != 0 && child.Recover == 0 && pt.verifiedFor(child, math.MaxUint64, left)
}

// verifiedFor reports whether a serving partition was verified since a member has left. If not, it orders that.
func (pt *partitionTracker) verifiedFor(p *partition, member uint64, left leftover) bool {
	seen := pt.seen[p.ID]
	if pt.sound(p, seen.verified.member) && seen.verified.covers(member, left) {
		return true
	}
	v := pt.verifying[p.ID]
	if v == nil || !pt.sound(p, v.member) {
		for _, m := range p.Members {
			if pt.sound(p, m) && pt.nodes.keepsCopies(m.Node) && (v == nil || !pt.sound(p, v.member) || m.Number == seen.leader) {
				v = &verification{member: m, began: pt.opts.Now()}
			}
		}
	}
	if v == nil || !pt.sound(p, v.member) {
		return !pt.nodes.keepsCopies(pt.ledBy(p)) // an earlier release cannot be asked
	}
	v.wanted, pt.verifying[p.ID] = pt.opts.Now(), v
	return false
}

// sound reports whether m is still a voter that runs and is caught up.
func (pt *partitionTracker) sound(p *partition, m member) bool {
	now := p.member(m.Number)
	return now != nil && !now.Learner && pt.nodes.troubleOf(p, now) == "" && !pt.lagging(p, now, nil)
}

// orderVerifications takes a node's results, and repeats the orders that it has yet to finish.
func (pt *partitionTracker) orderVerifications(hb *metaapi.Heartbeat) (orders []salvage.Verify) {
	for _, id := range slices.SortedFunc(maps.Keys(pt.verifying), comparePartitions) {
		switch v := pt.verifying[id]; {
		case pt.seen[id] == nil || pt.opts.Now().Sub(v.wanted) > pt.opts.NodeTimeout:
			delete(pt.verifying, id)
		case v.member.Node != hb.Node || hb.Copies == nil:
		case slices.Contains(hb.Copies.Verified, v.order(id)):
			pt.seen[id].verified = *v
			delete(pt.verifying, id)
		default:
			orders = append(orders, v.order(id))
		}
	}
	return orders
}

// copiesOf lists the members and leftovers of a partition that live nodes report.
func (pt *partitionTracker) copiesOf(p *partition) (list []replicaCopy) {
	add := func(m *member, isMember bool) {
		r := pt.nodes.report(p.ID, m)
		if r == nil || !pt.nodes.alive(m.Node) {
			return
		}
		code := r.Condition.Code
		_, abandoned := p.abandonedAt(r)
		list = append(list, replicaCopy{
			ReplicaReport: r, node: m.Node, member: isMember, lost: isMember && (pt.state.lost(m) || code == errcode.Held),
			apart: code == errcode.Ahead || code == errcode.Differs || abandoned || code == errcode.Superseded,
		})
	}
	for i := range p.Members {
		add(&p.Members[i], true)
	}
	for _, number := range slices.Sorted(maps.Keys(pt.leftovers[p.ID])) {
		if p.member(number) == nil && !p.disowns(number) {
			add(&member{Member: metaapi.Member{Number: number, Node: pt.leftovers[p.ID][number].node}}, false)
		}
	}
	return list
}

// forgetLeftovers drops the leftovers of a node that it no longer reports.
func (pt *partitionTracker) forgetLeftovers(id keys.NodeID, node *nodeSeen) {
	maps.DeleteFunc(pt.leftovers, func(partition keys.PartitionID, all map[uint64]leftover) bool {
		maps.DeleteFunc(all, func(number uint64, left leftover) bool {
			return left.node == id && node.reports[keys.ReplicaID{Partition: partition, Member: number}] == nil
		})
		return len(all) == 0
	})
}
