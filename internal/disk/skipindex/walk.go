package skipindex

import (
	"bytes"
	"errors"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

const (
	// beginAfter rows that a walk has passed over begin a list.
	beginAfter = 256
	// beginAfterHidden is the same for the entries that the storage engine passes over, which costs less.
	beginAfterHidden = 2048
	// saveEvery so many rows a walk adds its findings to the list, so that concurrent walks need not start from the beginning.
	saveEvery = 1 << 16
	// slackSeconds keeps a list usable for a walk whose clock is a little behind.
	slackSeconds = 2
	// maxAttempts allows a read to begin both lists of its hash key.
	maxAttempts = 3
)

// errBegun ends a walk that has begun a list. Its snapshot is older than the list, so it cannot fill it.
var errBegun = errors.New("a list was begun")

// Iter is an iterator over the rows of one hash key.
type Iter interface {
	SeekGE(key []byte) bool
	Next() bool
	Key() []byte
	Value() (mutation.Value, error)
	Error() error
}

// hidingIter passes over entries by itself: deletes without a tombstone, until a compaction has removed them.
type hidingIter interface{ HiddenSteps() int }

// View has the lists of a hash key as of one state of the rows. The zero View has no index.
type View struct {
	index    *Index
	mayBegin bool
	changes  uint64
	lists    []copied
}

// copied is a list as it was when the view was taken.
type copied struct {
	list
	id       listID
	original *list
}

// Read calls read with a view of a hash key, and again if a walk has begun a list meanwhile. If the hash key
// has lists, it calls snapshot first, and read must walk over that state of the rows. Otherwise any state will do.
func (x *Index) Read(hashKey []byte, snapshot func(), read func(*View) error) (err error) {
	for attempt := 1; ; attempt++ {
		v := View{index: x, mayBegin: attempt < maxAttempts}
		if x.count.Load() > 0 {
			x.fill(&v, string(keys.Encode(hashKey, nil)), snapshot)
		}
		if err = read(&v); !errors.Is(err, errBegun) {
			return err
		}
	}
}

func (x *Index) fill(v *View, prefix string, snapshot func()) {
	ids := [...]listID{{prefix, false}, {prefix, true}}
	x.mu.Lock()
	listed := x.lists[ids[0]] != nil || x.lists[ids[1]] != nil
	x.mu.Unlock()
	if !listed {
		return
	}
	x.changeMu.Lock()
	defer x.changeMu.Unlock()
	snapshot()
	x.mu.Lock()
	defer x.mu.Unlock()
	v.changes = x.changes
	for _, id := range ids {
		if l := x.lists[id]; l != nil {
			l.unread = 0
			c := copied{*l, id, l}
			c.keys = l.keys.Copy()
			v.lists = append(v.lists, c)
		}
	}
}

// Walk calls visit for the rows that match a filter, in order, until it returns false. It calls skip for each other row
// that it has to read, and ends with the error of skip. it must be bounded by the hash key, whose keys begin with prefix.
func (v *View) Walk(it Iter, prefix []byte, f Filter, skip func(mutation.Value) error, visit func(key []byte, value mutation.Value) bool) error {
	w := walk{view: v, it: it, filter: f, skip: skip, visit: visit}
	for i := range v.lists {
		if v.lists[i].filter.covers(f) {
			w.list = &v.lists[i]
		}
	}
	if w.list == nil {
		err := w.scan(prefix)
		if hiding, ok := it.(hidingIter); ok && err == nil && v.mayBegin && hiding.HiddenSteps() > beginAfterHidden {
			v.index.begin(prefix, w.lasting()) // the next walk fills it
		}
		return err
	}
	defer w.save()
	w.below = w.list.below
	if more, err := w.listed(); !more {
		return err
	}
	return w.scan([]byte(w.list.below))
}

type walk struct {
	view   *View
	list   *copied // nil if there is none
	it     Iter
	filter Filter
	skip   func(mutation.Value) error
	visit  func(key []byte, value mutation.Value) bool

	// What is not saved yet:
	below        string
	found, stale []string
}

// listed visits the rows of the list, and reports whether to go on.
func (w *walk) listed() (more bool, err error) {
	more = true
	w.list.keys.Scan(func(key string, _ uint64) bool {
		if key >= w.list.below {
			return false
		}
		if !w.it.SeekGE([]byte(key)) || string(w.it.Key()) != key {
			if err = w.it.Error(); err == nil {
				w.stale = append(w.stale, key)
			}
			return err == nil
		}
		var value mutation.Value
		if value, err = w.it.Value(); err != nil {
			return false
		}
		if !w.lasting().matches(value) {
			w.stale = append(w.stale, key)
		}
		more, err = w.pass(value)
		return more
	})
	return more && err == nil, err
}

// lasting is the filter of the rows that stay in the list.
func (w *walk) lasting() Filter {
	f := w.filter
	f.Now -= min(f.Now, slackSeconds)
	return f
}

// pass hands the iterator's row to the caller, and reports whether to go on.
func (w *walk) pass(value mutation.Value) (bool, error) {
	if w.filter.matches(value) {
		return w.visit(w.it.Key(), value), nil
	}
	err := w.skip(value)
	return err == nil, err
}

// scan reads every row from a key on.
func (w *walk) scan(from []byte) error {
	skipped := 0
	for ok := w.it.SeekGE(from); ok; ok = w.it.Next() {
		value, err := w.it.Value()
		if err != nil {
			return err
		}
		if more, err := w.pass(value); !more {
			w.reach(w.it.Key())
			return err
		}
		if w.list != nil && w.lasting().matches(value) {
			w.found = append(w.found, string(w.it.Key()))
		}
		if w.filter.matches(value) {
			continue
		}
		skipped++
		if w.list == nil && w.view.mayBegin && skipped > beginAfter {
			w.view.index.begin(from, w.lasting())
			return errBegun
		}
		if w.list != nil && skipped%saveEvery == 0 {
			w.reach(w.it.Key())
			w.save()
		}
	}
	if err := w.it.Error(); err != nil || w.list == nil {
		return err
	}
	w.reach(keys.Next([]byte(w.list.id.prefix)))
	return nil
}

// reach notes that all rows below a key were read.
func (w *walk) reach(key []byte) {
	if w.list != nil && bytes.Compare(key, []byte(w.below)) > 0 {
		w.below = string(key)
	}
}

// save adds the walk's findings to the list (I1). Rows that have changed since the view was taken are already in it.
func (w *walk) save() {
	x := w.view.index
	x.mu.Lock()
	defer x.mu.Unlock()
	l := w.list.original
	if x.lists[w.list.id] != l || l.cuts != w.list.cuts {
		return
	}
	for _, key := range w.stale {
		if change, _ := l.keys.Get(key); change <= w.view.changes {
			x.remove(l, key)
		}
	}
	for _, key := range w.found {
		if _, listed := l.keys.Get(key); !listed {
			x.add(l, key, 0)
		}
	}
	w.found, w.stale = nil, nil
	l.below = max(l.below, w.below)
	l.filter.Now = max(l.filter.Now, w.lasting().Now)
	x.shrink(l)
}
