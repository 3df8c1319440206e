package cluster

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// leaderless has no control plane. Its node's one group is in an election at every other probe.
type leaderless struct {
	admin.Cluster
	group    admin.GroupStatus
	electing bool
}

func (*leaderless) Info(context.Context) (admin.Info, error) { return admin.Info{}, admin.ErrNoLeader }

func (l *leaderless) Probe(context.Context, string) (admin.NodeStatus, error) {
	if l.electing = !l.electing; l.electing {
		return admin.NodeStatus{}, nil
	}
	return admin.NodeStatus{Groups: []admin.GroupStatus{l.group}}, nil
}

func TestPodOutwaitsItsTimer(t *testing.T) {
	follower := admin.GroupStatus{HasLeader: true}
	for name, test := range map[string]struct {
		group admin.GroupStatus
		dns   error
		held  bool
	}{
		"in a majority": {follower, nil, true},
		"DNS is down":   {follower, &net.DNSError{IsTimeout: true}, true},
		"uninstalled":   {follower, &net.DNSError{IsNotFound: true}, false},
		"no majority":   {admin.GroupStatus{}, nil, false},
		"one replica":   {admin.GroupStatus{HasLeader: true, Serving: true, Voters: []uint32{1}}, nil, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := podStop{cluster: &leaderless{group: test.group}, lookup: func(context.Context, string) ([]string, error) { return nil, test.dns }}
			timeouts := 0
			err := p.hold(t.Context(), time.Minute, func(wait time.Duration) error {
				time.Sleep(wait)
				if timeouts++; timeouts > 100 {
					return nil
				}
				return app.ErrUnhealthy
			})
			if held := err == nil; held != test.held {
				t.Errorf("%s: held until it was safe: %t", name, held)
			}
		})
	}
}
