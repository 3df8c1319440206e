// Package reach finds out which other nodes a node reaches. Raft cannot tell, because two followers
// exchange no messages.
//
// A node pings the others, and asks each when it last reached the nodes that do not answer. A node that
// answers others but not this one is behind a cut. A node that answers nobody is down, and is never
// reported as cut off. A node of an older release answers a ping with "not found", which proves that it
// was reached.
package reach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

const (
	// interval is the timeout of a ping. It is also the period of the pings to the members of the control
	// plane, and to nodes that do not answer.
	interval = time.Second
	// pingsPerInterval bounds the pings to all other nodes together.
	pingsPerInterval = 16
	// missesToReport keeps a single slow answer out of the reports.
	missesToReport = 2
	// evidenceLife is for how long an answer to a third node shows that a node runs.
	evidenceLife = 5 * time.Second
)

const pingCall endpoint.Endpoint[ping, pong] = "/internal/v1/ping"

type ping struct {
	From  keys.NodeID   `json:"from"`
	About []keys.NodeID `json:"about,omitempty"`
}

type pong struct {
	Node keys.NodeID `json:"node"`
	// ReachedMillis says how long ago the node has reached each of ping.About. It omits those that it misses.
	ReachedMillis map[keys.NodeID]int64 `json:"reached_ms,omitempty"`
}

// Options configure a Prober. All but Nodes are required.
type Options struct {
	Self   keys.NodeID
	Caller endpoint.Caller
	// Book has the addresses that raft uses.
	Book transport.Resolver
	// Members lists the members of the control plane.
	Members func() []metaapi.NodeAddr
	// Nodes are the data nodes, until Follow.
	Nodes []metaapi.NodeAddr
	// AllowsPlaintext reports whether this node has a certificate, but admits callers without one.
	AllowsPlaintext func() bool
	Logger          *slog.Logger
}

// Prober pings the other nodes. It is safe for concurrent use.
type Prober struct {
	opts Options
	wake chan struct{} // capacity 1: a ping is due

	mu      sync.Mutex // guards what follows, and the peers
	nodes   []metaapi.NodeAddr
	peers   map[keys.NodeID]*peer
	attempt attempt
}

// peer is what the pings have shown about another node. The time of a ping is when it was sent.
type peer struct {
	addrs  []string // a heartbeat may go to any of them
	member bool
	busy   bool      // a ping is under way
	pinged time.Time // the last ping; zero = one is due

	reached time.Time // the last ping that it answered
	misses  int       // unanswered pings since then
	missed  time.Time // the first of them
	refused bool      // it has rejected this node's handshake
	cut     bool

	witness   keys.NodeID // the third node that has reached it last
	witnessed time.Time
}

// New returns a prober, which reports nothing before Run.
func New(opts Options) *Prober {
	return &Prober{opts: opts, wake: make(chan struct{}, 1), nodes: opts.Nodes, peers: map[keys.NodeID]*peer{}}
}

// Serve answers the calls of other nodes.
func (p *Prober) Serve(t *transport.Transport) {
	pingCall.Serve(t, p.answer)
	t.Handle(string(relayCall), transport.HandleCall(p.relay))
}

// Follow takes the list of data nodes from the reply to a heartbeat.
func (p *Prober) Follow(reply *metaapi.HeartbeatReply) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(reply.Nodes) > 0 && !slices.Equal(p.nodes, reply.Nodes) {
		p.nodes = reply.Nodes
		wake.Signal(p.wake)
	}
}

// Unreached lists the nodes that do not answer, whether they run or not.
func (p *Prober) Unreached() []uint32 {
	return p.list(func(n *peer) bool { return n.misses >= missesToReport })
}

// Cut lists the nodes that do not answer although they run.
func (p *Prober) Cut() []uint32 { return p.list(func(n *peer) bool { return n.cut }) }

func (p *Prober) list(is func(*peer) bool) (nodes []uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, n := range p.peers {
		if is(n) {
			nodes = append(nodes, uint32(id))
		}
	}
	slices.Sort(nodes)
	return nodes
}

// Run pings until ctx ends.
func (p *Prober) Run(ctx context.Context) {
	var pings sync.WaitGroup
	defer pings.Wait()
	wake.Signal(p.wake)
	wake.Every(ctx, interval, p.wake, func() {
		members, now := p.opts.Members(), time.Now()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.updatePeers(members)
		q := &ping{From: p.opts.Self}
		for id, n := range p.peers {
			if n.urgent() {
				q.About = append(q.About, id)
			}
		}
		for _, id := range p.due(now) {
			n := p.peers[id]
			n.busy, n.pinged = true, now
			before := *n
			pings.Go(func() { p.ping(ctx, id, before, q) })
		}
	})
}

func (n *peer) urgent() bool { return n.member || n.misses > 0 }

func (p *Prober) updatePeers(members []metaapi.NodeAddr) {
	old := p.peers
	p.peers = make(map[keys.NodeID]*peer, len(old))
	for i, a := range slices.Concat(members, p.nodes) {
		if n := p.peers[a.Node]; n != nil {
			n.addrs = append(n.addrs, a.PeerAddr)
		} else if a.Node != p.opts.Self && a.PeerAddr != "" {
			n = cmp.Or(old[a.Node], new(peer))
			n.addrs, n.member = []string{a.PeerAddr}, i < len(members)
			p.peers[a.Node] = n
		}
	}
}

// due lists the peers to ping now. Those that are not urgent take turns.
func (p *Prober) due(now time.Time) (ids []keys.NodeID) {
	const slack = interval / 5 // of the timer
	turns := pingsPerInterval
	for _, n := range p.peers {
		if !n.urgent() && now.Sub(n.pinged) < interval-slack {
			turns--
		}
	}
	longestAgo := func(a, b keys.NodeID) int { return p.peers[a].pinged.Compare(p.peers[b].pinged) }
	for _, id := range slices.SortedFunc(maps.Keys(p.peers), longestAgo) {
		switch n := p.peers[id]; {
		case n.busy || now.Sub(n.pinged) < interval-slack:
		case n.urgent() || n.pinged.IsZero():
			ids = append(ids, id)
		case turns > 0:
			ids = append(ids, id)
			turns--
		}
	}
	return ids
}

// addr prefers the address that raft uses.
func (p *Prober) addr(id keys.NodeID, listed string) string {
	known, _ := p.opts.Book.PeerAddr(id)
	return cmp.Or(known, listed)
}

// ping takes the state of the peer at the time of sending.
func (p *Prober) ping(ctx context.Context, id keys.NodeID, before peer, q *ping) {
	timed, cancel := context.WithTimeout(ctx, interval)
	defer cancel()
	addr := p.addr(id, before.addrs[0])
	answer, err := pingCall.Call(timed, p.opts.Caller, addr, q)
	if older, ok := errors.AsType[*transport.CallError](err); ok && older.Status == http.StatusNotFound {
		answer.Node, err = id, nil
	}
	if err == nil && answer.Node != id {
		err = fmt.Errorf("node %d answers at %s", answer.Node, addr)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.peers[id]
	if n == nil || ctx.Err() != nil {
		return
	}
	n.busy = false
	if err != nil {
		n.miss(before, err)
		wake.Signal(p.wake) // after a timeout, the next ping is due already
	} else {
		n.reached = before.pinged
		n.misses = 0
		n.cut = false
		p.hear(id, before.pinged, answer)
	}
	if n.cut && !before.cut {
		p.opts.Logger.Warn("a node answers others but not this one: check the network between them", "node", id, "error", err)
	}
	p.reconsiderAttempt()
}

// miss finds a cut if a third node has reached the peer well after one missed ping, and before this one.
// Neither holds for a peer that has just stopped or just started.
func (n *peer) miss(before peer, err error) {
	n.misses++
	if n.misses == 1 {
		n.missed = before.pinged
	}
	_, n.refused = errors.AsType[*transport.RefusedError](err)
	n.cut = before.witnessed.Sub(n.missed) > interval/2 && before.pinged.Sub(before.witnessed) < evidenceLife
}

func (p *Prober) hear(witness keys.NodeID, asked time.Time, answer *pong) {
	for id, ms := range answer.ReachedMillis {
		at := asked.Add(-time.Duration(ms) * time.Millisecond)
		if n := p.peers[id]; n != nil && at.After(n.witnessed) {
			n.witness, n.witnessed = witness, at
		}
	}
}

func (p *Prober) answer(_ context.Context, q *ping) (*pong, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := p.peers[q.From]; n != nil && n.misses > 0 && !n.cut && !n.busy { // it may just have started
		n.pinged = time.Time{}
		wake.Signal(p.wake)
	}
	answer := &pong{Node: p.opts.Self, ReachedMillis: map[keys.NodeID]int64{}}
	for _, id := range q.About {
		if n := p.peers[id]; n != nil && n.misses == 0 && !n.reached.IsZero() {
			answer.ReachedMillis[id] = time.Since(n.reached).Milliseconds()
		}
	}
	return answer, nil
}
