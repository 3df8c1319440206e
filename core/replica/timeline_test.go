package replica

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

func (n *node) restartWith(change func(*HostOptions)) {
	n.stop()
	n.opts = change
	n.start()
}

func withTimelines(o *HostOptions) { o.Timelines = func() bool { return true } }

func trailOf(t *testing.T, g *Group) (trail stream.Trail) {
	t.Helper()
	err := g.ReadApplied(func(v View) error {
		snap := v.Engine().NewSnapshot()
		defer snap.Close()
		c, err := ContentsOf(snap)
		trail = c.Trail
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return trail
}

// write returns the history of the leader after one more write.
func (c *cluster) write() stream.Trail {
	c.t.Helper()
	g := c.leader()
	if r := put(g, key(1), "v"); r.Err != nil {
		c.t.Fatal(r.Err)
	}
	return trailOf(c.t, g)
}

func TestRolledBackDiskForksItsTimeline(t *testing.T) {
	c := newCluster(t, 1)
	n := c.nodes[0]
	n.restartWith(withTimelines)
	c.create(1)
	common := c.write()
	n.stop()
	image := vfs.NewMem()
	if _, err := vfs.Clone(n.fs, image, "", "", vfs.CloneSync); err != nil {
		t.Fatal(err)
	}
	n.start()
	lost := c.write()
	n.stop()
	n.fs = image
	n.start()

	// The leader's empty entry has an index under which the last leader may have written rows.
	if idle := trailOf(t, c.leader()); idle != common {
		t.Errorf("before its first write the new leader is at %v, want %v", idle, common)
	}
	if live := c.leader().LiveTimelines(); live.At(common.Index) != common.Timelines.At(common.Index) || live.At(common.Index+1).ID != stream.UnnamedTimeline {
		t.Errorf("after %v, the idle leader reports %v", common, live)
	}
	kept := c.write()
	if live := c.leader().LiveTimelines(); live != kept.Timelines {
		t.Errorf("at %v, the leader reports %v", kept, live)
	}
	if kept.Index != lost.Index || !kept.Forks(lost) || !kept.Contains(common) || kept.Shared(lost) != common.Index {
		t.Errorf("from %v, the histories %v and %v", common, lost, kept)
	}
}

func TestTimelinesBeginWithTheClusterVersion(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	if got := c.write(); got != (stream.Trail{}) {
		t.Fatalf("%v before the upgrade", got)
	}
	c.nodes[0].restartWith(withTimelines)
	first := c.write()
	if again := c.write(); first.Timelines.Len() != 1 || again.Timelines != first.Timelines {
		t.Fatalf("one leader has the timelines %v, then %v", first, again)
	}
	c.nodes[0].restartWith(nil) // like a node that has not heard of the version yet
	if next := c.write(); next.Timelines.Len() != 2 || !next.Contains(first) {
		t.Errorf("after %v the next leader has %v", first, next)
	}
}

func TestPositionKeepsItsSourcesTimelines(t *testing.T) {
	c := newCluster(t, 1)
	c.table = linkedTable
	c.create(1)
	a, b, fork := stream.Timeline{ID: 1, From: 2}, stream.Timeline{ID: 2, From: 15}, stream.Timeline{ID: 3, From: 18}
	deliver := func(from, to uint64, timelines ...stream.Timeline) error {
		trail := stream.Trail{Timelines: stream.NewTimelines(timelines...), Index: to}
		return receiveAll(c.leader(), &Received{Source: source, From: place1(from), To: place1(to), Set: from == 0, Trail: trail}).Err
	}
	want := func(err error, index uint64, timelines ...stream.Timeline) {
		t.Helper()
		if got := c.leader().Positions()[0].Trail; err != nil || got != (stream.Trail{Timelines: stream.NewTimelines(timelines...), Index: index}) {
			t.Fatalf("stored %v: %v", got, err)
		}
	}
	want(deliver(0, 5, a), 0) // an earlier release could not read them
	c.nodes[0].restartWith(withTimelines)
	want(deliver(5, 10, a), 10, a)
	want(deliver(10, 20, a, b), 20, a, b)
	c.nodes[0].restartWith(withTimelines)
	want(nil, 20, a, b)
	if err := deliver(20, 21, fork); !errors.Is(err, ErrUnseeded) {
		t.Fatalf("a delivery from another history: %v", err)
	}
	want(deliver(20, 21, b), 21, a, b)
	want(deliver(0, 30, fork), 30, fork)
	want(deliver(30, 31), 0) // from an applier that does not know them
}

func TestTargetRemembersWhenItsSourcesTimelinesBegan(t *testing.T) {
	c := newCluster(t, 1)
	c.table = linkedTable
	c.create(1)
	c.nodes[0].restartWith(withTimelines)
	stored := make(chan error, 1)
	c.leader().StoreSeed(&stream.Seeding{Source: source, Partitions: 1, Done: true}, func(err error) { stored <- err })
	if err := <-stored; err != nil {
		t.Fatal(err)
	}
	var timelines stream.Timelines
	var want []stream.Branch
	for i := range uint64(heldTimelines + 3) {
		timelines = timelines.Add(stream.Timeline{ID: stream.TimelineID(i + 1), From: 10*i + 1})
		for _, from := range []uint64{10 * i, 10*i + 5} {
			r := &Received{Source: source, From: place1(from), To: place1(from + 5), Set: from == 0, Closed: hlc.Timestamp(from + 5)}
			r.Trail = stream.Trail{Timelines: timelines, Index: from + 5}
			if err := receiveAll(c.leader(), r).Err; err != nil {
				t.Fatal(err)
			}
		}
		want = append(want, stream.Branch{Timeline: stream.TimelineID(i + 1), After: hlc.Timestamp(10 * i)})
	}
	c.nodes[0].restartWith(withTimelines)
	if got := c.leader().Seeds()[0].Branches; !slices.Equal(got, want[3:]) {
		t.Errorf("stored %v, want %v", got, want[3:])
	}
}
