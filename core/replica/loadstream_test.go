package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// (S0) While a load is under way nothing is closed at or above its timetag: a cluster that was told so would not take the loaded rows from a seed.
func TestLoadHoldsClosedTimeBack(t *testing.T) {
	c := newCluster(t, 3)
	c.table = publishing(oneStream)
	c.create(3)
	g := c.leader()
	closedAfter := func(index uint64) (n int, newest hlc.Timestamp) {
		for _, e := range read(t, g, index+1) {
			if h, err := mutation.ParseHeader(e.Data); err == nil && h.Closed != 0 {
				n, newest = n+1, max(newest, h.Closed)
			}
		}
		return n, newest
	}
	tag := startLoad(t, g, "l1")
	from := g.Status().Applied
	testenv.Await(t, "two ticks during the load", func() bool { n, _ := closedAfter(from - 1); return n >= 2 })
	if _, newest := closedAfter(from - 1); newest >= tag.Timestamp() {
		t.Errorf("%s is closed during a load of timetag %s", newest, tag)
	}
	f := makeFile(t, g, "l1", tag, 5)
	for _, to := range c.groups() {
		give(t, g, to, "l1", f)
	}
	seal(t, g, "l1", f)
	if s, err := ingest(g, "l1"); err != nil || s.Phase != load.Ingested {
		t.Fatalf("%+v %v", s, err)
	}
	testenv.Await(t, "time to be closed again", func() bool { _, newest := closedAfter(from); return newest > tag.Timestamp() })
}

// (L4) A partition that follows another cluster's load does not claim to have what that cluster wrote since, takes nothing more of its stream if the
// load is given up, and goes on once a seed has brought the rows.
func TestLoadByReference(t *testing.T) {
	c := newLinked(t, 1)
	g := c.leader()
	at := hlc.Of(time.Now())
	tag := hlc.NewTimetag(at, 2, false)
	check(t, receive(g, 0, 5, theirs(key(0), at+10, "newer"), theirs(key(1), at-10, "older"), theirs(key(2), at+10, "")), stream.Apply, 5, 0)
	if s, err := step(func(done func(load.State, error)) {
		g.StartLoad(load.State{ID: "l1", Timetag: tag, ByReference: true, MaxTouchedBytes: 1000}, done)
	}); err != nil || s.Phase != load.Started {
		t.Fatalf("%+v %v", s, err)
	}
	if newer, err := g.Newer("l1", [][]byte{key(0), key(1), key(2), key(3), key(4)}); err != nil || !slices.Equal(newer, []bool{true, false, true, false, false}) {
		t.Errorf("newer: %v %v", newer, err)
	}
	if newer, err := g.Newer("l1", nil); err != nil || len(newer) != 0 {
		t.Errorf("no keys: %v %v", newer, err)
	}
	if r := receiveAll(g, &Received{Source: source, From: place1(5), To: place1(6), Closed: at + 100}); r.Err != nil {
		t.Fatal(r.Err)
	}
	record := &stream.Load{ID: "l", Timetag: tag, From: "somewhere"}
	if s := g.Positions()[0]; s.Closed != at-1 || !s.Passes(record) || s.Lacks != 0 {
		t.Errorf("during the load: %+v, want %s closed", s, at-1)
	}
	if c := contents(t, g); !c.Follows {
		t.Error("a snapshot does not say that rows are still to come")
	}

	// More is written than is kept apart: it starts over, and earlier files do not count.
	started, _ := g.Load("l1")
	if r := put(g, key(3), string(make([]byte, 2000))); r.Err != nil {
		t.Fatal(r.Err)
	}
	if s, err := step(func(done func(load.State, error)) {
		g.StartLoad(load.State{ID: "l1", Timetag: tag, ByReference: true, MaxTouchedBytes: 1000}, done)
	}); err != nil || s.Phase != load.Started || s.Index <= started.Index {
		t.Fatalf("%+v %v", s, err)
	}
	if newer, err := g.Newer("l1", [][]byte{key(1), key(3)}); err != nil || !slices.Equal(newer, []bool{false, true}) {
		t.Error(newer, err)
	}

	if s, err := step(func(done func(load.State, error)) { g.CancelLoad("l1", done) }); err != nil || s.Phase != load.Forgone {
		t.Fatalf("%+v %v", s, err)
	}
	if s := g.Positions()[0]; s.Closed != at-1 || s.Lacks != tag {
		t.Errorf("after it was given up: %+v", s)
	}
	if r := receive(g, 6, 7, theirs(key(4), at+200, "v")); !errors.Is(r.Err, ErrUnseeded) {
		t.Errorf("%+v", r)
	}
	seed := stream.Seeding{Source: source, Partitions: 1, Begun: at, Position: place1(50), Closed: at + 300, Done: true}
	storeSeed(t, g, seed)
	if s := g.Positions()[0]; s.Closed != at+100 || s.Lacks != 0 {
		t.Errorf("after a seed: %+v", s)
	}
	check(t, receive(g, 6, 7, theirs(key(4), at+400, "v")), stream.Apply, 7, 0)
}
