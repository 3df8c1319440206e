package salvage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Range is the encoded keys from From up to, and without, To.
type Range struct {
	From []byte `json:"from,omitempty"`
	To   []byte `json:"to"`
}

// The keys of a replica.
var (
	AllRows     = Range{To: keys.OwnPrefix}
	allMetadata = Range{From: keys.OwnPrefix, To: keys.Own("\xff")}
)

// Contains reports whether a key is in the range.
func (r Range) Contains(key []byte) bool {
	return bytes.Compare(r.From, key) <= 0 && bytes.Compare(key, r.To) < 0
}

// Empty reports whether no key is.
func (r Range) Empty() bool { return bytes.Compare(r.From, r.To) >= 0 }

// String names the bounds, which need not be whole keys. Shorter hash keys sort first.
func (r Range) String() string { return "from " + describeBound(r.From) + " to " + describeBound(r.To) }

func describeBound(key []byte) string {
	switch hashKey, sortKey, err := keys.Split(key); {
	case len(key) == 0:
		return "the start"
	case keys.IsOwn(key):
		return "the end"
	case err == nil:
		return fmt.Sprintf("%q %q", hashKey, sortKey)
	}
	return fmt.Sprintf("%q... (of %d bytes)", key[min(2, len(key)):], binary.BigEndian.Uint16(append(slices.Clip(key), 0)))
}

// Ranges are sorted, and do not overlap.
type Ranges []Range

// Contain reports whether a key is in one of the ranges.
func (rs Ranges) Contain(key []byte) bool {
	return slices.ContainsFunc(rs, func(r Range) bool { return r.Contains(key) })
}

// Union returns the keys that are in any of some ranges.
func Union(all ...Range) (out Ranges) {
	for _, r := range slices.SortedFunc(slices.Values(all), func(a, b Range) int { return bytes.Compare(a.From, b.From) }) {
		if last := len(out) - 1; last >= 0 && bytes.Compare(r.From, out[last].To) <= 0 {
			out[last].To = later(out[last].To, r.To)
		} else if !r.Empty() {
			out = append(out, r)
		}
	}
	return out
}

// Within returns the keys that are also in others.
func (rs Ranges) Within(others ...Range) (out Ranges) {
	for _, a := range rs {
		for _, b := range others {
			if both := (Range{later(a.From, b.From), earlier(a.To, b.To)}); !both.Empty() {
				out = append(out, both)
			}
		}
	}
	return out
}

// Bounds of the ranges that a heartbeat and the control plane carry.
const maxRanges, maxBoundBytes = 64, 128

// Bounded returns ranges of rows that cover rs, and are few and short enough to be stored.
func (rs Ranges) Bounded() Ranges {
	var out Ranges
	for group := range slices.Chunk(rs, max(1, (len(rs)+maxRanges-1)/maxRanges)) {
		from, to := group[0].From, group[len(group)-1].To
		if len(to) > maxBoundBytes {
			to = keys.Next(to[:maxBoundBytes])
		}
		out = append(out, Range{from[:min(len(from), maxBoundBytes)], to})
	}
	return Union(out...)
}

func earlier(a, b []byte) []byte { return slices.MinFunc([][]byte{a, b}, bytes.Compare) }
func later(a, b []byte) []byte   { return slices.MaxFunc([][]byte{a, b}, bytes.Compare) }

// Row is the newest readable version of a key, as stored.
type Row struct {
	Key     []byte `json:"k"`
	Value   []byte `json:"v,omitempty"`
	Deleted bool   `json:"deleted,omitempty"`
	Unsure  bool   `json:"unsure,omitempty"` // an unreadable block may have a newer version
}

// Page is what can be read of a range. A key without a row is absent, unless it is in a hole.
type Page struct {
	Range
	Rows  []Row  `json:"rows,omitempty"` // ascending
	Holes Ranges `json:"holes,omitempty"`
}

// PageBytes is about the most that a page or a list of entries holds, beside its last element.
const PageBytes = 2 << 20

// Doubt turns the whole page into a hole.
func (p *Page) Doubt() {
	p.Holes = Ranges{p.Range}
	for i := range p.Rows {
		p.Rows[i].Unsure = true
	}
}

// Doubts reports whether an unreadable block may have a newer version of the page's first key.
func (p *Page) Doubts(key []byte) bool {
	rest := *p
	return rest.take(key).Unsure
}

// take removes the first row if it has the key, and otherwise describes the key's absence.
func (p *Page) take(key []byte) (row Row) {
	if len(p.Rows) == 0 || !bytes.Equal(p.Rows[0].Key, key) {
		return Row{Key: key, Deleted: true, Unsure: p.Holes.Contain(key)}
	}
	row, p.Rows = p.Rows[0], p.Rows[1:]
	return row
}

func (p *Page) firstKey() []byte {
	if len(p.Rows) == 0 {
		return p.To
	}
	return p.Rows[0].Key
}

// combine fills the holes of a from b, as far as both reach. They begin at the same key.
func combine(a, b Page) Page {
	out := Page{Range: Range{a.From, earlier(a.To, b.To)}, Holes: a.Holes.Within(b.Holes...)}
	for {
		key := earlier(a.firstKey(), b.firstKey())
		if !out.Contains(key) {
			return out
		}
		out.Rows = append(out.Rows, better(a.take(key), b.take(key)))
	}
}

// better chooses between two versions of a key. A delete has no timetag, so in doubt the row stays.
func better(a, b Row) Row {
	switch {
	case !a.Unsure:
		return a
	case !b.Unsure || a.Deleted:
		return b
	case b.Deleted || keys.IsOwn(a.Key):
		return a
	}
	x, _ := mutation.ParseValue(a.Value)
	if y, _ := mutation.ParseValue(b.Value); y.Timetag > x.Timetag {
		return b
	}
	return a
}
