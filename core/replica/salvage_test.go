package replica

import (
	"context"
	"errors"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// merged replaces a lone replica with a merge of it.
func merged(t *testing.T, old *Group, holes ...salvage.Range) *Group {
	t.Helper()
	return mergedBy(t, salvage.Rebuild{Table: []byte(`{"id":1,"partition_count":64}`)}, old, holes...)
}

func mergedBy(t *testing.T, order salvage.Rebuild, old *Group, holes ...salvage.Range) *Group {
	t.Helper()
	h := old.host
	testenv.Must(t, h.Retire(salvage.Retire{Replica: old.id}))
	order.Replica, order.Epoch = keys.ReplicaID{Partition: old.id.Partition, Member: 9}, 1
	ask := func(_ context.Context, q *salvage.Query) (*salvage.Answer, error) {
		a, err := h.Readable(q)
		if err == nil {
			a.Page.Holes = salvage.Ranges(holes).Within(a.Page.Range)
		}
		return a, err
	}
	testenv.Must(t, h.Salvage(t.Context(), order, []salvage.Copy{{Replica: old.id, Ask: ask}}))
	g := h.Group(old.id.Partition)
	testenv.Await(t, "an outcome", func() bool { return g.loads.ingest.stuck() || g.Status().Serving })
	if g.loads.ingest.stuck() {
		t.Fatal("the merged replica waits for files that no member has")
	}
	return g
}

// stopBeforeIngest commits an ingest that the replica does not apply.
func stopBeforeIngest(t *testing.T, g *Group, id string) {
	t.Helper()
	s, _ := g.Load(id)
	before := g.Status().LastIndex
	g.loads.ingest.awaitRoom(1 << 62)
	testenv.Must(t, g.prop.appendIngest(s, func(Result) {}))
	g.host.wakeRaft(g)
	testenv.Await(t, "the entry", func() bool { return g.Status().LastIndex > before })
}

func TestMergeDuringALoad(t *testing.T) {
	for name, x := range map[string]struct{ logged, damaged, flushed bool }{
		"sealed": {}, "sealed and damaged": {damaged: true}, "logged": {logged: true}, "logged and damaged": {true, true, false},
		"flushed and damaged": {false, true, true}, "flushed, logged and damaged": {true, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1)
			c.create(1)
			g := c.leader()
			tag := startLoad(t, g, "l1")
			seal(t, g, "l1", makeFile(t, g, "l1", tag, 100))
			testenv.Must(t, put(g, key(1), "newer").Err)
			if x.flushed {
				flush(t, g)
			}
			if x.logged {
				stopBeforeIngest(t, g, "l1")
			}
			if x.damaged {
				spoil(t, g.host.disk.fs, g.loads.staging.loadDir("l1"), stagedSuffix)
			}
			g = merged(t, g)
			_, err := ingest(g, "l1")
			if x.damaged && errors.Is(err, load.ErrUnsealed) {
				seal(t, g, "l1", makeFile(t, g, "l1", tag, 100))
				_, err = ingest(g, "l1")
			}
			testenv.Must(t, err)
			c.expect(g, 1, "newer")
			if lost := len(g.Status().Condition.Holes) > 0; lost != (x.logged && x.damaged) {
				t.Errorf("rows are reported as lost: %v", lost)
			} else if !lost {
				c.expect(g, 2, "loaded")
			}
		})
	}
}

func TestMergeCancelsALoadWhoseConcurrentWritesAreUnknown(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	makeFile(t, g, "l1", startLoad(t, g, "l1"), 100)
	testenv.Must(t, put(g, key(1), "newer").Err)
	g = merged(t, g, salvage.Range{From: keys.Own("x"), To: keys.Own("y")})
	if _, err := ingest(g, "l1"); !errors.Is(err, load.ErrLost) {
		t.Error(err)
	}
	c.expect(g, 1, "newer")
}

func TestStoppedReplicaReportsTheTimeOfItsLastEntry(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	seal(t, g, "l1", makeFile(t, g, "l1", startLoad(t, g, "l1"), 1))
	stopBeforeIngest(t, g, "l1")
	g.quarantine(errors.New("damaged"))
	g.maintain()
	if got, applied := g.Status().Newest, g.eng.opened.Load().Applied().HLC; got <= applied {
		t.Errorf("it reports %s, and has applied %s", got, applied)
	}
}

// Its newest file is intact, and the one with its own owner is not.
func TestMergeIgnoresTheOwnerOfAParent(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	testenv.Must(t, put(g, key(1), "kept").Err)
	e := g.eng.opened.Load()
	b := e.NewBatch()
	defer b.Close()
	b.SetOwner(keys.Owner{Index: g.id.Partition.Index + 1, Count: 64, Original: 1})
	b.SetApplied(e.Applied())
	testenv.Must(t, e.Commit(b))
	flush(t, g)
	c.expect(merged(t, g), 1, "kept")
}

const dividingTable = `{"id":1,"partition_count":2,"original_partition_count":1,"split":{"from":1,"phase":"dividing"}}`

// The readable metadata shows no split.
func TestMergedParentHasTheKeysOfItsChildOnlyUntilThatIsBorn(t *testing.T) {
	for _, x := range []struct {
		count int32
		hole  salvage.Range
	}{{1, ownRange("owner")}, {2, ownRange("owner")}, {count: 1}, {count: 2}} {
		c := newCluster(t, 1)
		c.create(1)
		for i := range 8 {
			testenv.Must(t, put(c.leader(), key(i), "old").Err)
		}
		g := mergedBy(t, salvage.Rebuild{Table: []byte(dividingTable), Count: x.count}, c.leader(), x.hole)
		for i := range 8 {
			if x.count == 1 || staying(i) {
				c.expect(g, i, "old")
			} else if err := put(g, key(i), "new").Err; !errors.Is(err, ErrMoved) {
				t.Errorf("write of the child's row %d: %v", i, err)
			}
		}
	}
}

func TestCopySaysThatItsTimelinesAreUnreadable(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	testenv.Must(t, g.host.Retire(salvage.Retire{Replica: g.id}))
	for _, damaged := range []bool{false, true} {
		if damaged {
			testenv.Must(t, g.host.disk.fs.RemoveAll(g.host.disk.engineDir(g.dir)))
		}
		if a, err := g.host.Readable(&salvage.Query{Replica: g.id}); err != nil || a.State.TrailUnsure != damaged {
			t.Errorf("damaged %t: %+v, %v", damaged, a, err)
		}
	}
}

// The parent runs, and has flushed nothing.
func TestChildIsRebuiltFromItsParentAlone(t *testing.T) {
	c := newCluster(t, 1)
	c.table = `{"id":1,"partition_count":1}`
	c.create(1)
	parent := c.leader()
	for i := range 8 {
		testenv.Must(t, put(parent, key(i), "old").Err)
	}
	splitting{parent: c, members: []Member{{Number: 1, Node: 2}}}.split()
	h, child := parent.host, *c
	child.p.Index = 1
	ask := func(_ context.Context, q *salvage.Query) (*salvage.Answer, error) { return h.Readable(q) }
	order := salvage.Rebuild{Replica: keys.ReplicaID{Partition: child.p, Member: 9}, Epoch: 1, Count: 2, Table: []byte(dividingTable)}
	testenv.Must(t, h.Salvage(t.Context(), order, []salvage.Copy{{Replica: parent.id, Parent: true, Ask: ask}}))
	g := child.leader()
	for i := range 8 {
		if _, found, err := g.eng.get(key(i)); err != nil || found == staying(i) {
			t.Errorf("row %d: found %t, %v", i, found, err)
		}
	}
	if !g.conf.Holes.Contain(key(0)) {
		t.Error("the child does not say that its own writes are lost")
	}
}
