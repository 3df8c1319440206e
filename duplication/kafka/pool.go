package kafka

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
)

// dialer opens connections to brokers.
type dialer struct {
	dial  func(ctx context.Context, network, addr string) (net.Conn, error) // includes the TLS handshake
	login login                                                             // nil = none
	stall time.Duration                                                     // see stallTimeout
}

// connect returns a connection that is ready for requests.
func (d dialer) connect(ctx context.Context, addr string) (*conn, error) {
	dialing, cancel := context.WithTimeout(ctx, d.stall)
	defer cancel()
	socket, err := d.dial(dialing, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c := newConn(socket, d.stall)
	if err := c.negotiate(ctx); err != nil {
		c.close()
		return nil, fmt.Errorf("negotiate versions with broker %s: %w", addr, err)
	}
	if d.login != nil {
		if err := c.authenticate(ctx, d.login, addr); err != nil {
			c.close()
			return nil, fmt.Errorf("SASL login at broker %s: %w", addr, err)
		}
	}
	return c, nil
}

// pool reuses connections: it holds as many as there were concurrent requests. It is safe for
// concurrent use.
type pool struct {
	dialer

	mu   sync.Mutex         // guards idle
	idle map[string][]*conn // by address, most recently used last; nil once closed
}

func newPool(d dialer) *pool { return &pool{dialer: d, idle: map[string][]*conn{}} }

// exchange sends one request to the broker at addr.
func (p *pool) exchange(ctx context.Context, addr string, request kafka.Request) (_ kafka.Response, err error) {
	c := p.take(addr)
	if c == nil {
		if c, err = p.connect(ctx, addr); err != nil {
			return nil, err
		}
	}
	response, err := c.exchange(ctx, request)
	if err == nil {
		p.put(addr, c)
		return response, nil
	}
	c.close()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	// After a broker restart each idle connection would fail one more request.
	for c := p.take(addr); c != nil; c = p.take(addr) {
		c.close()
	}
	return nil, fmt.Errorf("broker %s: %w", addr, err)
}

// take returns an idle connection that is not retired, or nil.
func (p *pool) take(addr string) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	for idle := p.idle[addr]; len(idle) > 0; idle = p.idle[addr] {
		c := idle[len(idle)-1]
		p.idle[addr] = idle[:len(idle)-1]
		if !c.retired() {
			return c
		}
		c.close()
	}
	return nil
}

func (p *pool) put(addr string, c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.idle == nil {
		c.close()
		return
	}
	c.idleSince = time.Now()
	p.idle[addr] = append(p.idle[addr], c)
}

// expire closes the connections that have been unused for idleTimeout.
func (p *pool) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for addr, idle := range p.idle {
		n := 0
		for ; n < len(idle) && time.Since(idle[n].idleSince) > idleTimeout; n++ {
			idle[n].close()
		}
		p.idle[addr] = slices.Delete(idle, 0, n)
	}
}

// close closes idle connections now, and the others when their requests end.
func (p *pool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, idle := range p.idle {
		for _, c := range idle {
			c.close()
		}
	}
	p.idle = nil
}
