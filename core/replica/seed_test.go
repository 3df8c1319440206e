package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

func storeSeed(t *testing.T, g *Group, s stream.Seeding) {
	t.Helper()
	if err := tryStoreSeed(g, s); err != nil {
		t.Fatal(err)
	}
}

func tryStoreSeed(g *Group, s stream.Seeding) error {
	done := make(chan error, 1)
	g.StoreSeed(&s, func(err error) { done <- err })
	return <-done
}

func repair(t *testing.T, g *Group, rows ...Repair) RepairResult {
	t.Helper()
	done := make(chan RepairResult, 1)
	g.Repair(rows, func(r RepairResult) { done <- r })
	r := <-done
	if r.Err != nil {
		t.Fatal(r.Err)
	}
	return r
}

func contents(t *testing.T, g *Group) (c Contents) {
	t.Helper()
	err := g.ReadApplied(func(v View) (err error) {
		snap := v.Engine().NewSnapshot()
		defer snap.Close()
		c, err = ContentsOf(snap)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// from is a put of a cluster.
func from(cluster uint8, k []byte, ts hlc.Timestamp, value string) mutation.Mutation {
	return mutation.Mutation{Op: mutation.OpPut, Key: k, Value: []byte(value), Timetag: hlc.NewTimetag(ts, cluster, false)}
}

// (S4) What a seed's source must have seen is dropped when another stream brings it late; its position moves all the same.
func TestSeedDecidesAboutWhatComesLate(t *testing.T) {
	c := newLinked(t, 3)
	g := c.leader()
	ts := hlc.Of(time.Now())
	seed := stream.Seeding{
		Source: source, Partitions: 1, Begun: ts, Position: place1(50), Closed: ts,
		Vector: []stream.Origin{{Cluster: 2, Closed: ts}, {Cluster: 3, Closed: ts - 10}},
	}
	storeSeed(t, g, seed)
	third := stream.PartitionOf{Cluster: 3, Table: 9}
	check(t, receiveFrom(g, third, 0, 5, from(3, key(1), ts-10, "late"), from(3, key(2), ts-9, "new"), from(4, key(3), ts-99, "other")), stream.Apply, 5, 1)
	for i, want := range []string{"absent", "new", "other"} {
		if got := stored(t, g, key(i+1)); got != want {
			t.Errorf("key %d: %s, want %s", i+1, got, want)
		}
	}
	rows := []mutation.Batch{{Mutations: []mutation.Mutation{from(3, key(4), ts-20, "seeded")}}}
	if r := receiveAll(g, &Received{Source: source, Batches: rows}); r.Err != nil || r.Lost != 0 {
		t.Errorf("a row that the seed itself brings: %+v", r)
	}
	another := func() *Received {
		return &Received{Source: third, Batches: []mutation.Batch{{Mutations: []mutation.Mutation{from(3, key(5), ts-20, "x")}}}}
	}
	if r := receiveAll(g, another()); r.Err != nil || r.Lost != 0 {
		t.Errorf("a row that another seed brings meanwhile: %+v", r)
	}
	if got := stored(t, g, key(4)); got != "seeded" {
		t.Error(got)
	}
	for _, n := range c.nodes {
		n.stop()
	}
	for _, n := range c.nodes {
		n.start()
	}
	g = c.leader()
	check(t, receiveFrom(g, third, 5, 6, from(3, key(1), ts-10, "late")), stream.Apply, 6, 1)
	if got := contents(t, g).Seeds; len(got) != 1 || got[0].Source != source || got[0].Bound(3) != ts-10 {
		t.Errorf("after a restart: %+v", got)
	}
	seed.Done = true
	storeSeed(t, g, seed)
	if r := receiveAll(g, another()); r.Err != nil || r.Lost != 1 {
		t.Errorf("a row that another seed brings later: %+v", r)
	}
	seed.Done, seed.Prefixes = false, [][]byte{[]byte("nothing")}
	storeSeed(t, g, seed)
	check(t, receiveFrom(g, third, 6, 7, from(3, key(1), ts-10, "late")), stream.Apply, 7, 0) // is none of what the seed brings
	c.equalDigests()
}

// A seed that was begun has to end before its source's stream goes on: what others brought meanwhile was left to it.
func TestSeedThatWasCutShort(t *testing.T) {
	c := newLinked(t, 1)
	g := c.leader()
	ts := hlc.Of(time.Now())
	receive(g, 0, 5, theirs(key(1), ts, "one"))
	seed := stream.Seeding{Source: source, Partitions: 1, Begun: ts, Position: place1(9), Number: 3}
	storeSeed(t, g, seed)
	r := receive(g, 5, 6, theirs(key(1), ts+1, "two"))
	if r.Err != nil || r.Outcome != stream.Refuse || r.Stored != (stream.Position{}) || stored(t, g, key(1)) != "one" {
		t.Errorf("%+v, %s", r, stored(t, g, key(1)))
	}
	if at := g.Positions(); len(at) != 1 || !at[0].Seeding || at[0].Seed != 0 {
		t.Errorf("while it is under way: %+v", at)
	}
	if r := receiveAll(g, &Received{Source: source, To: place1(9), Set: true}); r.Err != nil || r.Outcome != stream.Apply {
		t.Errorf("its end: %+v", r)
	}
	seed.Done = true
	storeSeed(t, g, seed)
	check(t, receive(g, 9, 10, theirs(key(1), ts+1, "two")), stream.Apply, 10, 0)
	if at := g.Positions(); at[0].Seeding || at[0].Seed != 3 {
		t.Errorf("after it: %+v", at)
	}
}

// Seeds that were asked for before their source was given up bring nothing any more, whether they are under way or begin late. The next one leads on.
func TestSeedOfWhatWasGivenUp(t *testing.T) {
	c := newLinked(t, 3)
	g := c.leader()
	ts := hlc.Of(time.Now())
	seed := stream.Seeding{Source: source, Partitions: 1, Begun: ts, Position: place1(9), Number: 3}
	storeSeed(t, g, seed)
	end := func(number int64) {
		t.Helper()
		if r := receiveAll(c.leader(), &Received{Source: source, End: true, Seed: number}); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	refused := func(number int64) {
		t.Helper()
		g := c.leader()
		rows := []mutation.Batch{{Mutations: []mutation.Mutation{theirs(key(1), ts, "late")}}}
		if r := receiveAll(g, &Received{Source: source, Batches: rows}); !errors.Is(r.Err, ErrGivenUp) {
			t.Errorf("rows: %+v", r)
		}
		if r := receiveAll(g, &Received{Source: source, To: place1(9), Set: true}); !errors.Is(r.Err, ErrGivenUp) {
			t.Errorf("its end: %+v", r)
		}
		late := seed
		late.Number = number
		if err := tryStoreSeed(g, late); !errors.Is(err, ErrGivenUp) {
			t.Errorf("seed %d is begun: %v", number, err)
		}
		if at, _, _ := g.Position(source); !at.Ended() || stored(t, g, key(1)) != "absent" {
			t.Errorf("it stands at %s, and has %s", at, stored(t, g, key(1)))
		}
	}
	end(4)
	refused(3)
	refused(4)
	end(6) // it was to be heard again, and is given up once more before it was
	refused(5)
	for _, n := range c.nodes {
		n.stop()
	}
	for _, n := range c.nodes {
		n.start()
	}
	refused(6)
	seed.Number = 7
	g = c.leader()
	storeSeed(t, g, seed)
	check(t, receiveAll(g, &Received{Source: source, To: place1(9), Set: true}), stream.Apply, 9, 0)
	seed.Done = true
	storeSeed(t, g, seed)
	check(t, receive(g, 9, 10, theirs(key(1), ts, "on")), stream.Apply, 10, 0)
	seed.Number = 6
	if err := tryStoreSeed(g, seed); !errors.Is(err, ErrGivenUp) {
		t.Errorf("a late one after it: %v", err)
	}
	c.equalDigests()
}

// The state of a seed that was long on its way does not take the place of a newer one, even when both are proposed before one of them is applied.
func TestSeedGoesForward(t *testing.T) {
	c := newLinked(t, 3)
	g := c.leader()
	begun := stream.Seeding{Source: source, Partitions: 1, Begun: hlc.Of(time.Now()), Position: place1(9), Version: 4}
	ended := begun
	ended.Done, ended.Version = true, 5
	for _, s := range []*stream.Seeding{&ended, &begun} {
		g.StoreSeed(s, func(err error) {
			if err != nil && !errors.Is(err, ErrOvertaken) { // the first one may be applied by then
				t.Error(err)
			}
		})
	}
	other := stream.Seeding{Source: stream.PartitionOf{Cluster: source.Cluster, Table: source.Table, Partition: source.Partition + 1}, Partitions: 2}
	storeSeed(t, g, other) // is applied behind both
	if err := tryStoreSeed(g, begun); !errors.Is(err, ErrOvertaken) {
		t.Errorf("an older state: %v", err)
	}
	if i := slices.IndexFunc(g.Seeds(), func(s stream.Seeding) bool { return s.Source == source && s.Done }); i < 0 {
		t.Errorf("it has %+v", g.Seeds())
	}
	c.equalDigests()
}

// A repair happens to the row that was looked at, and to no other; timetags may go down, and evaluations see it at once.
func TestRepair(t *testing.T) {
	c := newLinked(t, 3)
	g := c.leader()
	ts := hlc.Of(time.Now())
	receive(g, 0, 5, theirs(key(1), ts, "one"), theirs(key(2), ts, "two"), theirs(key(3), ts, "three"))
	number := func(k []byte, v mutation.Value) *digest.Sum {
		s, err := digest.NewHasher(digest.Options{}).AddRow(k, v)
		if err != nil {
			t.Fatal(err)
		}
		return &s
	}
	old := func(data string) mutation.Value {
		return mutation.Value{Timetag: hlc.NewTimetag(ts, 2, false), Data: []byte(data)}
	}
	older := mutation.Value{Timetag: hlc.NewTimetag(ts-5, 2, false), Data: []byte("older")}
	dead := mutation.Value{Timetag: hlc.NewTimetag(ts-5, 2, true)}
	r := repair(t, g,
		Repair{Key: key(1), Was: number(key(1), old("one")), Put: &older},
		Repair{Key: key(2), Was: number(key(2), old("another")), Put: &older},
		Repair{Key: key(3), Was: number(key(3), old("three"))},
		Repair{Key: key(4), Put: &dead},
		Repair{Key: key(5), Was: number(key(5), older)},
	)
	if r.Done != 3 || r.Changed != 2 {
		t.Errorf("%+v, want 3 done and 2 changed", r)
	}
	for i, want := range []string{"older", "two", "absent", "tombstone of 2", "absent"} {
		if got := stored(t, g, key(i+1)); got != want {
			t.Errorf("key %d: %s, want %s", i+1, got, want)
		}
	}
	tag := old("two").Timetag
	gone := make(chan RepairResult, 1)
	g.Repair([]Repair{{Key: key(2), IfTag: &tag}}, func(r RepairResult) { gone <- r })
	seen := make(chan bool, 1)
	read := make(chan Result, 1)
	g.Propose(&Write{RouteKey: keys.RouteKey(mustSplit(t, key(2))), Evaluate: func(r Reader, _ Now) ([]mutation.Mutation, error) {
		_, found, err := r.Get(key(2))
		seen <- found
		return nil, err
	}, Done: func(r Result) { read <- r }})
	if r := <-gone; r.Err != nil || r.Done != 1 {
		t.Errorf("%+v", r)
	}
	if <-seen {
		t.Error("an evaluation behind a removal still sees the row")
	}
	if r := <-read; r.Err != nil {
		t.Error(r.Err)
	}
	check(t, receive(g, 5, 6, theirs(key(2), ts-50, "long ago")), stream.Apply, 6, 0) // nothing is left that it could lose against
	c.equalDigests()
}

func mustSplit(t *testing.T, k []byte) (hashKey, sortKey []byte) {
	t.Helper()
	hashKey, sortKey, err := keys.Split(k)
	if err != nil {
		t.Fatal(err)
	}
	return hashKey, sortKey
}

// The newest closed timestamp of the own log is stored with the rows that it speaks of.
func TestClosedIsStored(t *testing.T) {
	c := newLinked(t, 1)
	g := c.leader()
	var b mutation.Builder
	b.Add(&mutation.Batch{TS: 5})
	var entry mutation.Entry
	if err := mutation.Decode(b.Seal(mutation.KindData, 1, 5, 4711), &entry); err != nil {
		t.Fatal(err)
	}
	g.applyMu.Lock()
	a := &applier{g: g, eng: g.eng.current, batch: g.eng.current.NewBatch(), applied: g.eng.current.Applied(), meta: g.meta.Load()}
	a.setClosed(&entry)
	a.applied.Index++
	err := a.commit()
	a.batch.Close()
	g.applyMu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	if got := contents(t, g); got.Closed != 4711 || got.Applied.Index == 0 {
		t.Errorf("%+v", got)
	}
}
