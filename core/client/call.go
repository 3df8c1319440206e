package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// request is one request to one partition, with the state that its attempts share.
type request struct {
	op    string // for errors: "get", "multi_set"
	rpc   string
	class class
	from  source
	hash  uint64 // routing hash of the row, which selects the partition
	// fixed, if not nil, selects the partition instead of hash.
	fixed *fixed
	// only, if not nil, is the only node that can serve the request.
	only         *node
	args, result wire.Message
	bytes        int // approximate size of args; 0 for requests that are always small
	// invalid, if not nil, is returned instead of sending the request.
	invalid error

	// State of the attempts so far.
	table     *Table
	route     *route // of the last attempt
	partition int32
	node      *node     // target of the last attempt, or nil
	attempt   int       // number of the last attempt
	unknown   bool      // an attempt may have been applied
	sent      time.Time // start of the last attempt

	atFollower bool // the first attempt went to a follower
}

// maxRequestBytes is the largest request that the client sends. An oversized frame makes the server
// close the connection, which fails every other request in flight on it. The servers' own limit for
// a write is far lower.
const maxRequestBytes = 8 << 20

// fixed identifies a partition by site, table id, index and partition count.
type fixed struct {
	site                siteID
	table, index, count int32
}

// errSiteLeft ends a write whose outcome is unknown, and an attempt that a site does not answer, once
// the table has moved to another site.
var errSiteLeft = errors.New("the table has moved to another site")

// errRerouted means that the current route no longer matches request.fixed or request.only. The
// last attempt was not sent.
var errRerouted = errors.New("the partition has moved, or the table's partition count has changed")

// failure is an attempt that did not succeed.
type failure struct {
	code  Code
	cause error
	route *route // the route that the attempt used
}

// do sends a request, and retries it as the retry table and the deadline allow. The error is an
// *Error or errRerouted.
func (t *Table) do(ctx context.Context, q *request) error {
	return t.doBy(ctx, t.client.deadline(ctx), q)
}

// doBy is do for the requests of one call, which share a deadline.
func (t *Table) doBy(ctx context.Context, deadline time.Time, q *request) error {
	if q.invalid != nil {
		return q.invalid
	}
	if time.Until(deadline) <= 0 { // so that it is not sent
		var cancel func()
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	q.table = t
	f := t.try(ctx, deadline, q)
	if f != nil && q.atFollower {
		f = t.try(ctx, deadline, q)
	}
	if f == nil {
		return nil
	}
	return t.insist(ctx, deadline, q, f)
}

// insist retries a request whose first attempt failed with f.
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
		if f.code == Code(wire.ErrOperationDisabled) && t.sites.Load() != nil { // another site may be taking over
			v.refresh, v.again = true, true
		}
		if err := t.prepare(ctx, q, f, v); err != nil {
			return t.failed(q, f, v, err)
		}
		next := t.try(ctx, deadline, q)
		if next != nil && next.code == "" && errors.Is(next.cause, errSiteLeft) {
			v.hint = "it is not repeated, because " + errSiteLeft.Error()
			return t.failed(q, f, v, errNoMore)
		}
		if next != nil && v.outcome == ErrBusy && !time.Now().Before(deadline) && contextOver(next.cause) {
			// The deadline interrupted the last retry, but overload is why the operation failed.
			q.unknown = q.unknown || decide(next.code, q.class, limited, false).unknown
			return t.failed(q, f, v, context.DeadlineExceeded)
		}
		f = next
	}
	return nil
}

// errNoMore means that the retry table allows no further attempt.
var errNoMore = errors.New("no more attempts")

// prepare refreshes the route and backs off before the next attempt, as v requires. An error is the
// reason to stop retrying.
func (t *Table) prepare(ctx context.Context, q *request, f *failure, v verdict) error {
	var flight *flight
	if v.refresh {
		t.hurry()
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

// moved reports whether the current route sends the request to a different target than old did.
func (t *Table) moved(q *request, old *route) bool {
	now := t.router.current.Load()
	return now != old && (now.table != old.table || now.count() != old.count() || now.leaders[q.partition] != old.leaders[q.partition])
}

// try makes one attempt. It returns nil when q.result holds the answer.
func (t *Table) try(ctx context.Context, deadline time.Time, q *request) *failure {
	call := callOf(ctx, t.client.opts.Observer.Attempt != nil)
	if call == nil {
		return t.send(ctx, deadline, q)
	}
	began := time.Now()
	f := t.send(ctx, deadline, q)
	a := Attempt{Partition: q.partition, Number: q.attempt, Began: began}
	if q.node != nil {
		a.Addr = q.node.addr
	}
	if f != nil {
		a.Code, a.Err = cmp.Or(f.code, CodeNotSent), f.cause
	}
	call.report(ctx, a)
	return f
}

func (t *Table) send(ctx context.Context, deadline time.Time, q *request) *failure {
	r := t.router.current.Load()
	if q.bytes > maxRequestBytes {
		return &failure{code: CodeTooLarge, cause: fmt.Errorf("the request has %d bytes, and the limit is %d", q.bytes, maxRequestBytes), route: r}
	}
	n, f := q.target(r)
	if f != nil {
		return f
	}
	if err := ctx.Err(); err != nil {
		return &failure{code: CodeNotSent, cause: err, route: r}
	}
	q.route = r
	if q.from == fromNearest && q.attempt == 1 {
		if near, follower := t.nearestFollower(r, q); follower != nil {
			return near.readFrom(ctx, follower, deadline, q)
		}
	}
	err := n.Call(ctx, t.exchange(r, deadline, q))
	if _, refused := errors.AsType[*rpc.Error](err); err == nil || refused {
		n.heard()
	}
	if err != nil {
		return &failure{code: codeOf(err), cause: err, route: r}
	}
	return nil
}

// exchange returns the exchange for an attempt that starts now.
func (t *Table) exchange(r *route, deadline time.Time, q *request) exchange {
	now := time.Now()
	x := exchange{args: q.args, result: q.result, end: t.client.attemptEnd(now, deadline, q)}
	x.request = wire.Request{
		AppID: r.table, PartitionIndex: q.partition, PartitionHash: q.wireHash(), TimeoutMS: timeoutMS(x.end.Sub(now)), Name: q.rpc,
	}
	if q.class == read && (t.client.opts.LeasedReads || q.rpc == wire.RPCGetVersion || q.rpc == wire.RPCSelect) { // an update, as of a lock, decides by that read
		x.request.Version, x.request.Leased = 1, true
	}
	if x.worryAt = now.Add(q.patience()); x.worryAt.Before(x.end) {
		x.worry, q.sent = q, now
	}
	return x
}

// target counts a new attempt, and returns the node that r selects for it.
func (q *request) target(r *route) (*node, *failure) {
	if q.unknown && q.route.site.differs(r.site) { // client.I6
		return nil, &failure{cause: errSiteLeft, route: r}
	}
	q.attempt++
	q.partition = r.of(q.hash)
	if q.fixed != nil {
		if q.fixed.site.differs(r.site) || q.fixed.table != r.table || q.fixed.count != r.count() {
			return nil, &failure{cause: errRerouted, route: r}
		}
		q.partition = q.fixed.index
	}
	q.node = r.leaders[q.partition]
	switch {
	case q.only != nil && q.node != q.only:
		return nil, &failure{cause: errRerouted, route: r}
	case r.denied != nil:
		return nil, &failure{code: r.denied.Code, cause: r.noWriter, route: r}
	case r.noWriter != nil:
		return nil, &failure{code: CodeNoWriter, cause: r.noWriter, route: r}
	case q.node == nil:
		return nil, &failure{code: CodeNoLeader, route: r}
	}
	return q.node, nil
}

// wireHash returns the hash for the request header: the key's hash or, for a request to a whole
// partition, one that encodes the partition index and count.
func (q *request) wireHash() uint64 {
	if q.fixed != nil && q.hash == 0 {
		return wire.ScanHash(q.fixed.index, q.fixed.count)
	}
	return q.hash
}

// attemptEnd returns the deadline of an attempt that starts now. An attempt that can be retried
// after a timeout gets only part of the remaining time, if that leaves time for another.
func (c *Client) attemptEnd(now, deadline time.Time, q *request) time.Time {
	part := c.opts.AttemptTimeout << min(q.attempt-1, 10)
	if repeatsUnanswered(q.class, c.opts.RepeatUnknown) && deadline.Sub(now) > 2*part {
		return now.Add(part)
	}
	return deadline
}

// timeoutMS converts the remaining time to the request header's timeout, at least 1 ms.
func timeoutMS(left time.Duration) int32 {
	return int32(min(max(left.Milliseconds(), 1), math.MaxInt32))
}

// failed builds a request's error from its last failure and why, the reason that retries stopped.
func (t *Table) failed(q *request, f *failure, v verdict, why error) error {
	e := &Error{
		Op: q.op, Table: t.name, Partition: q.partition, Attempt: q.attempt,
		Code: f.code, Hint: cmp.Or(f.redirectionHint(t.client), pki.Remedy(f.cause), v.hint),
		Outcome: v.outcome, Unknown: q.unknown, Cause: f.cause,
	}
	if q.node != nil {
		e.Addr = q.node.addr
	}
	if _, bare := f.cause.(*rpc.Error); f.code == Code(wire.ErrACLDeny) && f.cause != nil && !bare {
		e.Hint = "" // the node has given its reason
	}
	switch {
	case errors.Is(why, errNoMore):
	case contextOver(why):
		e.Cause = because(f.cause, why)
	default: // table not found, client closed or access denied: more useful than the last failure
		e.Outcome = why
		e.Hint = ""
		e.Cause = nil
	}
	if errors.Is(e.Cause, context.Canceled) {
		e.Outcome, e.Hint = nil, "" // the caller cancelled, so no outcome applies
	}
	return e
}

// because joins the last attempt's error with the context's, unless the former is a context error too.
func because(cause, end error) error {
	if cause == nil || contextOver(cause) {
		return end
	}
	return errors.Join(end, cause)
}

// status converts a response status to an error, or nil for OK. ErrNotFound and ErrConditionFailed
// are not wrapped, because they are frequent and callers compare them directly.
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
