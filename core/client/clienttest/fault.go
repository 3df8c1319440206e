package clienttest

import (
	"cmp"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Request describes an incoming request to a [Fault].
type Request struct {
	Meta      bool   // true for a request to a meta server, false for one to a node
	Server    int    // index of the meta server or node
	Name      string // RPC name, such as wire.RPCGet
	Table     int32  // table id
	Partition int32  // partition index
	Hash      uint64 // routing hash
}

// Fault decides how the cluster handles a request. It is called for every request, concurrently.
type Fault func(r Request) Action

// Action specifies how the cluster handles a request. The zero value serves it normally. Garble,
// Cut and Silent replace the response, in that order of precedence; the request is still executed
// unless Skip is set.
type Action struct {
	// Delay postpones the rest of the action.
	Delay time.Duration
	// Skip prevents the request from being executed.
	Skip bool
	// Code is the frame error in the response to a skipped request.
	Code wire.ErrorCode
	// Status is the status in the response to a skipped request that has no Code.
	Status int32
	// Garble sends a malformed response.
	Garble bool
	// Silent sends no response.
	Silent bool
	// Cut closes the connection instead of responding.
	Cut bool
}

// Common actions.
var (
	CutBefore = Action{Skip: true, Cut: true}    // close the connection without executing
	CutAfter  = Action{Cut: true}                // execute, then close the connection
	Ignore    = Action{Skip: true, Silent: true} // neither execute nor respond
)

// Answer returns an [Action] that responds with a frame error, without executing the request.
func Answer(code wire.ErrorCode) Action { return Action{Skip: true, Code: code} }

// SetFault installs f for all later requests. A nil f restores normal service.
func (c *Cluster) SetFault(f Fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = f
}

// Serve implements rpc.Handler.
func (s *server) Serve(conn *rpc.Conn, req *wire.Request) {
	a := s.action(req)
	if a.Delay == 0 {
		s.act(conn, req, a)
		return
	}
	s.cluster.late.Go(func() {
		select {
		case <-time.After(a.Delay):
			s.act(conn, req, a)
		case <-s.cluster.life.Done():
			conn.Drop(req)
		}
	})
}

func (s *server) action(req *wire.Request) Action {
	s.cluster.mu.Lock()
	f := s.cluster.fault
	s.cluster.mu.Unlock()
	if f == nil {
		return Action{}
	}
	return f(Request{
		Meta: s.meta, Server: s.index, Name: req.Name, Table: req.AppID, Partition: req.PartitionIndex, Hash: req.PartitionHash,
	})
}

func (s *server) act(conn *rpc.Conn, req *wire.Request, a Action) {
	code, result := a.Code, wire.Message(&wire.UpdateResponse{Error: a.Status}) // the status is the same field in every response
	if !a.Skip {
		code, result = s.handle(req)
	}
	code = cmp.Or(code, wire.ErrOK)
	switch {
	case a.Garble:
		conn.Reply(req, wire.ErrOK, garbage{})
	case a.Cut:
		conn.Drop(req)
		s.cut(conn.RemoteAddr())
	case a.Silent || result == nil && code == wire.ErrOK:
		conn.Drop(req)
	case code != wire.ErrOK:
		conn.Reply(req, code, nil)
	default:
		conn.Reply(req, code, result)
	}
}

// handle executes a request. A nil result with ErrOK means that no response is sent.
func (s *server) handle(req *wire.Request) (wire.ErrorCode, wire.Message) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	if s.meta {
		return s.cluster.serveMeta(s.index, req)
	}
	return s.cluster.serveData(s.index, req)
}

// garbage encodes as a malformed message.
type garbage struct{}

func (garbage) Encode(w *wire.Writer) { w.Reset(append(w.Bytes(), 0x0c, 0xff, 0xff, 0x0f, 0x0f, 0x7f)) }

func (garbage) Decode(*wire.Reader) {}
