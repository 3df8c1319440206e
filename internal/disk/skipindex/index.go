// Package skipindex lets a walk over the rows of a hash key skip those that an earlier walk has passed
// over. A hash key can have millions of tombstones, which a lost standby keeps from being collected,
// and a question such as "do all rows expire at once?" is otherwise answered only by reading every row.
//
// The index is a cache in the memory of an engine. A walk that passes over many rows begins a list of
// the keys that match its filter. Commits keep that list complete, and later walks visit only its keys.
//
// (skipindex.I1) Each row below list.below that matches the list's filter, at list.now or later, has its key
// in the list. The list may have other keys too. So a walk gives the same rows with and without the index.
package skipindex

import (
	"iter"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

const (
	// maxBytes bounds an index. Beyond it other lists are dropped, and then the list that grows is cut short.
	maxBytes  = 8 << 20
	listBytes = 512 // beside its keys
	keyBytes  = 48  // beside the key itself
	// maxUnread keys may be added to a list between two walks. Then nobody seems to need it, and it is dropped.
	maxUnread = 100_000
)

// Filter says which rows a walk visits: those that are live at Now, and with Except, do not expire at ExpireTS.
type Filter struct {
	Now      uint32 // seconds since keys.EpochUnixSeconds
	Except   bool
	ExpireTS uint32
}

func (f Filter) matches(v mutation.Value) bool {
	return v.Live(f.Now) && !(f.Except && v.ExpireTS == f.ExpireTS)
}

// covers reports whether every row that matches other also matches f.
func (f Filter) covers(other Filter) bool {
	return f.Now <= other.Now && f.Except == other.Except && f.ExpireTS == other.ExpireTS
}

// listID allows a hash key one list for all live rows, and one for those with another expiry.
type listID struct {
	prefix string // of the hash key's encoded keys
	except bool
}

type list struct {
	filter Filter
	below  string
	keys   *btree.Map[string, uint64] // with the number of the change that has added the key; 0 if a walk has
	bytes  int
	cuts   int // how often keys were dropped for lack of memory
	unread int
}

// Index holds the lists of one engine. The zero value is empty, and safe for concurrent use.
type Index struct {
	count atomic.Int32 // len(lists), which spares most walks and commits the work

	// changeMu is held while rows change, so that lists and a snapshot can be taken of the same state. It is locked before mu.
	changeMu sync.Mutex
	mu       sync.Mutex // guards the following, and the lists
	lists    map[listID]*list
	bytes    int
	changes  uint64
}

// Change calls commit, which makes rows visible. rows yields their encoded keys, with nil for a deletion.
// If rows is nil, any row may change.
func (x *Index) Change(rows iter.Seq2[[]byte, *mutation.Value], commit func() error) error {
	x.changeMu.Lock()
	defer x.changeMu.Unlock()
	if x.count.Load() == 0 {
		return commit()
	}
	x.note(rows)
	err := commit()
	if err != nil {
		x.note(nil)
	}
	return err
}

func (x *Index) note(rows iter.Seq2[[]byte, *mutation.Value]) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.changes++
	if rows == nil {
		for id := range x.lists {
			x.drop(id)
		}
		return
	}
	for key, v := range rows {
		_, sortKey, err := keys.Split(key)
		if err != nil {
			continue // not a row
		}
		prefix := key[:len(key)-len(sortKey)]
		for _, except := range [...]bool{false, true} {
			if l := x.lists[listID{string(prefix), except}]; l != nil {
				x.noteRow(listID{string(prefix), except}, l, string(key), v)
			}
		}
	}
}

func (x *Index) noteRow(id listID, l *list, key string, v *mutation.Value) {
	if v == nil || !l.filter.matches(*v) {
		x.remove(l, key)
		return
	}
	l.unread++
	if l.unread > maxUnread {
		x.drop(id)
		return
	}
	x.add(l, key, x.changes)
	x.shrink(l)
}

// The following need mu.

func (x *Index) add(l *list, key string, change uint64) {
	if _, replaced := l.keys.Set(key, change); !replaced {
		x.account(l, len(key)+keyBytes)
	}
}

func (x *Index) remove(l *list, key string) {
	if _, found := l.keys.Delete(key); found {
		x.account(l, -len(key)-keyBytes)
	}
}

func (x *Index) account(l *list, bytes int) {
	l.bytes += bytes
	x.bytes += bytes
}

func (x *Index) drop(id listID) {
	if l := x.lists[id]; l != nil {
		x.bytes -= l.bytes
		delete(x.lists, id)
		x.count.Add(-1)
	}
}

// shrink brings the index within its bound, after grown has grown.
func (x *Index) shrink(grown *list) {
	if x.bytes <= maxBytes {
		return
	}
	for id, l := range x.lists {
		if l != grown && x.bytes > maxBytes {
			x.drop(id)
		}
	}
	for x.bytes > maxBytes {
		last, _, _ := grown.keys.Max()
		x.remove(grown, last)
		grown.below = min(grown.below, last)
		grown.cuts++
	}
}

// begin gives a hash key an empty list, unless another walk has just done so.
func (x *Index) begin(prefix []byte, filter Filter) {
	x.changeMu.Lock()
	defer x.changeMu.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	id := listID{string(prefix), filter.Except}
	if l := x.lists[id]; l != nil && l.filter.covers(filter) {
		return
	}
	x.drop(id)
	if x.lists == nil {
		x.lists = map[listID]*list{}
	}
	l := &list{filter: filter, below: id.prefix, keys: new(btree.Map[string, uint64])}
	x.lists[id] = l
	x.count.Add(1)
	x.account(l, listBytes+2*len(prefix))
	x.shrink(l)
}
