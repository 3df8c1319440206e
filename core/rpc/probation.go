package rpc

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Bounds of connections that are not trusted yet (R6).
const (
	probationFrameBytes = maxChunkBytes // fits the largest Kerberos ticket
	probationShare      = 10            // they get one in this many of MaxConns
)

// probation holds the connections that are not trusted yet, oldest first.
type probation struct {
	mu    sync.Mutex // guards conns and each standing's place
	conns list.List  // of *standing
}

// standing says whether a connection is trusted. It outlives the hand-over to net/http.
type standing struct {
	of        *probation
	nc        net.Conn
	untrusted atomic.Bool
	place     *list.Element // nil once it is trusted or closed
	timer     *time.Timer
}

// add puts a connection on probation. If there are too many, the oldest is closed: refusing the
// newest would let a flood lock everyone out.
func (p *probation) add(nc net.Conn, o *ServerOptions) *standing {
	s := &standing{of: p, nc: nc}
	s.untrusted.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns.Len() >= max(o.MaxConns/probationShare, 2) {
		oldest := p.conns.Front().Value.(*standing)
		oldest.leaveLocked()
		oldest.nc.Close()
	}
	s.place = p.conns.PushBack(s)
	s.timer = time.AfterFunc(o.ProbationTimeout, func() {
		if s.leave() {
			nc.Close()
		}
	})
	return s
}

// leave takes the connection off the list, and reports whether it was there. s may be nil.
func (s *standing) leave() bool {
	if s.trusted() {
		return false
	}
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	return s.leaveLocked()
}

func (s *standing) leaveLocked() bool {
	if s.place == nil {
		return false
	}
	s.of.conns.Remove(s.place)
	s.place = nil
	s.timer.Stop()
	return true
}

func (s *standing) trusted() bool { return s == nil || !s.untrusted.Load() }

func (s *standing) trust() {
	if s.leave() {
		s.untrusted.Store(false)
	}
}

// Trust lifts the bounds of R6 from the connection. Only Handler.Serve may call it, or Distrust.
func (c *Conn) Trust() {
	c.standing.trust()
	if c.eviction != nil {
		c.eviction.Stop()
		c.eviction = nil
	}
}

// Distrust closes the connection after ProbationTimeout, unless Trust is called. Its other bounds
// stay, so that requests which are already on their way get their answers.
func (c *Conn) Distrust() {
	if c.eviction == nil {
		c.eviction = time.AfterFunc(c.server.opts.ProbationTimeout, c.hangUp)
	}
}

type standingKey struct{}

// Trust lifts the bounds of R6 from the connection of an HTTP request that has this context.
func Trust(ctx context.Context) {
	s, _ := ctx.Value(standingKey{}).(*standing)
	s.trust()
}

type tlsKey struct{}

// connContext gives the requests of an HTTP connection its standing and TLS state.
func connContext(ctx context.Context, nc net.Conn) context.Context {
	c := nc.(*sniffedConn)
	if secure, ok := c.Conn.(*tls.Conn); ok {
		state := secure.ConnectionState()
		ctx = context.WithValue(ctx, tlsKey{}, &state)
	}
	return context.WithValue(ctx, standingKey{}, c.standing)
}
