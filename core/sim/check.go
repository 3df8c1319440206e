package sim

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/replica"
)

// Names of checkers.
const (
	CheckInvariants   = "invariants"   // the product's own: a replica that is quarantined, a store that stops, a node that does not start
	CheckLease        = "lease"        // two members of a group that would answer reads at the same moment
	CheckLeaders      = "leaders"      // two leaders of one term
	CheckDigests      = "digests"      // replicas of a partition that differ at one applied index
	CheckLinearizable = "linearizable" // a history without an order
	CheckDurable      = "durable"      // an acknowledged write that is gone
	CheckServing      = "serving"      // no service within the bound after the last fault
	CheckBounds       = "bounds"       // a queue beyond its bound
)

// checkEvery is the time between two looks at everything.
const checkEvery = 250 * time.Millisecond

// lookEvery bounds how often a process is looked at beside that.
const lookEvery = time.Millisecond

// checks is what the checkers remember.
type checks struct {
	leaders map[leadership]uint64
	digests map[keys.PartitionID]map[uint64]state
}

type leadership struct {
	partition keys.PartitionID
	term      uint64
}

// state is what a replica held at some index.
type state struct {
	sum  [sha256.Size]byte
	node keys.NodeID
	text string // what was hashed, for people
}

func newChecks() *checks {
	return &checks{leaders: map[leadership]uint64{}, digests: map[keys.PartitionID]map[uint64]state{}}
}

// check looks, after the steps of a process, at what is cheap to see and lasts only for a moment.
func (p *Process) check() {
	if p.dead || p.c.W.Now()-p.checked < lookEvery {
		return
	}
	p.checked = p.c.W.Now()
	p.host.Each(func(g *replica.Group) {
		if !holdsLease(g) {
			return
		}
		id := g.ID()
		for _, other := range p.c.All() {
			if o := other.Group(id.Partition); o != nil && o != g && holdsLease(o) {
				p.c.W.Fail(CheckLease, "members %d on node %d and %d on node %d of partition %s hold a lease at the same time",
					id.Member, p.node.ID, o.ID().Member, other.ID, id.Partition)
			}
		}
	})
}

func holdsLease(g *replica.Group) bool {
	return g.TryRead(func(replica.View) error { return nil }) == nil
}

// sample looks at everything from time to time.
func (c *Cluster) sample() {
	var partitions []keys.PartitionID
	for _, n := range c.All() {
		if n.Process == nil {
			continue
		}
		n.Process.checkGroups()
		n.Process.host.Each(func(g *replica.Group) { partitions = append(partitions, g.ID().Partition) })
	}
	if len(partitions) > 0 && !c.rotting {
		c.compare(partitions[c.W.Rand.IntN(len(partitions))])
	}
	c.W.After(checkEvery, c.sample)
}

func (p *Process) checkGroups() {
	p.notePart()
	w := p.c.W
	failed := p.host.Failed()
	for _, id := range slices.SortedFunc(maps.Keys(failed), func(a, b keys.ReplicaID) int { return compareStrings(a.String(), b.String()) }) {
		if !p.node.mayHold(failed[id]) {
			w.Fail(CheckInvariants, "replica %s on node %d does not open: %s", id, p.node.ID, failed[id])
		}
	}
	p.host.Each(func(g *replica.Group) {
		st := g.Status()
		if st.Quarantined != "" && !p.node.mayHold(st.Quarantined) {
			w.Fail(CheckInvariants, "replica %s on node %d is quarantined: %s", st.ID, p.node.ID, st.Quarantined)
		}
		if st.Role == "leader" {
			p.c.leads(st.ID, st.Term, st.Serving)
		}
		p.checkBounds(g)
	})
	if st := p.logs.Stats(); st.QueueBytes > 256<<20 {
		w.Fail(CheckBounds, "%d bytes wait for the log store of node %d", st.QueueBytes, p.node.ID)
	}
}

// mayHold says whether a replica may be out of work for that reason: it is on hold after the node has lost its disk,
// or its log was damaged.
func (n *Node) mayHold(why string) bool {
	return n.c.rotting || n.replaced && strings.Contains(why, replica.ErrHeld.Error()) || n.damaged && strings.Contains(why, logstore.ErrCorrupt.Error())
}

func compareStrings(a, b string) int {
	if a < b {
		return -1
	}
	return 1
}

// leads notes who leads a group in a term.
func (c *Cluster) leads(id keys.ReplicaID, term uint64, serving bool) {
	l := leadership{id.Partition, term}
	known, ok := c.check.leaders[l]
	if ok && known != id.Member {
		c.W.Fail(CheckLeaders, "members %d and %d both lead partition %s in term %d", known, id.Member, id.Partition, term)
	}
	if !ok && serving {
		c.check.leaders[l] = id.Member
		c.Stats.Leaders++
	}
}

// Bounds of what waits in a group, in a cluster of this size.
const (
	maxInbox = 4096 + 1024 // from the network, and raft's own
	maxReads = 8192
	// maxOwn is how many entries of its own a group may have queued beside the writes: a tick, the table's descriptor, a sweep, what a seed removes, and a step of a split.
	// Each of them is proposed again only when the last one has ended.
	maxOwn = 5
)

func (p *Process) checkBounds(g *replica.Group) {
	q, o := g.Queues(), p.c.Options
	if q.Inbox > maxInbox || q.Writes > o.MaxQueuedWrites+maxOwn || q.Inflight > 128 || q.Orphans > 256 || q.Reads > maxReads {
		p.c.W.Fail(CheckBounds, "replica %s on node %d: %+v", g.ID(), p.node.ID, q)
	}
}

// compare compares what the replicas of a partition hold with what any replica held at the same index.
func (c *Cluster) compare(id keys.PartitionID) {
	for _, n := range c.All() {
		if g := n.Group(id); g != nil {
			c.compareReplica(n, g)
		}
	}
}

func (c *Cluster) compareReplica(n *Node, g *replica.Group) {
	id := g.ID()
	index, now, err := stateOf(g)
	switch {
	case errors.Is(err, replica.ErrClosed):
		return
	case err != nil:
		c.W.Fail(CheckInvariants, "read all of replica %s on node %d: %v", id, n.ID, err)
		return
	case index == 0: // a learner that has nothing yet, made from the table's descriptor of that moment; a snapshot takes its place
		return
	}
	now.node = n.ID
	known := c.check.digests[id.Partition]
	if known == nil {
		known = map[uint64]state{}
		c.check.digests[id.Partition] = known
	}
	old, ok := known[index]
	switch {
	case !ok:
		known[index] = now
	case old.sum != now.sum:
		c.W.Fail(CheckDigests, "partition %s at index %d: node %d holds\n%snode %d held\n%s", id.Partition, index, n.ID, now.text, old.node, old.text)
	case old.node != now.node:
		c.Stats.Digests++
	}
	c.W.Trace.Note("digest of node %d at index %d: %d", uint64(n.ID), index, uint64(now.sum[0])<<8|uint64(now.sum[1]))
}

// stateOf hashes everything a replica holds: its rows, and its own records as well.
func stateOf(g *replica.Group) (index uint64, s state, err error) {
	err = g.ReadApplied(func(v replica.View) error {
		index = v.Applied()
		d, err := v.Engine().Digest(context.Background(), engine.DigestOptions{AtSeconds: 1})
		if err != nil {
			return err
		}
		s.text = fmt.Sprintf("  %s\n", d)
		err = v.Engine().OwnRange("", func(name string, value []byte) error {
			if owner, _ := v.Engine().Owner(); name == "owner" { // each replica purges at its own pace
				value = fmt.Append(nil, owner.Index, owner.Count, owner.Original, owner.Splits)
			}
			s.text += fmt.Sprintf("  %q %x\n", name, value)
			return nil
		})
		s.sum = sha256.Sum256([]byte(s.text))
		return err
	})
	return index, s, err
}
