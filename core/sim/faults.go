package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Fault is one kind of trouble. Begin makes some, and returns how it ends, nil when there is nothing to end. ok is false when it is not
// possible now.
type Fault struct {
	Name  string
	Begin func(c *Cluster) (end func(), ok bool)
	// Least and Most bound how long it lasts.
	Least, Most time.Duration
}

// Faults makes trouble: an Actor. Each run uses some of the kinds, more or less often.
type Faults struct {
	Kinds []Fault
	Pause time.Duration // between two faults, on average

	c       *Cluster
	stopped bool
	Counts  map[string]int
}

// NewFaults chooses kinds of faults for a run: some of all, or those that are named.
func NewFaults(w *World, names ...string) *Faults {
	f := &Faults{Counts: map[string]int{}, Pause: w.Between(200*time.Millisecond, 3*time.Second)}
	for _, k := range allFaults() {
		if len(names) == 0 && w.Chance(0.5) || slices.Contains(names, k.Name) {
			f.Kinds = append(f.Kinds, k)
		}
	}
	return f
}

// Start implements Actor.
func (f *Faults) Start(c *Cluster) {
	f.c = c
	if len(f.Kinds) > 0 {
		c.W.After(c.W.Between(0, f.Pause), f.next)
	}
}

// Stop ends the faults: no new one begins, and none goes on.
func (f *Faults) Stop() {
	f.stopped = true
	if f.c != nil {
		f.c.calm = true
	}
}

func (f *Faults) next() {
	if f.stopped {
		return
	}
	w := f.c.W
	k := f.Kinds[w.Rand.IntN(len(f.Kinds))]
	if end, ok := k.Begin(f.c); ok {
		f.Counts[k.Name]++
		if end != nil {
			w.After(w.Between(k.Least, k.Most), func() {
				if !f.stopped {
					end()
				}
			})
		}
	}
	w.After(w.Between(0, 2*f.Pause), f.next)
}

func allFaults() []Fault {
	const ms = time.Millisecond
	return []Fault{
		{"loss", lossyNetwork, 100 * ms, 5000 * ms},
		{"delay", slowNetwork, 100 * ms, 5000 * ms},
		{"duplicate", duplicatingNetwork, 100 * ms, 5000 * ms},
		{"reorder", reorderingNetwork, 100 * ms, 5000 * ms},
		{"partition", partitionedNetwork, 100 * ms, 8000 * ms},
		{"one-way partition", oneWayNetwork, 100 * ms, 8000 * ms},
		{"isolated leader", isolatedLeader, 100 * ms, 4000 * ms},
		{"crash", crashOne, 0, 6000 * ms},
		{"crash of several", crashSeveral, 0, 4000 * ms},
		{"crash of all", crashAll, 0, 2000 * ms},
		{"crash of a leader", crashLeader, 0, 3000 * ms},
		{"crash of the control plane's leader", crashMetaLeader, 0, 4000 * ms},
		{"restart", restartOne, 0, 30 * ms},
		{"wiped disk", wipedDisk, 0, 4000 * ms},
		{"disk set back", oldDisk, 0, 3000 * ms},
		{"damaged log", damagedLog, 0, 3000 * ms},
		{"cut link", cutLink, 100 * ms, 5000 * ms},
		{"restart of a granter", restartGranter, 1200 * ms, 3000 * ms},
		{"idle clients", idleClients, 0, 0},
		{"restart of idle followers", restartIdleFollowers, 0, 0},
		{"stalled raft worker", stallWorker, 100 * ms, 2000 * ms},
		{"stop", stopOne, 0, 3000 * ms},
		{"pause", pauseOne, 10 * ms, 5000 * ms},
		{"pause of a leader", pauseLeader, 10 * ms, 2000 * ms},
		{"clock jump", jumpClock, 0, 0},
		{"slow disk", slowDisk, 100 * ms, 5000 * ms},
		{"hung disk", hungDisk, 2000 * ms, 9000 * ms},
		{"transfer", transferLeader, 0, 0},
		{"transfer and isolation", transferAndIsolate, 100 * ms, 3000 * ms},
		{"move", moveReplica, 0, 0},
		{"table", comingTable, 500 * ms, 4000 * ms},
	}
}

// pick is one of the nodes that are fit for it, nil if none is.
func (c *Cluster) pick(fit func(*Node) bool) *Node {
	nodes := slices.DeleteFunc(c.All(), func(n *Node) bool { return !fit(n) })
	if len(nodes) == 0 {
		return nil
	}
	return nodes[c.W.Rand.IntN(len(nodes))]
}

func running(n *Node) bool { return n.Up() && !n.Paused() }

// later goes on with a fault, unless faults have ended by then.
func (c *Cluster) later(d time.Duration, fn func()) {
	c.W.After(d, func() {
		if !c.calm {
			fn()
		}
	})
}

func (c *Cluster) changeAll(change func(*Link)) {
	change(&c.Net.All)
	c.W.Trace.Printf("network: %+v", c.Net.All)
}

func lossyNetwork(c *Cluster) (func(), bool) {
	c.changeAll(func(l *Link) { l.Loss = 0.3 * c.W.Rand.Float64() })
	return func() { c.changeAll(func(l *Link) { l.Loss = 0 }) }, true
}

func slowNetwork(c *Cluster) (func(), bool) {
	c.changeAll(func(l *Link) { l.Delay = c.W.Between(time.Millisecond, 150*time.Millisecond) })
	return func() { c.changeAll(func(l *Link) { l.Delay = 0 }) }, true
}

func duplicatingNetwork(c *Cluster) (func(), bool) {
	c.changeAll(func(l *Link) { l.Duplicate = 0.5 * c.W.Rand.Float64() })
	return func() { c.changeAll(func(l *Link) { l.Duplicate = 0 }) }, true
}

func reorderingNetwork(c *Cluster) (func(), bool) {
	c.changeAll(func(l *Link) { l.Reorder = 0.5 * c.W.Rand.Float64() })
	return func() { c.changeAll(func(l *Link) { l.Reorder = 0 }) }, true
}

func (c *Cluster) cut(from, to keys.NodeID, cut bool) {
	l := c.Net.Link(from, to)
	l.Cut = cut
	c.Net.Set(from, to, l)
}

// divide cuts the links between two sets of nodes, and returns how to mend them.
func (c *Cluster) divide(left func(keys.NodeID) bool, both bool) func() {
	set := func(cut bool) {
		text := ""
		for _, a := range c.ids {
			for _, b := range c.ids {
				if a == b || left(a) == left(b) {
					continue
				}
				if left(a) || both {
					c.cut(a, b, cut)
					text += fmt.Sprintf(" %d>%d", a, b)
				}
			}
		}
		c.W.Trace.Printf("cut %v:%s", cut, text)
	}
	set(true)
	return func() { set(false) }
}

// half chooses some of the nodes.
func (c *Cluster) half() func(keys.NodeID) bool {
	in := map[keys.NodeID]bool{}
	for _, i := range c.W.Rand.Perm(len(c.ids))[:1+c.W.Rand.IntN(len(c.ids)-1)] {
		in[c.ids[i]] = true
	}
	return func(id keys.NodeID) bool { return in[id] }
}

func partitionedNetwork(c *Cluster) (func(), bool) { return c.divide(c.half(), true), true }
func oneWayNetwork(c *Cluster) (func(), bool)      { return c.divide(c.half(), false), true }

func isolatedLeader(c *Cluster) (func(), bool) {
	_, n := c.someLeader()
	if n == nil {
		return nil, false
	}
	return c.divide(func(id keys.NodeID) bool { return id == n.ID }, c.W.Chance(0.7)), true
}

// someLeader is a leader that serves, of a table or of the control plane.
func (c *Cluster) someLeader() (*replica.Group, *Node) {
	var groups []*replica.Group
	var nodes []*Node
	for _, n := range c.All() {
		if !running(n) {
			continue
		}
		n.Process.host.Each(func(g *replica.Group) {
			if holdsLease(g) {
				groups, nodes = append(groups, g), append(nodes, n)
			}
		})
	}
	if len(groups) == 0 {
		return nil, nil
	}
	i := c.W.Rand.IntN(len(groups))
	return groups[i], nodes[i]
}

func crash(n *Node) (func(), bool) {
	if n == nil {
		return nil, false
	}
	n.Crash()
	return n.Start, true
}

func crashOne(c *Cluster) (func(), bool) { return crash(c.pick((*Node).Up)) }

func crashSeveral(c *Cluster) (func(), bool) {
	in := c.half()
	for _, n := range c.All() {
		if in(n.ID) {
			n.Crash()
		}
	}
	return c.startAll, true
}

func crashAll(c *Cluster) (func(), bool) {
	for _, n := range c.All() {
		n.Crash()
	}
	return c.startAll, true
}

// startAll starts the nodes that are down, in some order, not all at the same moment.
func (c *Cluster) startAll() {
	for _, n := range c.All() {
		c.W.After(c.W.Between(0, 500*time.Millisecond), n.Start)
	}
}

func crashLeader(c *Cluster) (func(), bool) {
	_, n := c.someLeader()
	return crash(n)
}

func crashMetaLeader(c *Cluster) (func(), bool) {
	_, n := c.leaderOf(metagroup.Partition)
	return crash(n)
}

// restartOne has a node back before others take it for gone.
func restartOne(c *Cluster) (func(), bool) { return crash(c.pick(running)) }

// loseDisk crashes a node whose disk is then changed by how. One node of a run loses its disk: quorums bear one loss at a time.
func (c *Cluster) loseDisk(how func(*Node) bool) (func(), bool) {
	n := c.pick((*Node).Up)
	if n == nil || c.lostDisk {
		return nil, false
	}
	n.Crash()
	c.lostDisk = how(n)
	return n.Start, true
}

func wipedDisk(c *Cluster) (func(), bool) {
	return c.loseDisk(func(n *Node) bool { n.Wipe(); return true })
}

// oldDisk crashes a node, and keeps a copy of its disk, or puts one back.
func oldDisk(c *Cluster) (func(), bool) {
	return c.loseDisk(func(n *Node) bool {
		if n.SetBack() {
			return true
		}
		n.keepCopy()
		return false
	})
}

func damagedLog(c *Cluster) (func(), bool) { return c.loseDisk((*Node).damageLog) }

// cutLink cuts one link, in one direction or both.
func cutLink(c *Cluster) (func(), bool) {
	pair := c.W.Rand.Perm(len(c.ids))[:2]
	a := c.ids[pair[0]]
	b := c.ids[pair[1]]
	both := c.W.Chance(0.5)
	set := func(cut bool) {
		c.W.Trace.Printf("link %d>%d cut %v, the other way round too %v", a, b, cut, both)
		c.cut(a, b, cut)
		if both {
			c.cut(b, a, cut)
		}
	}
	set(true)
	return func() { set(false) }, true
}

// restartGranter makes a member forget a promise that it is held to. A leader is cut off from one of its followers, so that its lease stands on
// the answers of the other one alone, the granter. Nobody writes until the first would stand for election, so that it lacks nothing that the
// granter has. Then the granter restarts, and is cut off from the leader as well: were it to vote before the lease is over, there would be
// two members that answer reads.
func restartGranter(c *Cluster) (func(), bool) {
	g, leader := c.someLeader()
	if g == nil {
		return nil, false
	}
	var others []*Node
	for _, m := range g.Status().Members {
		if n := c.nodes[m.Node]; !m.Learner && n != leader && running(n) {
			others = append(others, n)
		}
	}
	if len(others) != 2 {
		return nil, false
	}
	c.W.Rand.Shuffle(2, func(i, j int) { others[i], others[j] = others[j], others[i] })
	granter, rival := others[0], others[1]
	set := func(n *Node, cut bool) {
		c.cut(leader.ID, n.ID, cut)
		c.cut(n.ID, leader.ID, cut)
	}
	election := time.Duration(c.Options.ElectionTicks) * c.Options.Tick
	silence := c.W.Between(election*8/10, election*2)
	c.W.Trace.Printf("node %d leads %s: cut off from node %d, in %v from node %d, which restarts then", leader.ID, g.ID(), rival.ID, silence, granter.ID)
	set(rival, true)
	c.quietUntil = c.W.Now() + silence
	c.later(silence, func() {
		set(granter, true)
		granter.Crash()
		c.W.After(c.W.Between(0, 20*time.Millisecond), granter.Start)
	})
	return func() {
		set(rival, false)
		set(granter, false)
	}, true
}

func stopOne(c *Cluster) (func(), bool) {
	n := c.pick(running)
	if n == nil {
		return nil, false
	}
	n.Stop()
	return n.Start, true
}

func pause(n *Node) (func(), bool) {
	if n == nil {
		return nil, false
	}
	n.Pause()
	return n.Resume, true
}

func pauseOne(c *Cluster) (func(), bool) { return pause(c.pick(running)) }

func pauseLeader(c *Cluster) (func(), bool) {
	_, n := c.someLeader()
	return pause(n)
}

func jumpClock(c *Cluster) (func(), bool) {
	n := c.pick(func(*Node) bool { return true })
	by := []time.Duration{time.Millisecond, 500 * time.Millisecond, 10 * time.Second, time.Hour}[c.W.Rand.IntN(4)]
	if c.W.Chance(0.5) {
		by = -by
	}
	n.JumpClock(by)
	return nil, true
}

func slowDisk(c *Cluster) (func(), bool) {
	n := c.pick(func(*Node) bool { return true })
	n.SlowDisk = c.W.Between(5*time.Millisecond, 400*time.Millisecond)
	c.W.Trace.Printf("disk of node %d takes %v", n.ID, n.SlowDisk)
	return func() { n.SlowDisk = 0 }, true
}

// transfer hands the leadership of a group to another voter.
func (c *Cluster) transfer() (from *Node, ok bool) {
	g, n := c.someLeader()
	if g == nil {
		return nil, false
	}
	var heirs []uint64
	for _, m := range g.Status().Members {
		if !m.Learner && m.Number != g.ID().Member {
			heirs = append(heirs, m.Number)
		}
	}
	if len(heirs) == 0 {
		return nil, false
	}
	to := heirs[c.W.Rand.IntN(len(heirs))]
	c.W.Trace.Printf("transfer of %s to member %d", g.ID(), to)
	n.Process.Do(func() {
		if err := g.TransferLeader(to); err != nil {
			c.W.Trace.Printf("transfer: %v", err)
		}
	})
	return n, true
}

func transferLeader(c *Cluster) (func(), bool) {
	_, ok := c.transfer()
	return nil, ok
}

// transferAndIsolate cuts the old leader off while it hands over: it does not hear of its successor.
func transferAndIsolate(c *Cluster) (func(), bool) {
	n, ok := c.transfer()
	if !ok {
		return nil, false
	}
	var mend func()
	c.later(c.W.Between(0, 5*time.Millisecond), func() {
		mend = c.divide(func(id keys.NodeID) bool { return id == n.ID }, c.W.Chance(0.5))
	})
	return func() {
		if mend != nil {
			mend()
		}
	}, true
}

// moveReplica has the control plane move a replica to another node.
func moveReplica(c *Cluster) (func(), bool) {
	g, _ := c.someLeader()
	_, at := c.leaderOf(metagroup.Partition)
	if g == nil || at == nil || g.ID().Partition == metagroup.Partition {
		return nil, false
	}
	members := g.Status().Members
	isMember := func(n *Node) bool {
		return slices.ContainsFunc(members, func(m replica.Member) bool { return m.Node == n.ID })
	}
	from, to := c.pick(isMember), c.pick(func(n *Node) bool { return !isMember(n) })
	if from == nil || to == nil {
		return nil, false
	}
	c.W.Trace.Printf("move of a replica of %s from node %d to node %d", g.ID().Partition, from.ID, to.ID)
	c.Ask(at, wire.RPCProposeBalancer, &wire.ProposeBalancerRequest{GPID: g.ID().Partition, ActionList: []wire.BalanceAction{
		{Node: to.address(), Type: wire.ConfigAddSecondaryForLB},
		{Node: from.address(), Type: wire.ConfigDowngradeToInactive},
	}}, func(m wire.Message) {
		if resp, ok := m.(*wire.ProposeBalancerResponse); ok {
			c.W.Trace.Printf("move: %s", resp.Err)
		}
	})
	return nil, true
}

func (n *Node) address() wire.Address {
	a, err := wire.ParseAddress(n.ClientAddr())
	must(err)
	return a
}

// comingTable creates a table, and drops it after a while.
func comingTable(c *Cluster) (func(), bool) {
	c.tables++
	t := &Table{Name: fmt.Sprintf("x%d", c.tables), Partitions: 2}
	c.CreateTable(t)
	return func() { c.drop(t) }, true
}

// drop drops a table, again and again until it is gone.
func (c *Cluster) drop(t *Table) {
	metas := slices.DeleteFunc(c.All(), func(n *Node) bool { return !n.Meta })
	at := 0
	var ask func()
	ask = func() {
		if t.ID == 0 { // a table that is not known to be there yet may still come
			c.W.After(200*time.Millisecond, ask)
			return
		}
		at++
		id := t.ID
		c.Ask(metas[at%len(metas)], wire.RPCDropApp, &wire.DropAppRequest{AppName: t.Name, Options: wire.DropAppOptions{
			SuccessIfNotExist: true, ReserveSeconds: 1,
		}}, func(m wire.Message) {
			if resp, ok := m.(*wire.DropAppResponse); ok && resp.Err == wire.ErrOK {
				c.W.Trace.Printf("table %s is dropped", t.Name)
				c.dropped[id] = t.Name
				return
			}
			c.W.After(200*time.Millisecond, ask)
		})
	}
	ask()
}
