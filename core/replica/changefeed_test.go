package replica

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const tableWithFeed = `{"id":1,"partition_count":1,"streams":[{"name":"feed/a","generation":1,"feed":{"name":"a","snapshot":true}}]}`

// backfilled returns the keys that a backfill takes, read a few at a time.
func backfilled(t *testing.T, g *Group, b stream.Backfill) (taken [][]byte) {
	t.Helper()
	for from := []byte(nil); ; {
		rows, err := g.Rows(b, from, 50)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range rows.Mutations {
			taken = append(taken, m.Key)
		}
		if from = rows.Next; from == nil {
			return taken
		}
	}
}

// sweepAll returns the removals of all stored rows, as a sweep that found them expired would.
func sweepAll(t *testing.T, g *Group) []mutation.Mutation {
	var rows []engine.SweepRow
	if err := g.ReadApplied(func(v View) (err error) {
		rows, _, err = v.Engine().Sweep(nil, 10_000, 10_000, func(mutation.Value) bool { return true })
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return SweepMutations(rows, 1)
}

// loggedRemovals proposes a sweep, and returns the keys that it puts into the log.
func loggedRemovals(t *testing.T, g *Group, muts []mutation.Mutation, meanwhile func()) (logged [][]byte) {
	from, done := g.Status().Applied+1, make(chan error, 1)
	meanwhile()
	g.ProposeSweep(muts, func(err error) { done <- err })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for _, e := range read(t, g, from) {
		var entry mutation.Entry
		if mutation.Decode(e.Data, &entry) == nil && entry.Kind == mutation.KindSweep {
			for _, m := range entry.Batches[0].Mutations {
				if m.Op == mutation.OpSweep {
					logged = append(logged, m.Key)
				}
			}
		}
	}
	return logged
}

// A feed publishes each removal in the log as a delete, so none may be there that has no effect.
func TestSweepOfAFedTableLogsOnlyEffectiveRemovals(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	for i := range 3 {
		put(g, key(i), "expired")
	}
	logged := loggedRemovals(t, g, sweepAll(t, g), func() {
		g.SetTable([]byte(tableWithFeed), func(error) {}) // proposed, and perhaps not applied yet
		put(g, key(0), "written again")
		del(g, key(1))
	})
	if !reflect.DeepEqual(logged, [][]byte{key(2)}) {
		t.Errorf("logged removals %q, want only %q", logged, key(2))
	}
	c.expect(g, 0, "written again")
}

func TestLoadBecomesABackfill(t *testing.T) {
	c := newTruncating(t, 1, 1, tableWithFeed)
	g := c.leader()
	put(g, key(9), "before")
	tag := startLoad(t, g, "l1")
	seal(t, g, "l1", makeFile(t, g, "l1", tag, 5))
	put(g, key(0), "newer than the load")
	if _, err := ingest(g, "l1"); err != nil {
		t.Fatal(err)
	}
	s := state(t, g, "feed/a")
	want := []stream.Backfill{{Snapshot: true}, {Number: 1, Loads: []hlc.Timetag{tag}}}
	if s.Gap != nil || !reflect.DeepEqual(s.ChangeFeed.Backfills, want) {
		t.Fatalf("gap %v, %+v", s.Gap, s.ChangeFeed)
	}
	if all, loaded := backfilled(t, g, want[0]), backfilled(t, g, want[1]); len(all) != 6 || len(loaded) != 4 {
		t.Errorf("the snapshot takes %q, the load %q", all, loaded)
	}

	s.Progress.Backfill = stream.Cursor{Number: 1, Next: "\x00\xff"}
	g.ConfirmStream(s.Name, s.Generation, s.Progress)
	testenv.Await(t, "the cursor", func() bool { return state(t, g, "feed/a").Progress == s.Progress })
	c.nodes[0].stop()
	c.nodes[0].start()
	testenv.Await(t, "the cursor after a restart", func() bool {
		got := state(t, c.leader(), "feed/a")
		return got.Progress == s.Progress && reflect.DeepEqual(got.ChangeFeed, &stream.ChangeFeed{Begun: true, Backfills: want[1:]})
	})
}

func TestSplitHandsTheBackfillToTheChild(t *testing.T) {
	s := newSplitting(t)
	g := s.parent.leader()
	setTable(t, g, tableWithFeed)
	progress := state(t, g, "feed/a").Progress
	progress.Backfill.Next = "\x00\x03"
	testenv.Await(t, "the cursor", func() bool {
		g = s.parent.leader()
		g.ConfirmStream("feed/a", 1, progress)
		return state(t, g, "feed/a").Progress == progress
	})
	removals := sweepAll(t, g)
	removals = slices.DeleteFunc(removals, func(m mutation.Mutation) bool { return m.Op == mutation.OpSweep && m.Key[1] != 2 })
	logged := loggedRemovals(t, g, removals, func() { g.ProposeSplit(2, s.members, func(error) {}) })
	for i := range 10 {
		if slices.ContainsFunc(logged, func(k []byte) bool { return bytes.Equal(k, key(i)) }) != staying(i) {
			t.Errorf("row %d stays with the parent: %t, but its removal after the split is logged there: %t", i, staying(i), !staying(i))
		}
	}
	child := state(t, s.child.leader(), "feed/a")
	if child.ChangeFeed.Begun || len(child.ChangeFeed.Backfills) != 1 || child.Progress.Backfill != progress.Backfill {
		t.Errorf("the child has %+v at %+v", child.ChangeFeed, child.Progress)
	}
}

// (stream.F9) The rows that a split has moved are not absent, although the parent no longer has them.
func TestAbsentKeysAreThoseOfThePartition(t *testing.T) {
	s := newSplitting(t)
	g := s.parent.leader()
	var all [][]byte
	for i := range 10 {
		if all = append(all, key(i)); i < 6 {
			testenv.Must(t, del(g, key(i)).Err)
		}
	}
	g.ProposeSplit(2, s.members, func(error) {})
	child := s.child.leader()
	testenv.Await(t, "the split", func() bool { return g.Owner().Count == 2 })
	for g, parent := range map[*Group]bool{g: true, child: false} {
		var want []mutation.Mutation
		for i := range 6 {
			if staying(i) == parent {
				want = append(want, mutation.Mutation{Op: mutation.OpDelete, Key: key(i)})
			}
		}
		if rows, err := g.Absent(all); err != nil || len(want) == 0 || !reflect.DeepEqual(rows.Mutations, want) {
			t.Errorf("parent %t: %v, %v; want %v", parent, rows.Mutations, err, want)
		}
	}
}

func TestStoppedFeedRetainsNoLog(t *testing.T) {
	c := newTruncating(t, 1, 1, tableWithFeed)
	g := c.leader()
	g.GiveUpStream("feed/a", 1, g.Status().Applied+1, "a test")
	testenv.Await(t, "the gap", func() bool { s := state(t, g, "feed/a"); return s.Stopped() })
	if held := g.meta.Load().streams.held(); held != noHold {
		t.Errorf("the log is retained after entry %d", held)
	}
}

// (stream.F6) Another leader may have repeated a part of what this one had sent.
func TestFeedProgressOfAnEarlierTermIsVoid(t *testing.T) {
	c := newCluster(t, 1)
	c.table = tableWithFeed
	c.create(1)
	g := c.leader()
	term, _ := g.Serving()
	before, index := state(t, g, "feed/a"), put(g, key(0), "v").Index
	sent := stream.Progress{Sent: place1(index), Scanned: index}
	g.ConfirmFeed(term-1, "feed/a", 1, sent)
	testenv.Await(t, "two ticks", func() bool { return g.Status().Applied >= index+2 })
	if got := g.FeedProgress(term, state(t, g, "feed/a")); got != before.Progress {
		t.Fatalf("progress %+v, want %+v", got, before.Progress)
	}
	g.ConfirmFeed(term, "feed/a", 1, sent)
	if got := g.FeedProgress(term, before); got != sent {
		t.Errorf("a new publisher starts at %+v, want %+v", got, sent)
	}
}

// The survivor of a forced recovery may learn of a feed only afterwards.
func TestDescriptorStopsARecoveredFeed(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	for _, step := range []struct {
		from, to string
		stopped  bool
	}{
		{`"name":"a"`, `"name":"a","recovered":[1]`, false},
		{`"name":"a"`, `"name":"a","recovered":[1,0]`, true},
		{`"generation":1`, `"generation":2`, false},
		{`"generation":1,"feed":{`, `"generation":3,"feed":{"recovered":[0],`, true},
	} {
		setTable(t, g, strings.Replace(tableWithFeed, step.from, step.to, 1))
		if s := state(t, g, "feed/a"); s.Stopped() != step.stopped {
			t.Errorf("with %s: %+v", step.to, s)
		}
	}
}

// (stream.F8)
func TestResyncContinuesTheLogOfAFeed(t *testing.T) {
	c := newCluster(t, 1)
	c.table = tableWithFeed
	c.create(1)
	g := c.leader()
	resync := func(generation int, how string) stream.State {
		setTable(t, g, strings.Replace(tableWithFeed, `"generation":1,"feed":{`, fmt.Sprintf(`"generation":%d,"feed":{"resync":%q,`, generation, how), 1))
		return state(t, g, "feed/a")
	}
	before := state(t, g, "feed/a").Progress
	before.Backfill, before.Receipt = stream.Cursor{Number: 1}, stream.Receipt{Cluster: "k", Topic: "t", End: 9, After: 7, Sum: 5}
	g.ConfirmStream("feed/a", 1, before)
	testenv.Await(t, "the receipt", func() bool { return state(t, g, "feed/a").Progress == before })
	const stored = `"receipt":{"cluster":"k","topic":"t","end":9,"after":7,"sum":5}`
	if text := encodeStream(state(t, g, "feed/a")); !strings.Contains(string(text), stored) {
		t.Errorf("stored as %s, want %s in it", text, stored)
	}
	del(g, key(0))

	s, want := resync(2, "continue"), before
	want.Sent.Generation, want.Backfill, want.Receipt.Resynced = 2, stream.Cursor{}, true
	if s.Progress != want || !reflect.DeepEqual(s.ChangeFeed, stream.ResyncedChangeFeed()) {
		t.Errorf("continued as %+v with %+v, want %+v", s.Progress, s.ChangeFeed, want)
	}
	const pruning = `"feed":{"backfills":[{"number":0,"prune":true},{"number":1,"snapshot":true}]}`
	if text := encodeStream(s); !strings.Contains(string(text), pruning) {
		t.Errorf("stored as %s, want %s in it", text, pruning)
	}
	if s = resync(3, "skip"); s.Progress.Scanned != before.Scanned || s.Progress.Receipt != (stream.Receipt{}) {
		t.Errorf("a partition that has its log skipped to %+v", s.Progress)
	}
	g.GiveUpStream("feed/a", 3, math.MaxUint64, "a test")
	testenv.Await(t, "the gap", func() bool { s := state(t, g, "feed/a"); return s.Stopped() })
	if s = resync(4, "continue"); !s.Stopped() {
		t.Error("a loss that nobody has accepted was passed")
	}
	if s = resync(5, "skip"); s.Stopped() || s.Progress.Scanned <= before.Scanned || !s.ChangeFeed.Backfills[0].Prune {
		t.Errorf("after an accepted loss: %+v", s)
	}
	// A generation that accepts a loss may be replaced before the partition hears of it.
	g.GiveUpStream("feed/a", 5, math.MaxUint64, "a test")
	testenv.Await(t, "the gap", func() bool { s := state(t, g, "feed/a"); return s.Stopped() })
	for i, stopped := range []bool{true, false} {
		accepted := 4 + 3*i
		setTable(t, g, strings.Replace(tableWithFeed, `"generation":1,"feed":{`, fmt.Sprintf(`"generation":%d,"feed":{"resync":"continue","accepted":%d,`, 7+2*i, accepted), 1))
		if s := state(t, g, "feed/a"); s.Stopped() != stopped {
			t.Errorf("with the loss of generation %d accepted: %+v", accepted, s)
		}
	}
}
