package skipindex

import (
	"bytes"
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
)

var (
	hashKey   = []byte("h")
	prefix    = keys.Encode(hashKey, nil)
	tombstone = mutation.Value{Timetag: hlc.NewTimetag(1, 1, true)}
)

// store is the rows of one hash key, with their index.
type store struct {
	index Index
	rows  map[string]mutation.Value
	reads int // of values
}

func (s *store) change(sortKey string, v *mutation.Value) {
	key := keys.Encode(hashKey, []byte(sortKey))
	_ = s.index.Change(func(yield func([]byte, *mutation.Value) bool) { yield(key, v) }, func() error {
		delete(s.rows, string(key))
		if v != nil {
			s.rows[string(key)] = *v
		}
		return nil
	})
}

type snapshot struct {
	of   *store
	rows map[string]mutation.Value
	keys []string
	at   int
}

func (s *store) snapshot() *snapshot {
	return &snapshot{of: s, rows: maps.Clone(s.rows), keys: slices.Sorted(maps.Keys(s.rows))}
}

func (s *snapshot) SeekGE(key []byte) bool {
	s.at, _ = slices.BinarySearch(s.keys, string(key))
	return s.at < len(s.keys)
}

func (s *snapshot) Next() bool {
	s.at++
	return s.at < len(s.keys)
}

func (s *snapshot) Key() []byte  { return []byte(s.keys[s.at]) }
func (s *snapshot) Error() error { return nil }

func (s *snapshot) Value() (mutation.Value, error) {
	s.of.reads++
	return s.rows[s.keys[s.at]], nil
}

var errGaveUp = errors.New("too many rows were skipped")

// walk returns the first keys that match a filter, with and without the index. meanwhile runs after the snapshot is taken.
func (s *store) walk(f Filter, first, maxSkipped int, meanwhile func()) (got, want []string, err error) {
	var it *snapshot
	err = s.index.Read(hashKey, func() { it = s.snapshot() }, func(v *View) error {
		if it == nil {
			it = s.snapshot()
		}
		defer func() { it = nil }()
		meanwhile()
		got = nil
		want = slices.DeleteFunc(slices.Clone(it.keys), func(key string) bool { return !f.matches(it.rows[key]) })
		want = want[:min(len(want), first)]
		skipped := 0
		skip := func(mutation.Value) error {
			skipped++
			if skipped > maxSkipped {
				return errGaveUp
			}
			return nil
		}
		return v.Walk(it, prefix, f, skip, func(key []byte, _ mutation.Value) bool {
			got = append(got, string(key))
			return len(got) < first
		})
	})
	return got, want, err
}

func filled(n int, v mutation.Value) *store {
	s := &store{rows: map[string]mutation.Value{}}
	for i := range n {
		s.change(fmt.Sprintf("%05d", i), &v)
	}
	return s
}

// randomWalks returns the first difference from a walk without the index. Walks overlap changes and other walks.
func randomWalks(seed uint64, fault func(*store, string, *mutation.Value) bool) error {
	r := rand.New(rand.NewPCG(seed, 0))
	s := filled(400, []mutation.Value{tombstone, {ExpireTS: 1000}}[seed%2])
	now := uint32(100)
	var failed error
	var step func(depth int)
	step = func(depth int) {
		for range r.IntN(4) {
			sortKey := fmt.Sprintf("%05d", r.IntN(20)*21)
			v := []*mutation.Value{nil, &tombstone, {}, {ExpireTS: 1000}, {ExpireTS: now + r.Uint32N(6)}}[r.IntN(5)]
			if !fault(s, sortKey, v) {
				s.change(sortKey, v)
			}
		}
		if now += r.Uint32N(2); depth == 2 {
			return
		}
		f := []Filter{{}, {Except: true, ExpireTS: 1000}, {Except: true, ExpireTS: 1000}, {Except: true}}[r.IntN(4)]
		f.Now = now - r.Uint32N(4)
		got, want, err := s.walk(f, 1+r.IntN(20), 50+r.IntN(2000), func() { step(depth + 1) })
		if !errors.Is(err, errGaveUp) && (err != nil || !slices.Equal(got, want)) {
			failed = fmt.Errorf("seed %d, %+v: got %q, %v; want %q", seed, f, got, err, want)
		}
	}
	for i := 0; i < 100 && failed == nil; i++ {
		step(0)
	}
	return failed
}

func TestWalksGiveTheSameRows(t *testing.T) {
	for seed := range uint64(20) {
		if err := randomWalks(seed, func(*store, string, *mutation.Value) bool { return false }); err != nil {
			t.Fatal(err)
		}
	}
	unnoticed := func(s *store, sortKey string, v *mutation.Value) bool {
		if v != nil {
			s.rows[string(prefix)+sortKey] = *v
		}
		return v != nil
	}
	if randomWalks(0, unnoticed) == nil {
		t.Error("writes that bypass the index were not detected")
	}
}

func TestLaterWalksSkipWhatTheFirstHasRead(t *testing.T) {
	for v, f := range map[*mutation.Value]Filter{&tombstone: {Now: 9}, {ExpireTS: 1}: {Now: 9}, {ExpireTS: 50}: {Now: 9, Except: true, ExpireTS: 50}} {
		s := filled(3000, *v)
		attempts := 0
		for err := errGaveUp; err != nil && attempts < 10; attempts++ { // each continues the one before
			_, _, err = s.walk(f, 5, 1000, func() {})
		}
		s.change("01500", &mutation.Value{})
		s.reads = 0
		if got, _, err := s.walk(f, 5, 1000, func() {}); err != nil || len(got) != 1 || s.reads != 1 || attempts != 3 {
			t.Errorf("%+v: got %q with %d reads, after %d attempts: %v", f, got, s.reads, attempts, err)
		}
	}
}

func TestIndexStaysWithinItsBound(t *testing.T) {
	s := filled(1000, tombstone)
	for i := range 300 {
		s.change(fmt.Sprintf("%05d%s", 999-3*i, bytes.Repeat([]byte("x"), 50_000)), &mutation.Value{})
		if i%50 > 0 {
			continue
		}
		got, want, err := s.walk(Filter{}, 1000, 10_000, func() {})
		if err != nil || strings.Join(got, "") != strings.Join(want, "") || s.index.bytes > maxBytes {
			t.Fatalf("after %d keys: got %d of %d rows, with %d bytes: %v", i, len(got), len(want), s.index.bytes, err)
		}
	}
	if _ = s.index.Change(nil, func() error { return nil }); s.index.bytes != 0 || s.index.count.Load() != 0 {
		t.Errorf("after an ingest: %d lists with %d bytes", s.index.count.Load(), s.index.bytes)
	}
}
