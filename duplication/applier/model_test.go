package applier_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/position"
)

// model is one source partition's stream, its target, and appliers that come and go.
type model struct {
	*rig
	rng   *rand.Rand
	alive []*applier.Applier
	late  []delivery // what was sent and may arrive again
	whole bool       // nothing fails any more
}

type delivery struct {
	target   int32
	advances []applier.Advance
}

func newModel(t *testing.T, rng *rand.Rand) *model {
	shape := position.Shape{Sources: pick(rng, 4, 8, 16), Targets: pick(rng, 4, 8, 16)}
	m := &model{rng: rng}
	m.rig = newRig(t, shape, rng.Int32N(shape.Sources), func(o *applier.Options) {
		o.MaxBytes, o.AdvanceBytes = 200+rng.IntN(4000), 1+rng.IntN(500)
		o.Window, o.CatchUpRecords = 1+rng.IntN(5), 1+rng.IntN(20)
		o.Target = m
	})
	m.script.prev = at(10)
	m.table.seed(shape, m.script.of(), m.script.prev)
	m.write(20 + rng.IntN(100))
	m.distribute()
	m.topic.chunk = func() int { return rng.IntN(8) }
	m.topic.begin = m.begin
	m.table.before = m.fails
	return m
}

// write makes entries of hot and cold rows, some in parts, some closed, with cuts between them and a change of epoch.
func (m *model) write(entries int) {
	s, rng := m.script, m.rng
	for i := range entries {
		p := s.prev
		next := stream.Position{Generation: 1, Epoch: p.Epoch, Index: p.Index + 1 + rng.Uint64N(3)}
		if rng.IntN(40) == 0 {
			to := stream.Position{Generation: 1, Epoch: p.Epoch + 1, Index: next.Index}
			s.records = append(s.records, stream.Record{Header: stream.Header{
				Version: stream.Version, Kind: stream.KindHandOver, Last: true, Source: s.source, Position: to, Prev: p,
			}})
			s.prev = to
			continue
		}
		if rng.IntN(10) == 0 { // of other bodies than those of entries this applier wants to know nothing
			s.record(next, true, 0).Kind = stream.KindCut
			continue
		}
		parts := 1 + rng.IntN(4)/3
		closed := hlc.Timestamp(0)
		if rng.IntN(4) == 0 {
			closed = s.clock
		}
		for part := range parts {
			var muts []mutation.Mutation
			for range rng.IntN(5) {
				key := s.key("hot", rng.IntN(6))
				if rng.IntN(3) == 0 {
					key = s.key(fmt.Sprintf("cold%d.", i), 0)
				}
				if rng.IntN(4) == 0 {
					muts = append(muts, s.del(key))
				} else {
					muts = append(muts, s.put(key, fmt.Sprint(i, part, len(muts))))
				}
			}
			at := next
			at.Part = uint32(part)
			if part == parts-1 {
				s.record(at, true, closed, muts...)
			} else {
				s.record(at, false, 0, muts...)
			}
		}
	}
	s.close()
}

// distribute puts the records into the topic: a former leader and its successor may both have sent them, late or again.
func (m *model) distribute() {
	for i := range m.script.records {
		m.topic.records = append(m.topic.records, m.script.records[i])
		if m.rng.IntN(15) == 0 {
			from := m.rng.IntN(i + 1)
			m.topic.records = append(m.topic.records, m.script.records[from:i+1]...)
		}
		if m.rng.IntN(15) == 0 {
			from := m.rng.IntN(i + 1)
			to := from + m.rng.IntN(i+1-from)
			m.topic.records = append(m.topic.records, m.script.records[from:to]...)
		}
	}
}

// begin is an offset to read from: that of the first record wanted, or some one before it.
func (m *model) begin(after stream.Position) int {
	i := slices.IndexFunc(m.topic.records, func(r stream.Record) bool { return r.Compare(after) > 0 })
	switch {
	case i < 0:
		return len(m.topic.records)
	case m.rng.IntN(3) == 0:
		return m.rng.IntN(i + 1)
	}
	return i
}

// fails says how a call to the target goes wrong.
func (m *model) fails(_ int32, n int) (at int, done bool, err error) {
	if m.whole || m.rng.IntN(6) > 0 {
		return -1, false, nil
	}
	return m.rng.IntN(n + 1), m.rng.IntN(2) == 0, []error{errNobody, applier.ErrBusy, applier.ErrClockSkew}[m.rng.IntN(3)]
}

func (m *model) Positions(ctx context.Context, source stream.PartitionOf, targets []int32) (map[int32]stream.Stored, error) {
	return m.table.Positions(ctx, source, targets)
}

// Apply is the way to the target: what is sent may arrive later, when its sender is gone, or again.
func (m *model) Apply(ctx context.Context, source stream.PartitionOf, target int32, advances []applier.Advance) []applier.Result {
	if !m.whole && m.rng.IntN(8) == 0 {
		m.late = append(m.late, delivery{target, cloned(advances)})
		if m.rng.IntN(2) == 0 {
			results := make([]applier.Result, len(advances))
			for i := range results {
				results[i].Err = context.DeadlineExceeded
			}
			return results
		}
	}
	return m.table.Apply(ctx, source, target, advances)
}

func cloned(advances []applier.Advance) []applier.Advance {
	out := slices.Clone(advances)
	for i := range out {
		out[i].Batches = slices.Clone(out[i].Batches)
		for j := range out[i].Batches {
			b := &out[i].Batches[j]
			b.Mutations = slices.Clone(b.Mutations)
			for k := range b.Mutations {
				b.Mutations[k].Key, b.Mutations[k].Value = slices.Clone(b.Mutations[k].Key), slices.Clone(b.Mutations[k].Value)
			}
		}
	}
	return out
}

func (m *model) arrive() {
	if len(m.late) == 0 {
		return
	}
	i := m.rng.IntN(len(m.late))
	m.table.Apply(m.t.Context(), m.script.of(), m.late[i].target, m.late[i].advances)
	if m.rng.IntN(2) == 0 {
		m.late = slices.Delete(m.late, i, i+1)
	}
}

var errBroken = errors.New("connection broken")

// step is one thing that happens.
func (m *model) step() {
	switch n := m.rng.IntN(100); {
	case len(m.alive) == 0 || n == 0 && len(m.alive) < 3:
		m.alive = append(m.alive, applier.New(m.opts))
	case n == 1 && !m.whole: // crash
		i := m.rng.IntN(len(m.alive))
		m.alive = slices.Delete(m.alive, i, i+1)
	case n < 5:
		m.clock.advance(time.Duration(m.rng.IntN(3000)) * time.Millisecond)
	case n < 8:
		m.topic.fail = nil
		if !m.whole && n == 5 {
			m.topic.fail = errBroken
		}
	case n < 12:
		m.arrive()
	default:
		a := m.alive[m.rng.IntN(len(m.alive))]
		if n < 50 {
			a.StepRead(m.t.Context())
		} else {
			a.StepSend(m.t.Context(), m.rng.IntN(a.Lanes()))
		}
	}
}

// run lets things happen until everything has arrived, and says what is wrong then.
func (m *model) run() error {
	end := m.script.prev
	for n := 0; !m.table.at(m.shape, m.script.of(), end); n++ {
		m.step()
		m.whole = n > 3000
		if n > 60_000 {
			return fmt.Errorf("no end: %+v", m.alive[0].Status())
		}
	}
	for len(m.late) > 0 {
		m.arrive()
	}
	return m.table.check(m.shape, m.script)
}

// Redelivery, replay from the beginning, several appliers, refusals, leaders that move, crashes between any two steps: in the end the target
// holds what the source's log comes to, and each mutation has been taken once.
//
//suite:norace
func TestConvergesWithTheModel(t *testing.T) {
	for seed := range uint64(120) {
		if err := newModel(t, rand.New(rand.NewPCG(seed, 1))).run(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// A closed timestamp holds where it arrives: nothing older of the source comes there after it.
func TestClosedTimestampsHold(t *testing.T) {
	for seed := range uint64(40) {
		m := newModel(t, rand.New(rand.NewPCG(seed, 2)))
		promised := map[int32]hlc.Timestamp{}
		m.table.closed = func(target int32, _ stream.Position, closed hlc.Timestamp) {
			promised[target] = max(promised[target], closed)
		}
		m.table.newer = func(stored, in mutation.Mutation) bool {
			for q, p := range m.table.parts {
				if old, ok := p.rows[string(in.Key)]; ok && old.Timetag == stored.Timetag && in.Timetag.Timestamp() <= promised[q] {
					t.Errorf("seed %d: %v arrives at partition %d after %v was closed", seed, in.Timetag, q, promised[q])
				}
			}
			return in.Timetag > stored.Timetag
		}
		if err := m.run(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for _, q := range m.shape.Holders(m.script.source.Partition) {
			if promised[q] == 0 {
				t.Errorf("seed %d: partition %d was never told a closed timestamp", seed, q)
			}
		}
	}
}

// The tests above see what they should: a target without its rules, and an applier's mistakes that the rules are there for.
//
//suite:norace
func TestWithoutTheRules(t *testing.T) {
	faults := map[string]func(*model){
		"redelivery is applied": func(m *model) {
			m.table.judge = func(stored, from, to stream.Position) stream.Outcome { return stream.Apply }
		},
		"a gap at the target is applied": func(m *model) {
			m.table.judge = func(stored, from, to stream.Position) stream.Outcome {
				if stored.Compare(to) >= 0 {
					return stream.Drop
				}
				return stream.Apply
			}
		},
		"the newer one does not win": func(m *model) {
			m.table.newer = func(stored, in mutation.Mutation) bool { return m.rng.IntN(20) > 0 }
		},
	}
	for name, plant := range faults {
		found := 0
		for seed := range uint64(40) {
			m := newModel(t, rand.New(rand.NewPCG(seed, 1)))
			plant(m)
			if m.run() != nil {
				found++
			}
		}
		if found == 0 {
			t.Errorf("%s: not found", name)
		}
	}
}
