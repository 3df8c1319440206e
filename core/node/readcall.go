package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/node/metrics"
	"github.com/pegasuskv/pegasus/core/node/throttle"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
)

// messageOf is a pointer to T that is a message.
type messageOf[T any] interface {
	*T
	wire.Message
}

// readKind is one kind of read. Its calls are reused.
type readKind[Q, A any, QP messageOf[Q], AP messageOf[A]] struct {
	op metrics.Op
	// long reads are for the pool, point reads for the connection's goroutine.
	long bool
	// owns reports whether the rows that were read belong to the partition; nil if they always do.
	owns func(c *call, args *Q) bool
	// read fills the answer. What it returns broke the storage; everything else it says in the answer.
	read func(c *readState, v replica.View, args *Q, answer *A) error
	// seal completes the answer with where it comes from, and returns its status and what it carries in bytes.
	seal  func(c *call, args *Q, answer *A) (status int32, bytes int)
	calls sync.Pool // of *readCall
}

// readState is what a read's function sees of its call.
type readState struct {
	call
	// pending is a scan that goes on. It gets its id when the answer is sent, and is closed when none is.
	pending *kv.Context
	// waiting says that the pool of long reads has had it.
	waiting bool
	// done says that the answer is complete: where only the lease has to be looked at again, nothing is read twice.
	done bool
}

type readCall[Q, A any, QP messageOf[Q], AP messageOf[A]] struct {
	readState
	kind   *readKind[Q, A, QP, AP]
	args   Q
	answer A
	look   func(replica.View) error // the method lookAt, bound once
	broken error                    // what broke the storage
	task   task                     // this call
}

func newRead[Q, A any, QP messageOf[Q], AP messageOf[A]](
	op metrics.Op, long bool, owns func(*call, *Q) bool,
	read func(*readState, replica.View, *Q, *A) error, seal func(*call, *Q, *A) (int32, int),
) *readKind[Q, A, QP, AP] {
	k := &readKind[Q, A, QP, AP]{op: op, long: long, owns: owns, read: read, seal: seal}
	k.calls.New = func() any {
		c := &readCall[Q, A, QP, AP]{kind: k}
		c.look = c.lookAt
		c.task = c
		return c
	}
	return k
}

// serve is the way of a read, in the order of (N5).
func (k *readKind[Q, A, QP, AP]) serve(h *Handler, p *partition, conn replier, req *wire.Request, arrived time.Time) {
	c := k.calls.Get().(*readCall[Q, A, QP, AP])
	c.begin(h, p, conn, req, k.op, arrived)
	c.check()
}

func (c *readCall[Q, A, QP, AP]) check() {
	deny := &c.policy.env.Deny
	switch {
	case c.unserved() != wire.ErrOK:
		c.fail(c.unserved())
	case deny.Reads && deny.Silent:
		c.drop()
		c.release()
	case deny.Reads:
		c.fail(wire.ErrInvalidState)
	case tablemode.Of(&c.policy.table) == tablemode.Redirecting:
		c.fail(elsewhere)
	case c.wrongPartition():
		c.fail(wire.ErrParentPartitionMisused)
	case c.p.learner.Load():
		c.fail(wire.ErrInvalidState)
	case c.req.Backup:
		c.checkBackup()
	default:
		verdict, wait := c.policy.shared.throttles.Read.Take(c.arrived, c.p.id.Index, 1)
		if !c.throttled(c.task, metrics.Reads, verdict, wait) {
			c.start()
		}
	}
}

// checkBackup lets a request go on that any replica may answer.
func (c *readCall[Q, A, QP, AP]) checkBackup() {
	c.p.stats.Backup.Add(1)
	if verdict, _ := c.policy.shared.throttles.Backup.Take(c.arrived, c.p.id.Index, 1); verdict != throttle.Pass {
		c.p.stats.Rejected[metrics.Backups].Add(1)
		c.drop()
		c.release()
		return
	}
	c.start()
}

// proceed implements task.
func (c *readCall[Q, A, QP, AP]) proceed() {
	c.resume()
	c.start()
}

func (c *readCall[Q, A, QP, AP]) start() {
	switch {
	case !c.policy.shared.throttles.ReadBytes.Take(c.began, c.p.id.Index, 0):
		c.outOfBytes()
	case !c.h.unpacked(c.conn, c.req, QP(&c.args)):
		c.release()
	case c.kind.long:
		c.h.reads.submit(c.task)
	case !c.h.diskReads.take(c):
		c.try()
	}
}

// runElsewhere implements diskTask.
func (c *readCall[Q, A, QP, AP]) runElsewhere() {
	c.resume()
	c.try()
}

// outOfBytes refuses where the table's bytes of this second are used up. The original sends a body along.
func (c *readCall[Q, A, QP, AP]) outOfBytes() {
	if err := c.leads(); err != nil && !c.req.Backup {
		c.fail(frameError(err))
		return
	}
	c.p.stats.Rejected[metrics.Reads].Add(1)
	c.kind.seal(&c.call, &c.args, &c.answer)
	c.record(true, 0, 0)
	c.p.stats.Failed(c.op)
	c.h.countFailure(c.op, wire.ErrBusy)
	c.conn.Reply(c.req, wire.ErrBusy, AP(&c.answer))
	c.release()
}

// try reads under the lease. Without one it waits for a quorum elsewhere: not on this goroutine.
func (c *readCall[Q, A, QP, AP]) try() {
	err := c.readOnce()
	if errors.Is(err, replica.ErrNoLease) {
		c.h.waits.submit(c.task)
		return
	}
	c.finish(err)
}

func (c *readCall[Q, A, QP, AP]) readOnce() error {
	if c.req.Backup {
		return c.p.replica.ReadOld(c.look)
	}
	return c.p.replica.TryRead(c.look)
}

// run implements task: it is called by the pool of long reads, and by the pool of those that wait for a quorum.
func (c *readCall[Q, A, QP, AP]) run(ctx context.Context) {
	c.resume()
	if c.kind.long && c.conn.Full() {
		c.fail(wire.ErrBusy)
		return
	}
	if c.kind.long && !c.waiting {
		running := &c.h.diskReads.long
		c.waiting = true
		c.paced = c.began
		c.extra = int(running.Add(1)) > c.h.opts.ReadWorkers
		defer running.Add(-1)
		c.try()
		return
	}
	err := c.p.replica.Read(ctx, c.look)
	for errors.Is(err, replica.ErrNoLease) && ctx.Err() == nil { // the lease ran out while it was read
		err = c.p.replica.Read(ctx, c.look)
	}
	c.finish(err)
}

// lookAt reads, at most once for each attempt.
func (c *readCall[Q, A, QP, AP]) lookAt(v replica.View) error {
	if c.done {
		return nil
	}
	c.dropPending()
	var none A
	c.answer = none
	c.broken = c.kind.read(&c.readState, v, &c.args, &c.answer)
	c.leaveRoom() // others wait for it while they keep their replica open
	return nil
}

func (c *readState) dropPending() {
	if c.pending != nil {
		c.pending.Close()
		c.pending = nil
	}
}

// finish answers: err is why the replica may not, nil if it may.
func (c *readCall[Q, A, QP, AP]) finish(err error) {
	if stopped(c.broken) {
		err = c.broken
	}
	if err != nil {
		c.fail(frameError(err))
		return
	}
	if c.cutShort && !c.done { // a continued scan cannot be repeated, and its batches may have any size
		c.fail(wire.ErrBusy)
		return
	}
	if c.req.Leased && c.policy.deposed(c.began) {
		c.fail(wire.ErrOperationDisabled)
		return
	}
	if owns := c.kind.owns; owns != nil && c.everSplit() && !owns(&c.call, &c.args) { // after the read (N9)
		c.moved()
		c.release()
		return
	}
	if c.broken != nil {
		c.h.log.Error("read failed", "partition", c.p.id.String(), "op", c.op.String(), "error", c.broken)
		if c.req.Backup { // a client takes a status as final, but leaves a refused read to the leader
			c.fail(wire.ErrInvalidState)
			return
		}
	}
	status, bytes := c.kind.seal(&c.call, &c.args, &c.answer)
	if sampled() {
		c.p.readKeys.add(hashKeyRead(c.req.Name, &c.args))
	}
	c.keepPending()
	read := c.h.opts.Clock()
	if !c.kind.long {
		c.h.diskReads.note(read.Sub(c.began))
		c.h.diskReads.noteBytes(bytes)
	}
	c.policy.shared.throttles.ReadBytes.Pay(read, c.p.id.Index, int64(bytes))
	c.conn.Reply(c.req, wire.ErrOK, AP(&c.answer))
	now := c.h.opts.Clock()
	c.answered(status, now.Sub(c.arrived), bytes)
	c.h.slow.read(&c.call, read, now, bytes)
	if !c.paced.IsZero() { // the last rows and the reply count too
		c.pacedClock()
	}
	c.release()
}

// keepPending gives a scan that goes on its id.
func (c *readCall[Q, A, QP, AP]) keepPending() {
	if c.pending == nil {
		return
	}
	if answer, ok := any(&c.answer).(*wire.ScanResponse); ok {
		answer.ContextID = c.h.contexts.Put(*c.pending)
		c.pending = nil
	}
}

// fail implements task.
func (c *readCall[Q, A, QP, AP]) fail(code wire.ErrorCode) {
	c.failed(code)
	c.release()
}

// release ends the call and lets it be used again.
func (c *readCall[Q, A, QP, AP]) release() {
	c.dropPending()
	var noArgs Q
	var noAnswer A
	c.args = noArgs
	c.answer = noAnswer
	c.broken = nil
	c.readState = readState{}
	c.kind.calls.Put(c)
}
