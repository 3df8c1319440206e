package position_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
)

func TestShape(t *testing.T) {
	for sources := int32(1); sources <= 12; sources++ {
		for targets := int32(1); targets <= 12; targets++ {
			s := position.Shape{Sources: sources, Targets: targets}
			reached := map[[2]int32]bool{}
			for hash := range uint64(sources * targets) {
				reached[[2]int32{keys.PartitionOf(hash, sources), keys.PartitionOf(hash, targets)}] = true
			}
			for p := range sources {
				for q := range targets {
					holds, held := slices.Contains(s.Holders(p), q), slices.Contains(s.Held(q), p)
					if holds != reached[[2]int32{p, q}] || held != holds {
						t.Fatalf("%d to %d: partition %d at %d: holder %v, held %v, reached %v", sources, targets, p, q, holds, held, reached[[2]int32{p, q}])
					}
				}
				if !slices.Contains(s.Holders(p), s.Runner(p)) {
					t.Fatalf("%d to %d: the applier of %d runs where no position is", sources, targets, p)
				}
			}
		}
	}
}

func at(index uint64) stream.Position {
	return stream.Position{Generation: 1, Epoch: 1, Index: index}
}

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		stored, from, to uint64
		want             stream.Outcome
	}{
		{5, 5, 8, stream.Apply}, {8, 5, 8, stream.Drop}, {9, 5, 8, stream.Drop}, {4, 5, 8, stream.Refuse}, {6, 5, 8, stream.Refuse}, {0, 0, 1, stream.Apply},
	} {
		if got := stream.Judge(at(c.stored), at(c.from), at(c.to)); got != c.want {
			t.Errorf("stored %d, from %d to %d: %v, want %v", c.stored, c.from, c.to, got, c.want)
		}
	}
}

// target is a target partition: what a batch of its engine changes at once.
type target struct {
	positions map[int32]stream.Position
	rows      map[string]int // how often each row's mutation took effect
}

// world is one source partition's stream and the target's partitions.
type world struct {
	rng     *rand.Rand
	shape   position.Shape
	source  int32
	records []stream.Record
	targets map[int32]*target
	judge   func(stored, from, to stream.Position) stream.Outcome
}

func newWorld(rng *rand.Rand) *world {
	w := &world{rng: rng, shape: position.Shape{Sources: 1 + rng.Int32N(12), Targets: 1 + rng.Int32N(12)}, targets: map[int32]*target{}, judge: stream.Judge}
	w.source = rng.Int32N(w.shape.Sources)
	for _, q := range w.shape.Holders(w.source) {
		w.targets[q] = &target{positions: map[int32]stream.Position{w.source: at(0)}, rows: map[string]int{}}
	}
	index, row := uint64(0), 0
	prev := at(0)
	for range 5 + rng.IntN(30) {
		index += 1 + rng.Uint64N(3)
		var b mutation.Builder
		for range rng.IntN(3) {
			batch := mutation.Batch{TS: hlc.Timestamp(index*100 + uint64(row))}
			for range 1 + rng.IntN(4) {
				key := w.key(&row)
				batch.Mutations = append(batch.Mutations, mutation.Mutation{Op: mutation.OpPut, Key: key, Timetag: hlc.NewTimetag(batch.TS, 1, false)})
			}
			b.Add(&batch)
		}
		r := stream.Record{
			Header: stream.Header{Kind: stream.KindEntry, Last: true, Source: stream.Source{Cluster: 1, Table: 1, Partition: w.source, Partitions: w.shape.Sources}, Position: at(index), Prev: prev},
			Body:   b.Seal(mutation.KindData, 1, hlc.Timestamp(index), 0),
		}
		prev = r.Position
		w.records = append(w.records, r)
	}
	return w
}

// key is the next key that belongs to the source partition.
func (w *world) key(row *int) []byte {
	for {
		*row++
		key := keys.Encode(fmt.Appendf(nil, "k%d", *row), nil)
		if keys.PartitionOf(keys.RouteHash(key), w.shape.Sources) == w.source {
			return key
		}
	}
}

// deliver is what the leader of a target partition does.
func (w *world) deliver(a position.Advance) stream.Outcome {
	t := w.targets[a.Target]
	outcome := w.judge(t.positions[w.source], a.From, a.To)
	if outcome != stream.Apply {
		return outcome
	}
	for _, b := range a.Batches {
		for _, m := range b.Mutations {
			t.rows[string(m.Key)]++
		}
	}
	t.positions[w.source] = a.To
	return outcome
}

// run is an applier from its start until it has read everything, was refused or has crashed. Whatever it has made may arrive, and arrive again.
func (w *world) run(t *testing.T, late *[]position.Advance) {
	held := map[int32]stream.Position{}
	for q, x := range w.targets {
		held[q] = x.positions[w.source]
	}
	s, err := position.NewSplitter(w.shape, w.source, held)
	if err != nil {
		t.Fatal(err)
	}
	reader := stream.NewReader(s.Resume())
	var e mutation.Entry
	for i := range w.records {
		r := &w.records[i]
		take, err := reader.Accept(&r.Header)
		if err != nil {
			t.Fatal(err)
		}
		if !take {
			continue
		}
		if err := r.Entry(&e); err != nil {
			t.Fatal(err)
		}
		advances, err := s.Split(r, &e)
		if err != nil {
			t.Fatal(err)
		}
		if i == len(w.records)-1 || w.rng.IntN(6) == 0 {
			advances = append(advances, s.CatchUp(r.Position)...)
		}
		for _, a := range advances {
			switch w.rng.IntN(12) {
			case 0: // it arrives later, perhaps when its sender is gone; one that does not wait for answers has gone on
				*late = append(*late, clone(a))
				if w.rng.IntN(2) == 0 {
					return
				}
				continue
			case 1: // its answer is lost: sent twice
				w.deliver(a)
			}
			if w.deliver(a) == stream.Refuse {
				return // somebody else was here: begin again
			}
			if w.rng.IntN(20) == 0 {
				*late = append(*late, clone(a))
			}
		}
		if w.rng.IntN(25) == 0 {
			return // crash
		}
	}
}

func clone(a position.Advance) position.Advance {
	var out []mutation.Batch
	for _, b := range a.Batches {
		b.Mutations = slices.Clone(b.Mutations)
		for i := range b.Mutations {
			b.Mutations[i].Key = slices.Clone(b.Mutations[i].Key)
		}
		out = append(out, b)
	}
	a.Batches = out
	return a
}

// Crashes, lost answers, late deliveries and appliers side by side: each row takes effect once, at the partition that it belongs to.
func TestEachRowTakesEffectOnce(t *testing.T) {
	for seed := range uint64(400) {
		if err := live(t, newWorld(rand.New(rand.NewPCG(seed, 0)))); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// The test above sees what it should: it fails when the target applies whatever arrives, and when it takes what is missing something before.
func TestWithoutTheRule(t *testing.T) {
	for name, judge := range map[string]func(stored, from, to stream.Position) stream.Outcome{
		"redelivery": func(stored, from, to stream.Position) stream.Outcome { return stream.Apply },
		"gaps": func(stored, from, to stream.Position) stream.Outcome {
			if stored.Compare(to) >= 0 {
				return stream.Drop
			}
			return stream.Apply
		},
	} {
		found := 0
		for seed := range uint64(100) {
			w := newWorld(rand.New(rand.NewPCG(seed, 0)))
			w.judge = judge
			if live(t, w) != nil {
				found++
			}
		}
		if found == 0 {
			t.Errorf("%s: nothing was found", name)
		}
	}
}

// live runs appliers until every position is at the end, and says what is wrong then.
func live(t *testing.T, w *world) error {
	end := w.records[len(w.records)-1].Position
	var late []position.Advance
	done := func() bool {
		for _, x := range w.targets {
			if x.positions[w.source] != end {
				return false
			}
		}
		return true
	}
	for round := 0; !done(); round++ {
		if round > 10_000 {
			return errors.New("no end")
		}
		w.run(t, &late)
		if len(late) > 0 && w.rng.IntN(2) == 0 {
			i := w.rng.IntN(len(late))
			w.deliver(late[i])
			if w.rng.IntN(2) == 0 {
				late = slices.Delete(late, i, i+1)
			}
		}
	}
	for _, a := range late {
		w.deliver(a)
	}
	return w.check(t)
}

func (w *world) check(t *testing.T) error {
	want := map[int32]map[string]int{}
	for q := range w.targets {
		want[q] = map[string]int{}
	}
	var e mutation.Entry
	for i := range w.records {
		if err := w.records[i].Entry(&e); err != nil {
			t.Fatal(err)
		}
		for _, b := range e.Batches {
			for _, m := range b.Mutations {
				want[keys.PartitionOf(keys.RouteHash(m.Key), w.shape.Targets)][string(m.Key)]++
			}
		}
	}
	for q, x := range w.targets {
		if !maps.Equal(x.rows, want[q]) {
			return fmt.Errorf("target partition %d has %d rows, want %d, or one of them took effect more than once", q, len(x.rows), len(want[q]))
		}
	}
	return nil
}

func TestSplitRefusesForeignRows(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 0)))
	shape := position.Shape{Sources: w.shape.Sources + 1, Targets: w.shape.Targets}
	held := map[int32]stream.Position{}
	for q := range shape.Targets {
		held[q] = at(0)
	}
	s, err := position.NewSplitter(shape, w.source, held)
	if err != nil {
		t.Fatal(err)
	}
	var e mutation.Entry
	for i := range w.records {
		if err := w.records[i].Entry(&e); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Split(&w.records[i], &e); err != nil {
			if !strings.Contains(err.Error(), "partition counts") {
				t.Error(err)
			}
			return
		}
	}
	t.Error("rows of another partition count were taken")
}

func TestCovering(t *testing.T) {
	for name, c := range map[string]struct {
		shape  position.Shape
		target int32
		stored map[int32]int32
		want   []int32
	}{
		"nothing stored":            {position.Shape{Sources: 4, Targets: 2}, 1, nil, []int32{1, 3}},
		"one of two has split":      {position.Shape{Sources: 4, Targets: 2}, 1, map[int32]int32{1: 8, 3: 4, 5: 8}, []int32{1, 3, 5}},
		"only the child has rows":   {position.Shape{Sources: 2, Targets: 4}, 2, map[int32]int32{0: 4, 2: 4}, []int32{2}},
		"the child has split again": {position.Shape{Sources: 2, Targets: 2}, 0, map[int32]int32{0: 4, 2: 8, 6: 8}, []int32{0, 2, 6}},
		"a split was rolled back":   {position.Shape{Sources: 2, Targets: 2}, 0, map[int32]int32{0: 2, 2: 4}, []int32{0}},
		"a smaller table before":    {position.Shape{Sources: 4, Targets: 2}, 0, map[int32]int32{0: 2}, []int32{0, 2}},
	} {
		if got := c.shape.Covering(c.target, func(p int32) int32 { return c.stored[p] }); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
