package applier_test

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// chain is a source whose writers hand numbers to each other: number n is written, in some partition, once n-1 was acknowledged. Its partitions
// reach Kafka at paces of their own. Of a consistent table the numbers have no gap.
type chain struct {
	t        *testing.T
	rng      *rand.Rand
	shape    position.Shape
	clock    *clock
	scripts  []*script
	topics   []*topic
	table    *table
	fault    fault
	seeded   bool               // partitions are seeded now and then
	lost     bool               // the source is
	runs     []*applier.Applier // nil = its node is away
	goal     *metaapi.LinkPoint // as the control plane has it
	earliest metaapi.LinkCut    // likewise
	steps    int                // that were ended
	numbers  int
	cuts     int
}

// fault is what is left out on purpose.
type fault string

const (
	noFault    fault = ""
	fresh      fault = "rows are applied as they come"
	anyCut     fault = "a cut that failed counts"
	unended    fault = "the step that was under way is not ended"
	seedForgot fault = "it is forgotten how new the rows of a seed are"
	noSkipping fault = "the nodes are not told which cuts to skip"
)

func newChain(t *testing.T, seed uint64, f fault) *chain {
	c := &chain{t: t, rng: rand.New(rand.NewPCG(seed, 11)), clock: &clock{now: epoch}, fault: f, seeded: f == seedForgot || f == noFault && seed%2 == 0}
	c.shape = position.Shape{Sources: pick(c.rng, 2, 4, 8), Targets: pick(c.rng, 2, 4, 8)}
	c.table = newTable(c.shape.Targets)
	for p := range c.shape.Sources {
		s := newScript(p, c.shape.Sources)
		c.scripts, c.topics, c.runs = append(c.scripts, s), append(c.topics, &topic{}), append(c.runs, nil)
		c.topics[p].chunk = func() int { return c.rng.IntN(6) }
		c.topics[p].begin = func(after stream.Position) int {
			i := slices.IndexFunc(c.topics[p].records, func(r stream.Record) bool { return r.Compare(after) > 0 })
			if i < 0 {
				i = len(c.topics[p].records)
			}
			return i
		}
		c.table.seed(c.shape, s.of(), s.prev)
	}
	return c
}

func chainKey(n int) []byte { return keys.Encode(fmt.Appendf(nil, "n%06d", n), nil) }

// write has the next number written.
func (c *chain) write() {
	c.numbers++
	key := chainKey(c.numbers)
	s := c.scripts[keys.PartitionOf(keys.RouteHash(key), c.shape.Sources)]
	s.next(s.put(key, "x"))
}

// cutRecord appends what a partition logs of a cut.
func (s *script) cutRecord(id string, released, counted bool, moment uint64) {
	body, err := json.Marshal(map[string]any{"id": id, "released": released, "counted": counted})
	if err != nil {
		panic(err)
	}
	s.clock = max(s.clock, hlc.Timestamp(moment))
	r := s.next(mutation.Mutation{Op: mutation.OpOwnPut, Key: keys.Own(stream.CutRecord), Value: body})
	r.Kind = stream.KindCut
}

// cut has all partitions stand at one moment; or tries to, while writes go on between their barriers.
func (c *chain) cut() {
	c.cuts++
	id, counts := fmt.Sprint("cut", c.cuts), c.rng.IntN(3) > 0
	moment := uint64(hlc.Of(epoch)) + uint64(c.cuts)*1_000_000
	for _, s := range c.scripts {
		s.cutRecord(id, false, false, moment)
		if !counts {
			c.write()
		}
	}
	told := c.rng.IntN(len(c.scripts)) // leaders may go on by themselves: one has the word for sure
	for p, s := range c.scripts {
		if p == told || c.rng.IntN(2) == 0 {
			s.cutRecord(id, true, counts || c.fault == anyCut, moment)
		}
	}
}

func (c *chain) start(p int) {
	c.runs[p] = applier.New(applier.Options{
		Source: c.scripts[p].of(), Shape: c.shape, Open: c.topics[p].open, Target: c.table, Clock: c.clock.Now, Points: c.fault != fresh,
		MaxBytes: 200 + c.rng.IntN(3000), AdvanceBytes: 1 + c.rng.IntN(300), Window: 1 + c.rng.IntN(3),
	})
}

// control does what the control plane does with what nodes report. They hear of it some time.
func (c *chain) control() {
	cuts, reached := make([][]metaapi.LinkCut, len(c.runs)), true
	for p, a := range c.runs {
		if a == nil {
			return
		}
		s := a.Status()
		reached = reached && (c.goal == nil || s.Point == c.goal.ID)
		cuts[p] = applier.TellCuts(s.Cuts)
		if c.rng.IntN(3) > 0 {
			continue
		}
		if a.SkipCuts(c.earliest); c.goal != nil {
			c.reach(p, a)
		}
	}
	if c.earliest = (metaapi.LinkCut{}); !reached || c.lost {
		return
	}
	if next := metaapi.NextPoint(0, cuts); next != nil {
		c.goal = next
		c.steps++
	} else if c.fault != noSkipping {
		c.earliest = metaapi.EarliestCut(cuts)
	}
}

// place is where the goal stands in a partition's log.
func (c *chain) place(p int) stream.Position {
	place, err := hex.DecodeString(c.goal.Places[p])
	if err != nil {
		c.t.Fatal(err)
	}
	return stream.ParsePosition(place)
}

func (c *chain) reach(p int, a *applier.Applier) { a.Reach(c.goal.ID, c.place(p)) }

// seed brings the rows of a partition out of two snapshots. The position is that of the older one.
func (c *chain) seed(p int) {
	n := len(c.scripts[p].records)
	older := c.rng.IntN(n + 1)
	c.seedAt(p, older, older+c.rng.IntN(n+1-older))
}

// seedAt is seed with the snapshots after so many records.
func (c *chain) seedAt(p, older, newer int) {
	s := c.scripts[p]
	var e mutation.Entry
	for _, q := range c.shape.Holders(int32(p)) {
		if older == 0 || c.table.parts[q].stored[s.of()].Compare(s.records[older-1].Position) > 0 {
			return
		}
	}
	for i := range s.records[:newer] {
		if s.records[i].Kind != stream.KindEntry {
			continue
		}
		if err := mutation.Decode(s.records[i].Body, &e); err != nil {
			c.t.Fatal(err)
		}
		for _, b := range e.Batches {
			for _, m := range b.Mutations {
				c.table.parts[keys.PartitionOf(keys.RouteHash(m.Key), c.shape.Targets)].rows[string(m.Key)] = m
			}
		}
	}
	stored := stream.Stored{Source: s.of(), Position: s.records[older-1].Position, Newest: s.records[newer-1].Position}
	if c.fault == seedForgot {
		stored.Newest = stored.Position
	}
	for _, q := range c.shape.Holders(int32(p)) {
		c.table.parts[q].stored[s.of()] = stored
	}
	c.runs[p] = nil
}

// happen is one thing that happens.
func (c *chain) happen() {
	p := c.rng.IntN(len(c.runs))
	switch n := c.rng.IntN(100); {
	case n < 10 && !c.lost:
		c.write()
	case n < 12 && !c.lost:
		c.cut()
	case n < 30 && !c.lost: // a part of what is there is published
		s := c.scripts[p]
		c.topics[p].set(func(t *topic) {
			left := len(s.records) - len(t.records)
			t.records = append(t.records, s.records[len(t.records):len(t.records)+c.rng.IntN(left+1)]...)
		})
	case n < 32:
		c.clock.advance(time.Duration(c.rng.IntN(3000)) * time.Millisecond)
	case n == 32 && !c.lost && c.seeded && c.rng.IntN(30) == 0:
		c.seed(p)
	case c.runs[p] == nil:
		c.start(p)
	case n == 33:
		c.runs[p] = nil // its node dies, in the middle of a step or not
	case n < 40 && c.fault != fresh:
		c.control()
	case n < 60:
		c.runs[p].StepRead(c.t.Context())
	case n < 65 && c.fault != fresh:
		c.runs[p].StepScout(c.t.Context())
	default:
		c.runs[p].StepSend(c.t.Context(), c.rng.IntN(c.runs[p].Lanes()))
	}
}

// finished says whether the step that was under way has ended everywhere, and whether the table is at a consistent point then.
func (c *chain) finished() (ended, exact bool) {
	exact = true
	for p := range c.runs {
		c.start(p)
		c.reach(p, c.runs[p])
		c.runs[p].StepRead(c.t.Context())
		s := c.runs[p].Status()
		if s.Point != c.goal.ID {
			return false, false
		}
		exact = exact && !s.Ahead
	}
	return true, exact
}

// gap is a number that is missing although a later one is there, 0 = none.
func (c *chain) gap() (missing, last int) {
	for n := 1; n <= c.numbers; n++ {
		key := chainKey(n)
		if _, ok := c.table.parts[keys.PartitionOf(keys.RouteHash(key), c.shape.Targets)].rows[string(key)]; !ok {
			missing = n
		} else if last = n; missing != 0 {
			return missing, last
		}
	}
	return 0, last
}

// failover loses the source at some moment, ends the step that is under way, and looks. It says whether the table is said to be at a point.
func (c *chain) failover() (exact bool, err error) {
	for range 200 + c.rng.IntN(4000) {
		c.happen()
	}
	c.lost = true
	if c.goal == nil && c.fault != fresh {
		return false, nil
	}
	exact = c.fault == fresh || c.fault == unended
	for n := 1; c.fault != fresh && c.fault != unended; n++ {
		c.happen()
		if n%500 != 0 {
			continue
		}
		if ended, at := c.finished(); ended {
			exact = at
			break
		}
		if n > 200_000 {
			return false, fmt.Errorf("the step to %+v does not end", c.goal)
		}
	}
	if missing, last := c.gap(); exact && missing != 0 {
		return true, fmt.Errorf("number %d is there and %d, which it follows from, is not", last, missing)
	}
	return exact, nil
}

// Whenever the source is lost, and whoever died before, a target that says that it is at a consistent point has no effect without its cause, and gets on.
func TestConsistentPoints(t *testing.T) {
	const seeds = 60
	steps, rows, exact := 0, 0, 0
	for seed := range uint64(seeds) {
		c := newChain(t, seed, noFault)
		at, err := c.failover()
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if _, last := c.gap(); at {
			exact, rows = exact+1, rows+last
		}
		steps += c.steps
	}
	t.Logf("%d of %d tables were at a consistent point, after %d steps, with %d numbers", exact, seeds, steps, rows)
	if steps < 2*seeds || exact < seeds/2 || rows < 10*seeds {
		t.Error("the test sees too little")
	}
}

// Whatever is left out tears a table.
func TestWithoutConsistentPoints(t *testing.T) {
	for _, f := range []fault{fresh, anyCut, unended, seedForgot} {
		for seed := uint64(0); ; seed++ {
			if _, err := newChain(t, seed, f).failover(); err != nil {
				t.Logf("%s: seed %d: %v", f, seed, err)
				break
			}
			if seed == 100 {
				t.Errorf("%s, and no table is torn", f)
				break
			}
		}
	}
}

// backlog has each partition's topic hold more cuts than an applier looks for. The first cuts may be
// unconfirmed, and the partitions may have been seeded after different ones. The source then dies,
// with an uneven tail in Kafka. It returns the last cut that all partitions have.
func (c *chain) backlog(unconfirmed int, seeded bool) (last string) {
	const cuts = 400
	ends := make([][]int, len(c.scripts)) // by partition and cut, the number of records
	for n := range cuts {
		for range c.rng.IntN(8) {
			c.write()
		}
		for p, s := range c.scripts {
			id, moment := fmt.Sprint("cut", n), uint64(hlc.Of(epoch))+uint64(n*5_000_000+c.rng.IntN(1000))
			if s.cutRecord(id, false, false, moment); n >= unconfirmed {
				s.cutRecord(id, true, true, moment)
			}
			ends[p] = append(ends[p], len(s.records))
		}
	}
	common := cuts
	for p, s := range c.scripts {
		if at := ends[p][c.rng.IntN(300)]; seeded && p > 0 {
			c.seedAt(p, at, at)
		}
		published := 300 + c.rng.IntN(cuts-300)
		c.topics[p].records, common = s.records[:ends[p][published]], min(common, published)
	}
	return fmt.Sprint("cut", common)
}

// catchesUp reports whether the table comes to be exactly at a cut, with nodes dying on the way.
func (c *chain) catchesUp(cut string) bool {
	for round := range 3000 {
		for p := range c.runs {
			if c.runs[p] == nil || round < 500 && c.rng.IntN(500) == 0 {
				c.start(p)
			}
			for range 10 {
				c.runs[p].StepRead(c.t.Context())
				c.runs[p].StepScout(c.t.Context())
				c.runs[p].StepSend(c.t.Context(), c.rng.IntN(c.runs[p].Lanes()))
			}
		}
		c.clock.advance(time.Second)
		if c.control(); c.goal != nil && c.goal.ID == cut {
			if ended, exact := c.finished(); ended {
				return exact
			}
		}
	}
	return false
}

//suite:norace
func TestPointIsFoundInAnyBacklog(t *testing.T) {
	testenv.Slow(t)
	for name, b := range map[string]struct {
		unconfirmed int
		seeded      bool
	}{
		"seeds that are far apart":      {0, true},
		"cuts that are never confirmed": {200, false},
		"both":                          {250, true},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(8) {
				c := newChain(t, seed, noFault)
				if last := c.backlog(b.unconfirmed, b.seeded); !c.catchesUp(last) {
					t.Fatalf("seed %d: the goal is %+v, want %s", seed, c.goal, last)
				}
				if missing, last := c.gap(); missing != 0 && missing < last {
					t.Errorf("seed %d: number %d is there and %d is not", seed, last, missing)
				}
			}
			if c := newChain(t, 0, noSkipping); c.catchesUp(c.backlog(b.unconfirmed, b.seeded)) {
				t.Errorf("%s, and yet the link catches up", noSkipping)
			}
		})
	}
}
