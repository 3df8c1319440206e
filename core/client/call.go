package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// request is one request to one partition of a table, with what its attempts have in common.
type request struct {
	op    string // for errors: "get", "multi_set"
	rpc   string
	class class
	hash  uint64 // of the row, which decides the partition
	// fixed, when it is not nil, is the partition that the request is for, instead of the one of hash.
	fixed *fixed
	// only, when it is not nil, is the one node that can answer.
	only         *node
	args, result wire.Message
	bytes        int // of args, roughly; 0 for requests that are always small

	// What became of it.
	table     *Table
	route     *route // of the last attempt
	partition int32
	node      *node // that was asked last, nil when there was none
	attempt   int   // number of the last attempt
	unknown   bool  // an attempt may have been carried out
}

// maxRequestBytes is the longest request that is sent. A server closes the connection on a frame that is too long for it, and with it
// every other request in flight there. Servers refuse writes that are far smaller.
const maxRequestBytes = 8 << 20

// fixed is a partition of a table with a certain number of them.
type fixed struct{ table, index, count int32 }

// errRerouted: the route leads elsewhere than a request with fixed or only is meant for. The last attempt was not sent.
var errRerouted = errors.New("the partition has moved, or the table's partition count has changed")

// failure is an attempt that did not succeed.
type failure struct {
	code  Code
	cause error
	route *route // that the attempt went by
}

// do sends a request until it is answered, or until the retry table or the context forbids it. Its error is an *Error, or errRerouted.
func (t *Table) do(ctx context.Context, q *request) error {
	q.table = t
	deadline := t.client.deadline(ctx)
	f := t.try(ctx, deadline, q)
	if f == nil {
		return nil
	}
	return t.insist(ctx, deadline, q, f)
}

// insist goes on where the first attempt ended with f.
func (t *Table) insist(ctx context.Context, deadline time.Time, q *request, f *failure) error {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	limited := 0
	for f != nil {
		if errors.Is(f.cause, errRerouted) {
			return errRerouted
		}
		if ruleOf(f.code).retries != forever {
			limited++
		}
		v := decide(f.code, q.class, limited, t.client.opts.RepeatUnknown)
		q.unknown = q.unknown || v.unknown
		if err := t.prepare(ctx, q, f, v); err != nil {
			return t.failed(q, f, v, err)
		}
		next := t.try(ctx, deadline, q)
		if next != nil && v.outcome == ErrBusy && !time.Now().Before(deadline) && contextOver(next.cause) {
			// The deadline interrupted the last retry, but overload is why the operation failed.
			q.unknown = q.unknown || decide(next.code, q.class, limited, false).unknown
			return t.failed(q, f, v, context.DeadlineExceeded)
		}
		f = next
	}
	return nil
}

// errNoMore says that no other attempt is to be made.
var errNoMore = errors.New("no more attempts")

// prepare sees to it that another attempt makes sense: a fresh route, a pause. Its error says why there shall be none.
func (t *Table) prepare(ctx context.Context, q *request, f *failure, v verdict) error {
	var flight *flight
	if v.refresh {
		flight = t.router.renew(f.route)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if !v.again {
		return errNoMore
	}
	if err := flight.await(ctx, refreshPatience); err != nil {
		return err
	}
	if !v.refresh {
		_ = retry.Sleep(ctx, pause(q.attempt))
		return ctx.Err()
	}
	if t.moved(q, f.route) {
		return nil
	}
	_ = retry.Sleep(ctx, pauseForLeader(q.attempt))
	return ctx.Err()
}

// moved says whether the request goes elsewhere by the current route than by old.
func (t *Table) moved(q *request, old *route) bool {
	now := t.router.current.Load()
	return now != old && (now.table != old.table || now.count() != old.count() || now.leaders[q.partition] != old.leaders[q.partition])
}

// try makes one attempt. It returns nil when q.result holds the answer.
func (t *Table) try(ctx context.Context, deadline time.Time, q *request) *failure {
	r := t.router.current.Load()
	if q.bytes > maxRequestBytes {
		return &failure{code: CodeTooLarge, cause: fmt.Errorf("%d bytes, at most %d can be sent", q.bytes, maxRequestBytes), route: r}
	}
	n, f := q.target(r)
	if f != nil {
		return f
	}
	if err := ctx.Err(); err != nil {
		return &failure{code: CodeNotSent, cause: err, route: r}
	}
	q.route = r
	err := n.Call(ctx, t.exchange(r, deadline, q))
	if err != nil {
		return &failure{code: codeOf(err), cause: err, route: r}
	}
	return nil
}

// exchange is an attempt that begins now.
func (t *Table) exchange(r *route, deadline time.Time, q *request) exchange {
	now := time.Now()
	x := exchange{args: q.args, result: q.result, end: t.client.attemptEnd(now, deadline, q)}
	x.request = wire.Request{
		AppID: r.table, PartitionIndex: q.partition, PartitionHash: q.wireHash(), TimeoutMS: timeoutMS(x.end.Sub(now)), Name: q.rpc,
	}
	if x.worryAt = now.Add(t.client.opts.AttemptTimeout); x.worryAt.Before(x.end) {
		x.worry = q
	}
	return x
}

// worry: the node may be dead without its connection being broken. This attempt waits on, and the ones after it shall know better.
func (q *request) worry() { q.table.router.renew(q.route) }

// target is the node to ask by a route.
func (q *request) target(r *route) (*node, *failure) {
	q.attempt++
	q.partition = r.of(q.hash)
	if q.fixed != nil {
		if q.fixed.table != r.table || q.fixed.count != r.count() {
			return nil, &failure{cause: errRerouted, route: r}
		}
		q.partition = q.fixed.index
	}
	q.node = r.leaders[q.partition]
	switch {
	case q.only != nil && q.node != q.only:
		return nil, &failure{cause: errRerouted, route: r}
	case q.node == nil:
		return nil, &failure{code: CodeNoLeader, route: r}
	}
	return q.node, nil
}

// wireHash is what the header says: the hash of the key, or the partition and the count where a whole partition is meant.
func (q *request) wireHash() uint64 {
	if q.fixed != nil && q.hash == 0 {
		return wire.ScanHash(q.fixed.index, q.fixed.count)
	}
	return q.hash
}

// attemptEnd bounds one attempt that begins now. One that may be repeated when it is not answered gets a part of the time until deadline,
// as long as that leaves room for another one.
func (c *Client) attemptEnd(now, deadline time.Time, q *request) time.Time {
	part := c.opts.AttemptTimeout << min(q.attempt-1, 10)
	if repeatsUnanswered(q.class, c.opts.RepeatUnknown) && deadline.Sub(now) > 2*part {
		return now.Add(part)
	}
	return deadline
}

// timeoutMS is a time left as the server hears of it.
func timeoutMS(left time.Duration) int32 {
	return int32(min(max(left.Milliseconds(), 1), math.MaxInt32))
}

// failed makes the error of a request out of its last failure and the reason why no other attempt follows.
func (t *Table) failed(q *request, f *failure, v verdict, why error) error {
	e := &Error{
		Op: q.op, Table: t.name, Partition: q.partition, Attempt: q.attempt,
		Code: f.code, Hint: v.hint, Outcome: v.outcome, Unknown: q.unknown, Cause: f.cause,
	}
	if q.node != nil {
		e.Addr = q.node.addr
	}
	switch {
	case errors.Is(why, errNoMore):
	case contextOver(why):
		e.Cause = because(f.cause, why)
	default: // the table is gone, or the client closed: that says more than where the last attempt ended
		e.Outcome, e.Hint, e.Cause = why, "", nil
	}
	if errors.Is(e.Cause, context.Canceled) {
		e.Outcome, e.Hint = nil, "" // the caller knows why
	}
	return e
}

// because joins what the last attempt ended with and the end of the context, unless they are the same.
func because(cause, end error) error {
	if cause == nil || contextOver(cause) {
		return end
	}
	return errors.Join(end, cause)
}

// status turns the status of an answer into the error of its request; nil for OK. The rows' own outcomes come without decoration: they are
// frequent, and callers compare.
func (t *Table) status(q *request, status int32) error {
	if status == wire.StatusOK {
		return nil
	}
	code := statusCode(status)
	v := decide(code, q.class, 1, true)
	if code == codeNotFound || code == codeTryAgain {
		return v.outcome
	}
	q.unknown = q.unknown || v.unknown
	return t.failed(q, &failure{code: code}, v, errNoMore)
}
