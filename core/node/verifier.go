package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// verifier queues the replicas that are to be read before the scrub reaches them: another copy is
// about to be deleted, or its node to be stopped.
type verifier struct {
	wake chan struct{}

	mu      sync.Mutex // guards what follows
	ordered []salvage.Verify
	done    map[salvage.Verify]bool // of those
	asked   []keys.ReplicaID        // by VerifyCopies; a repair goes first
}

func (v *verifier) order(orders []salvage.Verify) {
	v.mu.Lock()
	defer v.mu.Unlock()
	done := map[salvage.Verify]bool{}
	for _, o := range orders {
		done[o] = v.done[o]
		wake.Signal(v.wake)
	}
	v.ordered, v.done = orders, done
}

func (v *verifier) finished() []salvage.Verify {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(v.ordered), func(o salvage.Verify) bool { return !v.done[o] })
}

// next returns a verification that has not been tried. One that was asked for has no token.
func (v *verifier) next(tried map[salvage.Verify]bool) (_ salvage.Verify, found bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if i := slices.IndexFunc(v.ordered, func(o salvage.Verify) bool { return !v.done[o] && !tried[o] }); i >= 0 {
		return v.ordered[i], true
	}
	if len(v.asked) == 0 {
		return salvage.Verify{}, false
	}
	return salvage.Verify{Replica: v.asked[0]}, true
}

func (v *verifier) end(o salvage.Verify, intact bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.asked = slices.DeleteFunc(v.asked, func(id keys.ReplicaID) bool { return id == o.Replica })
	if _, ordered := v.done[o]; ordered {
		v.done[o] = intact
	}
}

func (v *verifier) ask(id keys.ReplicaID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !slices.Contains(v.asked, id) {
		v.asked = append(v.asked, id)
	}
	wake.Signal(v.wake)
}

// StepVerify makes one attempt at each queued verification.
func (n *Node) StepVerify(ctx context.Context) {
	tried := map[salvage.Verify]bool{}
	for o, found := n.verifier.next(tried); found && ctx.Err() == nil; o, found = n.verifier.next(tried) {
		err := replica.ErrClosed
		if g := n.keeper.Group(o.Replica.Partition); g != nil && g.ID() == o.Replica {
			err = g.Verify(func(bytes int) error { return n.opts.PaceVerify(ctx, bytes) })
		}
		tried[o] = true
		n.verifier.end(o, err == nil)
		if err != nil {
			n.log.Info("cannot verify a replica", "replica", o.Replica.String(), "error", err)
		} else if o.Token != 0 {
			n.Notify()
		}
	}
}

// verifiedFor says how long a verification counts on a node. Where reading everything takes seconds, it is
// read for each question. On a larger node the scrub's last pass counts, and 1 TiB takes that 18 hours.
func verifiedFor(nodeBytes uint64, replicas int) time.Duration {
	if nodeBytes > 1<<30 {
		return 7*24*time.Hour + time.Duration(nodeBytes>>22)*time.Second
	}
	return 2*time.Second + time.Duration(nodeBytes>>22)*time.Second + time.Duration(replicas)*50*time.Millisecond
}

// VerifyCopies says which replicas, of the groups that have a member on some other nodes, are known to be
// intact. It queues the verification of the rest.
func (n *Node) VerifyCopies(sharedWith []uint32) (out admin.VerifiedCopies) {
	var shared []*replica.Group
	nodeBytes, replicas := uint64(0), 0
	n.keeper.Each(func(g *replica.Group) {
		st := g.Status()
		nodeBytes, replicas = nodeBytes+st.SizeBytes, replicas+1
		if slices.ContainsFunc(st.Members, func(m replica.Member) bool { return slices.Contains(sharedWith, uint32(m.Node)) }) {
			shared = append(shared, g)
		}
	})
	for _, g := range shared {
		switch id := (admin.GroupID{Table: g.ID().Partition.Table, Index: g.ID().Partition.Index}); {
		case g.Failure() != nil:
			out.Damaged = append(out.Damaged, id)
		case g.VerifiedWithin(verifiedFor(nodeBytes, replicas)):
			out.Intact = append(out.Intact, id)
		default:
			out.Pending = append(out.Pending, id)
			n.verifier.ask(g.ID())
		}
	}
	return out
}
