package meta

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// fakeGroup is meta's raft group as one shared map: what is in it is durable. One member leads at a time.
type fakeGroup struct {
	rows   map[string][]byte
	leader keys.NodeID // 0 = none
	term   uint64
	lapsed bool // the leader has no lease
	// later are outcomes that members have not been told yet; tick tells them. With now they are told at once.
	later []func()
	now   bool
	// fault decides about a write that is to be proposed; nil = none.
	fault func() fault
	// orphan is a write whose proposer was told nothing certain: it may still take effect before the next write is judged.
	orphan *fakeWrite
	rand   *rand.Rand
	writes int
}

type fakeWrite struct {
	fence Fence
	muts  []mutation.Mutation
}

// fault is what happens to a write.
type fault int

const (
	faultNone       fault = iota
	faultNotWritten       // the leader is deposed before the write is serialised
	faultLostAck          // written, but the leader is deposed before it hears of it
	faultOrphan           // the leader is deposed; whether it is written turns out later
)

var errFakeOutcome = errors.New("leadership lost with the write in flight")

func newFakeGroup(seed uint64) *fakeGroup {
	return &fakeGroup{rows: map[string][]byte{}, term: 1, rand: rand.New(rand.NewPCG(seed, 99)), now: true}
}

// elect makes a member the leader of the next term.
func (g *fakeGroup) elect(id keys.NodeID) {
	g.leader = id
	g.term++
}

// settleOrphan decides about the orphan.
func (g *fakeGroup) settleOrphan() {
	if w := g.orphan; w != nil {
		g.orphan = nil
		if g.rand.IntN(2) == 0 {
			g.apply(*w)
		}
	}
}

func (g *fakeGroup) apply(w fakeWrite) error {
	if !bytes.Equal(g.rows[string(w.fence.Key)], w.fence.Value) {
		return ErrFenced
	}
	for _, m := range w.muts {
		if m.Op == mutation.OpDelete {
			delete(g.rows, string(m.Key))
		} else {
			g.rows[string(m.Key)] = bytes.Clone(m.Value)
		}
	}
	g.writes++
	return nil
}

// tick tells members the outcome of their writes.
func (g *fakeGroup) tick() {
	later := g.later
	g.later = nil
	for _, f := range later {
		f()
	}
}

// fakeStore is one member's Store.
type fakeStore struct {
	g  *fakeGroup
	id keys.NodeID
}

func (s *fakeStore) Status() StoreStatus {
	return StoreStatus{Serving: s.g.leader == s.id && !s.g.lapsed, Term: s.g.term, Leader: s.g.leader}
}

func (s *fakeStore) Propose(fence Fence, muts []mutation.Mutation, done func(error)) {
	err := s.propose(fakeWrite{fence, muts})
	if s.g.now {
		done(err)
		return
	}
	s.g.later = append(s.g.later, func() { done(err) })
}

func (s *fakeStore) propose(w fakeWrite) error {
	g := s.g
	seen := map[string]bool{}
	for _, m := range w.muts {
		if seen[string(m.Key)] {
			panic("two mutations of one key in a batch")
		}
		seen[string(m.Key)] = true
	}
	if g.leader != s.id {
		return ErrNotWritten
	}
	g.settleOrphan()
	if g.fault == nil {
		return g.apply(w)
	}
	switch g.fault() {
	case faultNotWritten:
		g.leader = 0
		return ErrNotWritten
	case faultLostAck:
		err := g.apply(w)
		g.leader = 0
		if err == nil {
			err = errFakeOutcome
		}
		return err
	case faultOrphan:
		g.orphan = &w
		g.leader = 0
		return errFakeOutcome
	}
	return g.apply(w)
}

func (s *fakeStore) Scan(prefix []byte, fn func(key, value []byte) error) error {
	if s.g.leader != s.id {
		return errors.New("not the leader")
	}
	s.g.settleOrphan()
	for _, k := range slices.Sorted(maps.Keys(s.g.rows)) {
		if strings.HasPrefix(k, string(prefix)) {
			if err := fn([]byte(k), s.g.rows[k]); err != nil {
				return err
			}
		}
	}
	return nil
}
