package node

import (
	"context"
	"errors"
	"net"
	"time"
	"unique"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/internal/traffic"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/node/metrics"
	"github.com/pegasuskv/pegasus/core/node/throttle"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// replier is the part of rpc.Conn that answers.
type replier interface {
	Reply(req *wire.Request, err wire.ErrorCode, result wire.Message)
	Drop(req *wire.Request)
	// Full says that no large answer should be made now: too many wait to be sent.
	Full() bool
	RemoteAddr() net.Addr
	Identity() unique.Handle[rpc.Identity]
}

// call is a data request under way. What is specific to its kind is in readCall and writeCall, which embed it.
type call struct {
	h        *Handler
	p        *partition
	policy   *policy
	conn     replier
	req      *wire.Request
	op       metrics.Op
	arrived  time.Time
	began    time.Time // the work itself, after waits and queues; arrived where there were none
	paced    time.Time // up to when a long read has paid for its work
	large    bool      // it has a place in its table's largeReads
	extra    bool      // it began beside ReadWorkers others, so without a slow disk it would have seen their answers
	cutShort bool      // its answer stopped growing, because its connection was full
}

func (c *call) begin(h *Handler, p *partition, conn replier, req *wire.Request, op metrics.Op, arrived time.Time) {
	*c = call{h: h, p: p, policy: p.policy.Load(), conn: conn, req: req, op: op, arrived: arrived, began: arrived}
}

func (c *call) table() int32 { return c.p.id.Table }

// unserved says why this node answers nothing of the partition, ErrOK if it does.
func (c *call) unserved() wire.ErrorCode {
	if c.policy.table.Status == metaapi.TableDropped || c.policy.table.Filling != "" {
		return wire.ErrObjectNotFound
	}
	return wire.ErrOK
}

// wrongPartition counts and says whether the request's hash belongs elsewhere.
func (c *call) wrongPartition() bool {
	if !c.policy.misrouted(c.req.PartitionHash) {
		return false
	}
	c.countMisrouted()
	return true
}

func (c *call) countMisrouted() {
	kind := 0
	if c.op.Write() {
		kind = 1
	}
	c.p.stats.SplitRejected[kind].Add(1)
}

// throttled carries out a throttle's verdict, and reports whether the request has been put aside.
func (c *call) throttled(t task, class metrics.Class, verdict throttle.Verdict, wait time.Duration) bool {
	switch verdict {
	case throttle.Delay:
		c.p.stats.Delayed[class].Add(1)
		c.h.delays.add(t, throttle.CapWait(wait, c.req.TimeoutMS), "")
	case throttle.Reject:
		c.p.stats.Rejected[class].Add(1)
		c.h.delays.add(t, throttle.CapWait(wait, c.req.TimeoutMS), wire.ErrBusy)
	case throttle.Pass:
	}
	return verdict != throttle.Pass
}

// leads says whether the replica may take the request at all. It costs a look at the lease, and is asked only where another check
// is about to refuse or delay.
func (c *call) leads() error {
	err := c.p.replica.TryRead(func(replica.View) error { return nil })
	if errors.Is(err, replica.ErrNoLease) {
		return nil
	}
	return err
}

// answered counts a request that was answered with a body.
func (c *call) answered(status int32, took time.Duration, bytes int) {
	c.p.stats.Done(c.op, took, bytes)
	if c.h.opts.OnAnswer != nil {
		c.h.opts.OnAnswer(c.op.Write(), took)
	}
	broken := status == wire.StatusIOError || status == wire.StatusCorruption
	c.record(broken, took, bytes)
	if broken {
		c.p.stats.Failed(c.op)
	}
}

// record counts a request for pegasus top.
func (c *call) record(failed bool, took time.Duration, bytes int) {
	c.h.traffic.Record(traffic.Request{Partition: c.p.id, Client: c.conn.Identity(), Write: c.op.Write(), Failed: failed, Bytes: bytes, Took: took})
}

// drop ends a request without an answer.
func (c *call) drop() {
	c.record(true, 0, 0)
	c.conn.Drop(c.req)
}

// failed answers with an error of the frame, and forgets a partition whose replica is gone.
func (c *call) failed(code wire.ErrorCode) {
	took := c.h.opts.Clock().Sub(c.arrived)
	c.record(true, took, 0)
	c.p.stats.Done(c.op, took, 0)
	c.p.stats.Failed(c.op)
	c.h.countFailure(c.op, code)
	if code == wire.ErrObjectNotFound {
		c.h.partitions.recheck(c.p)
	}
	c.conn.Reply(c.req, code, nil)
}

// now is the moment at which expiry is judged. It is not later than the read itself, nor earlier than the request.
func (c *call) now() uint32 { return keys.ExpiryNow(c.began) }

// resume says that the request goes on after a wait.
func (c *call) resume() { c.began = c.h.opts.Clock() }

// reading is the circumstances of a read that walks over rows.
func (c *call) reading() kv.Reading {
	at := kv.Reading{Now: c.now(), Clock: c.h.opts.Clock, Limits: c.h.opts.Limits, Hidden: &c.p.stats.Hidden}
	if !c.paced.IsZero() {
		at.Clock, at.OnLarge = c.pacedClock, c.awaitRoom
	}
	if limit := c.policy.env.IterationTime; limit != nil {
		at.Limits.Time = *limit
	}
	return at
}

// awaitRoom bounds the large answers that a table builds at a time, however many workers wait for the disk.
// It reports whether the answer may grow: other answers may have filled the connection since the read began.
func (c *call) awaitRoom() bool {
	if !c.large {
		c.h.diskReads.lastLarge.Store(new(c.h.opts.Clock()))
		c.policy.shared.largeReads <- struct{}{}
		c.large = true
	}
	c.cutShort = c.cutShort || c.extra && c.conn.Full()
	return !c.cutShort
}

func (c *call) leaveRoom() {
	if c.large {
		<-c.policy.shared.largeReads
		c.large = false
	}
}

// frameError is how a replica's refusal is told to clients.
func frameError(err error) wire.ErrorCode {
	if err == nil {
		return wire.ErrOK
	}
	return refusalCode(err)
}

// stopped says whether an error means that this replica does not serve any more: closed, removed, or found to be damaged by this very
// request. Others have what was asked for, and the client is to look for them.
func stopped(err error) bool {
	return errors.Is(err, replica.ErrClosed) || errors.Is(err, engine.ErrClosed) || errors.Is(err, engine.ErrFailed)
}

// elsewhere is the answer where another cluster takes a table over: all clients ask the control plane anew, which says where it is. Those for Go
// would repeat other refusals at the old place until their time is over.
const elsewhere = wire.ErrParentPartitionMisused

// leavingPause is how long a write waits for its answer while the other cluster does not take any yet: about as long as a switch takes, so that who
// asks the control plane then is told of the new place. Some clients ask no more than once a second.
const leavingPause = 150 * time.Millisecond

func refusalCode(err error) wire.ErrorCode {
	var notLeader *replica.NotLeaderError
	switch {
	case errors.As(err, &notLeader), errors.Is(err, replica.ErrNotReady), errors.Is(err, replica.ErrNoLease), errors.Is(err, replica.ErrAborted):
		return wire.ErrInvalidState
	case errors.Is(err, replica.ErrReadOnly): // a moment ago: the next attempt is told why
		return elsewhere
	case stopped(err):
		return wire.ErrObjectNotFound
	case errors.Is(err, replica.ErrBusy), errors.Is(err, replica.ErrLoading):
		return wire.ErrBusy
	case errors.Is(err, replica.ErrTooLarge):
		return wire.ErrInvalidData
	case errors.Is(err, replica.ErrDiskFull):
		return wire.ErrDiskInsufficient
	case errors.Is(err, replica.ErrUnknownOutcome), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return wire.ErrTimeout
	}
	// What is not known to have failed before anything was done may have happened.
	return wire.ErrTimeout
}

// unpacked decodes a request's arguments.
func (h *Handler) unpacked(conn replier, req *wire.Request, args wire.Message) bool {
	if err := wire.DecodeArgs(req.Body, args); err != nil {
		h.log.Debug("request cannot be read", "name", req.Name, "error", err)
		h.refuse(conn, req, wire.ErrInvalidData)
		return false
	}
	return true
}
