package replica

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// step waits for what becomes of a step of a load.
func step(start func(done func(load.State, error))) (load.State, error) {
	type outcome struct {
		s   load.State
		err error
	}
	ch := make(chan outcome, 1)
	start(func(s load.State, err error) { ch <- outcome{s, err} })
	o := <-ch
	return o.s, o.err
}

func startLoad(t *testing.T, g *Group, id string) hlc.Timetag {
	t.Helper()
	for after := hlc.Timestamp(0); ; after *= 2 {
		after += 1000
		tag := hlc.NewTimetag(g.host.clock.Last()+after, 1, false)
		s, err := step(func(done func(load.State, error)) {
			g.StartLoad(load.State{ID: id, Timetag: tag, MaxTouchedBytes: 1 << 20}, done)
		})
		if late := (*load.LateError)(nil); errors.As(err, &late) {
			continue
		}
		if err != nil || s.Phase != load.Started || s.Timetag != tag {
			t.Fatalf("%+v %v", s, err)
		}
		return tag
	}
}

// makeFile stages a file with rows h0..h(n-1).
func makeFile(t *testing.T, g *Group, id string, tag hlc.Timetag, n int) load.File {
	t.Helper()
	var rows [][]byte
	for i := range n {
		rows = append(rows, key(i))
	}
	slices.SortFunc(rows, bytes.Compare)
	f, err := g.MakeFile(id, func(w *engine.TableWriter) error {
		for _, k := range rows {
			if err := w.Add(k, mutation.Value{Timetag: tag, Data: []byte("loaded")}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// give stages a file at another member, from the one that has it.
func give(t *testing.T, from, to *Group, id string, f load.File) {
	t.Helper()
	data := make([]byte, f.Bytes)
	if n, err := from.ReadStaged(id, f.XXH64, 0, data); err != nil || n != len(data) {
		t.Fatalf("%d bytes, %v", n, err)
	}
	testenv.Await(t, "a member to know the load", func() bool { _, ok := to.Load(id); return ok })
	if err := to.StageFile(id, f, bytes.NewReader(data)); err != nil {
		t.Fatal(err)
	}
}

func seal(t *testing.T, g *Group, id string, files ...load.File) {
	t.Helper()
	start, _ := g.Load(id)
	if s, err := step(func(done func(load.State, error)) { g.MadeLoad(start, load.Files{Files: files}, done) }); err != nil || !s.Made {
		t.Fatalf("%+v %v", s, err)
	}
	if s, err := step(func(done func(load.State, error)) { g.SealLoad(id, start.Timetag, done) }); err != nil || s.Phase != load.Sealed {
		t.Fatalf("%+v %v", s, err)
	}
}

func ingest(g *Group, id string) (load.State, error) {
	return step(func(done func(load.State, error)) { g.IngestLoad(id, 0, done) })
}

func (c *cluster) groups() (all []*Group) {
	for _, n := range c.nodes {
		if g := n.host.Group(c.p); g != nil {
			all = append(all, g)
		}
	}
	return all
}

func (c *cluster) expect(g *Group, i int, want string) {
	c.t.Helper()
	if got, err := get(g, key(i)); err != nil || got != want {
		c.t.Errorf("row %d: %q %v, want %q", i, got, err, want)
	}
}

func del(g *Group, k []byte) Result {
	done := make(chan Result, 1)
	h, s, _ := keys.Split(k)
	g.Propose(&Write{
		RouteKey: keys.RouteKey(h, s), Mutations: []mutation.Mutation{{Op: mutation.OpDelete, Key: k}}, Done: func(r Result) { done <- r },
	})
	return <-done
}

// (L1) Rows that are older than the load lose, what is written while it runs wins, deletes too. (L3) It is not done twice.
func TestLoadTakesItsPlaceBetweenWrites(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	for _, i := range []int{1, 2, 3, 99} {
		if r := put(g, key(i), "before"); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	tag := startLoad(t, g, "l1")
	f := makeFile(t, g, "l1", tag, 50)
	for _, to := range c.groups() {
		give(t, g, to, "l1", f)
	}
	for _, r := range []Result{put(g, key(2), "during"), del(g, key(3)), put(g, key(77), "during")} {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if _, err := ingest(g, "l1"); err == nil {
		t.Fatal("ingested without a seal")
	}
	seal(t, g, "l1", f)
	c.expect(g, 1, "before")
	s, err := ingest(g, "l1")
	if err != nil || s.Phase != load.Ingested {
		t.Fatalf("%+v %v", s, err)
	}
	for i, want := range map[int]string{0: "loaded", 1: "loaded", 2: "during", 3: "", 49: "loaded", 77: "during", 99: "before"} {
		c.expect(g, i, want)
	}
	if r := put(g, key(1), "after"); r.Err != nil {
		t.Fatal(r.Err)
	}
	if _, err := ingest(g, "l1"); err != nil {
		t.Fatal("a second time:", err)
	}
	c.expect(g, 1, "after")
	if n := g.TouchedBytes(); n != 0 {
		t.Errorf("%d touched bytes are left", n)
	}
	if s, err := step(func(done func(load.State, error)) { g.EndLoad("l1", done) }); err != nil || s.Phase != load.Ended {
		t.Fatalf("%+v %v", s, err)
	}
	c.equalDigests()
	for _, m := range c.groups() {
		flush(t, m)
		testenv.Await(t, "the staged files to go", func() bool {
			return errors.Is(m.loads.staging.complete(&load.State{ID: "l1", Files: []load.File{f}}), load.ErrMissing)
		})
	}
	if s, err := step(func(done func(load.State, error)) { g.StartLoad(load.State{ID: "l1", Timetag: tag}, done) }); err != nil || s.Phase != load.Ended {
		t.Errorf("started after its end: %+v %v", s, err)
	}
}

// A member without the files stops in front of the ingest, does not become the leader, and goes on once it has them.
func TestMemberWithoutFilesWaits(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	f := makeFile(t, g, "l1", startLoad(t, g, "l1"), 20)
	var without *Group
	for _, m := range c.groups() {
		if m == g || without != nil {
			give(t, g, m, "l1", f)
		} else {
			without = m
		}
	}
	seal(t, g, "l1", f)
	if _, err := ingest(g, "l1"); err != nil {
		t.Fatal(err)
	}
	if r := put(g, key(1), "after"); r.Err != nil {
		t.Fatal(r.Err)
	}
	testenv.Await(t, "the member to miss the files", func() bool { s, lacks := without.LackingLoad(); return lacks && slices.Contains(s.Files, f) })
	c.nodeOf(g).stop()
	next := c.leader()
	if next == without {
		t.Fatal("it leads")
	}
	c.expect(next, 0, "loaded")
	c.expect(next, 1, "after")
	give(t, next, without, "l1", f)
	testenv.Await(t, "it to catch up", func() bool { return without.applied.Load() >= next.applied.Load() })
	c.nodes[slices.Index(c.nodes, c.nodeOf(next))].stop()
	for _, n := range c.nodes {
		if n.stop == nil {
			n.start()
			break
		}
	}
	testenv.Await(t, "a leader", func() bool { return c.leader() != nil })
	c.expect(c.leader(), 0, "loaded")
}

// Increments that come while the ingest is on its way see its rows.
func TestEvaluationsWaitForAnIngest(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	if _, r := incr(g, key(500)); r.Err != nil {
		t.Fatal(r.Err)
	}
	tag := startLoad(t, g, "l1")
	f, err := g.MakeFile("l1", func(w *engine.TableWriter) error {
		return w.Add(key(500), mutation.Value{Timetag: tag, Data: []byte("1000")})
	})
	if err != nil {
		t.Fatal(err)
	}
	seal(t, g, "l1", f)
	ingested := make(chan error, 1)
	g.IngestLoad("l1", 0, func(_ load.State, err error) { ingested <- err })
	n, r := incr(g, key(500))
	if r.Err != nil || n != 1001 {
		t.Errorf("%d %v, want 1001", n, r.Err)
	}
	if err := <-ingested; err != nil {
		t.Fatal(err)
	}
}

func TestARewriteYieldsToALoadThatStartsDuringItsEvaluation(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	rewrite := func(meanwhile func()) error {
		result := make(chan Result, 1)
		g.Propose(&Write{
			YieldToLoads: true,
			Evaluate: func(Reader, Now) ([]mutation.Mutation, error) {
				meanwhile()
				return []mutation.Mutation{{Op: mutation.OpPut, Key: key(1), Value: []byte("old")}}, nil
			},
			Done: func(r Result) { result <- r },
		})
		return (<-result).Err
	}
	if err := rewrite(func() {}); err != nil {
		t.Fatalf("without a load: %v", err)
	}
	if err := rewrite(func() { startLoad(t, g, "l1") }); !errors.Is(err, ErrLoading) {
		t.Errorf("with a load: %v", err)
	}
}

// A load that waits for the disk holds up its own partition only: the others have the same applier.
func TestIngestHoldsUpNoOtherPartition(t *testing.T) {
	c := newCluster(t, 1)
	n := c.nodes[0]
	n.stop()
	reached, released := make(chan struct{}), make(chan struct{})
	n.fs = errorfs.Wrap(n.fs, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
		if op == errorfs.OpLink && strings.HasSuffix(path, ".sst") {
			close(reached)
			<-released
		}
		return nil
	}))
	n.opts = func(o *HostOptions) { o.Workers = 1 }
	n.start()
	c.create(1)
	g := c.leader()
	c.p.Index = 1
	c.create(1)
	other := c.leader()
	seal(t, g, "l1", makeFile(t, g, "l1", startLoad(t, g, "l1"), 10))
	ingested, written := make(chan error, 1), make(chan error, 1)
	g.IngestLoad("l1", 0, func(_ load.State, err error) { ingested <- err })
	<-reached
	go func() { written <- put(other, key(1), "meanwhile").Err }()
	select {
	case err := <-written:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(20 * time.Second):
		t.Error("a write to another partition waits for the load")
	}
	close(released)
	if err := <-ingested; err != nil {
		t.Fatal(err)
	}
	c.expect(g, 1, "loaded")
}

func TestLoadIsRefused(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	begin := func(s load.State) (load.State, error) {
		return step(func(done func(load.State, error)) { g.StartLoad(s, done) })
	}
	late := (*load.LateError)(nil)
	if r := put(g, key(1), "v"); r.Err != nil {
		t.Fatal(r.Err)
	}
	if _, err := begin(load.State{ID: "old", Timetag: hlc.NewTimetag(hlc.Of(time.Now().Add(-time.Minute)), 1, false)}); !errors.As(err, &late) {
		t.Error("a timetag of the past:", err)
	}
	if _, err := begin(load.State{ID: "../x"}); err == nil {
		t.Error("a path for an id")
	}
	startLoad(t, g, "l1")
	if _, err := begin(load.State{ID: "l2", Timetag: hlc.NewTimetag(hlc.Of(time.Now().Add(time.Second)), 1, false)}); !errors.Is(err, load.ErrOther) {
		t.Error("a second load:", err)
	}
	f := load.File{XXH64: fmt.Sprintf("%016x", 1), Bytes: 3}
	if err := g.StageFile("l1", f, bytes.NewReader([]byte("abc"))); err == nil {
		t.Error("a file with another hash")
	}
	if err := g.StageFile("l2", f, bytes.NewReader([]byte("abc"))); !errors.Is(err, load.ErrUnknown) {
		t.Error("a file of no load:", err)
	}
	for range 5 {
		if r := put(g, key(1), string(make([]byte, 300<<10))); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if _, err := step(func(done func(load.State, error)) { g.SealLoad("l1", 0, done) }); !errors.Is(err, load.ErrOverrun) {
		t.Error("a seal after too many writes:", err)
	}
	if _, err := step(func(done func(load.State, error)) { g.CancelLoad("l1", done) }); err != nil {
		t.Error(err)
	}
	if _, known := g.Load("l1"); known {
		t.Error("it is known after it was cancelled")
	}
	startLoad(t, g, "l1")
}

// (L1) A load that is started once more has another timetag: files that were made before do not count, whoever made them, and it cannot be sealed without
// new ones.
func TestLoadIsStartedOnceMore(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	made := func(start load.State, f load.File) error {
		_, err := step(func(done func(load.State, error)) { g.MadeLoad(start, load.Files{Files: []load.File{f}}, done) })
		return err
	}
	sealed := func(tag hlc.Timetag) error {
		_, err := step(func(done func(load.State, error)) { g.SealLoad("l1", tag, done) })
		return err
	}
	first := startLoad(t, g, "l1")
	before, _ := g.Load("l1")
	f := makeFile(t, g, "l1", first, 5)
	if err := made(before, f); err != nil {
		t.Fatal(err)
	}
	second := startLoad(t, g, "l1")
	if err := sealed(second); !errors.Is(err, load.ErrRestarted) {
		t.Error("sealed with the files of the first start:", err)
	}
	if err := made(before, f); !errors.Is(err, load.ErrRestarted) {
		t.Error("files of the first start, behind the second:", err)
	}
	seal(t, g, "l1", makeFile(t, g, "l1", second, 5))
	if _, err := ingest(g, "l1"); err != nil {
		t.Fatal(err)
	}
	if tag, found, err := g.eng.current.Timetag(key(1)); err != nil || !found || tag != second {
		t.Errorf("a row has timetag %s, found %v, %v, want %s", tag, found, err, second)
	}
}

// The rows of a load are not in the log: who reads the stream of the partition is told that something is missing.
func TestLoadMakesAGap(t *testing.T) {
	c := newTruncating(t, 1, 1, publishing(oneStream))
	g := c.leader()
	f := makeFile(t, g, "l1", startLoad(t, g, "l1"), 5)
	seal(t, g, "l1", f)
	s, err := ingest(g, "l1")
	if err != nil {
		t.Fatal(err)
	}
	if gap := g.Streams()[0].Gap; gap == nil || gap.To.Index != s.Index || gap.Reason != "load l1 was ingested" {
		t.Errorf("%+v, want one up to %d", gap, s.Index)
	}
}

// A member that joins in the middle of a load gets what was written since its start with its snapshot.
func TestSnapshotCarriesALoad(t *testing.T) {
	c := newTruncating(t, 3, 2, c1table)
	g := c.leader()
	tag := startLoad(t, g, "l1")
	f := makeFile(t, g, "l1", tag, 30)
	for _, r := range []Result{put(g, key(2), "during"), del(g, key(3))} {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	for i := range 30 {
		if r := put(g, key(100+i), "more"); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	flush(t, g)
	testenv.Await(t, "the log to be truncated", func() bool { st := g.Status(); return st.FirstIndex > 10 })
	n := c.nodes[2]
	if err := n.host.Create(Spec{ID: keys.ReplicaID{Partition: c.p, Member: 3}, Table: []byte(c.table)}); err != nil {
		t.Fatal(err)
	}
	if err := g.AddLearner(Member{Number: 3, Node: n.id}, g.Status().ConfIndex); err != nil {
		t.Fatal(err)
	}
	testenv.Await(t, "the new member to know the load", func() bool { _, ok := n.host.Group(c.p).Load("l1"); return ok })
	for _, m := range c.groups() {
		give(t, g, m, "l1", f)
	}
	seal(t, g, "l1", f)
	if _, err := ingest(g, "l1"); err != nil {
		t.Fatal(err)
	}
	c.expect(g, 1, "loaded")
	c.expect(g, 2, "during")
	c.expect(g, 3, "")
	c.equalDigests()
}

const c1table = `{"id":1}`

// No cut holds a part of a load: one that comes between the seal and the ingest does not count.
func TestNoCutWhileALoadIsTakenIn(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	barrier := func(id string) error {
		done := make(chan error, 1)
		at, err := g.Clock()
		if err != nil {
			t.Fatal(err)
		}
		g.Barrier(Barrier{Cut: id, Time: at, Hold: MaxHold}, func(_ Place, err error) { done <- err })
		err = <-done
		g.ReleaseBarrier(id, err == nil, func(_ time.Duration, err error) { done <- err })
		if released := <-done; released != nil {
			t.Fatal(released)
		}
		return err
	}
	f := makeFile(t, g, "l1", startLoad(t, g, "l1"), 5)
	if err := barrier("c1"); err != nil {
		t.Error("before the seal:", err)
	}
	seal(t, g, "l1", f)
	if err := barrier("c2"); !errors.Is(err, ErrCutting) {
		t.Error("after the seal:", err)
	}
	if _, err := ingest(g, "l1"); err != nil {
		t.Fatal(err)
	}
	if err := barrier("c3"); err != nil {
		t.Error("after the ingest:", err)
	}
}

// A power cut at any moment of an ingest leaves all of the load's rows, or none, and the load can be brought to its end.
func TestPowerCutAmidIngest(t *testing.T) {
	testenv.Slow(t)
	c, n, fs := newStrictNode(t)
	var writes atomic.Int64 // until the disk keeps nothing more
	n.stop()
	n.fs = errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op, _ string) error {
		if op.OpKind() == errorfs.OpKindWrite && writes.Add(-1) == 0 {
			fs.SetIgnoreSyncs(true)
		}
		return nil
	}))
	n.start()
	old, whole := 0, false
	for cut := int64(1); !whole; cut += 4 {
		id := fmt.Sprintf("l%d", cut)
		g := c.leader()
		for i := range 10 {
			if r := put(g, key(i), "before"); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
		f := makeFile(t, g, id, startLoad(t, g, id), 10)
		if r := put(g, key(7), "during"); r.Err != nil {
			t.Fatal(r.Err)
		}
		seal(t, g, id, f)
		writes.Store(cut)
		if _, err := ingest(g, id); err != nil {
			t.Fatal(err)
		}
		whole = writes.Swap(0) > 0
		n.powerCut(fs)
		g = c.leader()
		want := "loaded"
		if s, known := g.Load(id); !known || s.Phase != load.Ingested {
			want = "before"
			old++
		}
		expectRows(c, g, want)
		if _, err := ingest(g, id); err != nil {
			t.Fatalf("cut at write %d: %v", cut, err)
		}
		expectRows(c, g, "loaded")
	}
	if old == 0 {
		t.Error("no cut came before the entry was synced")
	}
}

// A replica that starts again does not take in once more what it has.
func TestIngestIsDurableSoon(t *testing.T) {
	testenv.Slow(t)
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	f := makeFile(t, g, "l1", startLoad(t, g, "l1"), 10)
	seal(t, g, "l1", f)
	s, err := ingest(g, "l1")
	if err != nil {
		t.Fatal(err)
	}
	testenv.Await(t, "it to be durable", func() bool {
		durable, err := g.eng.durableApplied()
		return err == nil && durable.Index >= s.Index
	})
}

func expectRows(c *cluster, g *Group, want string) {
	c.t.Helper()
	for i := range 10 {
		if i == 7 {
			c.expect(g, i, "during")
		} else {
			c.expect(g, i, want)
		}
	}
}

// What a seed or a repair removes while a load is active does not come back with the writes that the ingest puts over the load's rows.
func TestRemovalsDuringALoad(t *testing.T) {
	c := newLinked(t, 1)
	g := c.leader()
	tag := startLoad(t, g, "l1")
	f := makeFile(t, g, "l1", tag, 3)
	ts := hlc.Of(time.Now()) + 1e6
	receive(g, 0, 5, theirs(key(100), ts, "stays"), theirs(key(101), ts, "goes"))
	theirTag := hlc.NewTimetag(ts, 2, false)
	if r := repair(t, g, Repair{Key: key(101), IfTag: &theirTag}); r.Done != 1 {
		t.Fatalf("%+v", r)
	}
	seal(t, g, "l1", f)
	if _, err := ingest(g, "l1"); err != nil {
		t.Fatal(err)
	}
	if a, b := stored(t, g, key(100)), stored(t, g, key(101)); a != "stays" || b != "absent" {
		t.Errorf("rows are %q and %q, want stays and absent", a, b)
	}
}

// Ingests are made durable once no more of them come.
func TestIngestsSettleBehindTheLastOne(t *testing.T) {
	i := newIngests()
	i.ingested.push(&Group{})
	i.taken.Add(1)
	for _, want := range []int{1, 0} {
		i.settle()
		if left := len(i.ingested.dirty); left != want {
			t.Errorf("%d ingests are left to be made durable, want %d", left, want)
		}
	}
}

// What a leader has read before the ingest, and what was written since, is put over the load's rows as by its followers, which read all of it then.
func TestTouchedRowsAreGatheredBeforehand(t *testing.T) {
	for name, touched := range map[string]int64{"few": 0, "many": touchedBatchBytes} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3)
			c.create(3)
			g := c.leader()
			f := makeFile(t, g, "l1", startLoad(t, g, "l1"), 20)
			for _, to := range c.groups() {
				give(t, g, to, "l1", f)
			}
			seal(t, g, "l1", f)
			write := func(from, to int, data string) {
				for i := from; i < to; i++ {
					if r := put(g, key(i), data); r.Err != nil {
						t.Fatal(r.Err)
					}
				}
			}
			write(0, 10, "early")
			g.loads.touched.bytes.Add(touched)
			s, _ := g.Load("l1")
			if err := g.loads.gatherTouched(&s, &g.applyMu); err != nil {
				t.Fatal(err)
			}
			if got := len(g.loads.touched.gathered.read.tables) > 0; got != (name == "many") {
				t.Errorf("rows became tables: %v", got)
			}
			write(8, 12, "late")
			if r := del(g, key(0)); r.Err != nil {
				t.Fatal(r.Err)
			}
			if _, err := ingest(g, "l1"); err != nil {
				t.Fatal(err)
			}
			for i, want := range map[int]string{0: "tombstone of 1", 1: "early", 7: "early", 8: "late", 11: "late", 12: "loaded"} {
				if got := stored(t, g, key(i)); got != want {
					t.Errorf("row %d: %q, want %q", i, got, want)
				}
			}
			c.equalDigests()
		})
	}
}

// Partitions of one node start one after the other, and all take the timetag of the load, whatever is written meanwhile. The node's clock stays where it
// is: it would go further ahead with each load that had to be started again.
func TestLoadStartsInPartitionsOfOneNode(t *testing.T) {
	c := newCluster(t, 1)
	var groups []*Group
	for i := range int32(3) {
		c.p.Index = i
		c.create(1)
		groups = append(groups, c.leader())
	}
	clock := groups[0].host.clock
	tag := hlc.NewTimetag(clock.Now()+hlc.Timestamp(time.Hour.Microseconds()), 1, false)
	for i, g := range groups {
		s, err := step(func(done func(load.State, error)) {
			g.StartLoad(load.State{ID: "l", Timetag: tag, MaxTouchedBytes: 1 << 20}, done)
		})
		if err != nil || s.Timetag != tag {
			t.Fatalf("partition %d: %+v %v", i, s, err)
		}
		for _, other := range groups {
			if r := put(other, key(1), "v"); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
		if at, err := g.Clock(); err != nil || at <= tag.Timestamp() {
			t.Errorf("partition %d stamps with %s, its load has %s: %v", i, at, tag, err)
		}
	}
	if ahead := time.Until(clock.Last().Time()); ahead > time.Minute {
		t.Errorf("the node's clock is %s ahead", ahead)
	}
}

// An ingest that finds no room waits for it, wherever that happens. What is read meanwhile is the state before, or nothing.
func TestIngestWaitsForRoom(t *testing.T) {
	testenv.Slow(t)
	for name, c := range map[string]struct {
		lacks string // what there is no room for a link of
		shows error
	}{
		"for the files":              {"/loads/l1/", nil},
		"for what was written since": {"/touched-", ErrNotReady},
	} {
		t.Run(name, func(t *testing.T) {
			var refused atomic.Int64
			var full atomic.Bool
			cl := emptyCluster(t, 1, func(n *node) {
				n.fs = errorfs.Wrap(n.fs, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
					if op == errorfs.OpOpen && full.Load() && strings.Contains(path, c.lacks) {
						refused.Add(1)
						return syscall.ENOSPC
					}
					return nil
				}))
			})
			cl.create(1)
			g := cl.leader()
			for i := range 10 {
				cl.mustPut(g, i)
			}
			before, err := get(g, key(1))
			if err != nil {
				t.Fatal(err)
			}
			f := makeFile(t, g, "l1", startLoad(t, g, "l1"), 20)
			seal(t, g, "l1", f)
			if r := put(g, key(7), "during"); r.Err != nil {
				t.Fatal(r.Err)
			}
			g.loads.touched.bytes.Add(touchedBatchBytes) // they become a table
			full.Store(true)
			ingested := make(chan error, 1)
			go func() {
				_, err := ingest(g, "l1")
				ingested <- err
			}()
			testenv.Await(t, "two attempts", func() bool { return refused.Load() > 1 })
			if err := g.ReadApplied(func(v View) error {
				got, _, err := v.Get(key(1))
				if err == nil && string(got.Data) != before {
					t.Errorf("row 1 is %q meanwhile", got.Data)
				}
				return err
			}); !errors.Is(err, c.shows) {
				t.Errorf("a read meanwhile: %v", err)
			}
			full.Store(false)
			if err := errors.Join(<-ingested, g.Failure()); err != nil {
				t.Fatal(err)
			}
			testenv.Await(t, "its lease", func() bool { return g.Status().Serving }) // there is nobody else who could lead
			expectRows(cl, g, "loaded")
		})
	}
}

// A load is not decided while there is little room: the ingest could not be called off.
func TestNoLoadIsSealedOnAFullDisk(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	tag := startLoad(t, g, "l1")
	try := func() error {
		_, err := step(func(done func(load.State, error)) { g.SealLoad("l1", tag, done) })
		return err
	}
	g.host.SetDiskFull(true)
	if err := try(); !errors.Is(err, ErrDiskFull) {
		t.Error(err)
	}
	g.host.SetDiskFull(false)
	if err := try(); errors.Is(err, ErrDiskFull) {
		t.Error(err)
	}
}
