// Package endpoint declares each JSON call between the nodes of a cluster once, with its types. The
// handler and the caller both come from that declaration.
package endpoint

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Endpoint is the path of a call on the peer listener.
type Endpoint[Request, Response any] string

// The calls whose two sides are in different packages. The others are declared beside their handlers.
const (
	Heartbeat Endpoint[metaapi.Heartbeat, metaapi.HeartbeatReply]  = metaapi.PathHeartbeat
	Leaders   Endpoint[metaapi.LeadersQuery, metaapi.LeadersReply] = metaapi.PathLeaders
	RollCall  Endpoint[metaapi.RollCall, metaapi.RollCallReply]    = metaapi.PathRollCall
	Join      Endpoint[metaapi.Join, metaapi.JoinReply]            = metaapi.PathJoin
	Grants    Endpoint[access.SnapshotQuery, access.Snapshot]      = access.SnapshotPath
	Salvage   Endpoint[salvage.Query, salvage.Answer]              = salvage.Path
)

// Func answers a call.
type Func[Request, Response any] = func(context.Context, *Request) (*Response, error)

// Ask makes a call to a node, which may be the caller's own.
type Ask[Request, Response any] = func(context.Context, keys.NodeID, *Request) (*Response, error)

// Caller is the calling side of a transport.Transport.
type Caller interface {
	Call(ctx context.Context, addr, path string, req, resp any) error
}

// Nodes is how one node reaches the others.
type Nodes struct {
	Self   keys.NodeID
	Book   transport.Resolver
	Caller Caller
}

// Handler returns the serving side.
func (Endpoint[Request, Response]) Handler(answer Func[Request, Response]) http.Handler {
	return transport.HandleCall(func(ctx context.Context, _ keys.NodeID, q *Request) (*Response, error) { return answer(ctx, q) })
}

// Serve registers the serving side.
func (e Endpoint[Request, Response]) Serve(t *transport.Transport, answer Func[Request, Response]) {
	t.Handle(string(e), e.Handler(answer))
}

// Call calls the node at a peer address. The response is never nil.
func (e Endpoint[Request, Response]) Call(ctx context.Context, c Caller, addr string, q *Request) (*Response, error) {
	response := new(Response)
	return response, c.Call(ctx, addr, string(e), q, response)
}

// Among returns the calling side. It answers calls to nodes.Self with local, without the network.
func (e Endpoint[Request, Response]) Among(nodes Nodes, local Func[Request, Response]) Ask[Request, Response] {
	return func(ctx context.Context, node keys.NodeID, q *Request) (*Response, error) {
		if node == nodes.Self {
			return local(ctx, q)
		}
		addr, known := nodes.Book.PeerAddr(node)
		if !known {
			return nil, fmt.Errorf("the address of node %d is unknown", node)
		}
		return e.Call(ctx, nodes.Caller, addr, q)
	}
}

// ErrNoLeader means that the control plane names no leader of a partition.
var ErrNoLeader = errors.New("no leader is known")

// LeaderOf picks a partition's leader from those of its table.
func LeaderOf(leaders []keys.NodeID, p keys.PartitionID) (keys.NodeID, error) {
	if p.Index < 0 || int(p.Index) >= len(leaders) || leaders[p.Index] == 0 {
		return 0, fmt.Errorf("partition %s: %w", p, ErrNoLeader)
	}
	return leaders[p.Index], nil
}
