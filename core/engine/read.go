package engine

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Get returns a stored row, even a tombstone or an expired one. The caller owns v.Data.
func (e *Engine) Get(key []byte) (v mutation.Value, found bool, err error) {
	if err := e.enter(); err != nil {
		return mutation.Value{}, false, err
	}
	defer e.users.leave()
	if hidden(e.owner.Load(), key) {
		return mutation.Value{}, false, nil
	}
	v, found, err = e.getRow(e.db, key)
	if err = e.readError(err); err != nil {
		return mutation.Value{}, false, fmt.Errorf("get %x: %w", key, err)
	}
	return v, found, nil
}

// Timetag returns the timetag of a stored row, even a tombstone or an expired one, without copying
// its data.
func (e *Engine) Timetag(key []byte) (t hlc.Timetag, found bool, err error) {
	if err := e.enter(); err != nil {
		return 0, false, err
	}
	defer e.users.leave()
	if hidden(e.owner.Load(), key) {
		return 0, false, nil
	}
	t, found, err = e.getTimetag(key)
	if err = e.readError(err); err != nil {
		return 0, false, fmt.Errorf("get timetag of %x: %w", key, err)
	}
	return t, found, nil
}

func (e *Engine) getTimetag(key []byte) (hlc.Timetag, bool, error) {
	raw, closer, err := e.lookups.get(e.db, key)
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	defer closer.Close()
	v, err := mutation.ParseValue(raw)
	if err != nil {
		return 0, false, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return v.Timetag, true, nil
}

func (e *Engine) getRow(r pebble.Reader, key []byte) (mutation.Value, bool, error) {
	raw, closer, err := e.lookups.get(r, key)
	if errors.Is(err, pebble.ErrNotFound) {
		return mutation.Value{}, false, nil
	}
	if err != nil {
		return mutation.Value{}, false, err
	}
	defer closer.Close()
	v, err := mutation.ParseValue(raw)
	if err != nil {
		return mutation.Value{}, false, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	v.Data = bytes.Clone(v.Data)
	return v, true, nil
}

// Own returns the value of a metadata key. The caller owns the result.
func (e *Engine) Own(name string) ([]byte, bool, error) {
	if err := e.enter(); err != nil {
		return nil, false, err
	}
	defer e.users.leave()
	val, found, err := getOwn(e.db, name)
	if err = e.readError(err); err != nil {
		return nil, false, fmt.Errorf("get metadata key %q: %w", name, err)
	}
	return val, found, nil
}

func getOwn(r pebble.Reader, name string) ([]byte, bool, error) {
	raw, closer, err := r.Get(keys.Own(name))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	defer closer.Close()
	return append([]byte{}, raw...), true, nil
}

// OwnRange calls fn for each metadata key whose name begins with prefix, in name order. It stops at
// fn's first error and returns it. val is valid only during the call.
func (e *Engine) OwnRange(prefix string, fn func(name string, val []byte) error) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.users.leave()
	var stop error
	err := rangeOwn(e.db, prefix, func(name string, val []byte) bool {
		if e.failure.tripped() {
			return false
		}
		stop = fn(name, val)
		return stop == nil
	})
	if err = e.readError(err); err != nil {
		return fmt.Errorf("read metadata keys %q: %w", prefix, err)
	}
	return stop
}

// rangeOwn calls fn until it returns false, and returns any read error.
func rangeOwn(r pebble.Reader, prefix string, fn func(name string, val []byte) bool) error {
	lower := keys.Own(prefix)
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: keys.Next(lower)})
	if err != nil {
		return err
	}
	defer it.Close()
	// Next would step through every version in the memtables, and some keys change with each entry.
	for it.First(); it.Valid() && fn(string(it.Key()[len(keys.OwnPrefix):]), it.Value()); {
		it.SeekGE(append(bytes.Clone(it.Key()), 0))
	}
	return it.Error()
}
