package placement

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// Node is a node as placement sees it.
type Node struct {
	ID     keys.NodeID
	Labels map[string]string
	// Alive: its heartbeats arrive.
	Alive bool
	// Gone: it has been silent for longer than the repair delay, or an operator removed it. Its replicas are replaced.
	Gone bool
	// Draining: its replicas and leaders move away, new ones do not come.
	Draining bool
	// Full: a disk has little room left. Replicas that it has stay, and only those of a new table come, where too few others are left.
	Full bool
	// Closed: an operator wants no new replicas there. Those it has stay.
	Closed bool
	// Leaving: it is about to stop. It takes neither replicas nor leaders, those it has stay.
	Leaving bool
	// Impaired says why it should lead nothing, "" when it may: its leaders move away, replicas stay, new ones do not come.
	Impaired string
	// Slow: it is impaired by the speed of its disk alone. New tables and lost replicas do not wait for it where too few others are left.
	Slow bool
	// Untrusted: its certificate is rejected, or soon will be. It gets no leaders, and replicas only where too few others are left.
	// It hands its leaders over by itself, later than it reports this, so that none moves if all certificates expire together.
	Untrusted bool
	// Disks are those that can take new replicas. With none known, every replica is taken to fit.
	Disks []metaapi.Disk
	// Unmeasured: its release reports no load.
	Unmeasured bool
	// MovingReplica: it is moving a replica between its disks.
	MovingReplica bool
	// Returned: it was down or cut off a moment ago, so leaders do not come home to it yet.
	Returned bool
	// Cuts is the number of running nodes that it cannot reach, or could not a moment ago.
	Cuts int
	// JustCut: its cuts are so new that the reports of other nodes may be missing. It keeps its leaders for now.
	JustCut bool
}

// takes says whether the node may be given a new replica.
func (n *Node) takes() bool { return n.leads() && !n.Full && !n.Closed }

// takesAtNeed says whether the node may be given a replica that finds too few nodes otherwise. One of a new table is empty.
func (n *Node) takesAtNeed(empty bool) bool {
	return n.stays() && !n.Closed && (!n.Full || empty) && n.works()
}

// works says whether nothing worse than a slow disk impairs the node: it can take in a replica.
func (n *Node) works() bool { return n.Impaired == "" || n.Slow }

// leads says whether the node may be given a leader.
func (n *Node) leads() bool { return n.stays() && n.Impaired == "" && !n.Untrusted }

func (n *Node) stays() bool { return n.Alive && !n.Gone && !n.Draining && !n.Leaving }

// Member is one member of a partition's raft group.
type Member struct {
	metaapi.Member
	// Lost: the member's data is gone for good or must not be used (disk wiped, replica quarantined), or was never there and cannot be made. It never
	// counts as healthy.
	Lost bool
	// Lagging: the leader says that it is behind by more than a little.
	Lagging bool
	// Dir is that of the node's disk which holds the replica, "" = unknown.
	Dir string
}

// Partition is one raft group.
type Partition struct {
	ID      keys.PartitionID
	Want    int // replicas that the table asks for
	Members []Member
	// Leader is the member that is known to lead and to serve now, 0 = none. Without one nothing can be changed.
	Leader uint64
	// NextMember is the number that the next new member gets.
	NextMember uint64
	// Operator in progress, nil = none.
	Operator *Operator
	// Vacated is the node of a voter that was removed and not replaced yet, 0 = none. It has the room that the replica took.
	Vacated keys.NodeID
	// SizeBytes is the disk space that a new replica needs, 0 = unknown.
	SizeBytes uint64
	// Load is its traffic, as its leader has reported it last.
	Load metaapi.Load
	// Resting: it was moved for load or disk use lately, and is not balanced again yet.
	Resting bool
}

func (p *Partition) member(number uint64) *Member {
	for i := range p.Members {
		if p.Members[i].Number == number {
			return &p.Members[i]
		}
	}
	return nil
}

func (p *Partition) on(node keys.NodeID) *Member {
	for i := range p.Members {
		if p.Members[i].Node == node {
			return &p.Members[i]
		}
	}
	return nil
}

// votes says whether m is a voter by now.
func (p *Partition) votes(m *metaapi.Member) bool {
	if m == nil {
		return false
	}
	got := p.member(m.Number)
	return got != nil && !got.Learner
}

func (p *Partition) voters() int {
	n := 0
	for i := range p.Members {
		if !p.Members[i].Learner {
			n++
		}
	}
	return n
}

// Topology is all of the cluster that placement looks at.
type Topology struct {
	Nodes      []Node
	Partitions []Partition
}

// Rules are what the operator of the cluster asks for. Zero limits mean 1.
type Rules struct {
	// RackLabel is the label whose values are the racks. A node without it is a rack of its own kind: the unnamed one.
	RackLabel string
	// Repair allows operators that restore replicas, follow replica counts and drain nodes.
	Repair bool
	// Balance allows operators that only even out.
	Balance bool
	// LeadersOnly restricts balance to transfers of leaders.
	LeadersOnly bool
	// MaxIncoming bounds the replicas that one node takes in at once.
	MaxIncoming int
	// MaxMoves bounds the replicas that are moved for balance at once, MaxTransfers the leaders.
	MaxMoves, MaxTransfers int
	// LeaderSlack is by how many leaders, of a table or of all, two nodes may differ before a leader is moved for balance; 0 means 1.
	// LeaderSlackPercent is the same in percent of the average of the nodes; the larger one counts. A transfer interrupts clients, and a
	// small difference costs them nothing.
	LeaderSlack, LeaderSlackPercent int
	// Frozen lists tables that balance leaves alone.
	Frozen map[int32]bool
	// Load is about balancing by load and disk use.
	Load LoadRules
	// Sites has what tables ask of their sites.
	Sites map[int32]spread.Policy
}

// view is a topology with indexes and the counts that decisions read. Planning changes the counts as it goes, never the topology.
type view struct {
	rules  Rules
	nodes  map[keys.NodeID]*Node
	order  []keys.NodeID // ascending
	places map[keys.NodeID]spread.Place
	// siteCount includes the sites that are down.
	siteCount int
	// openSites have a node that may get a replica.
	openSites []string
	// outgoing counts the replicas that each node is giving up to a new member.
	outgoing map[keys.NodeID]int
	load     load
	// incoming counts the replicas that each node is taking in.
	incoming map[keys.NodeID]int
	// incomingBytes is their total size.
	incomingBytes map[keys.NodeID]uint64
	// unlimited leaves out the limit of incoming, to learn whether it is what stands in the way.
	unlimited bool
	// anyTarget saves the search for the best node, to learn only whether there is one.
	anyTarget bool
	// empty: a new table is placed.
	empty bool
	// gauge is set while load and disk use are considered.
	gauge *gauge
	// round is set while fill looks for one candidate.
	round *search
}

// load counts replicas and leaders, per node and per (table, node).
type load struct {
	replicas, leaders           map[keys.NodeID]int
	tableReplicas, tableLeaders map[tableNode]int
}

type tableNode struct {
	table int32
	node  keys.NodeID
}

func newLoad() load {
	return load{
		replicas: map[keys.NodeID]int{}, leaders: map[keys.NodeID]int{},
		tableReplicas: map[tableNode]int{}, tableLeaders: map[tableNode]int{},
	}
}

func (l load) addReplica(table int32, node keys.NodeID, n int) {
	l.replicas[node] += n
	l.tableReplicas[tableNode{table, node}] += n
}

func (l load) addLeader(table int32, node keys.NodeID, n int) {
	l.leaders[node] += n
	l.tableLeaders[tableNode{table, node}] += n
}

func newView(t *Topology, rules Rules) *view {
	v := &view{rules: rules, load: newLoad(), incoming: map[keys.NodeID]int{}, incomingBytes: map[keys.NodeID]uint64{}}
	v.outgoing = map[keys.NodeID]int{}
	v.setNodes(t.Nodes)
	for i := range t.Partitions {
		v.count(&t.Partitions[i])
	}
	return v
}

func (v *view) setNodes(nodes []Node) {
	v.nodes, v.order = make(map[keys.NodeID]*Node, len(nodes)), nil
	v.places = make(map[keys.NodeID]spread.Place, len(nodes))
	var sites, open spread.Sites
	for i := range nodes {
		n := &nodes[i]
		v.nodes[n.ID], v.places[n.ID] = n, spread.NewPlace(spread.SiteOf(n.Labels), n.Labels[v.rules.RackLabel])
		v.order, sites = append(v.order, n.ID), append(sites, v.site(n.ID))
		if v.open(n.ID) {
			open = append(open, v.site(n.ID))
		}
	}
	v.siteCount, v.openSites = len(sites.Names()), open.Names()
	slices.Sort(v.order)
}

// count adds a partition to the load as it will be once its operator is done.
func (v *view) count(p *Partition) {
	op := p.Operator
	for i := range p.Members {
		m := &p.Members[i]
		if op == nil || m.Number != op.Remove {
			v.load.addReplica(p.ID.Table, m.Node, 1)
		} else if op.Add != nil {
			v.outgoing[m.Node]++
		}
		if v.siteCount == spread.MinSites-1 && v.nodes[m.Node] == nil {
			v.siteCount++ // a rebuilt control plane has not heard this node, whose site may be down
		}
		if m.Number == leaderAfter(p) {
			v.load.addLeader(p.ID.Table, m.Node, 1)
		}
		if m.Learner {
			v.incoming[m.Node]++
			v.incomingBytes[m.Node] += p.SizeBytes
		}
	}
	if op != nil {
		v.expect(p, op.Add)
	}
}

// expect counts a member that an operator is to add and that has not joined yet.
func (v *view) expect(p *Partition, m *metaapi.Member) {
	if m != nil && p.member(m.Number) == nil {
		v.load.addReplica(p.ID.Table, m.Node, 1)
		v.incoming[m.Node]++
		v.incomingBytes[m.Node] += p.SizeBytes
	}
}

func leaderAfter(p *Partition) uint64 {
	if p.Operator != nil && p.Operator.Transfer != 0 {
		return p.Operator.Transfer
	}
	return p.Leader
}

func (v *view) alive(id keys.NodeID) bool { n := v.nodes[id]; return n != nil && n.Alive && !n.Gone }
func (v *view) gone(id keys.NodeID) bool  { n := v.nodes[id]; return n == nil || n.Gone }
func (v *view) takes(id keys.NodeID) bool { n := v.nodes[id]; return n != nil && n.takes() }
func (v *view) takesAtNeed(id keys.NodeID) bool {
	n := v.nodes[id]
	return n != nil && n.takesAtNeed(v.empty)
}

// open says whether a replica may be meant for the node, even if it cannot make it now.
func (v *view) open(id keys.NodeID) bool {
	n := v.nodes[id]
	return n != nil && n.stays() && !n.Closed
}
func (v *view) impaired(id keys.NodeID) string {
	if n := v.nodes[id]; n != nil {
		return n.Impaired
	}
	return ""
}
func (v *view) leads(id keys.NodeID) bool { n := v.nodes[id]; return n != nil && n.leads() }
func (v *view) draining(id keys.NodeID) bool {
	n := v.nodes[id]
	return n != nil && n.Draining
}

func (v *view) cuts(id keys.NodeID) int {
	if n := v.nodes[id]; n != nil {
		return n.Cuts
	}
	return 0
}

func (v *view) rack(id keys.NodeID) string { return v.places[id].Rack }

// healthy says whether a member can be counted on: its node is heard, its data is there and it keeps up.
func (v *view) healthy(m *Member) bool { return v.alive(m.Node) && !m.Lost && !m.Lagging }

// canLead says whether leadership may be handed to the member.
func (v *view) canLead(m *Member) bool { return !m.Learner && v.healthy(m) && v.leads(m.Node) }

// busy says that the node takes in as much as it may at once.
func (v *view) busy(id keys.NodeID) bool {
	return !v.unlimited && v.incoming[id] >= limit(v.rules.MaxIncoming)
}

func limit(n int) int { return max(n, 1) }
