package meta

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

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
			if c.leader().lead.state.holdings()[4] == 0 {
				t.Fatal("the node has nothing to drain")
			}
			for i := 0; c.leader().lead.apiNodes()[3].Replicas > 0; i++ {
				if why := c.leader().lead.apiNodes()[3].DrainWaits; why != "" {
					t.Errorf("a drain that proceeds says that it waits: %s", why)
				}
				if c.step(time.Second); i == 120 {
					t.Fatalf("the node does not become empty:\n%s", c.showPartitions())
				}
			}
			if got := c.command(transcript.Command{Verb: "remove", Args: []string{"4"}}); got != "ERR_OK" {
				t.Errorf("the node is listed as empty, and its removal fails: %s", got)
			}
		})
	}
}

func TestDrainSaysWhyItWaits(t *testing.T) {
	spare := [][]string{{"add", "4", "a"}, {"step", "1"}}
	for _, test := range []struct {
		want  string
		steps [][]string
	}{
		{"host dropped table t", [][]string{{"drop", "t"}}},
		{"host table t", append(spare, []string{"kill", "4"}, []string{"step", "30"})},
		{"host table t", append(spare, []string{"disks", "4", "6"})},
		{"host table t", append(spare, []string{"impair", "4", "its", "disk", "fails"})},
		{"host table t", append(spare, []string{"command", knobBlackList, "10.0.0.4:34801"})},
		{"host dropped table t", append(spare, []string{"drop", "t"}, []string{"disks", "4", "6"})},
		{"node 4 has not created its replica", append(spare, []string{"stuck", "4", "on"}, []string{"drain", "3", "on"}, []string{"step", "30"})},
		{"of dropped table t has lost its quorum", [][]string{
			{"drop", "t"}, {"add", "4", "a"}, {"add", "5", "a"}, {"add", "6", "a"}, {"add", "7", "a"}, {"kill", "1"}, {"kill", "2"}, {"step", "30"},
		}},
		{"too few nodes", [][]string{{"kill", "1"}, {"kill", "2"}, {"step", "30"}}},
		{"level is freezed", append(spare, []string{"level", strconv.Itoa(int(Freezed))})},
	} {
		want, steps := test.want, test.steps
		c := newFakeCluster(t, 1, 3)
		before, after := [][]string{{"step", "3"}, {"create", "t", "4", "3"}, {"step", "5"}}, [][]string{{"step", "2"}, {"drain", "3", "on"}, {"step", "10"}}
		for _, step := range slices.Concat(before, steps, after) {
			c.command(transcript.Command{Verb: step[0], Args: step[1:]})
		}
		if n := c.leader().lead.apiNodes()[2]; n.Replicas == 0 || !strings.Contains(n.DrainWaits, want) {
			t.Errorf("%d replicas wait for %q, want %q", n.Replicas, n.DrainWaits, want)
		}
		if got := c.command(transcript.Command{Verb: "remove", Args: []string{"3"}}); !strings.Contains(got, "still has replicas") {
			t.Errorf("%s: the removal says %s", want, got)
		}
	}
}
