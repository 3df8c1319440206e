package server

import (
	"runtime"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/internal/services/jobs/comparejob"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

const compareCall endpoint.Endpoint[comparejob.Request, comparejob.Response] = comparejob.Path

// regularComparePercent is the most of a node's processors that regular comparisons use.
const regularComparePercent = 1

// openComparisons sets up both sides of comparing replicas. openMeta completes the driving one.
func (s *Server) openComparisons() {
	local := &comparejob.Node{
		Background: s.pacing.background, Regular: pace.New(regularComparePercent, runtime.GOMAXPROCS(0)),
		Find: func(id keys.ReplicaID) comparejob.Replica {
			if g := s.host.Group(id.Partition); g != nil && g.ID() == id && g.Failure() == nil {
				return g
			}
			return nil
		},
	}
	s.comparer.Logger, s.comparer.Call = s.log, connect(s, compareCall, local.Serve)
}
