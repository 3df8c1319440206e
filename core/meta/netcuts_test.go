package meta

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// handOvers lets the members transfer their leadership, and returns the list of the heirs.
func (c *fakeCluster) handOvers() *[]keys.NodeID {
	heirs := new([]keys.NodeID)
	for _, s := range c.metas {
		s.opts.HandOver = func(to keys.NodeID) error {
			*heirs = append(*heirs, to)
			c.store.elect(to)
			return nil
		}
	}
	return heirs
}

// Nodes 1 to 3 are the members, and node 1 leads.
func TestTheControlPlaneLeavesACutOnce(t *testing.T) {
	for name, test := range map[string]struct {
		cuts     map[keys.NodeID][]uint32
		impaired keys.NodeID
		heirs    []keys.NodeID
	}{
		"between sites":         {cuts: map[keys.NodeID][]uint32{1: {2, 5}, 4: {2, 5}, 2: {1, 4}, 5: {1, 4}}, heirs: []keys.NodeID{3}},
		"reported by one end":   {cuts: map[keys.NodeID][]uint32{2: {1}}, heirs: []keys.NodeID{3}},
		"from a data node":      {cuts: map[keys.NodeID][]uint32{5: {1, 2}}, heirs: []keys.NodeID{3}},
		"between data nodes":    {cuts: map[keys.NodeID][]uint32{4: {5}}},
		"no member is better":   {cuts: map[keys.NodeID][]uint32{4: {1}, 5: {2}, 6: {3}}},
		"the best one is worse": {cuts: map[keys.NodeID][]uint32{2: {1}}, impaired: 3},
	} {
		c := newSitesCluster(t, "abcabc")
		heirs := c.handOvers()
		for id, n := range c.nodes {
			if n.cut = test.cuts[id]; id == test.impaired {
				n.impaired = "full"
			}
		}
		if c.step(time.Minute); !slices.Equal(*heirs, test.heirs) {
			t.Errorf("%s: the leadership has gone to %v, want %v", name, *heirs, test.heirs)
		}
	}
}

func TestLeadersDoNotFollowAFlappingLink(t *testing.T) {
	c := newSitesCluster(t, "abc", "create t 4 3", "step 60")
	c.handOvers()
	for round := range 6 {
		c.nodes[1].cut = []uint32{2}
		c.step(5 * time.Second)
		c.nodes[1].cut = nil
		c.step(5 * time.Second)
		for id, p := range c.leader().lead.state.partitions {
			if leader := c.leader().lead.parts.ledBy(p); round > 0 && leader != 3 {
				t.Fatalf("round %d: node %d leads %s", round, leader, id)
			}
		}
	}
}

// Node 5 reports first. Node 2 then seems to have no cut.
func TestLeadersWaitForTheReportsOfBothEnds(t *testing.T) {
	c := newSitesCluster(t, "abcabc", "create t 8 3", "step 60")
	c.nodes[5].cut = []uint32{1, 4}
	if c.step(time.Second); c.leader().lead.state.operators() > 0 {
		t.Error("leaders move after the first report")
	}
}

func TestANodeBehindACutIsNotRebuilt(t *testing.T) {
	c := newSitesCluster(t, "????", "create t 4 3", "step 5")
	c.nodes[1].cut = []uint32{4}
	c.kill(c.nodes[4]) // no relay brings its heartbeats
	if c.step(2 * time.Minute); c.leader().lead.state.holdings()[4] == 0 {
		t.Error("its replicas were rebuilt")
	}
	c.nodes[1].cut = nil
	if c.step(2 * time.Minute); c.leader().lead.state.holdings()[4] != 0 {
		t.Error("its replicas were not rebuilt after it stopped")
	}
}

func TestAMemberIsNotRemovedWhileTheOthersCannotCommit(t *testing.T) {
	c := newSitesCluster(t, "???")
	c.setMembers(1, "???")
	want := func(member int, refusal string) {
		t.Helper()
		c.step(2 * time.Second)
		status, text := c.request(1, http.MethodDelete, fmt.Sprintf("/api/v1/cluster/members/%d?dry_run=true", member), "")
		if status < 300 != (refusal == "") || !strings.Contains(text, refusal) {
			t.Errorf("member %d: %d %s", member, status, text)
		}
	}
	c.nodes[2].cut = []uint32{3}
	want(1, "node 2 cannot reach node 3")
	want(2, "")
	c.nodes[2].cut, c.nodes[2].impaired = nil, "full"
	want(3, "node 2: full")
	want(2, "")
}

func TestSurvivalByHeartbeatsCountsDisksAndCuts(t *testing.T) {
	c := newSitesCluster(t, "abc", "create t 2 3", "step 5")
	want := func(survives string) {
		t.Helper()
		if c.step(20 * time.Second); c.leader().Stats().Tables[0].Survival.Site.Survives != survives {
			t.Errorf("want %s: %+v", survives, c.leader().Stats().Tables)
		}
	}
	want(spread.Yes)
	c.nodes[2].impaired = "full"
	want(spread.No)
	c.nodes[2].impaired, c.nodes[2].cut = "", []uint32{3}
	want(spread.No)
	c.nodes[2].cut = nil
	want(spread.Yes)
}
