package meta

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/transcript"
)

// `node drain --wait` returns when a node is listed without replicas, and the operator stops it.
func TestDrainedNodeIsEmpty(t *testing.T) {
	for name, steps := range map[string][][]string{
		"a replica is on its way": {{"create", "t", "4", "3"}, {"step", "5"}, {"add", "4", "a"}, {"stuck", "4", "on"}, {"step", "3"}, {"move", "1.0", "1", "4"}, {"stuck", "4", "off"}},
		"a dropped table":         {{"add", "4", "a"}, {"step", "3"}, {"create", "t", "8", "1"}, {"step", "5"}, {"drop", "t"}, {"step", "5"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newFakeCluster(t, 1, 3)
			c.step(3 * time.Second)
			for _, step := range append(steps, []string{"drain", "4", "on"}) {
				c.command(transcript.Command{Verb: step[0], Args: step[1:]})
			}
			if c.leader().lead.state.holds(4) == 0 {
				t.Fatal("the node has nothing to drain")
			}
			c.awaitDrain(4)
			if got := c.command(transcript.Command{Verb: "remove", Args: []string{"4"}}); got != "ERR_OK" {
				t.Errorf("the node is listed as empty, and its removal fails: %s", got)
			}
		})
	}
}

// Such a table has other copies, and could not be deleted any sooner to end the wait.
func TestDrainDoesNotWaitForADroppedTableThatFitsNowhere(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	for _, step := range [][]string{{"step", "3"}, {"create", "t", "4", "3"}, {"step", "5"}, {"drop", "t"}, {"drain", "3", "on"}} {
		c.command(transcript.Command{Verb: step[0], Args: step[1:]})
	}
	c.awaitDrain(3)
}

func (c *fakeCluster) awaitDrain(id keys.NodeID) {
	c.t.Helper()
	for range 120 {
		if c.leader().lead.apiNodes()[id-1].Replicas == 0 {
			return
		}
		c.step(time.Second)
	}
	c.t.Fatalf("node %d does not become empty:\n%s", id, c.showPartitions())
}
