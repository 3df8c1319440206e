package meta

import (
	"cmp"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// This file decides what a partition without a quorum restarts from. The automatic repair, health and
// unsafe recover all ask planRecovery (meta.M14).

// replicaCopy is a replica on a live node.
type replicaCopy struct {
	*metaapi.ReplicaReport
	node   keys.NodeID
	member bool // of the stored configuration
	lost   bool // its disk may have forgotten entries
	apart  bool // it may have applied entries of another history
}

func (c replicaCopy) end() salvage.Position {
	return salvage.Position{Index: c.LastIndex, Term: c.LastTerm}
}

// usable reports whether the replica could run as it is. Earlier releases send no code.
func (c replicaCopy) usable() bool {
	code := c.Condition.Code
	return c.member && c.LastIndex > 0 && !c.Condition.Retired && (c.Quarantined == "" || code == errcode.Held || code == "" && c.lost)
}

// vouchesFor reports whether c has acknowledged nothing that could be committed and missing at best.
func (c replicaCopy) vouchesFor(best replicaCopy) bool {
	return !c.lost && !c.Condition.LogUnsure && c.LastIndex > 0 && !best.end().Before(c.end()) &&
		(c.Quarantined == "" || c.Condition.Code == errcode.Damaged)
}

// recoveryPlan has no best copy if nothing is left.
type recoveryPlan struct {
	best replicaCopy
	// lossless says that best provably has every committed entry.
	lossless bool
	// sources are merged into a new replica. If there are none, best restarts as it is.
	sources []replicaCopy
	// fromParent says that a split's child has no state left, and is merged from its parent alone. best is then
	// the replica to be made.
	fromParent bool
	// copies are all that were considered, and forked are those among them of another history.
	copies, forked []replicaCopy
}

// uses reports whether the entries of a replica survive.
func (p recoveryPlan) uses(member uint64) bool {
	return p.best.ReplicaReport != nil && p.best.Member == member || slices.ContainsFunc(p.sources, func(c replicaCopy) bool { return c.Member == member })
}

// mergeable returns the copies that have a part of the chosen history.
func (p recoveryPlan) mergeable() []replicaCopy {
	return only(p.copies, func(c replicaCopy) bool {
		return !c.apart && !slices.Contains(p.forked, c) && (c.LastIndex > 0 || !isEmpty(c.ReplicaReport))
	})
}

// logsDamaged reports whether a majority's logs may have lost the same newest entries, of which no trace is left.
func (p recoveryPlan) logsDamaged(of *partition) bool {
	unsure := func(c replicaCopy) bool { return c.lost || c.Condition.LogUnsure }
	logs := only(p.copies, func(c replicaCopy) bool { return c.member || p.uses(c.Member) })
	whole := only(logs, func(c replicaCopy) bool { return c.member && !unsure(c) })
	return p.best.ReplicaReport != nil && !p.lossless && slices.ContainsFunc(logs, unsure) && len(whole) <= of.voters()/2
}

// planRecovery plans without proofs and merges below cluster version 4.
func planRecovery(p *partition, copies []replicaCopy, version4 bool) (plan recoveryPlan) {
	plan.copies, plan.forked = copies, otherHistories(p, copies)
	copies = only(copies, func(c replicaCopy) bool { return !slices.Contains(plan.forked, c) })
	if usable := only(copies, replicaCopy.usable); len(usable) > 0 {
		plan.best = mostAdvanced(usable)
		plan.lossless = version4 && !slices.ContainsFunc(plan.forked, func(c replicaCopy) bool { return c.member }) && hasEveryCommit(p, plan.best, plan.copies)
	}
	sources := plan.mergeable()
	if len(sources) == 0 && plan.best.ReplicaReport == nil {
		if sources = only(copies, func(c replicaCopy) bool { return c.apart }); len(sources) > 0 {
			sources = []replicaCopy{mostAdvanced(sources)}
		}
	}
	hasMore := func(c replicaCopy) bool {
		return plan.best.ReplicaReport == nil || !c.usable() && (c.Applied > plan.best.LastIndex ||
			c.member && (plan.best.end().Before(c.end()) || c.Condition.LogUnsure))
	}
	if version4 && !plan.lossless && slices.ContainsFunc(sources, hasMore) {
		plan.best, plan.sources = mostAdvanced(sources), sources
	}
	return plan
}

// otherHistories chooses one history, and returns the copies that contradict it. It prefers one that has split,
// whose children may serve already, and then one that needs no merge.
func otherHistories(p *partition, copies []replicaCopy) (others []replicaCopy) {
	copies = only(copies, func(c replicaCopy) bool { return !p.merged(c.Member) })
	slices.SortStableFunc(copies, func(b, a replicaCopy) int {
		return cmp.Or(cmp.Compare(rank(a.apart), rank(b.apart)), cmp.Compare(rank(!a.member), rank(!b.member)), cmp.Compare(a.Epoch, b.Epoch),
			cmp.Compare(max(a.Split.Count, a.Condition.SplitCount), max(b.Split.Count, b.Condition.SplitCount)), cmp.Compare(rank(!a.usable()), rank(!b.usable())),
			cmp.Compare(a.Condition.TrailIndex, b.Condition.TrailIndex), cmp.Compare(a.Applied, b.Applied))
	})
	var chosen []replicaCopy
	for _, c := range copies {
		if slices.ContainsFunc(chosen, func(o replicaCopy) bool { return diverge(c.ReplicaReport, o.ReplicaReport) }) {
			others = append(others, c)
		} else {
			chosen = append(chosen, c)
		}
	}
	return others
}

func only(copies []replicaCopy, keep func(replicaCopy) bool) []replicaCopy {
	return slices.DeleteFunc(slices.Clone(copies), func(c replicaCopy) bool { return !keep(c) })
}

// mostAdvanced prefers the copy with the most committed entries, and then what raft would. An old disk
// may still have more than a replica that has lagged.
func mostAdvanced(copies []replicaCopy) replicaCopy {
	committed := slices.MaxFunc(copies, func(a, b replicaCopy) int { return cmp.Compare(a.Applied, b.Applied) }).Applied
	return slices.MaxFunc(copies, func(a, b replicaCopy) int {
		return cmp.Or(cmp.Compare(min(a.LastIndex, committed), min(b.LastIndex, committed)),
			cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex),
			cmp.Compare(rank(a.lost), rank(b.lost)), cmp.Compare(b.Member, a.Member))
	})
}

// hasEveryCommit is raft's election argument: every majority has a voter whose log is no more advanced than
// that of best. It must also hold after a change of members that was ordered, and not reported yet.
func hasEveryCommit(p *partition, best replicaCopy, copies []replicaCopy) bool {
	vouching, started := map[uint64]bool{}, map[uint64]bool{}
	for _, c := range copies {
		if c.member && (c.apart || p.outdatedBy(c.ReplicaReport)) || !c.apart && c.Applied > best.LastIndex {
			return false
		}
		vouching[c.Member], started[c.Member] = c.vouchesFor(best), !isEmpty(c.ReplicaReport)
	}
	// A member that has not applied the stored configuration may lack what an earlier majority committed.
	if best.Quarantined != "" || best.Epoch != p.Epoch || best.ConfIndex < p.ConfIndex && !slices.ContainsFunc(copies, func(c replicaCopy) bool {
		return c.member && vouching[c.Member] && c.ConfIndex == p.ConfIndex
	}) {
		return false
	}
	covered := func(changed uint64) bool {
		voters, others := 0, 0
		for _, m := range p.Members {
			if m.Learner != (m.Number == changed) {
				continue
			}
			voters++
			if !vouching[m.Number] {
				others++
			}
		}
		return others <= voters/2
	}
	return covered(0) && !slices.ContainsFunc(p.Members, func(m member) bool {
		hasState, reported := started[m.Number]
		mayChange := m.Learner && (hasState || !reported) || !m.Learner && p.Operator != nil && p.Operator.Remove == m.Number
		return mayChange && !covered(m.Number)
	})
}

// isEmpty reports whether a replica has never had a state, or has no files.
func isEmpty(r *metaapi.ReplicaReport) bool {
	return r.Applied == 0 && (r.Condition.Code != errcode.Damaged && r.LastIndex == 0 || r.SizeBytes == 0)
}
