package rpc

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/tcp"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// ClientOptions is how a Client works; 0 means the default.
type ClientOptions struct {
	// Dial opens the connection. Default: TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Credentials secure the connection. When the server stops accepting them, later calls go to a new
	// connection with the current ones, and the old one ends once its calls are answered.
	Credentials Credentials
	// DialTimeout bounds one attempt, with TLS and authentication. Default 3 s.
	DialTimeout time.Duration
	// MinBackoff and MaxBackoff bound the pause after an attempt that led to no answer. The pause doubles each time, and calls fail at once
	// while it lasts. Defaults 50 ms and 2 s.
	MinBackoff, MaxBackoff time.Duration
	// WriteTimeout is how long the server may take to read a part of what is sent. Default 10 s.
	WriteTimeout time.Duration
	// MaxFrameBytes bounds an answer. Default wire.DefaultMaxFrameBytes.
	MaxFrameBytes int
	// MaxPendingCalls and MaxUnsentBytes bound what waits for an answer, and for the network. Beyond them calls fail with ErrQueueFull.
	// Defaults 65,536 and 32 MiB.
	MaxPendingCalls int
	MaxUnsentBytes  int
	// HostPorts says whether requests carry the hp_* fields (see wire.Writer).
	HostPorts bool
}

func (o *ClientOptions) setDefaults() {
	o.DialTimeout = cmp.Or(o.DialTimeout, 3*time.Second)
	o.MinBackoff = cmp.Or(o.MinBackoff, 50*time.Millisecond)
	o.MaxBackoff = cmp.Or(o.MaxBackoff, 2*time.Second)
	o.WriteTimeout = cmp.Or(o.WriteTimeout, 10*time.Second)
	if o.Dial == nil {
		o.Dial = tcp.Dial(o.WriteTimeout)
	}
	o.MaxFrameBytes = cmp.Or(o.MaxFrameBytes, wire.DefaultMaxFrameBytes)
	o.MaxPendingCalls = cmp.Or(o.MaxPendingCalls, 1<<16)
	o.MaxUnsentBytes = cmp.Or(o.MaxUnsentBytes, 32<<20)
}

// Client is one pipelined connection to a server. It is dialled when a call needs it, and again after it broke. A Client is safe for
// concurrent use.
type Client struct {
	addr    string
	opts    ClientOptions
	current atomic.Pointer[session] // nil before the first call
	waiters sync.Pool               // of *waiter

	mu      sync.Mutex // guards what follows, and the making of sessions
	backoff retry.Backoff
	retryAt time.Time // no dialling before it
	lastErr error     // why the last session ended
	closed  bool
	running sync.WaitGroup // sessions
	ctx     context.Context
	cancel  context.CancelFunc
}

// NewClient returns a client of the server at addr, a host:port. It does not dial yet.
func NewClient(addr string, opts ClientOptions) *Client {
	opts.setDefaults()
	c := &Client{addr: addr, opts: opts, waiters: sync.Pool{New: newWaiter}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Dial returns a client that is connected. It fails when the first attempt fails.
func Dial(ctx context.Context, addr string, opts ClientOptions) (*Client, error) {
	c := NewClient(addr, opts)
	s, err := c.session()
	if err == nil {
		err = s.awaitUp(ctx)
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	return c, nil
}

// Addr is the address of the server.
func (c *Client) Addr() string { return c.addr }

// Call is one request and what becomes of it.
type Call struct {
	// Request says where the call goes. Its Seq is set by Go.
	Request wire.Request
	// Args is encoded before Go returns, and not looked at afterwards.
	Args wire.Message
	// Result is decoded into before Done is called; nil when no answer is waited for. Its byte slices are the caller's.
	Result wire.Message
	// Err is why the call failed: *Error, *ConnLostError, ErrQueueFull, wire.ErrMalformed, or what Cancel was given.
	Err error
	// Done is called once, on the goroutine that reads answers or that calls Go, Cancel or Close. It must not block.
	Done func(*Call)

	session    *session
	begin, end int64 // positions of the request in the stream of the session
}

// Go starts a call. It does not block. The call belongs to the client until Done is called; then it may be used again.
func (c *Client) Go(call *Call) {
	call.Err, call.session = nil, nil
	s, err := c.session()
	if err == nil {
		err = s.enqueue(call)
	}
	if err != nil {
		call.finish(err)
	}
}

// Cancel ends a call that Go has started with this error, and returns true, unless it has ended or is about to end by itself. The server
// may carry out the request all the same. A call that still waits for its connection is never sent, and its error is a
// *ConnLostError that says so and wraps err.
func (c *Client) Cancel(call *Call, err error) bool {
	if call.session == nil {
		return false
	}
	found, withdrawn := call.session.forget(call)
	if !found {
		return false
	}
	if withdrawn {
		err = &ConnLostError{Addr: c.addr, Cause: err}
	}
	call.finish(err)
	return true
}

// AbortDial reports whether a call still waits for its connection, and then ends that attempt to connect.
// Unless the attempt succeeds first, all calls that wait for it fail as not sent.
func (c *Client) AbortDial(call *Call) bool {
	s := call.session
	if s == nil || s.isUp() {
		return false
	}
	s.abortDial(errDialAborted)
	return true
}

func (call *Call) finish(err error) {
	call.Err = err
	call.Done(call)
}

// Call sends a request and waits for its answer, or for the end of ctx. Nothing of args is used after it returned, and nothing is written to
// result. With a nil result it waits for no answer: it returns when the request is queued. Errors are those of Call.Err, or wrap ctx.Err.
func (c *Client) Call(ctx context.Context, req *wire.Request, args, result wire.Message) error {
	if err := ctx.Err(); err != nil {
		return &ConnLostError{Addr: c.addr, Cause: err}
	}
	w := c.waiters.Get().(*waiter)
	w.call.Request = *req
	w.call.Args = args
	w.call.Result = result
	c.Go(&w.call)
	select {
	case <-w.done:
	case <-ctx.Done():
		c.Cancel(&w.call, fmt.Errorf("%s at %s: %w", req.Name, c.addr, context.Cause(ctx)))
		<-w.done // at once after Cancel, or as soon as the answer that has arrived meanwhile is decoded
	}
	err := w.call.Err
	w.call = Call{Done: w.call.Done} // the sender of done has nothing more to do with it
	c.waiters.Put(w)
	return err
}

// waiter is a Call that somebody waits for.
type waiter struct {
	call Call
	done chan struct{}
}

func newWaiter() any {
	w := &waiter{done: make(chan struct{}, 1)}
	w.call.Done = func(*Call) { w.done <- struct{}{} }
	return w
}

// Close ends the connection and every call on it, and returns when its goroutines have ended. It must not be called from Call.Done.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.cancel()
	c.mu.Unlock()
	c.running.Wait()
	return nil
}

// session returns the session to send on. Where there is none it starts one, unless the last one failed just now.
func (c *Client) session() (*session, error) {
	if s := c.current.Load(); s != nil && !s.over.Load() {
		return s, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.current.Load(); s != nil && !s.over.Load() {
		return s, nil
	}
	switch {
	case c.closed:
		return nil, &ConnLostError{Addr: c.addr, Cause: ErrClosed}
	case time.Now().Before(c.retryAt):
		return nil, &ConnLostError{Addr: c.addr, Cause: c.lastErr}
	}
	s := newSession(c)
	dialling, abort := context.WithCancelCause(c.ctx)
	s.abortDial = abort
	c.current.Store(s)
	c.running.Go(func() { s.run(c.ctx, dialling) })
	return s, nil
}

// ended notes how a session went. One that brought an answer is replaced at once, another only after a pause.
func (c *Client) ended(err error, answered bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastErr = err
	if answered {
		c.backoff, c.retryAt = retry.Backoff{}, time.Time{}
		return
	}
	c.retryAt = time.Now().Add(retry.Jitter(c.backoff.Next(c.opts.MinBackoff, c.opts.MaxBackoff)))
}
