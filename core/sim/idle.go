package sim

import (
	"time"
)

// These faults aim at the heartbeats that nodes share (replica.P9).

// fallAsleep is how long a group without writes takes to stop its own heartbeats, at most.
const fallAsleep = time.Second

// idleClients lets the groups sleep, so that the following faults find them asleep.
func idleClients(c *Cluster) (func(), bool) {
	c.quietUntil = c.W.Now() + c.W.Between(fallAsleep, 3*fallAsleep)
	return nil, true
}

// restartIdleFollowers restarts the followers of a sleeping leader before it misses their answers.
// They then elect another leader, so the old one must not take their answers for promises.
func restartIdleFollowers(c *Cluster) (func(), bool) {
	g, leader := c.someLeader()
	if g == nil {
		return nil, false
	}
	members := g.Status().Members
	c.quietUntil = c.W.Now() + 3*fallAsleep
	c.later(fallAsleep, func() {
		for _, m := range members {
			if n := c.nodes[m.Node]; n != leader && running(n) {
				n.Crash()
				c.W.After(c.W.Between(0, 20*time.Millisecond), n.Start)
			}
		}
	})
	return nil, true
}

// stallWorker stops the raft rounds of a process, which goes on ticking and receiving.
func stallWorker(c *Cluster) (func(), bool) {
	n := c.pick(running)
	if n == nil {
		return nil, false
	}
	p := n.Process
	c.W.Trace.Printf("the raft worker of node %d stalls", n.ID)
	p.stalled = true
	return func() { p.stalled = false }, true
}

func (p *Process) stepRaft() bool { return (!p.stalled || p.c.calm) && p.host.StepRaft(0) }
