package server

import (
	"context"
	"fmt"
	"runtime"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/jobs/comparejob"
)

// regularComparePercent is the most of a node's processors that regular comparisons use.
const regularComparePercent = 1

// openComparisons sets up both sides of comparing replicas. openMeta completes the driving one.
func (s *Server) openComparisons() {
	local := &comparejob.Node{
		Background: s.background, Regular: pace.New(regularComparePercent, runtime.GOMAXPROCS(0)),
		Find: func(id keys.ReplicaID) comparejob.Replica {
			if g := s.host.Group(id.Partition); g != nil && g.ID() == id && g.Failure() == nil {
				return g
			}
			return nil
		},
	}
	s.transport.Handle(comparejob.Path, transport.HandleCall(
		func(ctx context.Context, _ keys.NodeID, q *comparejob.Request) (*comparejob.Response, error) {
			return local.Serve(ctx, q)
		}))
	s.comparer.Logger = s.log
	s.comparer.Call = func(ctx context.Context, node keys.NodeID, q *comparejob.Request) (*comparejob.Response, error) {
		if node == keys.NodeID(s.cfg.Node.ID) {
			return local.Serve(ctx, q)
		}
		addr, known := s.book.PeerAddr(node)
		if !known {
			return nil, fmt.Errorf("the address of node %d is unknown", node)
		}
		resp := new(comparejob.Response)
		return resp, s.transport.Call(ctx, addr, comparejob.Path, q, resp)
	}
}
