package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// conn is one pipelined connection to a server, made when it is first needed and again after it broke.
type conn interface {
	// Call sends a request and decodes its answer into the result. It returns when the answer is there, the connection broke, ctx ended or
	// the time is up. Nothing of the arguments is used after it returned, and nothing is written to the result.
	Call(ctx context.Context, x exchange) error
	Close() error
}

// exchange is one request, and how long it may take.
type exchange struct {
	request wire.Request
	args    wire.Message
	result  wire.Message // nil: no answer is waited for
	end     time.Time
	// worry, if it is not nil, is told once when worryAt has passed without an answer. It must not block.
	worry   worrier
	worryAt time.Time
}

type worrier interface{ worry() }

// link is the conn of a client that is open.
type link struct {
	*rpc.Client
	waiters *sync.Pool
	secured bool
}

// Pauses between attempts to connect: short ones, since operations pause by themselves.
const (
	minRedial = 20 * time.Millisecond
	maxRedial = 500 * time.Millisecond
)

// maxAnswerBytes is the longest answer that is taken; a longer one costs the connection. Servers end theirs at 64 MiB of rows, give or take
// one row, and what stands around the rows comes on top.
const maxAnswerBytes = 192 << 20

func dial(addr string, o *Options) conn {
	client := rpc.NewClient(addr, rpc.ClientOptions{
		Dial: o.Dial, DialTimeout: o.DialTimeout, MinBackoff: minRedial, MaxBackoff: maxRedial, MaxFrameBytes: maxAnswerBytes,
		Credentials: o.credentials(),
	})
	return link{client, &sync.Pool{New: newWaiter}, o.TLS != nil}
}

// waiter is a call that somebody waits for. Waiters are used again: a context with a deadline for each call would cost as much as the rest
// of the call.
type waiter struct {
	call  rpc.Call
	done  chan struct{} // has room for the one signal
	timer *time.Timer
}

func newWaiter() any {
	w := &waiter{done: make(chan struct{}, 1), timer: time.NewTimer(time.Hour)}
	w.timer.Stop()
	w.call.Done = func(*rpc.Call) { w.done <- struct{}{} }
	return w
}

// Call implements conn.
func (l link) Call(ctx context.Context, x exchange) error {
	err := l.call(ctx, x)
	if err != nil && l.secured && codeOf(err) == Code(wire.ErrUnauthenticated) {
		// Nothing was done. The next connection presents the current credentials, which may be newer.
		return l.call(ctx, x)
	}
	return err
}

func (l link) call(ctx context.Context, x exchange) error {
	w := l.waiters.Get().(*waiter)
	w.call.Request, w.call.Args, w.call.Result = x.request, x.args, x.result
	l.Go(&w.call)
	l.wait(ctx, w, &x)
	err := w.call.Err
	w.call = rpc.Call{Done: w.call.Done}
	l.waiters.Put(w)
	return err
}

// wait returns when the call has ended.
func (l link) wait(ctx context.Context, w *waiter, x *exchange) {
	defer w.timer.Stop()
	if x.worry != nil {
		w.timer.Reset(time.Until(x.worryAt))
	} else {
		w.timer.Reset(time.Until(x.end))
	}
	for {
		select {
		case <-w.done:
			return
		case <-ctx.Done():
			l.giveUp(w, ctx.Err())
			return
		case <-w.timer.C:
			if x.worry == nil {
				l.giveUp(w, context.DeadlineExceeded)
				return
			}
			x.worry.worry()
			x.worry = nil
			w.timer.Reset(time.Until(x.end))
		}
	}
}

// giveUp ends a call with why, unless its answer has come meanwhile.
func (l link) giveUp(w *waiter, why error) {
	l.Cancel(&w.call, why)
	<-w.done
}

// codeOf says what an error of conn.Call comes to.
func codeOf(err error) Code {
	var answered *rpc.Error
	var lost *rpc.ConnLostError
	switch {
	case errors.As(err, &answered):
		return Code(answered.Code)
	case errors.As(err, &lost):
		if lost.MayHaveBeenSent {
			return CodeLost
		}
		return CodeNotSent
	case errors.Is(err, rpc.ErrQueueFull):
		return CodeQueueFull
	case errors.Is(err, ErrClosed):
		return CodeNotSent
	case contextOver(err):
		return CodeNoAnswer
	}
	return CodeGarbled
}

// closedConn is the connection of a client that was closed.
type closedConn struct{}

func (closedConn) Call(context.Context, exchange) error { return ErrClosed }

func (closedConn) Close() error { return nil }
