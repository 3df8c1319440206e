package meta

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// oldCluster is at version 1. Its data nodes 1 and 2 and its meta-only member 3 run the old release.
func oldCluster(t *testing.T) (c *fakeCluster, third *metaapi.Versions) {
	c, third = newFakeCluster(t, 1, 2), new(metaapi.Versions)
	for _, n := range c.nodes {
		n.old = true
	}
	for _, s := range c.metas {
		s.opts.MemberVersions = func(keys.NodeID) (metaapi.Versions, bool) { return *third, true }
		s.opts.JobVersions = map[string]metaapi.ClusterVersion{"count": metaapi.Version2}
	}
	c.step(3 * time.Second)
	return c, third
}

func (c *fakeCluster) restartWith(id keys.NodeID, old bool) {
	c.nodes[id].old = old
	c.start(c.nodes[id])
	c.step(2 * time.Second)
}

func (c *fakeCluster) wantUpgrade(state, blocker string) {
	c.t.Helper()
	got := c.leader().lead.upgradeStatus()
	if got.State != state || !strings.Contains(strings.Join(got.Blockers, "; "), blocker) {
		c.t.Fatalf("upgrade: %+v, want %s with %q", got, state, blocker)
	}
	err := c.leader().lead.requireVersion(metaapi.Version2, "a split")
	if (err == nil) != (state == admin.UpgradeFinalized) || err != nil && !strings.Contains(err.Error(), "pegasus cluster upgrade") {
		c.t.Fatalf("requireVersion in state %s: %v", state, err)
	}
}

func (c *fakeCluster) wantPost(path, body string, status int, text string) {
	c.t.Helper()
	if code, got := c.request(c.store.leader, http.MethodPost, path, body); code != status || !strings.Contains(got, text) {
		c.t.Fatalf("%s %s: %d %s, want %d with %q", path, body, code, got, status, text)
	}
}

const finalize = "/api/v1/cluster/upgrade/finalize"

// A program written for an earlier release names that release's version.
func TestFinalizeAnEarlierVersion(t *testing.T) {
	c, third := oldCluster(t)
	c.restartWith(1, false)
	c.restartWith(2, false)
	third.Supported = metaapi.Version2
	c.wantPost(finalize, `{"cluster_version":3}`, http.StatusConflict, "node 3 supports only version 2")
	c.wantPost(finalize, `{"cluster_version":2}`, http.StatusOK, "")
	c.wantPost(finalize, `{"cluster_version":3}`, http.StatusConflict, "has not stored version 2")
}

func TestFinalize(t *testing.T) {
	newest := fmt.Sprintf(`{"cluster_version":%d}`, metaapi.NewestVersion)
	c, third := oldCluster(t)
	c.wantUpgrade(admin.UpgradeMixed, "node 1 supports only version 1")
	c.restartWith(1, false)
	c.restartWith(2, false)
	c.wantPost(finalize, newest, http.StatusConflict, "node 3 supports only version 1")
	third.Supported = metaapi.NewestVersion
	c.wantUpgrade(admin.UpgradeReady, "")
	c.wantPost("/api/v1/jobs", `{"kind":"count","spec":{}}`, http.StatusConflict, "a count job needs cluster version 2")

	c.restartWith(2, true)
	c.wantPost(finalize, newest, http.StatusConflict, "node 2 supports only version 1")
	c.restartWith(2, false)
	c.kill(c.nodes[2])
	c.step(4 * time.Second)
	c.wantPost(finalize, newest, http.StatusConflict, "node 2 is not alive")
	if _, ok := c.store.rows[string(rowKey(rowClusterVersion))]; ok {
		t.Fatal("a row that the old release cannot load was stored before the upgrade was finalized")
	}

	c.restartWith(2, false)
	c.wantPost(finalize, `{"cluster_version":99}`, http.StatusBadRequest, "supports versions up to")
	c.wantPost(finalize, newest, http.StatusOK, "")
	c.restartWith(2, true) // before it has stored the version
	if got := c.nodes[2].refused; !strings.Contains(got, "supports only version 1: upgrade this node") {
		t.Fatalf("an old node was told %q", got)
	}
	c.wantUpgrade(admin.UpgradeFinalizing, "node 2 has not stored")
	c.restartWith(2, false)
	c.wantUpgrade(admin.UpgradeFinalizing, "node 3 has not stored")
	third.Stored = metaapi.NewestVersion
	c.step(2 * time.Second)
	c.wantUpgrade(admin.UpgradeFinalized, "")
	c.wantPost(finalize, newest, http.StatusOK, "")
	c.wantPost(finalize, `{"cluster_version":1}`, http.StatusBadRequest, fmt.Sprint("the cluster is at version ", metaapi.NewestVersion))

	c.kill(c.nodes[2])
	c.store.elect(2)
	c.step(10 * time.Second)
	c.wantUpgrade(admin.UpgradeFinalized, "")
}

func TestVersionOfNewCluster(t *testing.T) {
	for name, row := range map[string]struct {
		prepare func(*fakeCluster)
		want    metaapi.ClusterVersion
	}{
		"all new": {func(*fakeCluster) {}, metaapi.NewestVersion},
		"a member was not heard": {func(c *fakeCluster) {
			c.leader().opts.MemberVersions = func(id keys.NodeID) (metaapi.Versions, bool) {
				if id == 3 {
					return metaapi.Versions{}, false
				}
				return metaapi.Versions{Supported: metaapi.NewestVersion}, true
			}
		}, metaapi.Version1},
		"an old data node waits": {func(c *fakeCluster) {
			c.nodes[4].old = true
			c.store.elect(2)
			c.metas[1].Heartbeat(c.heartbeatAnew(c.nodes[4]), func(*metaapi.HeartbeatReply, error) {})
			c.store.elect(1)
		}, metaapi.Version1},
	} {
		c := newFakeCluster(t, 1, 4)
		row.prepare(c)
		c.step(3 * time.Second)
		if got := c.leader().lead.apiCluster().ClusterVersion; got != row.want {
			t.Errorf("%s: version %d, want %d", name, got, row.want)
		}
	}
}

func TestRebuildRecoversVersion(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.rebuild(1, 2, 3)
	c.step(3 * time.Second)
	c.wantUpgrade(admin.UpgradeFinalized, "")

	c, _ = oldCluster(t)
	c.restartWith(1, false)
	c.restartWith(2, false)
	c.rebuild(1, 2)
	c.step(3 * time.Second)
	c.wantUpgrade(admin.UpgradeReady, "")
}

func TestLargeTablesNeedVersion3(t *testing.T) {
	c, _ := oldCluster(t)
	c.leader().opts.MaxPartitions = admin.MaxPartitions
	c.wantPost("/api/v1/tables", `{"name":"t","partitions":2048,"replicas":1}`, http.StatusConflict, "needs cluster version 3")
}

// The runbooks need grants, links and merges before they remove the members that are gone.
func TestRebuildWaitsForNoLostMember(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 2 3"))
	c.step(5 * time.Second)
	c.kill(c.nodes[3])
	c.rebuild(1, 2)
	c.leader().opts.MemberVersions = func(keys.NodeID) (metaapi.Versions, bool) { return metaapi.Versions{}, false }
	c.step(3 * time.Second)
	c.wantUpgrade(admin.UpgradeFinalized, "")
}

func TestRebuiltVersion(t *testing.T) {
	node := func(stored metaapi.ClusterVersion, replicas int) *metaapi.Heartbeat {
		return &metaapi.Heartbeat{Versions: metaapi.Versions{Stored: stored}, Replicas: make([]metaapi.ReplicaReport, replicas)}
	}
	for name, row := range map[string]struct {
		other *metaapi.Heartbeat
		want  versionRow
	}{
		"an empty disk":    {node(1, 0), versionRow{4, 4}},
		"while finalizing": {node(3, 1), versionRow{4, 3}},
		"the first build":  {node(0, 1), versionRow{4, 1}},
	} {
		st := state{version: rebuiltVersion([]*metaapi.Heartbeat{row.other, node(4, 1)})}
		if st.version != row.want || !st.repairsDamage() {
			t.Errorf("%s: %+v, want %+v; repairs damage: %t", name, st.version, row.want, st.repairsDamage())
		}
	}
}
