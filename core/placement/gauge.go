package placement

import (
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// LoadRules configure balancing by load and disk use. The zero value balances only counts.
type LoadRules struct {
	Enabled bool
	// MinLoad is the load, in units per second, below which no node is overloaded.
	MinLoad int64
	// Relieve says which imbalances are evened out now. The others only restrain balancing by counts.
	Relieve Pressure
	// BudgetBytes may still be copied for load and disk use. A move starts while it is positive, so a
	// replica that is larger than the whole budget can move too.
	BudgetBytes int64
}

// Pressure says which of the two measures are out of balance.
type Pressure struct{ Load, Disk bool }

// Load is measured in units: one for a request, and one more for each unitBytes that it carries. Every
// replica logs and applies a write, and its leader also receives, evaluates and sends it.
const (
	unitBytes         = 4096
	leaderWriteFactor = 3
)

// Thresholds of load, as shares of the mean. Relief starts above the trigger and ends at the target, so
// that noise around one threshold moves nothing.
const (
	loadTrigger = 1.15
	loadTarget  = 1.05
	// loadMargin is how far the target node must stay below the source's previous load. Measurements
	// must change by twice as much before the opposite step qualifies.
	loadMargin = 0.05
	// The smallest loads that are worth interrupting clients, and copying a replica.
	minTransferGain = 0.002
	minMoveGain     = 0.02
)

// Thresholds of disk use, as shares of the capacity.
const (
	diskFloor   = 0.5  // emptier disks are never relieved
	diskTrigger = 0.10 // above the mean
	diskTarget  = 0.05
	minDiskGain = 0.0001
)

// headroom is the share of a target that other steps may fill a node to. They leave the rest for noise.
const headroom = 0.97

func followerCost(l metaapi.Load) int64 { return l.Writes + l.WriteBytes/unitBytes }

// LeaderCost is the load that a partition puts on its leader's node, in units per second.
func LeaderCost(l metaapi.Load) int64 {
	return l.Reads + l.ReadBytes/unitBytes + leaderWriteFactor*followerCost(l)
}

// cost is the load that leaves a node with member m of p.
func cost(p *Partition, m *Member) int64 {
	if m.Number == p.Leader {
		return LeaderCost(p.Load)
	}
	return followerCost(p.Load)
}

// gauge is the load and disk use of each node once all operators are done. No balancing step changes
// the means.
type gauge struct {
	// measured is false while a node reports no load. All loads then count as 0.
	measured       bool
	load           map[keys.NodeID]int64
	used, capacity map[keys.NodeID]int64
	meanLoad       float64
	meanUse        float64
	minLoad        float64
	budget         int64
}

func newGauge(t *Topology, rules LoadRules) *gauge {
	g := &gauge{
		measured: true, load: map[keys.NodeID]int64{}, used: map[keys.NodeID]int64{}, capacity: map[keys.NodeID]int64{},
		minLoad: float64(rules.MinLoad), budget: rules.BudgetBytes,
	}
	var nodes, load, used, capacity int64
	for i := range t.Nodes {
		n := &t.Nodes[i]
		g.measured = g.measured && (n.Gone || !n.Unmeasured)
		for _, d := range n.Disks {
			g.used[n.ID] += usedBytes(d)
			g.capacity[n.ID] += int64(d.CapacityBytes)
		}
		if n.stays() {
			used, capacity = used+g.used[n.ID], capacity+g.capacity[n.ID]
		}
		if n.leads() {
			nodes++
		}
	}
	for i := range t.Partitions {
		g.add(&t.Partitions[i], t.Partitions[i].Operator, +1)
	}
	for _, l := range g.load {
		load += l
	}
	g.meanLoad, g.meanUse = float64(load)/float64(max(nodes, 1)), float64(used)/float64(max(capacity, 1))
	return g
}

func usedBytes(d metaapi.Disk) int64 {
	return int64(d.CapacityBytes - min(d.AvailableBytes, d.CapacityBytes))
}

// add counts the load of p after op, and the bytes that op moves. With sign -1 it takes them back.
func (g *gauge) add(p *Partition, op *Operator, sign int64) {
	if op == nil {
		op = &Operator{}
	}
	leader := p.Leader
	if op.Transfer != 0 {
		leader = op.Transfer
	} else if op.Lead && op.Add != nil {
		leader = op.Add.Number
	}
	serve := func(m metaapi.Member) {
		if g.measured && m.Number == leader {
			g.load[m.Node] += sign * LeaderCost(p.Load)
		} else if g.measured {
			g.load[m.Node] += sign * followerCost(p.Load)
		}
	}
	for i := range p.Members {
		if m := &p.Members[i]; m.Number == op.Remove {
			g.used[m.Node] -= sign * int64(p.SizeBytes)
		} else {
			serve(m.Member)
		}
	}
	if op.Add != nil && p.member(op.Add.Number) == nil {
		serve(*op.Add)
	}
	if op.Add != nil && !p.votes(op.Add) { // what has arrived counts twice, which errs on the safe side
		g.used[op.Add.Node] += sign * int64(p.SizeBytes)
	}
}

// take counts an operator that was just planned.
func (g *gauge) take(p *Partition, op *Operator) {
	g.add(p, nil, -1)
	g.add(p, op, +1)
	if op.For != "" && op.Add != nil {
		g.budget -= int64(p.SizeBytes)
	}
}

// loadLevel turns loadTrigger or loadTarget into units. MinLoad is part of both, so that no rule switches
// on or off as load moves.
func (g *gauge) loadLevel(share float64) float64 {
	return max(g.meanLoad, g.minLoad/loadTarget) * share
}

// useLevel turns diskTrigger or diskTarget into a share of the capacity.
func (g *gauge) useLevel(above float64) float64 { return max(g.meanUse, diskFloor-diskTarget) + above }

// use is the share of a node's capacity that is used after it has gained bytes, 0 if it is unknown.
func (g *gauge) use(id keys.NodeID, bytes int64) float64 {
	if g.capacity[id] == 0 {
		return 0
	}
	return float64(g.used[id]+bytes) / float64(g.capacity[id])
}

// keepsLoad reports whether load can move without adding to the load above the target (placement.O5).
func (g *gauge) keepsLoad(from, to keys.NodeID, load int64) bool {
	after := g.load[to] + load
	return !g.measured || load == 0 || after <= g.load[from] || float64(after) <= headroom*g.loadLevel(loadTarget)
}

// keepsUse is keepsLoad for disk use.
func (g *gauge) keepsUse(from, to keys.NodeID, size uint64) bool {
	after := g.use(to, int64(size))
	return size == 0 || after <= g.use(from, -int64(size)) || after <= headroom*g.useLevel(diskTarget)
}

// NodeLoad is what a node carries now.
type NodeLoad struct {
	Load    int64   // units per second
	OfMean  float64 // Load over the mean of the nodes, 0 in an idle cluster
	DiskUse float64 // share of the capacity of its disks for replicas
}

// Loads measures each node as it is now, before running operators complete.
func Loads(t *Topology) map[keys.NodeID]NodeLoad {
	now := &Topology{Nodes: t.Nodes}
	for _, p := range t.Partitions {
		p.Operator = nil
		now.Partitions = append(now.Partitions, p)
	}
	g, loads := newGauge(now, LoadRules{}), map[keys.NodeID]NodeLoad{}
	for i := range t.Nodes {
		id := t.Nodes[i].ID
		loads[id] = NodeLoad{Load: g.load[id], OfMean: g.ofMean(id), DiskUse: g.use(id, 0)}
	}
	return loads
}

func (g *gauge) ofMean(id keys.NodeID) float64 {
	if g.meanLoad == 0 {
		return 0
	}
	return float64(g.load[id]) / g.meanLoad
}
