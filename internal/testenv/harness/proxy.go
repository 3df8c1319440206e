package harness

import (
	"io"
	"net"
	"sync"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Passing is what a Proxy forwards.
type Passing int

// The states of a Proxy. What does not pass is dropped in silence, as by a firewall.
const (
	PassAll      Passing = iota
	PassRequests         // and no answers: a one-way partition
	PassNothing
)

func (p Passing) String() string { return [...]string{"all", "only requests", "nothing"}[p] }

// Proxy forwards TCP connections to an address, and can be cut.
type Proxy struct {
	Addr string

	listener net.Listener
	running  sync.WaitGroup

	mu      sync.Mutex // guards what follows
	passing Passing
	conns   map[net.Conn]bool // nil once it is closed
}

// NewProxy listens at a free address. The caller closes the proxy.
func NewProxy(to string) (*Proxy, error) {
	addr, err := testenv.ReserveAddr()
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	p := &Proxy{Addr: addr, listener: l, conns: map[net.Conn]bool{}}
	p.running.Go(func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			p.running.Go(func() { p.serve(near, to) })
		}
	})
	return p, nil
}

func (p *Proxy) serve(near net.Conn, to string) {
	defer near.Close()
	p.mu.Lock()
	passing, closed := p.passing, p.conns == nil
	if !closed {
		p.conns[near] = true
	}
	p.mu.Unlock()
	if closed {
		return
	}
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.conns, near)
	}()
	var out io.Writer = io.Discard
	if passing != PassNothing {
		far, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		defer far.Close()
		if out = far; passing == PassAll {
			p.running.Go(func() { _, _ = io.Copy(near, far); _ = near.Close() })
		}
	}
	_, _ = io.Copy(out, near) // until either end closes
}

// Set changes what passes, and ends the connections that were made before.
func (p *Proxy) Set(passing Passing) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if passing != p.passing {
		for c := range p.conns {
			_ = c.Close()
		}
	}
	p.passing = passing
}

// Close ends all connections, and waits for them.
func (p *Proxy) Close() {
	_ = p.listener.Close()
	p.mu.Lock()
	for c := range p.conns {
		_ = c.Close()
	}
	p.conns = nil
	p.mu.Unlock()
	p.running.Wait()
}
