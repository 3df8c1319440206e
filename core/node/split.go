package node

import (
	"context"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
)

// splittable is the part of replica.Group that takes part in partition splits.
type splittable interface {
	SplitCount() int32
	Unborn() bool
	Newborn() (count int32)
	ProposeSplit(count int32, members []replica.Member, done func(error))
	ReleaseChild(count int32, done func(error))
}

var _ splittable = (*replica.Group)(nil)

const (
	// birthWait is how long a request waits for the child of a split to get its first leader.
	birthWait = time.Second
	// birthPoll is how often it looks.
	birthPoll = 5 * time.Millisecond
)

// splitCount is the count that the replica has reached by splits, 0 if there were none.
func (p *partition) splitCount() int32 {
	if p.split == nil {
		return 0
	}
	return p.split.SplitCount()
}

// owns reports whether a hash belongs to the partition (N9). The table's descriptor may be behind
// the replica, or ahead of it after a forced recovery, so both are asked.
func (p *partition) owns(policy *policy, hash uint64) bool {
	count := max(policy.owner.Count, p.splitCount())
	return keys.PartitionOf(hash, count) == p.id.Index%count
}

// everSplit reports whether clients may still route by an earlier partition count.
func (c *call) everSplit() bool {
	return c.policy.table.OriginalPartitionCount != 0 || c.p.splitCount() != 0
}

// serverFor returns the partition that serves a request for p now: its parent, until that has split.
// It returns nil while neither of them can.
func (h *Handler) serverFor(p *partition) *partition {
	if p.split == nil {
		return p
	}
	count := p.split.Newborn()
	if count == 0 {
		return p
	}
	parent := h.partitions.get(keys.PartitionID{Table: p.id.Table, Index: keys.ParentOf(p.id.Index, count)})
	if parent != nil && p.split.Unborn() && parent.splitCount() < count {
		return parent
	}
	return nil
}

// awaitingBirth is a request for a child whose parent has split, and that does not serve yet. An
// error would send its client to the control plane, which knows no more.
type awaitingBirth struct {
	h       *Handler
	conn    replier
	req     *wire.Request
	arrived time.Time
}

func (w *awaitingBirth) wait() {
	if w.h.opts.Clock().Sub(w.arrived) >= birthWait {
		w.fail(wire.ErrInvalidState)
		return
	}
	w.h.delays.add(w, birthPoll, "")
}

func (w *awaitingBirth) table() int32        { return w.req.AppID }
func (w *awaitingBirth) proceed()            { w.h.serveAt(w.conn, w.req, w.arrived) }
func (w *awaitingBirth) run(context.Context) { w.proceed() }

func (w *awaitingBirth) fail(code wire.ErrorCode) {
	if w.req.Name == wire.RPCClearScanner {
		w.conn.Drop(w.req)
		return
	}
	w.h.refuse(w.conn, w.req, code)
}

// moved answers a request whose keys belong to another partition. If it was passed from a child to
// its parent and the parent has split meanwhile, it goes back to the child.
func (c *call) moved() {
	if c.req.PartitionIndex != c.p.id.Index && c.p.splitCount() > c.req.PartitionIndex {
		(&awaitingBirth{h: c.h, conn: c.conn, req: c.req, arrived: c.arrived}).wait()
		return
	}
	c.countMisrouted()
	c.failed(wire.ErrParentPartitionMisused)
}

// split carries out an order to the leader of a parent; anybody else ignores it (N6).
func (n *Node) split(order metaapi.SplitPartition) {
	g, ok := n.opts.Host.Find(order.Partition).(splittable)
	if !ok {
		return
	}
	done := func(err error) {
		if err != nil {
			n.log.Debug("split order not carried out", "partition", order.Partition.String(), "error", err)
		}
	}
	if order.Release {
		g.ReleaseChild(order.Count, done)
		return
	}
	var members []replica.Member
	for _, m := range order.Members {
		members = append(members, replica.Member(m))
	}
	g.ProposeSplit(order.Count, members, done)
}
