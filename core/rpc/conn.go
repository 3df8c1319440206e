package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
	"unique"

	"github.com/pegasuskv/pegasus/core/wire"
)

const (
	// requestOverheadBytes is what a request costs on top of its frame, roughly.
	requestOverheadBytes = 256
	// requestSlab is how many requests are allocated together. All of them keep their frames as long as one is in use, so large ones are allocated
	// alone.
	requestSlab      = 16
	slabRequestBytes = 4 << 10
	// writeBytes is how much a client must take within WriteTimeout.
	writeBytes = 256 << 10
	// keptBufferBytes is the largest buffer for answers that an idle connection keeps.
	keptBufferBytes = 64 << 10
	// corkedAnswers is how many answers wait at most for the rest of the requests of one read.
	corkedAnswers = 32
)

// errDraining ends the reading of a connection whose server stops.
var errDraining = errors.New("the server is stopping")

// Conn is a connection of the client protocol, seen from the server. Its methods are safe for concurrent use.
type Conn struct {
	// Session is the handler's state for this connection. Only Handler.Serve may use it.
	Session any

	server   *Server
	nc       net.Conn             // the socket
	stream   net.Conn             // nc, or TLS over it
	tls      *tls.ConnectionState // nil for plaintext
	standing *standing            // nil if it was always trusted
	spoke    bool                 // it has begun a request; Server.mu guards it

	identity atomic.Pointer[unique.Handle[Identity]]

	life context.Context // ends when nothing more is to be read
	stop context.CancelFunc

	// Of the reading goroutine.
	in       frames
	parse    func(frame []byte, req *wire.Request) error
	begun    bool  // a frame that is not there as a whole
	room     claim // of Server.large
	slab     []wire.Request
	eviction *time.Timer // set by Distrust

	mu       sync.Mutex  // guards what follows
	out      wire.Writer // answers that the writing goroutine has not taken
	held     int         // bytes of requests not settled
	unsent   int         // bytes of answers not written: in out, or taken
	draining bool        // no request is read any more
	closed   bool
	serving  *wire.Request // the handler has it on the reading goroutine
	corked   int           // answers in out that the writing goroutine was not woken for
	watchers map[*wire.Request]func(wire.ErrorCode, wire.Message)
	readable sync.Cond // held or unsent fell, or a flag was set
	writable sync.Cond // out is not empty any more, or closed was set

	writes    map[*wire.Request]struct{} // unanswered ones that need a status (R8); nil before the first
	lingering *time.Timer                // set by hangUp: no request is served any more
}

func newConn(s *Server, nc net.Conn) *Conn {
	c := &Conn{server: s, nc: nc, stream: nc, room: claim{of: s.large}}
	c.Identify("")
	c.life, c.stop = context.WithCancel(context.Background())
	c.out.HostPorts = s.opts.HostPorts
	c.readable.L, c.writable.L = &c.mu, &c.mu
	return c
}

// RemoteAddr is the address of the client.
func (c *Conn) RemoteAddr() net.Addr { return c.nc.RemoteAddr() }

// Identity is who is at the other end of a connection.
type Identity struct {
	Host string // its IP address
	Name string // its verified principal, or ""
}

// Identity is cheap to compare, and equal for all connections of a client.
func (c *Conn) Identity() unique.Handle[Identity] { return *c.identity.Load() }

// Identify sets the name of the connection's Identity.
func (c *Conn) Identify(name string) {
	c.identity.Store(new(unique.Make(Identity{hostOf(c.RemoteAddr()), name})))
}

// HostPorts reports whether answers on the connection carry the hp_* fields.
func (c *Conn) HostPorts() bool { return c.server.opts.HostPorts }

// TLS is the state of the connection's TLS, or nil for plaintext. The caller must not change it.
func (c *Conn) TLS() *tls.ConnectionState { return c.tls }

// Watch has Reply pass the answer to req to f, also if the connection is closed by then. f must not
// block or use c.
func (c *Conn) Watch(req *wire.Request, f func(wire.ErrorCode, wire.Message)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watchers == nil {
		c.watchers = map[*wire.Request]func(wire.ErrorCode, wire.Message){}
	}
	c.watchers[req] = f
}

// Reply answers a request. With an err other than ErrOK, result is usually nil. A second answer to a request, and one on a connection that
// is closed, go nowhere. result is encoded before Reply returns. An err that some client does not know in a frame is sent as ErrUnknown.
// ErrTimeout for a write means that its outcome is unknown, and is sent as R8 requires.
func (c *Conn) Reply(req *wire.Request, err wire.ErrorCode, result wire.Message) {
	if err != wire.ErrOK && !err.InFrames() {
		err = wire.ErrUnknown
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replyLocked(req, err, result)
}

func (c *Conn) replyLocked(req *wire.Request, err wire.ErrorCode, result wire.Message) {
	if f := c.watchers[req]; f != nil {
		delete(c.watchers, req)
		f(err, result)
	}
	if !c.settle(req) {
		return
	}
	if err == wire.ErrTimeout && result == nil {
		var send bool
		if err, result, send = timeoutAnswer(req); !send {
			return
		}
	}
	before := len(c.out.Bytes())
	if req.RDSN() {
		wire.AppendRDSNResponse(&c.out, req, err, result)
	} else {
		wire.AppendResponse(&c.out, req.Name, req.Seq, err, result)
	}
	n := len(c.out.Bytes()) - before
	c.unsent += n
	c.server.held.Add(int64(n))
	if req == c.serving && c.corked < corkedAnswers && c.unsent < keptBufferBytes {
		c.corked++
	} else if before == 0 || c.corked > 0 {
		c.corked = 0
		c.writable.Signal()
	}
}

// uncork sends the answers that were given while requests were served, so that those of one read share
// a write. The reading goroutine calls it before it waits for anything. The caller holds mu.
func (c *Conn) uncork() {
	c.serving = nil
	if c.corked > 0 {
		c.corked = 0
		c.writable.Signal()
	}
}

// Drop ends a request that gets no answer.
func (c *Conn) Drop(req *wire.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.watchers, req)
	c.settle(req)
}

// settle gives back what a request holds. It returns false when that was done before. The caller holds mu.
func (c *Conn) settle(req *wire.Request) bool {
	if c.closed || req.FrameBytes == 0 {
		return false
	}
	n := cost(req)
	req.FrameBytes = 0
	delete(c.writes, req)
	c.held -= n
	c.server.held.Add(int64(-n))
	c.readable.Signal()
	return true
}

func cost(req *wire.Request) int { return req.FrameBytes + requestOverheadBytes }

// run serves the connection, whose first bytes are head, until it is closed.
func (c *Conn) run(head []byte) {
	c.in, c.parse = frames{src: c.stream, size: wire.RequestBytes, buf: head}, wire.ParseRequest
	if string(head) == wire.MagicRDSN {
		c.in.size, c.parse = wire.RDSNRequestBytes, wire.ParseRDSNRequest
	}
	var writer sync.WaitGroup
	writer.Go(c.write)
	c.explain(c.read())
	c.room.release()
	if c.eviction != nil {
		c.eviction.Stop()
	}
	c.hangUp()
	c.linger()
	c.Close()
	writer.Wait()
}

// explain logs why a connection is about to be closed, unless its client or its server just had enough of it.
func (c *Conn) explain(err error) {
	var tooLarge *wire.FrameTooLargeError
	switch {
	case errors.Is(err, wire.ErrMalformed), errors.As(err, &tooLarge), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		c.server.noise.log(c.server.opts.Logger, "connection closed", "remote", c.RemoteAddr(), "error", err)
	}
}

// read hands requests to the handler until the connection ends.
func (c *Conn) read() error {
	for {
		c.in.maxBytes = c.server.opts.MaxFrameBytes
		if !c.standing.trusted() {
			c.in.maxBytes = min(c.in.maxBytes, probationFrameBytes)
		}
		frame, err := c.in.cut()
		switch {
		case err != nil:
			return err
		case frame != nil:
			c.ended()
			err = c.serve(frame)
		default:
			c.mu.Lock()
			c.uncork()
			c.mu.Unlock()
			err = c.fill()
		}
		if err != nil {
			return err
		}
	}
}

// fill reads what the client sends. Where a frame has begun the rest of it is due.
func (c *Conn) fill() error {
	if !c.begun && c.in.partial() {
		c.begun = true
		c.readDeadline(true)
	}
	err := c.makeRoom()
	if err == nil {
		err = c.in.fill()
	}
	if err != nil && c.awaitAnswers() {
		return errDraining
	}
	return err
}

// makeRoom waits until more of a large frame may come in (R2).
func (c *Conn) makeRoom() error {
	if n := c.in.earned(); n <= maxChunkBytes || c.room.grow(int64(n)) {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.life, c.server.opts.ReadTimeout)
	defer cancel()
	if err := c.room.await(ctx, int64(c.in.want)); err != nil {
		return fmt.Errorf("too many large requests at once: %w", err)
	}
	c.readDeadline(true) // the frame has all of its time from here on
	return nil
}

// ended is called when a frame is there as a whole: from now on hold counts it.
func (c *Conn) ended() {
	c.room.release()
	if c.begun {
		c.begun = false
		c.readDeadline(false)
	}
}

// readDeadline sets the deadline for the rest of something begun, or takes it away. The deadline of a drain stays.
func (c *Conn) readDeadline(begun bool) {
	var t time.Time
	if begun {
		t = time.Now().Add(c.server.opts.ReadTimeout)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.draining {
		c.nc.SetReadDeadline(t)
	}
}

func (c *Conn) serve(frame []byte) error {
	req := c.newRequest(len(frame))
	if err := c.parse(frame, req); err != nil {
		return err
	}
	if err := c.hold(req); err != nil {
		return err
	}
	c.server.requests.Add(1)
	c.server.opts.Handler.Serve(c, req)
	return nil
}

func (c *Conn) newRequest(frameBytes int) *wire.Request {
	if frameBytes > slabRequestBytes {
		return new(wire.Request)
	}
	if len(c.slab) == 0 {
		c.slab = make([]wire.Request, requestSlab)
	}
	req := &c.slab[0]
	c.slab = c.slab[1:]
	return req
}

// hold waits until the connection may take a request (R2), and takes it.
func (c *Conn) hold(req *wire.Request) error {
	n := cost(req)
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.mayHold() {
		c.uncork()
		c.readable.Wait()
	}
	if c.closed || c.lingering != nil {
		return net.ErrClosed
	}
	c.track(req)
	c.serving = req
	c.held += n
	c.server.held.Add(int64(n))
	return nil
}

// mayHold says whether another request can be taken, or there is no point in waiting. The server's total falls without a signal to this
// connection; but it waits only while it holds something itself, and is woken when that falls.
func (c *Conn) mayHold() bool {
	mine := c.held + c.unsent
	if mine == 0 || c.closed || c.lingering != nil {
		return true
	}
	o := &c.server.opts
	if !c.standing.trusted() {
		return mine < o.share()
	}
	return mine < o.MaxOutstandingBytesPerConn && (c.server.held.Load() < o.MaxOutstandingBytes || mine < o.share())
}

// connShareBytes is what a connection may hold whatever the others do: enough for some requests at a time.
const connShareBytes = 16 << 10

// share is connShareBytes, or less where the server's bound is small.
func (o *ServerOptions) share() int { return int(min(connShareBytes, o.MaxOutstandingBytes/64)) }

// Full says that no large answer should be made for this connection now: what waits to be sent on it reaches the bound of a connection,
// or those of all connections together reach the server's while some of it is here. The bounds of requests (R2) do not see an answer before
// it is there.
func (c *Conn) Full() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := &c.server.opts
	return c.unsent >= o.MaxOutstandingBytesPerConn || c.unsent > o.share() && c.server.held.Load() >= o.MaxOutstandingBytes
}

// write sends answers until the connection is closed.
func (c *Conn) write() {
	var spare []byte
	for {
		batch := c.take(spare)
		if batch == nil {
			return
		}
		if err := c.send(batch); err != nil {
			c.explain(err)
			c.Close()
			return
		}
		spare = batch
		if cap(spare) > keptBufferBytes {
			spare = nil
		}
	}
}

// take waits for answers and takes them all, leaving spare as the buffer for the next ones. It returns nil when the connection is closed.
func (c *Conn) take(spare []byte) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.out.Bytes()) == 0 && !c.closed {
		c.writable.Wait()
	}
	if c.closed {
		return nil
	}
	batch := c.out.Bytes()
	c.out.Reset(spare[:0])
	return batch
}

// send writes a batch piece by piece, each with its own time-out: a client that reads slowly but steadily may take its time.
func (c *Conn) send(batch []byte) error {
	for len(batch) > 0 {
		piece := batch[:min(len(batch), writeBytes)]
		c.nc.SetWriteDeadline(time.Now().Add(c.server.opts.WriteTimeout))
		if _, err := c.stream.Write(piece); err != nil {
			return err
		}
		c.sent(len(piece))
		batch = batch[len(piece):]
	}
	return nil
}

func (c *Conn) sent(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return // Close has given back everything
	}
	c.unsent -= n
	c.server.held.Add(int64(-n))
	c.readable.Signal()
}

// drain stops the reading. Requests that the handler has are still answered.
func (c *Conn) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drainLocked()
}

func (c *Conn) drainLocked() {
	if !c.draining {
		c.nc.SetReadDeadline(time.Unix(1, 0))
	}
	c.draining = true
	c.stop()
	c.readable.Signal()
}

// awaitAnswers waits, when the connection drains, until every request is answered and every answer sent. It returns whether it drains.
func (c *Conn) awaitAnswers() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.draining && !c.closed && c.lingering == nil && c.held+c.unsent > 0 {
		c.readable.Wait()
	}
	return c.draining
}

// Close closes the connection and gives back what it holds. Answers that were not sent yet go nowhere.
func (c *Conn) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeLocked()
}

func (c *Conn) closeLocked() {
	if c.closed {
		return
	}
	if c.lingering != nil {
		c.lingering.Stop()
	}
	c.closed = true
	c.stop()
	c.nc.Close()
	c.server.held.Add(int64(-(c.held + c.unsent)))
	c.held, c.unsent = 0, 0
	c.readable.Signal()
	c.writable.Signal()
}
