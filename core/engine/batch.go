package engine

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Batch collects the changes of one Commit, which are applied in order and become visible together.
// It copies its arguments, and Commit returns the error for the first invalid one. A Batch is not
// safe for concurrent use, and must be closed even if it was committed.
type Batch struct {
	b       *pebble.Batch
	applied Applied
	owner   *keys.Owner // from SetOwner
	set     bool        // SetApplied was called
	spent   bool        // committed or closed
	err     error

	expiring *[]expiring // for the Forecast; a pointer, so that a Batch stays comparable
	deletes  uint64      // of rows, including tombstones
	netRows  int64       // puts minus deletes
	longKeys *longKeys   // by whole keys, since the rows' neighbours are not known yet
}

// NewBatch returns an empty batch, which the caller must close.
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
	b.addKey(key, mutation.ValueHeaderBytes+len(v.Data))
	*b.expiring = appendExpiring(*b.expiring, v)
	if v.Timetag.Deleted() {
		b.deletes++
	}
}

// Delete removes a row physically. To replicate a delete to other clusters, Put a tombstone.
func (b *Batch) Delete(key []byte) {
	if b.checkRow(key) {
		b.fail(b.b.Delete(key, nil))
		b.deletes++
		b.netRows--
		b.addKey(key, 0)
	}
}

func (b *Batch) addKey(key []byte, valueBytes int) {
	if len(key) <= longKeyBytes {
		return
	}
	if b.longKeys == nil {
		b.longKeys = new(longKeys)
	}
	b.longKeys.add(len(key), len(key)+valueBytes)
}

// PutOwn stores a metadata key. The names "applied" and "owner" are reserved.
func (b *Batch) PutOwn(name string, val []byte) {
	if b.checkName(name) {
		b.fail(b.b.Set(keys.Own(name), val, nil))
	}
}

// DeleteOwn removes a metadata key.
func (b *Batch) DeleteOwn(name string) {
	if b.checkName(name) {
		b.fail(b.b.Delete(keys.Own(name), nil))
	}
}

// DeleteOwnRange removes the metadata keys whose names begin with prefix, which must not match
// "applied".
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

// SetApplied sets the log position of the state after the batch. The last call wins.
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

// checkRow rejects keys that are not row keys: a metadata key put as a row would bypass SetApplied.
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
	errSpent     = errors.New("batch is already committed or closed")
	errUnset     = errors.New("batch has no applied record: SetApplied was not called")
	errBackwards = errors.New("applied position would move backwards")
)

// fail keeps the first error.
func (b *Batch) fail(err error) {
	if b.err == nil {
		b.err = err
	}
}

// seal finalizes the batch for Commit by adding the applied record. A second call fails.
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
