package replica

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func logBarrier(g *Group, b Barrier) (Place, error) {
	type heard struct {
		place Place
		err   error
	}
	done := make(chan heard, 1)
	g.Barrier(b, func(p Place, err error) { done <- heard{p, err} })
	h := <-done
	return h.place, h.err
}

func confirmed(g *Group, cut string) error {
	done := make(chan error, 1)
	g.ConfirmBarrier(cut, func(err error) { done <- err })
	return <-done
}

func release(g *Group, cut string, counted bool) error {
	done := make(chan error, 1)
	g.ReleaseBarrier(cut, counted, func(_ time.Duration, err error) { done <- err })
	return <-done
}

// rowsIn counts the rows of a checkpoint.
func rowsIn(t *testing.T, n *node, dir string) map[string]string {
	t.Helper()
	e, err := engine.Open(dir, engine.Options{FS: n.fs, ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	rows := map[string]string{}
	for i := range 200 {
		v, ok, err := e.Get(key(i))
		if err != nil {
			t.Fatal(err)
		}
		if ok {
			rows[string(key(i))] = string(v.Data)
		}
	}
	return rows
}

func TestLeaderStandsAtABarrier(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	for i := range 20 {
		if r := put(g, key(i), "before"); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	defer running.stop()()
	at, err := g.Clock()
	if err != nil {
		t.Fatal(err)
	}
	place, err := logBarrier(g, Barrier{Cut: "a1", Time: at + 1000, Hold: MaxHold, Checkpoint: true, Keep: time.Minute})
	if err != nil || place.Time <= at+1000 || place.Index < 20 {
		t.Fatalf("barrier at %+v: %v", place, err)
	}
	if _, err := logBarrier(g, Barrier{Cut: "a2", Hold: MaxHold}); !errors.Is(err, ErrCutting) {
		t.Fatalf("a second cut at the same time: %v", err)
	}
	written := make(chan Result, 200)
	for i := range 200 {
		go func() { written <- put(g, key(i), "after") }()
	}
	testenv.Await(t, "writes to be committed behind the barrier", func() bool { return g.Status().Commit > place.Index })
	if v, err := get(g, key(1)); v != "before" || err != nil {
		t.Fatalf("read %q while the leader stands, error %v", v, err)
	}
	if len(written) != 0 || g.applied.Load() != place.Index {
		t.Fatalf("%d writes were answered, applied is %d, the barrier is %d", len(written), g.applied.Load(), place.Index)
	}
	if err := confirmed(g, "a1"); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes {
		m := n.host.Group(c.p)
		testenv.Await(t, "the followers to pass the barrier", func() bool { return m == g || m.applied.Load() > place.Index })
		if err := m.ReadOld(func(View) error { return nil }); (err == nil) != (m == g) {
			t.Fatalf("node %d shows what is behind the barrier: %v", n.id, err)
		}
	}
	if err := release(g, "a1", true); err != nil {
		t.Fatal(err)
	}
	for range 200 {
		if r := <-written; r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if err := confirmed(g, "a1"); !errors.Is(err, ErrNotStanding) {
		t.Fatalf("confirmed after the release: %v", err)
	}
	for _, n := range c.nodes {
		m := n.host.Group(c.p)
		testenv.Await(t, "the checkpoint of every voter", func() bool { _, made, err := m.Checkpoint("a1"); return made && err == nil })
		cp, _, _ := m.Checkpoint("a1")
		if cp.Place != place {
			t.Fatalf("node %d has it at %+v, the barrier is at %+v", n.id, cp.Place, place)
		}
		rows := rowsIn(t, n, cp.Dir)
		if len(rows) != 20 || rows[string(key(3))] != "before" {
			t.Fatalf("node %d: the checkpoint has %d rows", n.id, len(rows))
		}
		m.DropCheckpoint("a1")
		if _, err := n.fs.Stat(cp.Dir); !isNotExist(err) {
			t.Fatalf("a dropped checkpoint is still there: %v", err)
		}
	}
	c.equalDigests()
}

func TestBarrierThatIsNotReleasedOrDoesNotCount(t *testing.T) {
	testenv.Slow(t)
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	if r := put(g, key(1), "x"); r.Err != nil {
		t.Fatal(r.Err)
	}
	if _, err := logBarrier(g, Barrier{Cut: "late", Hold: MaxHold, Checkpoint: true, Keep: 300 * time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	if r := put(g, key(1), "y"); r.Err != nil { // it goes on by itself
		t.Fatal(r.Err)
	}
	if err := confirmed(g, "late"); !errors.Is(err, ErrNotStanding) {
		t.Fatalf("confirmed after it went on: %v", err)
	}
	testenv.Await(t, "the checkpoint to be removed in time", func() bool { _, _, err := g.Checkpoint("late"); return errors.Is(err, ErrNoCheckpoint) })

	if _, err := logBarrier(g, Barrier{Cut: "failed", Hold: MaxHold, Checkpoint: true, Keep: time.Hour}); err != nil {
		t.Fatal(err)
	}
	if err := release(g, "failed", false); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes {
		testenv.Await(t, "the checkpoints of a cut that does not count to be removed", func() bool {
			names, err := n.fs.List(n.host.Group(c.p).dir)
			return err == nil && len(names) == 2 // CURRENT and db-N
		})
	}
	for _, b := range []Barrier{{Cut: "Ä", Hold: time.Second}, {Cut: "a"}, {Cut: "a", Hold: time.Hour}, {Cut: "a", Hold: time.Second, Time: 1 << 55}} {
		if _, err := logBarrier(g, b); err == nil {
			t.Errorf("barrier %+v was taken", b)
		}
	}
}

// A leader that stands and loses its group goes on as a follower, and confirms nothing.
func TestLeaderIsReplacedWhileItStands(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	if _, err := logBarrier(g, Barrier{Cut: "a", Hold: MaxHold}); err != nil {
		t.Fatal(err)
	}
	written := make(chan Result, 1)
	go func() { written <- put(g, key(1), "x") }()
	for _, m := range g.Status().Members {
		if m.Number != g.id.Member {
			if err := g.TransferLeader(m.Number); err != nil {
				t.Fatal(err)
			}
			break
		}
	}
	testenv.Await(t, "another leader", func() bool { return c.leader() != g && g.Status().Role != "leader" })
	<-written
	if err := confirmed(g, "a"); !errors.Is(err, ErrNotStanding) {
		t.Fatalf("confirmed by who does not lead any more: %v", err)
	}
	next := c.leader()
	if err := confirmed(next, "a"); !errors.Is(err, ErrNotStanding) {
		t.Fatalf("confirmed by who never stood: %v", err)
	}
	if r := put(next, key(2), "y"); r.Err != nil {
		t.Fatal(r.Err)
	}
	c.equalDigests()
}

// A replica that is started again has no checkpoints, and makes the one whose barrier it replays.
func TestCheckpointsAndRestart(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	if _, err := logBarrier(g, Barrier{Cut: "a", Hold: MaxHold, Checkpoint: true, Keep: time.Hour}); err != nil {
		t.Fatal(err)
	}
	if err := release(g, "a", true); err != nil {
		t.Fatal(err)
	}
	testenv.Await(t, "the checkpoint", func() bool { _, made, _ := g.Checkpoint("a"); return made })
	n := c.nodes[0]
	n.stop()
	n.start()
	c.leader()
	names, err := n.fs.List(n.host.Group(keys.PartitionID{Table: 1}).dir)
	if err != nil {
		t.Fatal(err)
	}
	if len(names) > 3 {
		t.Fatalf("left behind: %v", names)
	}
}

// Barriers again and again under load, with checkpoints, each released at once: how long a leader stands.
func TestPauseAtABarrier(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	defer running.stop()()
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan time.Duration)
	go func() {
		worst := time.Duration(0)
		for i := 0; ctx.Err() == nil; i++ {
			began := time.Now()
			if r := put(g, key(i%200), fmt.Sprint(i)); r.Err != nil {
				t.Errorf("write: %v", r.Err)
			}
			worst = max(worst, time.Since(began))
		}
		ended <- worst
	}()
	for i := range 10 {
		id := fmt.Sprintf("c%d", i)
		if _, err := logBarrier(g, Barrier{Cut: id, Hold: MaxHold, Checkpoint: true, Keep: time.Minute}); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(confirmed(g, id), release(g, id, i%2 == 0)); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	t.Logf("report: a write beside 10 barriers took %s at most", <-ended)
	c.equalDigests()
}

// A load that may be in other partitions already keeps a partition from standing: it would be in the cut by halves.
func TestNoCutThroughALoad(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	tag := startLoad(t, g, "l1")
	f := makeFile(t, g, "l1", tag, 50)
	stand := func(id string) error {
		_, err := logBarrier(g, Barrier{Cut: id, Hold: MaxHold, Checkpoint: true, Keep: time.Minute})
		return errors.Join(err, release(g, id, true))
	}
	if err := stand("a1"); err != nil {
		t.Fatal(err)
	}
	seal(t, g, "l1", f)
	if err := stand("a2"); !errors.Is(err, ErrCutting) {
		t.Fatalf("a cut beside a sealed load: %v", err)
	}
	if _, err := ingest(g, "l1"); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"a3", "a4"} {
		if err := stand(id); err != nil {
			t.Fatal(err)
		}
	}
	a1, _, _ := g.Checkpoint("a1")
	a3, _, _ := g.Checkpoint("a3")
	a4, _, _ := g.Checkpoint("a4")
	if a3.RowsAt <= a1.Place.Index || a3.RowsAt >= a3.Place.Index || a4.RowsAt != a3.RowsAt {
		t.Errorf("rows changed at %d and %d, the cuts are at %d, %d and %d", a3.RowsAt, a4.RowsAt, a1.Place.Index, a3.Place.Index, a4.Place.Index)
	}
}

// What a seed removes has changed the rows: a backup that took them from the one before would bring them back.
func TestRemovalsChangeRows(t *testing.T) {
	c := newLinked(t, 1)
	g := c.leader()
	ts := hlc.Of(time.Now())
	receive(g, 0, 5, theirs(key(1), ts, "one"), theirs(key(2), ts, "two"))
	rowsAt := func(cut string) uint64 {
		_, err := logBarrier(g, Barrier{Cut: cut, Hold: MaxHold, Checkpoint: true, Keep: time.Minute})
		if err := errors.Join(err, release(g, cut, true)); err != nil {
			t.Fatal(err)
		}
		cp, _, err := g.Checkpoint(cut)
		if err != nil {
			t.Fatal(err)
		}
		return cp.RowsAt
	}
	before := rowsAt("a1")
	tag := hlc.NewTimetag(ts, 2, false)
	if r := repair(t, g, Repair{Key: key(1), IfTag: &tag}); r.Done != 1 {
		t.Fatalf("%+v", r)
	}
	if after := rowsAt("a2"); after <= before {
		t.Errorf("rows changed at %d before a removal, and at %d after it", before, after)
	}
}

// A node stops while a checkpoint that was begun waits for its files, and others wait for that to flush the same engine.
func TestStopWhileACheckpointIsBegun(t *testing.T) {
	testenv.Slow(t)
	c := newCluster(t, 1)
	c.create(1)
	n := c.nodes[0]
	for i := range 5 {
		g := c.leader()
		at, err := g.Clock()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := logBarrier(g, Barrier{Cut: fmt.Sprintf("c%d", i), Time: at, Hold: MaxHold, Checkpoint: true, Keep: time.Minute}); err != nil {
			t.Fatal(err)
		}
		g.host.ingests.ingested.push(g)
		g.host.queueJob(job{group: g, make: true})
		time.Sleep(time.Millisecond)
		n.stop() // the test's own deadline ends what hangs
		n.start()
	}
}
