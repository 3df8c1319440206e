package engine

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// IterOptions bound an iterator to [Lower, Upper); nil is unbounded. The bounds are copied.
// Iterators never return metadata keys.
type IterOptions struct {
	Lower, Upper []byte
}

// Iter iterates over stored rows as of its creation. It is not safe for concurrent use. It pins
// files and memory, so close it soon, and use a Snapshot for anything that outlives a request.
type Iter struct {
	e     *Engine
	it    *pebble.Iterator // nil if the bounds are empty
	owner *keys.Owner      // may be nil
	err   error
}

// NewIter returns an unpositioned iterator over the visible state.
func (e *Engine) NewIter(opts IterOptions) (*Iter, error) {
	e.ownerMu.RLock()
	defer e.ownerMu.RUnlock()
	return e.newIter(e.db, e.owner.Load(), opts)
}

func (e *Engine) newIter(r pebble.Reader, owner *keys.Owner, opts IterOptions) (*Iter, error) {
	if err := e.enter(); err != nil {
		return nil, err
	}
	lower, upper := clip(opts)
	if bytes.Compare(lower, upper) >= 0 {
		return &Iter{e: e}, nil
	}
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		e.users.leave()
		return nil, fmt.Errorf("make iterator: %w", e.readError(err))
	}
	return &Iter{e: e, it: it, owner: owner}, nil
}

// clip narrows the bounds to exclude metadata keys.
func clip(opts IterOptions) (lower, upper []byte) {
	upper = keys.OwnPrefix
	if opts.Upper != nil && bytes.Compare(opts.Upper, upper) < 0 {
		upper = opts.Upper
	}
	return opts.Lower, upper
}

// First moves to the first row and reports whether there is one.
func (it *Iter) First() bool { return it.move((*pebble.Iterator).First) && it.skip(true) }

// Last moves to the last row and reports whether there is one.
func (it *Iter) Last() bool { return it.move((*pebble.Iterator).Last) && it.skip(false) }

// Next moves to the next row and reports whether there is one.
func (it *Iter) Next() bool { return it.move((*pebble.Iterator).Next) && it.skip(true) }

// Prev moves to the row before and reports whether there is one.
func (it *Iter) Prev() bool { return it.move((*pebble.Iterator).Prev) && it.skip(false) }

// SeekGE moves to the first row at or after key and reports whether there is one.
func (it *Iter) SeekGE(key []byte) bool {
	return it.usable() && it.it.SeekGE(key) && it.usable() && it.skip(true)
}

// SeekLT moves to the last row before key and reports whether there is one.
func (it *Iter) SeekLT(key []byte) bool {
	return it.usable() && it.it.SeekLT(key) && it.usable() && it.skip(false)
}

// Find seeks forward to key and reports whether its row exists. Call First before the first Find,
// and pass keys in ascending order.
func (it *Iter) Find(key []byte) bool {
	if it.Valid() && bytes.Compare(it.Key(), key) < 0 {
		it.SeekGE(key)
	}
	return it.Valid() && bytes.Equal(it.Key(), key)
}

func (it *Iter) move(to func(*pebble.Iterator) bool) bool {
	return it.usable() && to(it.it) && it.usable()
}

// skip moves past foreign rows (engine.E7), and reports whether a row remains. All rows of a hash
// key are foreign together, so it seeks past them: there may be millions.
func (it *Iter) skip(forward bool) bool {
	for hidden(it.owner, it.it.Key()) {
		hashKey, _, _ := keys.Split(it.it.Key())
		lower, upper := keys.HashKeyBounds(hashKey)
		var found bool
		switch {
		case len(hashKey) == 0 && forward: // these rows are routed by their sort keys
			found = it.it.Next()
		case len(hashKey) == 0:
			found = it.it.Prev()
		case forward:
			found = it.it.Next() && (!bytes.HasPrefix(it.it.Key(), lower) || it.it.SeekGE(upper))
		default:
			found = it.it.Prev() && (!bytes.HasPrefix(it.it.Key(), lower) || it.it.SeekLT(lower))
		}
		if !found || !it.usable() {
			return false
		}
	}
	return true
}

// usable ends the iteration if the engine is closing or has failed. It is checked before a move,
// and again after it, because a concurrent failure may have made the result wrong.
func (it *Iter) usable() bool {
	switch {
	case it.it == nil || it.err != nil:
		return false
	case it.e.failure.tripped():
		it.err = it.e.failure.err()
	case it.e.users.shutting():
		it.err = ErrClosed
	}
	return it.err == nil
}

// Valid reports whether the iterator is positioned on a row.
func (it *Iter) Valid() bool { return it.it != nil && it.err == nil && it.it.Valid() }

// Key is the encoded key of the row, valid until the next move; nil if the iterator is not Valid.
func (it *Iter) Key() []byte {
	if !it.Valid() {
		return nil
	}
	return it.it.Key()
}

var errNoRow = errors.New("iterator is not positioned on a row")

// Value is the row's value; Data is valid until the next move.
func (it *Iter) Value() (mutation.Value, error) {
	if !it.Valid() {
		return mutation.Value{}, errNoRow
	}
	v, err := mutation.ParseValue(it.it.Value())
	if err != nil {
		return v, it.e.readError(fmt.Errorf("%w: row %x: %w", ErrCorrupt, it.it.Key(), err))
	}
	return v, nil
}

// Error returns the error that ended the iteration early, if any.
func (it *Iter) Error() error {
	if it.err != nil || it.it == nil {
		return it.err
	}
	if err := it.e.readError(it.it.Error()); err != nil {
		return fmt.Errorf("iterate: %w", err)
	}
	return nil
}

// Close releases the iterator and returns Error; a second call is a no-op.
func (it *Iter) Close() error {
	if it.e == nil {
		return nil
	}
	err := it.Error()
	if it.it != nil {
		_ = it.it.Close() // returns the same error as above
	}
	it.e.users.leave()
	it.e, it.it = nil, nil
	return err
}
