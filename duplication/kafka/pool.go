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
	dial   func(ctx context.Context, network, addr string) (net.Conn, error) // includes the TLS handshake
	login  login                                                             // nil = none
	stall  time.Duration                                                     // see stallTimeout
	quotas *quotas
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

	mu   sync.Mutex         // guards what follows
	idle map[string][]*conn // by address, most recently used last; nil once closed
	busy map[string]int     // requests under way, by address
	// breaks counts how often a broker may have restarted unseen: a request to it failed, or no
	// connection to it was open.
	breaks map[string]uint64
}

func newPool(d dialer) *pool {
	return &pool{dialer: d, idle: map[string][]*conn{}, busy: map[string]int{}, breaks: map[string]uint64{}}
}

func (p *pool) breaksOf(addr string) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.breaks[addr]
}

// exchange sends one request to the broker at addr, once that no longer throttles its kind.
func (p *pool) exchange(ctx context.Context, addr string, request kafka.Request) (_ kafka.Response, err error) {
	limit := quota{addr, request.ApiKey()}
	if err := p.quotas.await(ctx, limit); err != nil {
		return nil, err
	}
	c := p.take(addr)
	defer func() { p.end(addr, err != nil && ctx.Err() == nil) }()
	if c == nil {
		if c, err = p.connect(ctx, addr); err != nil {
			return nil, err
		}
	}
	response, err := c.exchange(ctx, request)
	if err == nil {
		if wait := throttleOf(response); wait > 0 {
			c.mutedUntil = time.Now().Add(wait)
			p.quotas.note(limit, c.mutedUntil)
		}
		p.put(addr, c)
		return response, nil
	}
	c.close()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	p.drop(addr)
	return nil, fmt.Errorf("broker %s: %w", addr, err)
}

// take begins a request, which end ends. It returns an idle connection that is neither retired nor
// muted, or nil.
func (p *pool) take(addr string) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy[addr]++
	for i := len(p.idle[addr]) - 1; i >= 0; i-- {
		c := p.idle[addr][i]
		if c.muted() {
			continue
		}
		p.idle[addr] = slices.Delete(p.idle[addr], i, i+1)
		if !c.retired() {
			return c
		}
		c.close()
	}
	if p.busy[addr] == 1 && len(p.idle[addr]) == 0 {
		p.breaks[addr]++
	}
	return nil
}

func (p *pool) end(addr string, failed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busy[addr]--; failed {
		p.breaks[addr]++
	}
}

// drop closes the idle connections to a broker. After a restart, each would fail one more request.
func (p *pool) drop(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.idle[addr] {
		c.close()
	}
	delete(p.idle, addr)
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
