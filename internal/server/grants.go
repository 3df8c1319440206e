package server

import (
	"context"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/hedge"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// grants keeps one request open at the control plane's leader, which answers as soon as grants,
// tokens, tables or links change. It does so in every mode, so a change of mode needs no wait.
type grants struct {
	self     keys.NodeID
	meta     *meta.Service // nil without the meta role
	book     *node.AddressBook
	peers    endpoint.Caller
	security *security
	leader   hedge.Memory
}

const (
	snapshotWait    = 3 * time.Second // after which the leader answers that nothing has changed
	snapshotTimeout = snapshotWait + 3*time.Second
	minSnapshotWait = 20 * time.Millisecond // between two rounds that found no leader
	maxSnapshotWait = 500 * time.Millisecond
)

func (g *grants) serveSnapshot(ctx context.Context, q *access.SnapshotQuery) (*access.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, snapshotWait)
	defer cancel()
	snapshot, err := g.meta.AwaitAccess(ctx, q.Tag)
	return snapshot, misdirected(err)
}

// followSnapshots keeps the guard's snapshot current until ctx ends. Without a leader the last one
// stays in effect, so that clients outlive an outage of the control plane.
func (g *grants) followSnapshots(ctx context.Context) error {
	var backoff retry.Backoff
	for {
		for g.renewSnapshot(ctx) == nil && ctx.Err() == nil {
			backoff.Reset()
		}
		if retry.Sleep(ctx, backoff.Next(minSnapshotWait, maxSnapshotWait)) != nil {
			return nil
		}
	}
}

func (g *grants) renewSnapshot(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	q := new(access.SnapshotQuery)
	if current := g.security.guard.Snapshot(); current != nil {
		q.Tag = current.Tag
	}
	own := ""
	for _, m := range g.book.Metas() {
		if g.meta != nil && m.Node == g.self {
			own = m.PeerAddr
		}
	}
	snapshot, err := hedge.First(ctx, metaPeers(g.book, &g.leader), func(ctx context.Context, addr string) (*access.Snapshot, error) {
		if addr == own {
			return g.serveSnapshot(ctx, q)
		}
		return endpoint.Grants.Call(ctx, g.peers, addr, q)
	})
	if err != nil {
		return err
	}
	if snapshot.Tag != q.Tag {
		g.security.guard.SetSnapshot(snapshot)
	}
	g.security.confirmed.Store(time.Now().UnixMilli())
	return nil
}
