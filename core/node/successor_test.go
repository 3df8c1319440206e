package node

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// lateMetas is a control plane whose member "slow" takes two seconds, and whose member "next" leads from a time on.
type lateMetas struct{ elected time.Time }

func (m lateMetas) Call(ctx context.Context, addr, _ string, _, _ any) error {
	switch {
	case addr == "slow":
		return retry.Sleep(ctx, 2*time.Second)
	case addr == "frozen":
		<-ctx.Done()
		return ctx.Err()
	case addr == "next" && time.Now().After(m.elected):
		return &transport.CallError{Status: http.StatusInternalServerError}
	}
	return &transport.CallError{Status: http.StatusMisdirectedRequest}
}

func TestHeartbeatLeavesASilentMemberOnlyForALeader(t *testing.T) {
	for election, want := range map[time.Duration]string{700 * time.Millisecond: "next", time.Hour: ""} {
		synctest.Test(t, func(t *testing.T) {
			metas := lateMetas{time.Now().Add(election)}
			_, err := beatUnlessSuperseded(t.Context(), metas, "slow", []string{"slow", "frozen", "follower", "next"}, &metaapi.Heartbeat{})
			if late := time.Since(metas.elected); leaderIn(err) != want || want == "" && err != nil || late > successorPoll {
				t.Errorf("%v after an election at %v: %v", late, election, err)
			}
		})
	}
}
