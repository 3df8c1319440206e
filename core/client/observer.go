package client

import (
	"context"
	"iter"
	"sync/atomic"
	"time"
)

// Observer receives the client's calls and their attempts. Either function may be nil. They are
// called concurrently, and must neither block nor use the client.
type Observer struct {
	// Call runs when a call begins. It returns the call's context, which may carry a span, and a
	// function that receives the call's error at its end, or nil. The call of an iterator lasts for the
	// whole loop.
	//
	// A method that is made of others also reports those, with its context as their parent: BatchSet
	// reports its calls of Set. Route refreshes are shared by calls, and are not reported.
	Call func(ctx context.Context, call Call) (context.Context, func(err error))
	// Attempt runs after each try of a request, with the context of its call. A batch or a scan has
	// many requests. An attempt at a meta server that another has overtaken can end after its call.
	Attempt func(ctx context.Context, attempt Attempt)
}

// Call is an operation of a [Table] or a [Client]. It has no keys or values.
type Call struct {
	Op    string // "get", "batch_set", "create_table", ...
	Table string // empty if the operation has no table
}

// Attempt is one try of one request.
type Attempt struct {
	Call
	Partition int32  // -1 for a meta server
	Addr      string // host:port, or empty if no server was known
	Number    int    // from 1; a higher one is a retry
	Began     time.Time
	Took      time.Duration
	// Code says why the attempt failed. It is empty if the server has answered the request, even with
	// "not found".
	Code Code
	Err  error // details of Code; may be nil
}

// observedCall is what the attempts of a call find in its context.
type observedCall struct {
	Call
	ctx      context.Context
	attempt  func(context.Context, Attempt)
	attempts atomic.Int32 // at meta servers
}

type callKey struct{}

func callOf(ctx context.Context, observed bool) (call *observedCall) {
	if observed {
		call, _ = ctx.Value(callKey{}).(*observedCall)
	}
	return call
}

func (c *observedCall) report(ctx context.Context, a Attempt) {
	a.Call, a.Took = c.Call, time.Since(a.Began)
	c.attempt(ctx, a)
}

// ending reports the end of a call, unless it is nil.
type ending func(error)

// with is to be deferred, so it takes the address of the result.
func (end ending) with(err *error) {
	if end != nil {
		end(*err)
	}
}

func (c *Client) begin(ctx context.Context, call Call) (_ context.Context, end ending) {
	o := &c.opts.Observer
	if o.Call != nil {
		ctx, end = o.Call(ctx, call)
	}
	if o.Attempt != nil {
		ctx = context.WithValue(ctx, callKey{}, &observedCall{Call: call, ctx: ctx, attempt: o.Attempt})
	}
	return ctx, end
}

func (t *Table) begin(ctx context.Context, op string) (context.Context, ending) {
	return t.client.begin(ctx, Call{Op: op, Table: t.name})
}

// observed returns an iterator of which each run is one call.
func observed[T any](ctx context.Context, t *Table, op string, run func(context.Context, func(T, error) bool)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var last error
		ctx, end := t.begin(ctx, op)
		defer end.with(&last)
		run(ctx, func(item T, err error) bool {
			last = err
			return yield(item, err)
		})
	}
}
