package logstore

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "run the random tests with this seed only")
	roundFlag = flag.Int("rounds", 0, "how many seeds each random test runs; 0 is its default")
)

// eachSeed runs a random test under several seeds, each named by its seed.
func eachSeed(t *testing.T, rounds int, fn func(t *testing.T, seed uint64)) {
	t.Helper()
	if *seedFlag != 0 {
		fn(t, *seedFlag)
		return
	}
	if *roundFlag > 0 {
		rounds = *roundFlag
	} else {
		rounds = testenv.Count(max(1, rounds/10), rounds)
	}
	for seed := uint64(1); seed <= uint64(rounds); seed++ {
		if !t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { fn(t, seed) }) {
			return
		}
	}
}

func replica(n int) keys.ReplicaID {
	return keys.ReplicaID{Partition: keys.PartitionID{Table: 1, Index: int32(n)}, Member: uint64(n%3 + 1)}
}

func entry(index, term uint64, data string) *raftpb.Entry {
	return &raftpb.Entry{Index: new(index), Term: new(term), Data: []byte(data)}
}

// run makes the entries [first, first+n) of a term.
func run(first uint64, n int, term uint64, dataBytes int) []*raftpb.Entry {
	var out []*raftpb.Entry
	for i := range n {
		data := fmt.Sprint(first + uint64(i))
		out = append(out, entry(first+uint64(i), term, data+strings.Repeat(".", max(0, dataBytes-len(data)))))
	}
	return out
}

func hard(term, vote, commit uint64) *raftpb.HardState {
	return hardState{term, vote, commit}.message()
}

// modelLog is what a log has to hold.
type modelLog struct {
	start   Position
	entries []*raftpb.Entry
	hard    *raftpb.HardState
}

func (m *modelLog) last() uint64 { return m.start.Index + uint64(len(m.entries)) }

func (m *modelLog) lastTerm() uint64 {
	if len(m.entries) == 0 {
		return m.start.Term
	}
	return m.entries[len(m.entries)-1].GetTerm()
}

func (m *modelLog) clone() *modelLog {
	c := *m
	c.entries = slices.Clone(m.entries)
	return &c
}

func (m *modelLog) write(w Write) {
	if w.Reset != nil {
		m.start, m.entries = *w.Reset, nil
	}
	if len(w.Entries) > 0 {
		m.entries = append(slices.Clone(m.entries[:w.Entries[0].GetIndex()-m.start.Index-1]), w.Entries...)
	}
	if w.HardState != nil {
		m.hard = w.HardState
	}
}

func (m *modelLog) truncate(index uint64) {
	index = min(index, m.last())
	if m.hard != nil {
		index = min(index, m.hard.GetCommit())
	}
	if index <= m.start.Index {
		return
	}
	n := index - m.start.Index
	m.start = Position{Index: index, Term: m.entries[n-1].GetTerm()}
	m.entries = slices.Clone(m.entries[n:])
}

// model is what a store has to hold.
type model map[keys.ReplicaID]*modelLog

func (m model) log(id keys.ReplicaID) *modelLog {
	if m[id] == nil {
		m[id] = &modelLog{}
	}
	return m[id]
}

func (m model) clone() model {
	c := model{}
	for id, l := range m {
		c[id] = l.clone()
	}
	return c
}

// diff says how a store differs from the model, nil when it does not.
func (m model) diff(s *Store) error {
	want := slices.SortedFunc(maps.Keys(m), compareReplicas)
	if got := s.Replicas(); !slices.Equal(got, want) {
		return fmt.Errorf("replicas %v, want %v", got, want)
	}
	for _, id := range want {
		if err := m[id].diff(s.Log(id)); err != nil {
			return fmt.Errorf("log of %s: %w", id, err)
		}
	}
	return nil
}

func (m *modelLog) diff(l *Log) error {
	if err := l.Check(); err != nil {
		return err
	}
	index, term := l.Truncated()
	last, _ := l.LastIndex()
	if got := (Position{index, term}); got != m.start || last != m.last() {
		return fmt.Errorf("holds (%v, %d], want (%v, %d]", got, last, m.start, m.last())
	}
	if !proto.Equal(l.HardState(), m.hard) {
		return fmt.Errorf("hard state %v, want %v", l.HardState(), m.hard)
	}
	if len(m.entries) == 0 {
		return nil
	}
	got, err := l.Entries(index+1, last+1, raft1TiB)
	if err != nil {
		return err
	}
	if len(got) != len(m.entries) {
		return fmt.Errorf("%d entries, want %d", len(got), len(m.entries))
	}
	for i, e := range got {
		if !proto.Equal(e, m.entries[i]) {
			return fmt.Errorf("entry %d is %v, want %v", e.GetIndex(), e, m.entries[i])
		}
		if term, err := l.Term(e.GetIndex()); err != nil || term != e.GetTerm() {
			return fmt.Errorf("term of %d is %d, %v, want %d", e.GetIndex(), term, err, e.GetTerm())
		}
	}
	return nil
}

const raft1TiB = 1 << 40

// script makes random changes that fit, and some that don't.
type script struct {
	rng  *rand.Rand
	logs int
	m    model
}

func newScript(seed uint64, logs int) *script {
	return &script{rng: rand.New(rand.NewPCG(seed, 1)), logs: logs, m: model{}}
}

func (g *script) data() string {
	n := g.rng.IntN(200)
	switch g.rng.IntN(40) {
	case 0:
		n = g.rng.IntN(40 << 10)
	case 1:
		n = 0
	}
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(g.rng.Uint32())
	}
	return string(b)
}

func (g *script) entries(first, term uint64) []*raftpb.Entry {
	var out []*raftpb.Entry
	for i := range 1 + g.rng.IntN(5) {
		if g.rng.IntN(10) == 0 {
			term++
		}
		e := entry(first+uint64(i), term, g.data())
		switch g.rng.IntN(8) {
		case 0:
			e.Data = nil
		case 1:
			e.Type = raftpb.EntryConfChangeV2.Enum()
		case 2:
			e.Type = raftpb.EntryNormal.Enum()
		}
		out = append(out, e)
	}
	return out
}

// change queues one random change and applies it to the model.
func (g *script) change(s *Store, done func(err error)) {
	id := replica(g.rng.IntN(g.logs))
	l, m := s.Log(id), g.m.log(id)
	commit := m.hard.GetCommit()
	w := Write{Log: l, Sync: g.rng.IntN(4) > 0, Done: done}
	switch k := g.rng.IntN(20); {
	case k < 9 || m.hard == nil:
		w.Entries = g.entries(m.last()+1, max(1, m.lastTerm()))
		w.HardState = hard(m.hard.GetTerm(), m.hard.GetVote(), commit+g.rng.Uint64N(m.last()-commit+1))
	case k < 11 && m.last() > commit:
		w.Entries = g.entries(commit+1+g.rng.Uint64N(m.last()-commit), m.lastTerm()+1)
	case k < 15:
		w.HardState = hard(m.hard.GetTerm(), m.hard.GetVote(), commit+g.rng.Uint64N(m.last()-commit+1))
		w.Sync = false
	case k < 16:
		w.HardState = hard(m.hard.GetTerm()+1, g.rng.Uint64N(3), commit)
		w.Sync = false // it must not need to be asked for
	case k < 18:
		index := m.start.Index + g.rng.Uint64N(m.last()-m.start.Index+3)
		s.Truncate(l, index)
		m.truncate(index)
		return
	case k < 19 && g.rng.IntN(3) == 0:
		p := Position{Index: m.last() + g.rng.Uint64N(10), Term: m.lastTerm() + g.rng.Uint64N(2)}
		w.Reset, w.HardState = &p, hard(m.hard.GetTerm()+1, 0, p.Index)
		if g.rng.IntN(2) == 0 {
			w.Entries = g.entries(p.Index+1, p.Term)
		}
	default:
		g.misfit(l, m)
		return
	}
	m.write(w)
	s.Append(w)
}

// misfit queues a write that has to be refused.
func (g *script) misfit(l *Log, m *modelLog) {
	var w Write
	switch g.rng.IntN(4) {
	case 0:
		w.Entries = g.entries(m.last()+2, m.lastTerm()+1)
	case 1:
		w.Entries = g.entries(m.hard.GetCommit(), m.lastTerm()+1)
	case 2:
		w.HardState = hard(m.hard.GetTerm(), 1, m.last()+1)
	case 3:
		if w.Entries = g.entries(m.last()+1, m.lastTerm()+1); m.lastTerm() == 0 {
			return
		}
		w.Entries[0].Term = new(m.lastTerm() - 1)
	}
	w.Log = l
	w.Done = func(err error) {
		if !errors.Is(err, ErrRefused) && !errors.Is(err, l.store.Err()) {
			panic(fmt.Sprintf("a write that does not fit got %v", err))
		}
	}
	l.store.Append(w)
}

// TestRandomChangesAgainstModel runs changes of many logs with flushes, compactions, evictions and clean restarts in between.
//
//suite:norace
func TestRandomChangesAgainstModel(t *testing.T) {
	eachSeed(t, 40, func(t *testing.T, seed uint64) {
		g := newScript(seed, 1+int(seed%20))
		opts := Options{
			FS:              vfs.NewMem(),
			MemTableBytes:   64 << 10 << (seed % 4),
			EntryCacheBytes: []int64{-1, 4 << 10, 64 << 10, 0}[seed%4],
		}
		if seed%3 > 0 {
			opts = upgradedAfter(g.rng.IntN(200), opts)
		}
		s := mustOpen(t, opts)
		for range 30 {
			for range g.rng.IntN(60) {
				g.change(s, func(err error) {
					if err != nil {
						t.Error(err)
					}
				})
				if g.rng.IntN(3) == 0 {
					s.Step()
				}
			}
			for s.Step() {
			}
			if g.rng.IntN(4) == 0 {
				id := replica(g.rng.IntN(g.logs))
				if err := s.Remove(id); err != nil {
					t.Fatal(err)
				}
				delete(g.m, id)
			}
			if g.rng.IntN(10) == 0 {
				must(t, errors.Join(s.Reclaim(), s.Trim(), s.Scrub(func(int) error { return nil })))
			}
			if g.rng.IntN(3) == 0 {
				mustClose(t, s)
				s = mustOpen(t, opts)
			}
			if err := g.m.diff(s); err != nil {
				t.Fatal(err)
			}
			checkSizes(t, s, g.m)
		}
		mustClose(t, s)
	})
}

// checkSizes holds the estimate of Bytes, and the budget of the cache.
func checkSizes(t *testing.T, s *Store, m model) {
	t.Helper()
	for id, l := range m {
		want, largest := 0, 0
		for _, e := range l.entries {
			want += storedBytes(e)
			largest = max(largest, storedBytes(e))
		}
		if got := int(s.Log(id).Bytes()); got < want-markEveryBytes-largest*2 || got > want+markEveryBytes+largest*2 {
			t.Fatalf("log of %s has %d bytes, want about %d", id, got, want)
		}
	}
	if st := s.Stats(); st.CacheBytes > max(s.opts.EntryCacheBytes, 0) {
		t.Fatalf("%d bytes of entries in memory, the limit is %d", st.CacheBytes, s.opts.EntryCacheBytes)
	}
}

func mustOpen(t testing.TB, opts Options) *Store {
	t.Helper()
	s, err := Open("log", opts)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustClose(t testing.TB, s *Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// write appends w, steps until it is done, and returns what Done got.
func write(s *Store, w Write) error {
	var got error
	called := false
	w.Done = func(err error) { got, called = err, true }
	s.Append(w)
	for s.Step() {
	}
	if !called {
		return errors.New("Done was not called")
	}
	return got
}

// TestEntriesAgainstMemoryStorage compares every answer of raft.Storage with raft's own implementation.
//
//suite:norace
func TestEntriesAgainstMemoryStorage(t *testing.T) {
	eachSeed(t, 40, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 2))
		opts := Options{FS: vfs.NewMem(), EntryCacheBytes: []int64{-1, 2 << 10, 0}[seed%3], MemTableBytes: 64 << 10}
		s := mustOpen(t, upgradedAfter(rng.IntN(600), opts))
		defer mustClose(t, s)
		l, oracle := s.Log(replica(1)), raft.NewMemoryStorage()
		for range 300 {
			changeBoth(t, rng, s, l, oracle)
			for range 5 {
				compareAnswers(t, rng, l, oracle)
			}
		}
	})
}

func changeBoth(t *testing.T, rng *rand.Rand, s *Store, l *Log, oracle *raft.MemoryStorage) {
	t.Helper()
	first, _ := oracle.FirstIndex()
	last, _ := oracle.LastIndex()
	term, _ := oracle.Term(last)
	switch k := rng.IntN(20); {
	case k < 12 || last < first:
		at := last + 1
		if last >= first && rng.IntN(4) == 0 {
			at = first + rng.Uint64N(last-first+1)
		}
		ents := run(at, 1+rng.IntN(20), term+rng.Uint64N(2), rng.IntN(300))
		must(t, write(s, Write{Log: l, Entries: ents, Sync: true}))
		must(t, oracle.Append(ents))
	case k < 17:
		at := first + rng.Uint64N(last-first+1)
		s.Truncate(l, at)
		s.Step()
		must(t, oracle.Compact(at))
	case k < 18:
		p := Position{Index: last + rng.Uint64N(5) + 1, Term: term}
		must(t, write(s, Write{Log: l, Reset: &p, Sync: true}))
		must(t, oracle.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: &p.Index, Term: &p.Term, ConfState: &raftpb.ConfState{}}}))
	}
}

func compareAnswers(t *testing.T, rng *rand.Rand, l *Log, oracle *raft.MemoryStorage) {
	t.Helper()
	first, _ := oracle.FirstIndex()
	last, _ := oracle.LastIndex()
	gotFirst, _ := l.FirstIndex()
	gotLast, _ := l.LastIndex()
	if gotFirst != first || gotLast != last {
		t.Fatalf("[%d,%d], want [%d,%d]", gotFirst, gotLast, first, last)
	}
	at := max(first, 3) - 3 + rng.Uint64N(last-first+7)
	want, wantErr := oracle.Term(at)
	if got, err := l.Term(at); got != want || err != wantErr {
		t.Fatalf("Term(%d) = %d, %v, want %d, %v", at, got, err, want, wantErr)
	}
	lo := max(first, 2) - 2 + rng.Uint64N(last-first+3)
	hi := lo + rng.Uint64N(last+2-min(lo, last+1))
	limit := []uint64{0, rng.Uint64N(3000), raft1TiB}[rng.IntN(3)]
	wantEnts, wantErr := oracle.Entries(lo, hi, limit)
	got, err := l.Entries(lo, hi, limit)
	if err != wantErr || len(got) != len(wantEnts) {
		t.Fatalf("Entries(%d,%d,%d) = %d entries, %v, want %d, %v", lo, hi, limit, len(got), err, len(wantEnts), wantErr)
	}
	for i := range got {
		if !proto.Equal(got[i], wantEnts[i]) {
			t.Fatalf("Entries(%d,%d,%d)[%d] = %v, want %v", lo, hi, limit, i, got[i], wantEnts[i])
		}
	}
}

var must = testenv.Must
