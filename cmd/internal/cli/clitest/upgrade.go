package clitest

import (
	"context"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Upgrade derives the state of an upgrade from ClusterInfo.
func (f *Fake) Upgrade(context.Context) (admin.Upgrade, error) {
	u := admin.Upgrade{Version: f.ClusterInfo.ClusterVersion.OrFirst(), Newest: metaapi.NewestVersion, State: admin.UpgradeReady}
	if f.OlderLeader != 0 {
		u.Newest = f.OlderLeader
	}
	if u.Version == u.Newest {
		u.State = admin.UpgradeFinalized
	}
	return u, nil
}

// Finalize sets the version in ClusterInfo.
func (f *Fake) Finalize(_ context.Context, v metaapi.ClusterVersion) error {
	f.ClusterInfo.ClusterVersion = v
	return nil
}

// AcceptClusterClock notes the call.
func (f *Fake) AcceptClusterClock(_ context.Context, q admin.AcceptClock) error {
	return f.note("accept clock %s", q.Seen.UTC())
}
