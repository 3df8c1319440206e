package admin

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestUpgradeUnderAnOlderLeader(t *testing.T) {
	const old, current = metaapi.Version2, metaapi.NewestVersion
	for name, test := range map[string]struct {
		leader     metaapi.ClusterVersion
		other      NodeVersion
		said, want string
	}{
		"not begun":           {old, NodeVersion{Alive: true, Supported: old}, UpgradeFinalized, UpgradeFinalized},
		"begun":               {old, NodeVersion{Alive: true, Supported: current}, UpgradeFinalized, UpgradeMixed},
		"begun, never final":  {old, NodeVersion{Alive: true, Supported: current}, UpgradeReady, UpgradeMixed},
		"restarting":          {old, NodeVersion{Supported: old}, UpgradeFinalized, UpgradeUnknown},
		"down, nothing newer": {current, NodeVersion{}, UpgradeFinalized, UpgradeFinalized},
		"newer than this CLI": {current, NodeVersion{Alive: true, Supported: current + 1}, UpgradeFinalized, UpgradeMixed},
	} {
		u := Upgrade{Newest: test.leader, State: test.said, Nodes: []NodeVersion{{Alive: true, Supported: test.leader}, test.other}}.corrected()
		if u.State != test.want || (len(u.Blockers) == 0) != (test.want == UpgradeFinalized) {
			t.Errorf("%s: %s with %q, want %s", name, u.State, u.Blockers, test.want)
		}
	}
}
