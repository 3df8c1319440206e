package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/tcp"
	"github.com/pegasuskv/pegasus/core/wire"
)

// conn is a pipelined connection to a server. It connects on first use, and again after a failure.
type conn interface {
	// Call sends a request and decodes the response into x.result. Call returns when the response
	// arrives, the connection breaks, ctx ends or x.end passes, and then no longer touches x.args
	// or x.result.
	Call(ctx context.Context, x exchange) error
	// dials counts the attempts to connect.
	dials() uint64
	Close() error
}

// exchange is one request with its deadline.
type exchange struct {
	request wire.Request
	args    wire.Message
	result  wire.Message // nil if no response is expected
	end     time.Time
	// worry, if not nil, is called every silenceCheck from worryAt on. It must not block.
	worry   worrier
	worryAt time.Time
}

// worrier says whether a call's server was replaced, and why to give the call up, if at all.
type worrier interface {
	worry() (replaced bool, giveUp error)
}

// link implements conn with an rpc.Client.
type link struct {
	*rpc.Client
	waiters *sync.Pool
	secured bool
	dialled *atomic.Uint64
}

func (l link) dials() uint64 { return l.dialled.Load() }

// The backoff between dials is short, because operations also back off.
const (
	minRedial = 20 * time.Millisecond
	maxRedial = 500 * time.Millisecond
)

// maxAnswerBytes is the largest response that the client accepts; a larger one closes the
// connection. Servers stop at 64 MiB of rows, give or take one row, plus encoding overhead.
const maxAnswerBytes = 192 << 20

// writeTimeout is how long a server may leave sent bytes unread.
const writeTimeout = 10 * time.Second

func dial(addr string, o *Options, credentials rpc.Credentials) conn {
	connect, dialled := o.Dial, new(atomic.Uint64)
	if connect == nil {
		connect = tcp.Dial(writeTimeout)
	}
	counted := func(ctx context.Context, addr string) (net.Conn, error) {
		dialled.Add(1)
		return connect(ctx, addr)
	}
	client := rpc.NewClient(addr, rpc.ClientOptions{
		Dial: counted, DialTimeout: o.DialTimeout, MinBackoff: minRedial, MaxBackoff: maxRedial, MaxFrameBytes: maxAnswerBytes,
		Credentials: credentials, WriteTimeout: writeTimeout,
	})
	return link{client, &sync.Pool{New: newWaiter}, credentials.TLS != nil, dialled}
}

// waiter is a pending call and its timer. Waiters are pooled, because a context with a deadline for
// each call would cost as much as the rest of the call.
type waiter struct {
	call  rpc.Call
	done  chan struct{} // capacity 1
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
		// The request had no effect. The next connection presents the current credentials, which
		// may be newer.
		return l.call(ctx, x)
	}
	return err
}

func (l link) call(ctx context.Context, x exchange) error {
	w := l.waiters.Get().(*waiter)
	w.call.Request = x.request
	w.call.Args = x.args
	w.call.Result = x.result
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
			replaced, why := x.worry.worry()
			if replaced && l.AbortDial(&w.call) {
				why = nil // the call is about to fail as not sent, so that even a write is retried
			}
			if why != nil {
				l.giveUp(w, why)
				return
			}
			again := silenceCheck
			if left := time.Until(x.end); again >= left {
				x.worry, again = nil, left
			}
			w.timer.Reset(again)
		}
	}
}

// giveUp cancels a call with the error why, unless its response has already arrived.
func (l link) giveUp(w *waiter, why error) {
	l.Cancel(&w.call, why)
	<-w.done
}

// codeOf classifies an error from conn.Call.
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
	case errors.Is(err, errReconnected):
		return CodeLost
	case errors.Is(err, rpc.ErrQueueFull):
		return CodeQueueFull
	case errors.Is(err, ErrClosed):
		return CodeNotSent
	case contextOver(err), errors.Is(err, errSiteLeft), errors.Is(err, errLeaderLeft):
		return CodeNoAnswer
	}
	return CodeGarbled
}

// closedConn is the connection of a client that was closed.
type closedConn struct{}

func (closedConn) Call(context.Context, exchange) error { return ErrClosed }

func (closedConn) dials() uint64 { return 0 }

func (closedConn) Close() error { return nil }
