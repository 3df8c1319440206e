package engine

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
)

// After a partition split both halves store all rows for a while. The metadata key "owner" says
// which of them are foreign, and every read skips those until they are purged (engine.E7).

const ownerName = "owner"

// Owner returns which keys the replica serves, or false if it has never been part of a split.
func (e *Engine) Owner() (keys.Owner, bool) { return ownerOf(e.owner.Load()) }

// Owner is Engine.Owner at the state of the snapshot.
func (s *Snapshot) Owner() (keys.Owner, bool) { return ownerOf(s.owner) }

func ownerOf(o *keys.Owner) (keys.Owner, bool) {
	if o == nil {
		return keys.Owner{}, false
	}
	return *o, true
}

// SetOwner stores which keys the replica serves. Reads follow it as soon as the batch is visible.
func (b *Batch) SetOwner(o keys.Owner) {
	raw, err := json.Marshal(o)
	if b.spent {
		err = errSpent
	}
	if err = errors.Join(err, o.Check()); err != nil {
		b.fail(fmt.Errorf("set owner in batch: %w", err))
		return
	}
	b.owner = &o
	b.fail(b.b.Set(keys.Own(ownerName), raw, nil))
}

func (e *Engine) readOwner() error {
	raw, found, err := getOwn(e.db, ownerName)
	if err != nil || !found {
		return err
	}
	o := new(keys.Owner)
	if err = json.Unmarshal(raw, o); err == nil {
		err = o.Check()
	}
	if err != nil {
		return fmt.Errorf("%w: metadata key %q: %w", ErrCorrupt, ownerName, err)
	}
	e.owner.Store(o)
	return nil
}

// hidden reports whether a key is that of a foreign row. o may be nil.
func hidden(o *keys.Owner, key []byte) bool { return o != nil && o.Foreign && !o.Keeps(key) }

// ForeignRows is one step of a purge.
type ForeignRows struct {
	Keys [][]byte
	// Next is the key at which the next step starts, nil after the last row.
	Next []byte
	// Bytes is the size of all rows that were read.
	Bytes int
}

// ScanForeign reads from o.PurgeFrom on until it has seen maxRows rows or maxBytes bytes, and
// returns the keys that o does not keep.
func (e *Engine) ScanForeign(o keys.Owner, maxRows, maxBytes int) (out ForeignRows, err error) {
	it, err := e.newIter(e.db, nil, IterOptions{Lower: o.PurgeFrom})
	if err != nil {
		return out, err
	}
	defer it.Close()
	for rows, ok := 0, it.First(); ok; rows, ok = rows+1, it.Next() {
		if rows >= maxRows || out.Bytes >= maxBytes {
			out.Next = bytes.Clone(it.Key())
			break
		}
		out.Bytes += len(it.Key()) + len(it.it.Value())
		if !o.Keeps(it.Key()) {
			out.Keys = append(out.Keys, bytes.Clone(it.Key()))
		}
	}
	return out, it.Error()
}

// Fork opens a checkpoint as the first state of another raft group. The rows stay; all metadata keys
// are replaced by records and owner, and the position by applied, which may be lower than the
// checkpoint's. The result is durable when Fork returns. After an error dir must be discarded.
func Fork(dir string, opts Options, owner keys.Owner, records map[string][]byte, applied Applied) (*Engine, error) {
	opts.MustExist = true
	e, err := Open(dir, opts)
	if err != nil {
		return nil, err
	}
	if err := e.rebase(owner, records, applied); err != nil {
		return nil, errors.Join(fmt.Errorf("fork %s: %w", dir, err), e.Close())
	}
	return e, nil
}

// rebase is for an engine that has not been used yet.
func (e *Engine) rebase(owner keys.Owner, records map[string][]byte, applied Applied) error {
	b := e.NewBatch()
	defer b.Close()
	if err := rangeOwn(e.db, "", func(name string, _ []byte) bool {
		if _, kept := records[name]; !kept {
			b.fail(b.b.Delete(keys.Own(name), nil))
		}
		return true
	}); err != nil {
		return err
	}
	for name, value := range records { // the order does not matter: the keys differ
		b.PutOwn(name, value)
	}
	b.SetOwner(owner)
	b.SetApplied(applied)
	if err := b.seal(); err != nil {
		return err
	}
	// Commit and Flush would not do: Commit rejects a lower position, and waits on a deep level 0.
	if err := e.apply(b, batchSize{}); err != nil {
		return err
	}
	done, err := e.db.AsyncFlush()
	if err == nil {
		err = e.finish(rotation{done: done})
	}
	e.applied.Store(&applied)
	e.unflushed.mu.Lock()
	e.unflushed.lastIndex = applied.Index
	e.unflushed.mu.Unlock()
	e.durable.mu.Lock()
	e.durable.known, e.durable.applied = false, Applied{}
	e.durable.mu.Unlock()
	return err
}
