package salvage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var a, b = keys.Encode([]byte("a"), nil), keys.Encode([]byte("b"), nil)

// history has the entries from index 1 on.
var history = []mutation.Mutation{
	{Op: mutation.OpPut, Key: a, Timetag: hlc.NewTimetag(1, 1, false)},
	{Op: mutation.OpPut, Key: b, Timetag: hlc.NewTimetag(2, 1, false)},
	{Op: mutation.OpDelete, Key: a, Timetag: hlc.NewTimetag(3, 1, true)},
	{Op: mutation.OpPut, Key: b, Timetag: hlc.NewTimetag(4, 1, false)},
}

func replay(rows map[string]hlc.Timetag, muts []mutation.Mutation) map[string]hlc.Timetag {
	for _, m := range muts {
		if rows[string(m.Key)] = m.Timetag; m.Op == mutation.OpDelete {
			delete(rows, string(m.Key))
		}
	}
	return rows
}

// fake is a copy that cannot read one thing: a key, its metadata or an entry.
type fake struct {
	first, applied, last uint64
	hole                 Range
	badEntry             uint64
}

func (f fake) ask(_ context.Context, q *Query) (*Answer, error) {
	out := &Answer{State: State{Applied: Applied{Index: f.applied, Term: 1}, Commit: f.applied, LastIndex: f.last, LastTerm: 1}}
	for i := max(q.EntriesFrom, f.first); q.EntriesFrom > 0 && i <= f.last && len(out.Entries) == 0; i++ {
		if i != f.badEntry {
			var e mutation.Builder
			e.Add(&mutation.Batch{TS: hlc.Timestamp(i), Mutations: history[i-1 : i]})
			out.Entries = []Entry{{i, 1, e.Seal(mutation.KindData, 1, hlc.Timestamp(i), 0)}}
		}
	}
	if q.Rows != nil {
		out.Page = Page{Range: *q.Rows, Holes: Ranges{f.hole}.Within(*q.Rows)}
		rows := replay(map[string]hlc.Timetag{}, history[:f.applied])
		for _, key := range [][]byte{a, b} {
			if tag, has := rows[string(key)]; has && out.Page.Contains(key) && !f.hole.Contains(key) {
				out.Page.Rows, out.Page.To = []Row{{Key: key, Value: mutation.AppendValue(nil, mutation.Value{Timetag: tag})}}, keys.Next(key)
			}
		}
		out.Page.Holes = out.Page.Holes.Within(out.Page.Range)
	}
	return out, nil
}

func fakes() (all []fake) {
	for last := uint64(1); last <= uint64(len(history)); last++ {
		for applied := range last + 1 {
			for _, first := range slices.Compact([]uint64{1, applied + 1}) {
				for _, hole := range []Range{{a, b}, {b, AllRows.To}, allMetadata} {
					all = append(all, fake{first, applied, last, hole, 0})
				}
				for bad := first; bad <= last; bad++ {
					all = append(all, fake{first, applied, last, Range{}, bad})
				}
			}
		}
	}
	return all
}

// Every pair of copies (G1).
func TestMergeIsExactOutsideItsHoles(t *testing.T) {
	for _, x := range fakes() {
		for _, y := range fakes() {
			m, err := Open(t.Context(), Options{Copies: []Copy{{Ask: x.ask}, {Ask: y.ask}}})
			testenv.Must(t, err)
			got := map[string]hlc.Timetag{}
			holes, err := m.Rows(t.Context(), func(key []byte, v mutation.Value) error {
				if !v.Timetag.Deleted() {
					got[string(key)] = v.Timetag
				}
				return nil
			})
			testenv.Must(t, err)
			replay(got, history[m.Applied.Index:][:len(m.Tail)])
			want := replay(map[string]hlc.Timetag{}, history[:max(x.last, y.last)])
			for _, rows := range []map[string]hlc.Timetag{got, want} {
				maps.DeleteFunc(rows, func(key string, _ hlc.Timetag) bool { return holes.Contain([]byte(key)) })
			}
			complement := x.first+y.first == 2 && x.last == y.last && fmt.Sprint(x.hole, x.badEntry) != fmt.Sprint(y.hole, y.badEntry)
			if !maps.Equal(got, want) || complement && len(holes) > 0 {
				t.Fatalf("%+v and %+v give %v with the holes %v, want %v", x, y, got, holes, want)
			}
		}
	}
}

func TestBoundedRangesCoverTheOriginals(t *testing.T) {
	var all Ranges
	for i := range 1000 {
		key := keys.Encode(fmt.Appendf(nil, "%04d", i), make([]byte, i))
		all = append(all, Range{key, append(key, 0)})
	}
	bounded := all.Bounded()
	if len(bounded) > maxRanges || len(bounded[len(bounded)-1].To) > maxBoundBytes || slices.ContainsFunc(all, func(r Range) bool { return !bounded.Contain(r.From) }) {
		t.Errorf("%d ranges: %v", len(bounded), bounded)
	}
}

func TestFailedPageIsReadAgainFromTheSameCopy(t *testing.T) {
	for _, moves := range []bool{false, true} {
		f, failing, calls, rows := fake{first: 1, applied: 2, last: 2}, false, 0, 0
		m, err := Open(t.Context(), Options{Copies: []Copy{{
			Ask: func(ctx context.Context, q *Query) (*Answer, error) {
				if failing {
					if calls++; calls%5 == 1 || calls%5 == 3 { // a page, and the state after it
						return nil, errors.New("unreachable")
					}
				}
				return f.ask(ctx, q)
			},
			Again: func(context.Context, int, error) bool { return true },
		}}})
		testenv.Must(t, err)
		if failing = true; moves {
			f.applied, f.last = 4, 4
		}
		holes, err := m.Rows(t.Context(), func([]byte, mutation.Value) error { rows++; return nil })
		if (err != nil) != moves || len(holes) > 0 || !moves && rows != 2 {
			t.Errorf("the copy moves: %v; %d rows, holes %v: %v", moves, rows, holes, err)
		}
	}
}

func TestMergeOfTwoHistoriesVouchesForNoKey(t *testing.T) {
	other := func(ctx context.Context, q *Query) (*Answer, error) {
		out, err := fake{first: 1, applied: 2, last: 2}.ask(ctx, q)
		for i := range out.Entries {
			out.Entries[i].Data = nil
		}
		return out, err
	}
	m, err := Open(t.Context(), Options{Copies: []Copy{{Ask: fake{first: 1, applied: 4, last: 4}.ask}, {Ask: other}}})
	testenv.Must(t, err)
	if holes, err := m.Rows(t.Context(), func([]byte, mutation.Value) error { return nil }); err != nil || !holes.Contain(a) || !holes.Contain(b) {
		t.Errorf("holes %v: %v", holes, err)
	}
}

func TestCopyWithoutTimelinesMustProveItsHistory(t *testing.T) {
	for name, x := range map[string]struct {
		fake
		proven bool
	}{
		"by its last entry":           {fake{first: 1, applied: 2, last: 3}, true},
		"by its last committed entry": {fake{first: 1, applied: 2, last: 3, badEntry: 3}, true},
		"by its state":                {fake{first: 5, applied: 4, last: 4}, true},
		"damaged entry":               {fake{first: 1, applied: 2, last: 2, badEntry: 2}, false},
		"truncated log":               {fake{first: 3, applied: 2, last: 2}, false},
	} {
		unsure := func(ctx context.Context, q *Query) (*Answer, error) {
			out, err := x.ask(ctx, q)
			out.State.TrailUnsure = true
			return out, err
		}
		m, err := Open(t.Context(), Options{Copies: []Copy{{Ask: unsure}, {Ask: fake{first: 1, applied: 4, last: 4}.ask}}})
		testenv.Must(t, err)
		if holes, err := m.Rows(t.Context(), func([]byte, mutation.Value) error { return nil }); err != nil || holes.Contain(a) == x.proven {
			t.Errorf("%s: holes %v: %v", name, holes, err)
		}
	}
}

// Every new leader appends an empty entry, in any history.
func TestEmptyEntryProvesNoHistory(t *testing.T) {
	ending := func(f fake, writtenAt hlc.Timestamp) Copy {
		return Copy{Ask: func(ctx context.Context, q *Query) (*Answer, error) {
			out, err := f.ask(ctx, q)
			out.State.TrailUnsure, out.State.Applied.HLC = true, writtenAt
			for i, e := range out.Entries {
				if out.Entries[i].Data = nil; e.Index == 1 {
					out.Entries[i].Data = fmt.Append(nil, writtenAt)
				}
			}
			return out, err
		}}
	}
	for _, x := range []struct {
		first, applied uint64
		writtenAt      hlc.Timestamp
	}{{1, 2, 1}, {1, 2, 2}, {2, 3, 1}, {2, 3, 2}} {
		m, err := Open(t.Context(), Options{Copies: []Copy{
			ending(fake{first: 1, applied: 3, last: 3}, 1), ending(fake{first: x.first, applied: x.applied, last: 3}, x.writtenAt),
		}})
		testenv.Must(t, err)
		if m.unknown != (x.writtenAt != 1) {
			t.Errorf("%+v: disputed %t", x, m.unknown)
		}
	}
}

func TestCopiesThatWereNeverWrittenAgree(t *testing.T) {
	unwritten := Copy{Ask: func(ctx context.Context, q *Query) (*Answer, error) {
		out, err := fake{first: 2, applied: 1, last: 3}.ask(ctx, q)
		out.State.TrailUnsure, out.State.Commit = true, 3
		for i := range out.Entries {
			out.Entries[i].Data = nil
		}
		return out, err
	}}
	m, err := Open(t.Context(), Options{Copies: []Copy{unwritten, unwritten}})
	if testenv.Must(t, err); m.unknown {
		t.Error("all keys count as lost")
	}
}
