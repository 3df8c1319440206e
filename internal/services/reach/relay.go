package reach

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// A heartbeat that cannot reach a member of the control plane goes through a node that can. So a node
// behind a cut stays alive and gets its orders, and the leader learns of the cut.
//
// The relay lends its rights to nobody. It is on the peer listener, and passes on only the caller's
// own heartbeat, only to a member, and only over one hop.
const relayCall endpoint.Endpoint[relayed, metaapi.HeartbeatReply] = "/internal/v1/relay-heartbeat"

// relayTimeout bounds a relayed heartbeat whose sender has vanished.
const relayTimeout = 5 * time.Second

type relayed struct {
	To        keys.NodeID       `json:"to"`
	Heartbeat metaapi.Heartbeat `json:"heartbeat"`
}

// attempt is a direct heartbeat under way. It ends as soon as a relay is known, because its timeout
// would use up most of meta.node_timeout.
type attempt struct {
	addr   string
	cancel context.CancelFunc // nil = there is none
}

// Call implements endpoint.Caller for a data node, which sends one heartbeat at a time. It adds Cut to
// a heartbeat, and takes the list of nodes from the reply. Other calls pass unchanged.
func (p *Prober) Call(ctx context.Context, addr, path string, req, resp any) error {
	hb, isHeartbeat := req.(*metaapi.Heartbeat)
	reply, wantsReply := resp.(*metaapi.HeartbeatReply)
	if !isHeartbeat || !wantsReply {
		return p.opts.Caller.Call(ctx, addr, path, req, resp)
	}
	q := &relayed{Heartbeat: *hb}
	q.Heartbeat.Cut = p.Cut()
	direct, cancel := context.WithCancel(ctx)
	defer cancel()
	var err error
	to, via := p.route(attempt{addr, cancel})
	if via == "" {
		err = p.opts.Caller.Call(direct, addr, path, &q.Heartbeat, reply)
		to, via = p.route(attempt{addr: addr})
		if err == nil {
			via = ""
		}
	}
	q.To = to
	if via != "" {
		err = p.opts.Caller.Call(ctx, via, string(relayCall), q, reply)
	}
	if err == nil {
		p.Follow(reply)
	}
	return err
}

// route records an attempt, and returns its detour.
func (p *Prober) route(a attempt) (to keys.NodeID, via string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.attempt = a
	return p.detour(a.addr)
}

// reconsiderAttempt needs mu.
func (p *Prober) reconsiderAttempt() {
	if p.attempt.cancel == nil {
		return
	}
	if _, via := p.detour(p.attempt.addr); via != "" {
		p.attempt.cancel()
	}
}

// detour returns the member at addr and the address of a relay to it, or "" if none is needed or known.
// A refusal is never bypassed. It needs mu.
func (p *Prober) detour(addr string) (to keys.NodeID, via string) {
	for id, n := range p.peers {
		if !n.member || n.misses == 0 || n.refused || !slices.Contains(n.addrs, addr) {
			continue
		}
		if w := p.peers[n.witness]; w != nil && w.misses == 0 && n.witnessed.After(n.missed) && time.Since(n.witnessed) < evidenceLife {
			return id, p.addr(n.witness, w.addrs[0])
		}
	}
	return 0, ""
}

func (p *Prober) relay(ctx context.Context, from keys.NodeID, q *relayed) (*metaapi.HeartbeatReply, error) {
	members := p.opts.Members()
	i := slices.IndexFunc(members, func(m metaapi.NodeAddr) bool { return m.Node == q.To })
	switch {
	case from != q.Heartbeat.Node:
		return nil, fmt.Errorf("node %d cannot send a heartbeat of node %d", from, q.Heartbeat.Node)
	case i < 0:
		return nil, fmt.Errorf("node %d is not a member of the control plane", q.To)
	case p.opts.AllowsPlaintext():
		return nil, errors.New("a node that admits callers without a certificate relays no heartbeats")
	}
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	return endpoint.Heartbeat.Call(ctx, p.opts.Caller, p.addr(q.To, members[i].PeerAddr), &q.Heartbeat)
}
