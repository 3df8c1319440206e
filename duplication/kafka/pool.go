package kafka

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/internal/basics/wake"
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
	growth    growth       // set before the first request
	roundTrip atomic.Int64 // that of the newest connection

	mu   sync.Mutex         // guards what follows
	idle map[string][]*conn // by address, most recently used last; nil once closed
	busy map[string]int     // requests under way, by address
	// breaks counts how often a broker may have restarted unseen: a request to it failed, or no
	// connection to it was open.
	breaks map[string]uint64
	lines  map[string]*line
}

func newPool(d dialer) *pool {
	return &pool{dialer: d, idle: map[string][]*conn{}, busy: map[string]int{}, breaks: map[string]uint64{}, lines: map[string]*line{}}
}

func (p *pool) breaksOf(addr string) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.breaks[addr]
}

// exchange sends one request to the broker at addr, once that no longer throttles its kind.
func (p *pool) exchange(ctx context.Context, addr string, request kafka.Request) (kafka.Response, error) {
	return p.exchangeInTime(ctx, addr, request, false)
}

// exchangeInTime is exchange. If bounded, it abandons a slow request with errOverdue; the time to connect does not count.
func (p *pool) exchangeInTime(ctx context.Context, addr string, request kafka.Request, bounded bool) (_ kafka.Response, err error) {
	limit := quota{addr, request.ApiKey()}
	if err := p.quotas.await(ctx, limit); err != nil {
		return nil, err
	}
	c, err := p.await(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer func() { p.end(addr, err != nil && ctx.Err() == nil) }()
	if c == nil {
		if c, err = p.connect(ctx, addr); err != nil {
			return nil, err
		}
		p.roundTrip.Store(int64(c.roundTrip))
	}
	within := ctx
	if bounded {
		var cancel context.CancelFunc
		within, cancel = context.WithTimeout(ctx, longPollOf(request)+overdueAfter+2*c.roundTrip)
		defer cancel()
	}
	response, err := c.exchange(within, request)
	if err == nil {
		if wait := throttleOf(response); wait > 0 {
			c.mutedUntil = time.Now().Add(wait)
			p.quotas.note(limit, c.mutedUntil)
		}
		p.put(addr, c)
		return response, nil
	}
	c.close()
	if within.Err() != nil {
		return nil, cmp.Or(ctx.Err(), errOverdue)
	}
	p.drop(addr)
	return nil, fmt.Errorf("broker %s: %w", addr, err)
}

// growth bounds how fast a pool opens connections to a broker. The zero value sets no bound.
type growth struct {
	free     int           // requests that never wait
	patience time.Duration // how long a further one waits for a connection, before it opens one
}

// dialEvery is the pause between two further connections. Managed services limit that rate too.
const dialEvery = 50 * time.Millisecond

// line is the requests that wait for a connection to one broker.
type line struct {
	turn   chan struct{} // of capacity 1: held by the first
	ended  chan struct{} // of capacity 1: a request has ended
	dialed time.Time     // guarded by turn
}

// await begins a request, which end ends. It returns a connection, or nil if the caller is to open one.
func (p *pool) await(ctx context.Context, addr string) (*conn, error) {
	if p.growth.free == 0 {
		c, _ := p.take(addr, true)
		return c, nil
	}
	l, impatient := p.lineOf(addr), time.Now().Add(p.growth.patience)
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	for {
		wait := max(time.Until(impatient), time.Until(l.dialed.Add(dialEvery)))
		if c, begun := p.take(addr, wait <= 0); begun {
			if c == nil {
				l.dialed = time.Now()
			}
			return c, nil
		}
		select {
		case <-l.ended:
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (p *pool) lineOf(addr string) *line {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lines[addr] == nil {
		p.lines[addr] = &line{turn: make(chan struct{}, 1), ended: make(chan struct{}, 1)}
	}
	return p.lines[addr]
}

// take returns an idle connection that is neither retired nor muted. Without one, it begins the request only if
// that is one of the free ones, or may grow the pool.
func (p *pool) take(addr string, grow bool) (_ *conn, begun bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := len(p.idle[addr]) - 1; i >= 0; i-- {
		c := p.idle[addr][i]
		if c.muted() {
			continue
		}
		p.idle[addr] = slices.Delete(p.idle[addr], i, i+1)
		if !c.retired() {
			p.busy[addr]++
			return c, true
		}
		c.close()
	}
	if !grow && p.busy[addr] >= p.growth.free {
		return nil, false
	}
	p.busy[addr]++
	if p.busy[addr] == 1 && len(p.idle[addr]) == 0 {
		p.breaks[addr]++
	}
	return nil, true
}

func (p *pool) end(addr string, failed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy[addr]--
	if failed {
		p.breaks[addr]++
	}
	if l := p.lines[addr]; l != nil {
		wake.Signal(l.ended)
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
