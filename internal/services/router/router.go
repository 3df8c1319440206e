// Package router stands in for the meta servers of Apache Pegasus clients, which know only one
// cluster. It answers their routing queries with the routes of each table's writable site. It stores
// nothing, and rows do not pass through it.
package router

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

const (
	// queriesAtOnce bounds the queries that wait for a site. Further ones are told to retry.
	queriesAtOnce = 1024
	// queryTimeout is for the first query of a table. Later ones are answered within half a second.
	queryTimeout = 3 * time.Second
)

type router struct {
	life    context.Context // of Serve
	sites   *client.Client
	slots   chan struct{}
	queries sync.WaitGroup
}

// Serve answers the clients of l with the routes of a client of several sites, until ctx ends.
func Serve(ctx context.Context, l net.Listener, sites *client.Client, log *slog.Logger) error {
	r := &router{life: ctx, sites: sites, slots: make(chan struct{}, queriesAtOnce)}
	defer r.queries.Wait()
	return rpc.NewServer(rpc.ServerOptions{Handler: r, Logger: log, MaxFrameBytes: 64 << 10}).Serve(ctx, l)
}

// Serve implements rpc.Handler.
func (r *router) Serve(conn *rpc.Conn, req *wire.Request) {
	var q wire.QueryCfgRequest
	if req.Name != wire.RPCQueryCfg {
		conn.Reply(req, wire.ErrHandlerNotFound, nil)
		return
	} else if wire.DecodeArgs(req.Body, &q) != nil {
		conn.Reply(req, wire.ErrInvalidData, nil)
		return
	}
	select {
	case r.slots <- struct{}{}:
		r.queries.Go(func() {
			defer func() { <-r.slots }()
			conn.Reply(req, wire.ErrOK, r.route(q.AppName, req.Version == 1))
		})
	default:
		conn.Reply(req, wire.ErrOK, refusal(wire.ErrServiceNotActive))
	}
}

func refusal(code wire.ErrorCode) *wire.QueryCfgResponse {
	return &wire.QueryCfgResponse{Err: code, IsStateful: true}
}

func (r *router) route(name string, aliases bool) *wire.QueryCfgResponse {
	if name == "" { // that is how a client looks for the leader
		return refusal(wire.ErrObjectNotFound)
	}
	ctx, cancel := context.WithTimeout(r.life, queryTimeout)
	defer cancel()
	var at client.Location
	table, err := r.sites.Table(ctx, name)
	if err == nil {
		at, err = table.Locate(ctx)
	}
	switch {
	case errors.Is(err, client.ErrDenied):
		return refusal(wire.ErrACLDeny)
	case errors.Is(err, client.ErrTableNotFound):
		return refusal(wire.ErrObjectNotFound)
	case err != nil, at.Paused:
		return refusal(wire.ErrServiceNotActive)
	}
	resp := response(&at)
	if aliases {
		resp.UseAlias(at.Alias)
	}
	return resp
}

// response gives each partition the time of the route as its ballot. Clients ignore a ballot that is
// not above the last, and those of two sites have nothing to do with each other.
func response(at *client.Location) *wire.QueryCfgResponse {
	resp := &wire.QueryCfgResponse{Err: wire.ErrOK, AppID: at.TableID, PartitionCount: int32(len(at.Partitions)), IsStateful: true}
	address := func(text string) wire.Address {
		a, _ := wire.ParseAddress(text) // it was one; "" is none
		return a
	}
	for _, p := range at.Partitions {
		c := wire.PartitionConfiguration{
			PID: keys.PartitionID{Table: at.TableID, Index: int32(p.Index)}, Ballot: at.Time.UnixMilli(),
			MaxReplicaCount: int32(1 + len(p.Followers)), Primary: address(p.Leader),
		}
		for _, follower := range p.Followers {
			c.Secondaries = append(c.Secondaries, address(follower))
		}
		resp.Partitions = append(resp.Partitions, c)
	}
	return resp
}
