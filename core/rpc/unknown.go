package rpc

import (
	"io"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

// lingerTimeout is how long a client has to read its last answers before its connection is closed.
const lingerTimeout = time.Second

// timedOut has, for each write that Apache Pegasus clients send, the result that reports an unknown
// outcome. The results are only read.
var timedOut = map[string]wire.Message{
	wire.RPCPut:            &wire.UpdateResponse{Error: wire.StatusTimedOut},
	wire.RPCRemove:         &wire.UpdateResponse{Error: wire.StatusTimedOut},
	wire.RPCMultiPut:       &wire.UpdateResponse{Error: wire.StatusTimedOut},
	wire.RPCMultiRemove:    &wire.MultiRemoveResponse{Error: wire.StatusTimedOut},
	wire.RPCIncr:           &wire.IncrResponse{Error: wire.StatusTimedOut},
	wire.RPCCheckAndSet:    &wire.CheckAndSetResponse{Error: wire.StatusTimedOut},
	wire.RPCCheckAndMutate: &wire.CheckAndMutateResponse{Error: wire.StatusTimedOut},
}

// needsStatus reports whether a request is a write of the Java or C++ client. Both resend after
// ERR_TIMEOUT and after a closed connection, and neither resends after a status.
func needsStatus(req *wire.Request) bool {
	return (req.Version == 1 || req.RDSN()) && timedOut[req.Name] != nil
}

// timeoutAnswer returns the form of ERR_TIMEOUT after which the request's client does not resend a
// write (R8). No one answer suits all clients: Apache's Go client resends after any status, and its
// Node.js client after any error code.
func timeoutAnswer(req *wire.Request) (code wire.ErrorCode, result wire.Message, send bool) {
	switch {
	case needsStatus(req):
		return wire.ErrOK, timedOut[req.Name], true
	case req.TimeoutMS == 0 && timedOut[req.Name] != nil:
		// The Node.js client states no timeout, but the Go client sometimes does the same. Both stop
		// at their own timeouts.
		return wire.ErrTimeout, nil, false
	}
	return wire.ErrTimeout, nil, true
}

// track remembers a write that must be answered before the connection closes. The caller holds mu.
func (c *Conn) track(req *wire.Request) {
	if !needsStatus(req) {
		return
	}
	if c.writes == nil {
		c.writes = map[*wire.Request]struct{}{}
	}
	c.writes[req] = struct{}{}
}

// hangUp ends the connection without waiting for the handler. A client that would resend its
// unanswered writes is first told that their outcome is unknown. hangUp does not block.
func (c *Conn) hangUp() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writes == nil {
		c.closeLocked()
	}
	if c.closed || c.lingering != nil {
		return
	}
	for req := range c.writes {
		c.replyLocked(req, wire.ErrTimeout, nil)
	}
	c.uncork()
	c.drainLocked()
	c.lingering = time.AfterFunc(lingerTimeout, c.Close)
}

// linger follows hangUp on the reading goroutine. It sends the last answers, and discards requests until
// the client closes its side: closing a socket with unread bytes resets it, which can destroy answers.
func (c *Conn) linger() {
	c.mu.Lock()
	for !c.closed && c.unsent > 0 {
		c.readable.Wait()
	}
	closed := c.closed
	c.mu.Unlock()
	if closed {
		return
	}
	if half, ok := c.stream.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // otherwise lingerTimeout ends the connection
	}
	c.nc.SetReadDeadline(time.Time{})
	_, _ = io.Copy(io.Discard, c.nc)
}
