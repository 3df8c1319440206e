package meta

import (
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/placement"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// eagerRules returns rules that correct an imbalance without waiting for LoadOptions.Sustain.
func (b *balancer) eagerRules(t *placement.Topology) placement.Rules {
	rules := b.rules()
	now, relieve := placement.Pressures(t, rules), &rules.Load.Relieve
	rules.Balance = true
	relieve.Load = relieve.Load || now.Load
	relieve.Disk = relieve.Disk || now.Disk
	return rules
}

// explain describes the nodes, the running steps and the next round, and changes nothing.
func (b *balancer) explain(t *placement.Topology, rules placement.Rules) admin.Balance {
	out := admin.Balance{Nodes: []admin.NodeBalance{}, Moves: []admin.Move{}, Notes: b.notes(t, rules)}
	loads, counts := placement.Loads(t), b.parts.countsOf(nil)
	for _, id := range b.state.nodeIDs() {
		switch l := loads[id]; {
		case b.state.nodes[id].Removed:
		case !b.nodes.alive(id):
			out.Nodes = append(out.Nodes, admin.NodeBalance{ID: uint32(id), Down: true, Replicas: counts[id].total()})
		default:
			out.Nodes = append(out.Nodes, admin.NodeBalance{
				ID: uint32(id), Load: l.Load, OfMean: math.Round(100*l.OfMean) / 100, DiskPercent: int(math.Round(100 * l.DiskUse)),
				Leaders: counts[id].leaders, Replicas: counts[id].total(),
			})
		}
	}
	for i := range t.Partitions {
		if op := t.Partitions[i].Operator; op != nil {
			out.Moves = append(out.Moves, b.describeOperator(op, true))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(b.pacer.diskMoves)) {
		out.Moves = append(out.Moves, b.describeDiskMove(b.pacer.diskMoves[id].DiskMove, true))
	}
	planned := map[keys.PartitionID]bool{}
	for _, op := range placement.Plan(t, rules) {
		out.Moves, planned[op.Partition] = append(out.Moves, b.describeOperator(&op, false)), true
	}
	for _, move := range placement.PlanDisks(t, rules) {
		if !planned[move.Replica.Partition] {
			out.Moves = append(out.Moves, b.describeDiskMove(move, false))
		}
	}
	return out
}

func (b *balancer) describeOperator(op *placement.Operator, running bool) admin.Move {
	p := b.state.partitions[op.Partition]
	nodeOf := func(number uint64) uint32 {
		if m := p.member(number); m != nil {
			return uint32(m.Node)
		}
		return 0
	}
	out := admin.Move{
		Table: b.state.tables[p.ID.Table].Name, Index: p.ID.Index, What: admin.MoveReplica, From: nodeOf(op.Remove),
		Goal: string(op.Kind), Reason: op.Why, Running: running,
	}
	if op.For != "" {
		out.Goal = string(op.For)
	} else if op.Kind == placement.KindMove || op.Kind == placement.KindTransfer {
		out.Goal = "count"
	}
	if op.Transfer != 0 {
		out.What = admin.MoveLeader
		out.From = uint32(b.parts.ledBy(p))
		out.To = nodeOf(op.Transfer)
	} else if op.Add != nil {
		out.To, out.SizeBytes = uint32(op.Add.Node), b.parts.sizeOf(p)
	}
	return out
}

func (b *balancer) describeDiskMove(move placement.DiskMove, running bool) admin.Move {
	id := move.Replica.Partition
	out := admin.Move{
		Index: id.Index, What: admin.MoveReplica, From: uint32(move.Node), To: uint32(move.Node), SizeBytes: move.SizeBytes,
		Goal: string(placement.ForDisk), Reason: move.Why, Running: running,
	}
	if t := b.state.tables[id.Table]; t != nil {
		out.Table = t.Name
	}
	return out
}

// notes lists the reasons why balancing is restricted or waiting.
func (b *balancer) notes(t *placement.Topology, rules placement.Rules) []string {
	notes := []string{}
	note := func(when bool, format string, args ...any) {
		if when {
			notes = append(notes, fmt.Sprintf(format, args...))
		}
	}
	note(b.nodes.level() < Lively, "the meta level is %s: nothing is balanced below lively", b.nodes.level())
	note(!rules.Load.Enabled, "balance.by_load is off: only counts are balanced")
	note(rules.LeadersOnly, "the knob %s or %s restricts balancing to leaders", knobOnlyPrimary, knobOnlyMovePrimary)
	for _, n := range t.Nodes {
		note(!n.Alive && !n.Gone, "node %d sends no heartbeats: nothing is balanced until it returns or its replicas are rebuilt", n.ID)
		note(n.Unmeasured && !n.Gone, "node %d reports no load: load is balanced once it is upgraded", n.ID)
	}
	for _, id := range b.state.tableIDs() {
		table, why := b.state.tables[id], fmt.Sprintf("it was created less than %s ago", b.opts.TableRest)
		if table.Split != nil {
			why = "it is being split"
		} else if slices.Contains(b.state.knobInts(knobIgnoredApps), int(id)) {
			why = "it is in the knob " + knobIgnoredApps
		}
		note(rules.Frozen[id], "table %s is left alone: %s", table.Name, why)
	}
	now, pc := b.opts.Now(), b.pacer
	for _, r := range []relief{pc.load, pc.disk} {
		note(!r.since.IsZero() && !now.Before(r.until), "an imbalance has lasted %v; balancing starts after %v (balance.sustain)",
			now.Sub(r.since).Round(time.Second), pc.opts.Sustain)
	}
	note(len(pc.restUntil) > 0, "partitions that stay in place because they moved within balance.cooldown: %d", len(pc.restUntil))
	note(rules.Load.Enabled && rules.Load.BudgetBytes <= 0, "balance.bytes_per_hour is used up: no replica is copied for load or disk use")
	return notes
}

func apiBalancePlan(l *leading, _ *http.Request) (admin.Balance, outcome) {
	t := l.balancer.topology()
	return l.balancer.explain(t, l.balancer.eagerRules(t)), done
}

// apiBalance starts the next round now.
func apiBalance(tx *tx, _ *http.Request, _ none) (admin.Balance, outcome) {
	b := tx.l.balancer
	if level := b.nodes.level(); level < Lively {
		return admin.Balance{}, failed(wire.ErrStateFreezed, "the meta level is %s: nothing is balanced below lively", level)
	}
	t := b.topology()
	rules := b.eagerRules(t)
	out := b.explain(t, rules)
	b.start(tx, placement.Plan(t, rules), false)
	b.planDisks(tx, t, rules)
	return out, done
}
