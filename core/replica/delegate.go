package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// A leader delegates a snapshot for another site to a follower at that site, the receiver's neighbour. The
// leader prepares and tracks the transfer as its own, so it retains the log and can fall back at any time.
// The neighbour sends a checkpoint that is at least as new, in a MsgSnap of the leader. That is safe because
// whatever a follower has applied during the leader's term is a committed prefix of the leader's log.

const (
	// neighbourTimeouts is for how many election timeouts a neighbour may be silent or behind.
	neighbourTimeouts = 10
	// maxPostponement is how long a receiver waits for a busy neighbour. The control plane does not yet
	// report the copy as stalled by then.
	maxPostponement = int64(20 * time.Second)
	// delegationPause is how long a leader does not delegate after a failure. It outlasts the receiver's
	// wait for a stalled sender.
	delegationPause = int64(time.Minute)
)

var (
	errNotDelegated = errors.New("the leader must send the snapshot")
	errPostponed    = errors.New("the copy within the receiver's site is postponed")
)

// delegations is what a leader remembers of earlier attempts, in monotonic ns. Group.mu guards it.
type delegations struct {
	pausedUntil                   int64
	firstPostponed, lastPostponed int64
}

// postpone reports whether the receiver should keep waiting for its neighbour.
func (d *delegations) postpone(now int64) bool {
	if d.lastPostponed == 0 || now-d.lastPostponed > maxPostponement {
		d.firstPostponed = now
	}
	d.lastPostponed = now
	return now-d.firstPostponed < maxPostponement
}

func (h *Host) neighbourPatience() int64 {
	return neighbourTimeouts * int64(h.opts.TickInterval) * int64(h.opts.ElectionTicks)
}

// delegate has a neighbour send the job's snapshot. After errNotDelegated the leader sends its own.
func (j job) delegate(ctx context.Context) (bytes int64, err error) {
	g := j.group
	sender, found := j.neighbour()
	if !found {
		return 0, errNotDelegated
	}
	began := g.host.opts.Mono()
	reply, err := j.askNeighbour(ctx, sender)
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.host.opts.Mono()
	if err == nil && reply.Postponed != "" && now-began > maxPostponement/2 { // too costly to repeat
		err = errors.New(reply.Postponed)
	}
	switch {
	case ctx.Err() != nil:
		return 0, context.Cause(ctx)
	case err != nil:
		g.snapSender.delegations.pausedUntil = now + delegationPause
		g.logger.Info("cannot copy a replica within its site: the leader sends the snapshot", "from", sender.Node, "to", j.node, "reason", err)
	case reply.Postponed == "":
		g.snapSender.delegations.lastPostponed = 0 // the next receiver waits for the full time
		return reply.Bytes, nil
	case g.snapSender.delegations.postpone(now):
		return 0, fmt.Errorf("%w: %s", errPostponed, reply.Postponed)
	}
	return 0, errNotDelegated
}

// neighbour returns the most advanced follower at the receiver's site, unless the leader is there too. A
// receiver that needs a second snapshot may have found the first one damaged, and gets the leader's.
func (j job) neighbour() (best Member, found bool) {
	g, o := j.group, &j.group.host.opts
	if o.Site == nil || o.Reserved(g.id.Partition) || j.feeding.again {
		return best, false
	}
	site := o.Site(j.node)
	if site == "" || site == o.Site(o.Node) {
		return best, false
	}
	matches := map[Member]uint64{}
	g.mu.Lock()
	if g.rn != nil && o.Mono() >= g.snapSender.delegations.pausedUntil {
		g.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
			if m, ok := g.conf.find(id); ok && m.Node != j.node && pr.State == tracker.StateReplicate && g.impairmentOf(id) < slowData {
				matches[m] = pr.Match
			}
		})
	}
	g.mu.Unlock()
	for m, match := range matches {
		if match > matches[best] && o.Site(m.Node) == site {
			best, found = m, true
		}
	}
	return best, found
}

// askNeighbour waits for the transfer, which can take hours, while the sender responds to heartbeats.
func (j job) askNeighbour(ctx context.Context, sender Member) (*endpoint.Delegated, error) {
	g, h := j.group, j.group.host
	acked, heard := int64(0), h.opts.Mono()
	ctx, stop := h.watch(ctx, func() error {
		g.mu.Lock()
		defer g.mu.Unlock()
		if a := g.lease.promisedBy(sender.Number); a != acked && g.impairmentOf(sender.Number) < slowData {
			acked, heard = a, h.opts.Mono()
		}
		if h.opts.Mono()-heard > h.neighbourPatience() {
			return errors.New("the sender is silent, or its disk is slow")
		}
		return nil
	})
	defer stop()
	truncated, _ := g.log.Truncated()
	reply, err := h.opts.Delegate(ctx, sender.Node, &endpoint.Delegation{
		Partition: g.id.Partition, Leader: g.id.Member, Sender: sender.Number, Receiver: j.send.GetTo(),
		Index: j.out.index, Term: j.send.GetTerm(), Truncated: truncated, Trail: g.Trail(),
	})
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return reply, nil
}

// watch returns a context that ends with the first error of check, which runs every tick until stop.
func (h *Host) watch(ctx context.Context, check func() error) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		wake.Every(ctx, h.opts.TickInterval, nil, func() {
			if err := check(); err != nil {
				cancel(err)
			}
		})
	})
	return ctx, func() { cancel(nil); watching.Wait() }
}

// SendDelegated serves another node's HostOptions.Delegate. The transfer counts against SnapshotSends.
func (h *Host) SendDelegated(ctx context.Context, q *endpoint.Delegation) (*endpoint.Delegated, error) {
	g := h.Group(q.Partition)
	if g == nil || g.id.Member != q.Sender {
		return nil, fmt.Errorf("send snapshot: no member %d of partition %s here", q.Sender, q.Partition)
	}
	defer h.sending.Add(-1)
	if int(h.sending.Add(1)) > h.opts.SnapshotSends {
		return &endpoint.Delegated{Postponed: "the sender is at its limit of concurrent snapshots"}, nil
	}
	bytes, err := delegated{g, q}.send(ctx)
	if refusedByReceiver(err) {
		return &endpoint.Delegated{Postponed: err.Error()}, nil
	}
	return &endpoint.Delegated{Bytes: bytes}, err
}

// delegated is a snapshot that a follower sends for its leader.
type delegated struct {
	g *Group
	*endpoint.Delegation
}

func (d delegated) send(ctx context.Context) (bytes int64, err error) {
	g, h := d.g, d.g.host
	ctx, stop := h.watch(ctx, d.wanted)
	defer stop()
	for end := h.opts.Mono() + h.neighbourPatience(); g.applied.Load() < d.Index && h.opts.Mono() < end; {
		if retry.Sleep(ctx, h.opts.TickInterval) != nil {
			return 0, context.Cause(ctx)
		}
	}
	if d.beginCheckpoint() {
		g.makeSnapshot()
		h.wakeRaft(g) // a quiet follower must tick, so that the checkpoint expires
	}
	j, err := d.claimCheckpoint()
	if err != nil {
		return 0, err
	}
	bytes, err = g.transfer(ctx, j)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.snapSender.release(j.out)
	return bytes, err
}

// wanted says why the transfer must stop, if it must. A frozen leader cannot cancel its call.
func (d delegated) wanted() error {
	switch s := d.g.soft.Load(); {
	case d.g.closed.Load():
		return ErrClosed
	case s.term != d.Term:
		return fmt.Errorf("the sender is in term %d, and the request is of term %d", s.term, d.Term)
	case d.g.host.diskFull.Load(): // the checkpoint pins files
		return ErrDiskFull
	}
	return nil
}

// fit says why the follower's state cannot replace the leader's, if it cannot.
func (d delegated) fit() error {
	g := d.g
	truncated, _ := g.log.Truncated()
	meta := g.meta.Load()
	_, loading := meta.loads.active()
	switch {
	case g.mute() || g.applied.Load() < d.Index:
		return ErrBehind
	case meta.birth != nil || loading:
		return errors.New("the sender is in a split or a bulk load")
	case truncated > max(meta.streams.held(), d.Truncated):
		return errors.New("the sender lacks log entries that a stream has not published")
	case g.Trail().Forks(d.Trail):
		return errors.New("the sender has another history than the leader")
	}
	return d.wanted()
}

func (d delegated) suits(out *outgoing) bool {
	return out != nil && out.index >= d.Index && out.has(d.Receiver)
}

// beginCheckpoint reports whether the caller must call makeSnapshot.
func (d delegated) beginCheckpoint() bool {
	g := d.g
	g.mu.Lock()
	defer g.mu.Unlock()
	if d.fit() != nil || d.suits(g.snapSender.out) || g.snapSender.generating || g.appends.installing() {
		return false
	}
	g.snapSender.beginGenerating()
	return true
}

// claimCheckpoint returns the transfer, with a reference to its checkpoint. The term is checked after the
// checkpoint was made, and the receiver's node is taken from the follower's own configuration.
func (d delegated) claimCheckpoint() (job, error) {
	g := d.g
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := d.fit(); err != nil {
		return job{}, err
	}
	out := g.snapSender.out
	to, member := g.conf.find(d.Receiver)
	if !member || !d.suits(out) {
		return job{}, fmt.Errorf("the sender has no checkpoint for member %d", d.Receiver)
	}
	out.refs++
	m := &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: &d.Leader, To: &d.Receiver, Term: &d.Term, Snapshot: out.snapshot()}
	return job{group: g, send: m, node: to.Node, out: out, feeding: new(feeding)}, nil
}
