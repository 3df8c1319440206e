package client

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// node is one server. Routes that name the same address share the same *node.
type node struct {
	addr string
	conn
	// suspected is when an attempt was first found late since the last response, or nil.
	suspected atomic.Pointer[time.Time]

	unusedSince time.Time // zero while a route names it; guarded by pool.mu
}

// unusedGrace is how long a connection stays open after the last route stops naming its node.
// Operations in flight may still use it.
const unusedGrace = 5 * time.Minute

// pool has one node per address.
type pool struct {
	dial func(addr string) conn // does not block

	mu     sync.Mutex // guards nodes, closed and the unusedSince of every node
	nodes  map[string]*node
	closed bool
}

func newPool(dial func(addr string) conn) *pool { return &pool{dial: dial, nodes: map[string]*node{}} }

// node returns the node for addr. After close, calls to the returned node fail with ErrClosed.
func (p *pool) node(addr string) *node {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return &node{addr: addr, conn: closedConn{}}
	}
	n := p.nodes[addr]
	if n == nil {
		n = &node{addr: addr, conn: p.dial(addr)}
		p.nodes[addr] = n
	}
	n.unusedSince = time.Time{}
	return n
}

// prune closes the connections that have been unused for unusedGrace. Meta servers are looked up by
// address for each request, so a pruned one is dialled again.
func (p *pool) prune(used map[*node]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	for addr, n := range p.nodes {
		switch {
		case used[n]:
			n.unusedSince = time.Time{}
		case n.unusedSince.IsZero():
			n.unusedSince = now
		case now.Sub(n.unusedSince) > unusedGrace:
			delete(p.nodes, addr)
			_ = n.Close() // no caller to report the error to
		}
	}
}

func (p *pool) close() error {
	p.mu.Lock()
	nodes := p.nodes
	p.nodes, p.closed = nil, true
	p.mu.Unlock()
	var errs []error
	for _, n := range nodes {
		errs = append(errs, n.Close())
	}
	return errors.Join(errs...)
}
