package node

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// successorPoll is how often the other members of the control plane are asked while a heartbeat waits.
const successorPoll = 200 * time.Millisecond

// errSuperseded ends a heartbeat, together with a *metaapi.NotLeaderError that names the leader.
var errSuperseded = errors.New("the member is silent")

// beatUnlessSuperseded sends a heartbeat to addr, and stops waiting as soon as another of the members
// leads the control plane. A frozen leader breaks no connection, and its successor has no routes for
// clients until the nodes report.
func beatUnlessSuperseded(ctx context.Context, c Caller, addr string, members []string, hb *metaapi.Heartbeat) (*metaapi.HeartbeatReply, error) {
	var polls sync.WaitGroup
	defer polls.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for _, other := range members {
		if other == addr {
			continue
		}
		polls.Go(func() {
			for retry.Sleep(ctx, successorPoll) == nil {
				if leadsControlPlane(ctx, c, other) {
					cancel(errors.Join(errSuperseded, &metaapi.NotLeaderError{Leader: other}))
				}
			}
		})
	}
	reply, err := endpoint.Heartbeat.Call(ctx, c, addr, hb)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, errSuperseded) {
		err = cause
	}
	return reply, err
}

// leadsControlPlane asks for a table that cannot exist. In every release the leader fails that call,
// and the other members redirect it.
func leadsControlPlane(ctx context.Context, c Caller, addr string) bool {
	_, err := endpoint.Leaders.Call(ctx, c, addr, &metaapi.LeadersQuery{})
	answer, answered := errors.AsType[*transport.CallError](err)
	return answered && answer.Status == http.StatusInternalServerError
}
