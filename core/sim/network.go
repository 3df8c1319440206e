package sim

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
)

// Link says how messages fare on their way. The zero value is a good network.
type Link struct {
	Cut       bool
	Loss      float64       // share of messages that vanish
	Duplicate float64       // share that arrives twice
	Reorder   float64       // share that is held back, so that others overtake it
	Delay     time.Duration // added to each message, up to twice
}

// Network carries messages between nodes. Links are one-way.
type Network struct {
	w     *World
	All   Link // of every link, beside its own
	links map[[2]keys.NodeID]Link
	last  map[[2]keys.NodeID]time.Duration // when the newest message arrives that keeps its place

	distance map[[2]keys.NodeID]time.Duration // a constant delay, which is no fault and outlasts Heal
}

func newNetwork(w *World) *Network {
	return &Network{w: w, links: map[[2]keys.NodeID]Link{}, last: map[[2]keys.NodeID]time.Duration{}}
}

// Set changes the link from one node to another.
func (n *Network) Set(from, to keys.NodeID, l Link) { n.links[[2]keys.NodeID{from, to}] = l }

// Link is the state of the link from one node to another.
func (n *Network) Link(from, to keys.NodeID) Link { return n.links[[2]keys.NodeID{from, to}] }

// Heal makes every link good.
func (n *Network) Heal() {
	n.All = Link{}
	clear(n.links)
}

// The times a message takes on a good network.
const (
	latencyMin = 50 * time.Microsecond
	latencyMax = 500 * time.Microsecond
	heldBack   = 100 * time.Millisecond // at most, of a message that others overtake
)

// carry calls arrive once for each time that the message arrives. It says whether it arrives at all.
func (n *Network) carry(from, to keys.NodeID, arrive func()) bool {
	link, all := n.Link(from, to), n.All
	if link.Cut || all.Cut || n.w.Chance(link.Loss) || n.w.Chance(all.Loss) {
		return false
	}
	n.deliver(from, to, arrive)
	if n.w.Chance(link.Duplicate) || n.w.Chance(all.Duplicate) {
		n.deliver(from, to, arrive)
	}
	return true
}

func (n *Network) deliver(from, to keys.NodeID, arrive func()) {
	link := n.Link(from, to)
	all := n.All
	pair := [2]keys.NodeID{from, to}
	d := n.distance[pair] + n.w.Between(latencyMin, latencyMax)
	if delay := link.Delay + all.Delay; delay > 0 {
		d += n.w.Between(delay, 2*delay)
	}
	if n.w.Chance(link.Reorder) || n.w.Chance(all.Reorder) {
		d += n.w.Between(0, heldBack)
	} else {
		d = max(d, n.last[pair]-n.w.now)
		n.last[pair] = n.w.now + d
	}
	n.w.After(d, func() {
		if !n.Link(from, to).Cut { // a connection that breaks takes along what was on its way
			arrive()
		}
	})
}

// peers is a node's way into the network: the replica.Transport of one process.
type peers struct{ p *Process }

// Send implements replica.Transport.
func (t peers) Send(to keys.NodeID, msgs []transport.Envelope) {
	p := t.p
	if p.dead {
		return
	}
	sent := make([]transport.Envelope, len(msgs))
	for i, m := range msgs {
		sent[i] = transport.Envelope{Group: m.Group, Msg: proto.CloneOf(m.Msg), Stamp: m.Stamp}
	}
	c := p.c
	if c.nodes[to] == nil || !c.Net.carry(p.node.ID, to, func() { c.receive(p.node.ID, to, sent) }) {
		p.lost(to)
	}
}

// receive hands messages to the process that runs on a node by now.
func (c *Cluster) receive(from, to keys.NodeID, msgs []transport.Envelope) {
	p := c.nodes[to].Process
	if p == nil {
		if sender := c.nodes[from].Process; sender != nil {
			sender.lost(to)
		}
		return
	}
	p.Do(func() {
		for _, m := range msgs {
			c.W.Trace.Note("message %d>%d of %d.%d: type %d, term %d, index %d", uint64(from), uint64(to), uint64(m.Group.Table), uint64(m.Group.Index),
				uint64(m.Msg.GetType()), m.Msg.GetTerm(), m.Msg.GetIndex())
		}
		// A message that arrives twice is two messages.
		copies := make([]transport.Envelope, len(msgs))
		for i, m := range msgs {
			copies[i] = transport.Envelope{Group: m.Group, Msg: proto.CloneOf(m.Msg), Stamp: m.Stamp}
		}
		p.host.HandleRaft(from, copies)
	})
}

// lostEvery bounds how often a process is told that a node cannot be reached.
const lostEvery = 500 * time.Millisecond

// lost tells the process that messages to a node vanished.
func (p *Process) lost(to keys.NodeID) {
	now := p.c.W.Now()
	if at, ok := p.lostAt[to]; ok && now-at < lostEvery {
		return
	}
	p.lostAt[to] = now
	p.Later(p.c.W.Between(0, 5*time.Millisecond), func() { p.host.Unreachable(to) })
}
