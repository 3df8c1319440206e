package replica

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestTrailIsReadWithoutApplyingTheLog(t *testing.T) {
	c := newCluster(t, 1)
	n := c.nodes[0]
	n.restartWith(withTimelines)
	c.create(1)
	c.write()
	n.restartWith(withTimelines)
	g := c.leader()
	g.BeginTimeline()
	testenv.Await(t, "the idle leader's timeline", func() bool { return g.Timelines().Len() == 2 })
	want := c.write()
	c.write() // stores the commit index
	for _, from := range []string{"log", "engine"} {
		if got := n.host.readUnopened(g.id, g.dir).trail; got.Timelines != want.Timelines || !got.Contains(want) {
			t.Errorf("from the %s: %v, want %v", from, got, want)
		}
		flush(t, g)
	}
}
