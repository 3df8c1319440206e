package meta

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/transcript"
)

func TestReplicasNeedFileDescriptors(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(transcript.Command{Verb: "create", Args: []string{"t", "4", "3"}})
	c.step(10 * time.Second)
	l := c.leader().lead
	node := l.nodes.last(2)
	node.hb.MaxReplicas = 8
	for what, test := range map[string]struct {
		got  outcome
		want string
	}{
		"a table that fits":      {l.nodes.checkRoomForTable(4, 3), ""},
		"one that avoids node 2": {l.nodes.checkRoomForTable(8, 2), ""},
		"a larger table":         {l.nodes.checkRoomForTable(8, 3), "needs 24 replicas, and the nodes have file descriptors for 20"},
		"one doubling":           {l.nodes.checkRoomForSplit(l.state.tables[1], 8), ""},
		"two doublings":          {l.nodes.checkRoomForSplit(l.state.tables[1], 16), "node 2 would get 12 new replicas"},
	} {
		if test.got.ok() != (test.want == "") || !strings.Contains(test.got.hint, test.want) {
			t.Errorf("%s: got %q, want %q", what, test.got.hint, test.want)
		}
	}
	if node.hb.MaxReplicas = 4; !l.balancer.topologyNode(l.state.nodes[2]).Closed {
		t.Error("placement may choose a node that is at its limit")
	}
}
