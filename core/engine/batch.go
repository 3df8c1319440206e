package engine

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Batch collects the changes of one Commit, which are applied in order and become visible together. It is not safe for concurrent
// use, copies what it is given, and must be closed whether it was committed or not. A mistake in what it is given is kept and
// returned by Commit.
type Batch struct {
	b       *pebble.Batch
	applied Applied
	owner   *keys.Owner // of SetOwner
	set     bool        // SetApplied was called
	spent   bool        // was committed
	err     error

	expiring *[]expiring // for the Forecast; a pointer, so that a Batch stays comparable
	deletes  uint64      // of rows, including tombstones
	netRows  int64       // puts minus deletes
}

// NewBatch returns an empty batch. The owner closes it.
func (e *Engine) NewBatch() *Batch { return &Batch{b: e.db.NewBatch(), expiring: new([]expiring)} }

// Put stores a row under its encoded key.
func (b *Batch) Put(key []byte, v mutation.Value) {
	if !b.checkRow(key) {
		return
	}
	op := b.b.SetDeferred(len(key), mutation.ValueHeaderBytes+len(v.Data))
	copy(op.Key, key)
	mutation.AppendValue(op.Value[:0], v)
	b.fail(op.Finish())
	b.netRows++
	*b.expiring = appendExpiring(*b.expiring, v)
	if v.Timetag.Deleted() {
		b.deletes++
	}
}

// Delete removes a row physically. A delete that other clusters must learn of is a Put of a tombstone.
func (b *Batch) Delete(key []byte) {
	if b.checkRow(key) {
		b.fail(b.b.Delete(key, nil))
		b.deletes++
		b.netRows--
	}
}

// PutOwn stores an own record of the replica. The name "applied" belongs to SetApplied.
func (b *Batch) PutOwn(name string, val []byte) {
	if b.checkName(name) {
		b.fail(b.b.Set(keys.Own(name), val, nil))
	}
}

// DeleteOwn removes an own record of the replica.
func (b *Batch) DeleteOwn(name string) {
	if b.checkName(name) {
		b.fail(b.b.Delete(keys.Own(name), nil))
	}
}

// DeleteOwnRange removes the own records whose names begin with prefix. None of them may be "applied".
func (b *Batch) DeleteOwnRange(prefix string) {
	if prefix == "" || strings.HasPrefix(appliedName, prefix) {
		b.fail(fmt.Errorf("delete metadata keys %q in batch: the name %s is reserved", prefix, appliedName))
		return
	}
	if b.checkName(prefix) {
		lower := keys.Own(prefix)
		b.fail(b.b.DeleteRange(lower, keys.Next(lower), nil))
	}
}

// SetApplied says which log position the batch brings the state to. The last call counts.
func (b *Batch) SetApplied(a Applied) { b.applied, b.set = a, true }

// Len is the number of changes, without the applied record.
func (b *Batch) Len() int {
	if b.spent {
		return 0
	}
	return int(b.b.Count())
}

// Bytes is the size of the encoded changes.
func (b *Batch) Bytes() int {
	if b.spent {
		return 0
	}
	return b.b.Len()
}

// Close releases the batch; a second call is a no-op.
func (b *Batch) Close() {
	if b.b != nil {
		_ = b.b.Close() // never fails: it only returns the buffer to a pool
		b.b, b.spent = nil, true
	}
}

// checkRow refuses keys that are not rows: an own record written as a row would bypass SetApplied.
func (b *Batch) checkRow(key []byte) bool {
	if b.spent {
		b.fail(errSpent)
		return false
	}
	if _, _, err := keys.Split(key); err != nil {
		b.fail(fmt.Errorf("put row %x in batch: %w", key, err))
		return false
	}
	return true
}

func (b *Batch) checkName(name string) bool {
	if b.spent {
		b.fail(errSpent)
		return false
	}
	if name == appliedName || name == ownerName {
		b.fail(fmt.Errorf("put metadata key %q in batch: the name is reserved", name))
		return false
	}
	return true
}

var (
	errSpent     = errors.New("batch was committed or closed before")
	errUnset     = errors.New("batch has no applied record: SetApplied was not called")
	errBackwards = errors.New("position would run backwards")
)

// fail keeps the first error.
func (b *Batch) fail(err error) {
	if b.err == nil {
		b.err = err
	}
}

// seal completes the batch for Commit; it can be done once.
func (b *Batch) seal() error {
	if b.spent {
		return errSpent
	}
	b.spent = true
	if b.err != nil {
		return b.err
	}
	if !b.set {
		return errUnset
	}
	var buf [appliedBytes]byte
	return b.b.Set(appliedKey, appendApplied(buf[:0], b.applied), nil)
}
