package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/node/metrics"
	"github.com/pegasuskv/pegasus/core/node/throttle"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
	"github.com/pegasuskv/pegasus/internal/shared/writeversion"
)

// writeKind is one kind of write. Its calls are reused. Exactly one of resolve and evaluate is set.
type writeKind[Q, A any, QP messageOf[Q], AP messageOf[A]] struct {
	share bool // evaluate needs kv.Writing.Share
	// cached says that the client has just read what evaluate reads, so its time says nothing about the disk.
	cached bool
	// seesLoads says that evaluate needs kv.Writing.Loading.
	seesLoads bool
	op        metrics.Op
	// route is the latch of the rows that the request touches.
	route func(args *Q) []byte
	// rows, if set, counts the rows that the request names under that hash key.
	rows func(args *Q) int
	// resolve makes mutations of a blind write, appended to dst; none where it says in the answer what is wrong.
	resolve func(w kv.Writing, dst []mutation.Mutation, args *Q, answer *A) []mutation.Mutation
	// evaluate makes them of what is stored.
	evaluate func(w kv.Writing, dst []mutation.Mutation, r kv.Reader, args *Q, answer *A) ([]mutation.Mutation, error)
	// ticket and lost are set for writes that take turns. lost says that the answer earns one.
	ticket func(args *Q) int64
	lost   func(answer *A) bool
	// seal completes the answer with where it comes from and the index that holds it, and returns its status.
	seal  func(c *call, decree int64, answer *A) (status int32)
	calls sync.Pool // of *writeCall
}

type writeCall[Q, A any, QP messageOf[Q], AP messageOf[A]] struct {
	call
	kind   *writeKind[Q, A, QP, AP]
	args   Q
	answer A
	write  replica.Write
	one    [1]mutation.Mutation // room for the usual case
	broken error                // what broke the storage under an evaluation

	waiter     waiter // its propose is the method afterTurn, bound once
	queued     time.Time
	prefetched bool

	done      func(replica.Result) // the method finish, bound once
	eval      func(replica.Reader, replica.Now) ([]mutation.Mutation, error)
	nothing   func(replica.Reader, replica.Now) ([]mutation.Mutation, error)
	task      task          // this call
	holders   atomic.Int32  // of the call: propose and finish, which may overlap
	evaluated time.Duration // from begin to the end of the evaluation
}

func newWrite[Q, A any, QP messageOf[Q], AP messageOf[A]](k *writeKind[Q, A, QP, AP]) *writeKind[Q, A, QP, AP] {
	k.calls.New = func() any {
		c := &writeCall[Q, A, QP, AP]{kind: k}
		c.done = c.finish
		c.eval = c.evaluate
		c.nothing = resolveNothing
		c.waiter.propose = c.afterTurn
		c.task = c
		return c
	}
	return k
}

// resolveNothing is the evaluation of a write that is already known to be refused: the leader says so, and nobody else.
func resolveNothing(replica.Reader, replica.Now) ([]mutation.Mutation, error) { return nil, nil }

// serve is the way of a write, in the order of (N5).
func (k *writeKind[Q, A, QP, AP]) serve(h *Handler, p *partition, conn replier, req *wire.Request, arrived time.Time) {
	c := k.calls.Get().(*writeCall[Q, A, QP, AP])
	c.begin(h, p, conn, req, k.op, arrived)
	c.check()
}

func (c *writeCall[Q, A, QP, AP]) check() {
	if !c.refused() && !c.throttle() {
		c.unpackAndGo()
	}
}

// refused ends the call if its table or node takes no such write now.
func (c *writeCall[Q, A, QP, AP]) refused() bool {
	deny, mode := &c.policy.env.Deny, tablemode.Of(&c.policy.table)
	switch {
	case c.unserved() != wire.ErrOK:
		c.fail(c.unserved())
	case deny.Writes && deny.Silent:
		c.drop()
		c.release()
	case deny.Writes:
		c.fail(wire.ErrInvalidState)
	case len(c.req.Body) > c.h.opts.MaxWriteBytes:
		c.fail(wire.ErrInvalidData)
	case c.wrongPartition():
		c.fail(wire.ErrParentPartitionMisused)
	case mode == tablemode.Draining:
		c.h.delays.add(c.task, leavingPause, elsewhere)
	case mode == tablemode.Redirecting:
		c.fail(elsewhere)
	case mode == tablemode.ReadOnly, c.policy.over(c.began):
		c.refuseFor(wire.ErrOperationDisabled)
	case c.h.diskFull.Load():
		c.refuseFor(wire.ErrDiskInsufficient)
	default:
		return false
	}
	return true
}

// refusedAfterWait keeps a write that has waited from passing a fence that has closed meanwhile.
func (c *writeCall[Q, A, QP, AP]) refusedAfterWait() bool {
	c.resume()
	c.policy = c.p.policy.Load()
	return c.refused()
}

// refuseFor answers that the node is the reason, if this replica is the one to say so.
func (c *writeCall[Q, A, QP, AP]) refuseFor(code wire.ErrorCode) {
	if err := c.leads(); err != nil {
		code = frameError(err)
	}
	c.fail(code)
}

// throttle says whether the request was put aside, or answered by a replica that does not lead: that one comes first.
func (c *writeCall[Q, A, QP, AP]) throttle() bool {
	limits := c.policy.shared.throttles
	if !limits.Write.Set() && !limits.WriteBytes.Set() {
		return false
	}
	if err := c.leads(); err != nil {
		c.fail(frameError(err))
		return true
	}
	verdict, wait := limits.Write.Take(c.arrived, c.p.id.Index, 1)
	if verdict != throttle.Reject { // a delayed write counts by its size too
		if bySize, sizeWait := limits.WriteBytes.Take(c.arrived, c.p.id.Index, int64(len(c.req.Body))); bySize > verdict {
			verdict, wait = bySize, sizeWait
		}
	}
	return c.throttled(c.task, metrics.Writes, verdict, wait)
}

// maxRepeatedKeyBytes is more than a replica accepts. Each mutation repeats the hash key, so a small request could
// otherwise take gigabytes of memory before the replica refuses it.
const maxRepeatedKeyBytes = 32 << 20

func (c *writeCall[Q, A, QP, AP]) unpackAndGo() {
	if !c.h.unpacked(c.conn, c.req, QP(&c.args)) {
		c.release()
		return
	}
	c.write.RouteKey = c.kind.route(&c.args)
	if c.kind.ticket != nil {
		c.waiter.ticket = c.kind.ticket(&c.args)
	}
	if c.kind.rows != nil && c.kind.rows(&c.args) > maxRepeatedKeyBytes/max(len(c.write.RouteKey), 1) {
		c.fail(wire.ErrInvalidData)
		return
	}
	c.queued = c.began
	if c.kind.evaluate != nil && !c.kind.cached && c.h.diskReads.likely() {
		if c.p.turns.handOver(c.write.RouteKey, &c.waiter, c.h.diskReads, c) {
			return
		}
		c.prefetch()
		if c.refusedAfterWait() {
			return
		}
	}
	if !c.p.turns.await(c.write.RouteKey, &c.waiter) {
		c.propose()
	}
}

// runElsewhere implements diskTask.
func (c *writeCall[Q, A, QP, AP]) runElsewhere() {
	c.prefetch()
	c.p.turns.ready(c.write.RouteKey, &c.waiter)
}

func (c *writeCall[Q, A, QP, AP]) afterTurn() {
	switch {
	case c.refusedAfterWait():
	case c.began.Sub(c.queued) > maxQueueWait:
		c.fail(wire.ErrBusy)
	default:
		c.propose()
	}
}

// prefetch evaluates the write and discards the result. The real evaluation holds a latch that other hash keys
// share, and then finds its row in the block cache.
func (c *writeCall[Q, A, QP, AP]) prefetch() {
	began := c.h.opts.Clock()
	w := c.writing(c.now())
	if c.kind.share {
		w.Share = c.h.era.share(c.p.id.Table)
	}
	_ = c.p.replica.ReadApplied(func(v replica.View) error {
		_, err := c.kind.evaluate(w, c.one[:0], sizeNoter{v, c.h.diskReads}, &c.args, &c.answer)
		return err
	})
	var none A
	c.answer, c.prefetched = none, true
	c.resume()
	c.h.diskReads.note(c.began.Sub(began))
}

// proceed implements task.
func (c *writeCall[Q, A, QP, AP]) proceed() {
	if !c.refusedAfterWait() {
		c.unpackAndGo()
	}
}

// run implements task; writes never go to a pool.
func (c *writeCall[Q, A, QP, AP]) run(context.Context) { c.proceed() }

// propose hands the write to the replica, which calls finish, possibly before it returns.
func (c *writeCall[Q, A, QP, AP]) propose() {
	c.holders.Store(2)
	c.write.Done = c.done
	if c.kind.resolve == nil {
		c.write.Evaluate = c.eval
	} else {
		c.write.Mutations = c.kind.resolve(c.writing(c.now()), c.one[:0], &c.args, &c.answer)
		if len(c.write.Mutations) == 0 {
			c.write.Evaluate = c.nothing
		}
	}
	if c.misplaced(c.write.Mutations) {
		c.write.Mutations, c.write.Evaluate = nil, refuseMisplaced
	}
	c.p.replica.Propose(&c.write)
	c.letGo()
}

// misplaced reports whether a row belongs to another partition, where no client would find it.
func (c *call) misplaced(muts []mutation.Mutation) bool {
	return slices.ContainsFunc(muts, func(m mutation.Mutation) bool { return !c.p.owns(c.policy, keys.RouteHash(m.Key)) })
}

// refuseMisplaced is the evaluation of such a write: a replica that does not lead says so first.
func refuseMisplaced(replica.Reader, replica.Now) ([]mutation.Mutation, error) {
	return nil, replica.ErrMoved
}

func (c *call) writing(now uint32) kv.Writing {
	return kv.Writing{Now: now, DefaultTTLSeconds: c.policy.env.DefaultTTLSeconds, MaxRenewedBytes: c.h.opts.MaxWriteBytes}
}

// evaluate runs within the replica. A storage error is kept for the answer: as an error of the evaluation it would look like one of the
// replica's own.
func (c *writeCall[Q, A, QP, AP]) evaluate(r replica.Reader, now replica.Now) ([]mutation.Mutation, error) {
	w := c.writing(now.Seconds)
	if c.kind.share {
		if w.Share = c.h.era.share(c.p.id.Table); w.Share == "" {
			return nil, replica.ErrNotReady
		}
	}
	if loads, can := c.p.replica.(interface{ ActiveLoad() (load.State, bool) }); can && c.kind.seesLoads {
		running, active := loads.ActiveLoad()
		c.write.YieldToLoads = !active
		if active { // a start that is not applied yet makes the client try again
			w.Loading = running.Timetag
		}
	}
	latched := c.h.opts.Clock().Sub(c.began)
	muts, err := c.kind.evaluate(w, c.one[:0], r, &c.args, &c.answer)
	c.broken = err
	c.evaluated = c.h.opts.Clock().Sub(c.began)
	if !c.prefetched && !c.kind.cached {
		c.h.diskReads.note(c.evaluated - latched)
	}
	if c.misplaced(muts) || c.everSplit() && !c.ownsHashKey(c.write.RouteKey) {
		return nil, replica.ErrMoved
	}
	if c.waiter.ticket != 0 && !c.waiter.hadTurn && c.kind.lost(&c.answer) {
		c.p.turns.give(c.write.RouteKey, c.waiter.ticket)
	}
	return muts, nil
}

// finish is called by the replica once it knows what became of the write.
func (c *writeCall[Q, A, QP, AP]) finish(r replica.Result) {
	if c.broken != nil {
		c.h.log.Error("evaluation of a write failed", "partition", c.p.id.String(), "op", c.op.String(), "error", c.broken)
	}
	if stopped(c.broken) { // nothing was proposed
		r.Err = c.broken
	}
	if errors.Is(r.Err, replica.ErrMoved) {
		c.moved()
		c.letGo()
		return
	}
	code, known := frameError(r.Err), c.h.opts.Clock()
	if code == wire.ErrOK && c.policy.over(known) { // another cluster may have taken over: it is here, and may give way
		code = wire.ErrTimeout
	}
	if code != wire.ErrOK {
		c.failed(code)
		c.letGo()
		return
	}
	writeversion.Report(QP(&c.args), AP(&c.answer), &c.one[0]) // the replica has stamped it in place
	status := c.kind.seal(&c.call, int64(r.Index), &c.answer)
	if sampled() {
		c.p.writeKeys.add(c.write.RouteKey)
	}
	c.conn.Reply(c.req, wire.ErrOK, AP(&c.answer))
	now := c.h.opts.Clock()
	c.answered(status, now.Sub(c.arrived), len(c.req.Body))
	c.h.slow.write(&c.call, r.Times, c.evaluated, known, now, len(c.req.Body))
	c.letGo()
}

// fail implements task. It is for calls that were not proposed.
func (c *writeCall[Q, A, QP, AP]) fail(code wire.ErrorCode) {
	c.failed(code)
	c.release()
}

// letGo releases the call when both propose and finish are through with it.
func (c *writeCall[Q, A, QP, AP]) letGo() {
	if c.holders.Add(-1) == 0 {
		c.release()
	}
}

func (c *writeCall[Q, A, QP, AP]) release() {
	var noArgs Q
	var noAnswer A
	c.args = noArgs
	c.answer = noAnswer
	c.broken = nil
	c.evaluated = 0
	c.waiter.ticket = 0
	c.waiter.hadTurn = false
	c.prefetched = false
	c.call = call{}
	c.write = replica.Write{}
	c.one = [1]mutation.Mutation{}
	c.kind.calls.Put(c)
}
