package clienttest

import (
	"bytes"
	"maps"
	"slices"
	"sort"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node/kv"
)

// partition holds rows by encoded key. The cluster's mutex guards it.
type partition struct {
	leader    int
	rows      map[string]mutation.Value
	sorted    snapshot // of rows; nil after a change
	scans     map[int64]scan
	bookmarks *kv.Bookmarks
}

// scan is a scan context.
type scan struct {
	*kv.Scan
	rows snapshot
}

func newPartition(leader int) *partition {
	return &partition{leader: leader, rows: map[string]mutation.Value{}, scans: map[int64]scan{}, bookmarks: new(kv.Bookmarks)}
}

func (p *partition) forgetScans() {
	clear(p.scans)
	p.bookmarks = new(kv.Bookmarks)
}

func partitionOf(key string, count int) int {
	return int(keys.PartitionOf(keys.RouteHash([]byte(key)), int32(count)))
}

// Get implements kv.Reader.
func (p *partition) Get(key []byte) (mutation.Value, bool, error) {
	v, ok := p.rows[string(key)]
	return v, ok, nil
}

// Iter implements kv.Rows.
func (p *partition) Iter(lower, upper []byte) (kv.Iter, error) {
	return p.snapshot().Iter(lower, upper)
}

func (p *partition) put(key string, v mutation.Value) { p.rows[key], p.sorted = v, nil }

func (p *partition) remove(key string) {
	delete(p.rows, key)
	p.sorted = nil
}

func (p *partition) apply(muts []mutation.Mutation, tag hlc.Timetag) {
	for _, m := range muts {
		if m.Op == mutation.OpDelete {
			p.remove(string(m.Key))
		} else {
			p.put(string(m.Key), mutation.Value{ExpireTS: m.ExpireTS, Timetag: tag, Data: bytes.Clone(m.Value)})
		}
	}
}

func (p *partition) snapshot() snapshot {
	if p.sorted == nil {
		for _, key := range slices.Sorted(maps.Keys(p.rows)) {
			p.sorted = append(p.sorted, row{[]byte(key), p.rows[key]})
		}
	}
	return p.sorted
}

type row struct {
	key   []byte
	value mutation.Value
}

// snapshot is rows in key order. It never changes.
type snapshot []row

// find returns the index of the first row at or after key.
func (s snapshot) find(key []byte) int {
	return sort.Search(len(s), func(i int) bool { return bytes.Compare(s[i].key, key) >= 0 })
}

// Iter implements kv.Rows.
func (s snapshot) Iter(lower, upper []byte) (kv.Iter, error) {
	if upper != nil {
		s = s[:s.find(upper)]
	}
	return &iterator{rows: s[s.find(lower):]}, nil
}

// iterator implements kv.Iter.
type iterator struct {
	rows snapshot
	at   int
}

func (it *iterator) move(to int) bool {
	it.at = to
	return to >= 0 && to < len(it.rows)
}

func (it *iterator) SeekGE(key []byte) bool         { return it.move(it.rows.find(key)) }
func (it *iterator) SeekLT(key []byte) bool         { return it.move(it.rows.find(key) - 1) }
func (it *iterator) Next() bool                     { return it.move(it.at + 1) }
func (it *iterator) Prev() bool                     { return it.move(it.at - 1) }
func (it *iterator) Key() []byte                    { return it.rows[it.at].key }
func (it *iterator) Value() (mutation.Value, error) { return it.rows[it.at].value, nil }
func (it *iterator) Error() error                   { return nil }
func (it *iterator) Close() error                   { return nil }
