package kv

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Reader reads single rows.
type Reader interface {
	// Get returns the stored row, tombstones and expired rows included. Data is the caller's to keep.
	Get(key []byte) (v mutation.Value, found bool, err error)
}

// Reading is the circumstances of a read.
type Reading struct {
	Now    uint32           // seconds since keys.EpochUnixSeconds: what has expired is not seen
	Clock  func() time.Time // for the time limit
	Limits Limits
	Hidden *Hidden // counts what the read does not show; may be nil
	// OnLarge is called once an answer has grown to 4 MiB, and may block. If it returns false, the read ends
	// as at its limit of bytes. It may be nil.
	OnLarge func() bool
}

// Hidden counts the rows that reads came across and did not show. It is safe for concurrent use.
type Hidden struct {
	Expired  atomic.Int64 // past their expiry, and not removed yet
	Filtered atomic.Int64 // did not pass the filters of the request
}

// expired says whether a row is past its expiry, and counts it then.
func (h *Hidden) expired(expireTS, now uint32) bool {
	if !keys.Expired(expireTS, now) {
		return false
	}
	if h != nil {
		h.Expired.Add(1)
	}
	return true
}

// passed counts a row that did not pass the filters.
func (h *Hidden) passed(match bool) bool {
	if !match && h != nil {
		h.Filtered.Add(1)
	}
	return match
}

// live returns the row that a client sees under key. The replica's own records are no rows.
func live(r Reader, key []byte, now uint32, hidden *Hidden) (mutation.Value, bool, error) {
	if keys.IsOwn(key) {
		return mutation.Value{}, false, nil
	}
	v, found, err := r.Get(key)
	if err != nil || !found || v.Timetag.Deleted() || hidden.expired(v.ExpireTS, now) {
		return mutation.Value{}, false, err
	}
	return v, true, nil
}

// found is the status of a read of one row.
func found(ok bool) int32 {
	if ok {
		return wire.StatusOK
	}
	return wire.StatusNotFound
}

// Get answers GET. A storage error is returned, with its status in the response; so do all calls of this package.
func Get(r Reader, at Reading, key []byte, resp *wire.ReadResponse) error {
	v, ok, err := live(r, key, at.Now, at.Hidden)
	if err != nil {
		resp.Error = wire.StatusIOError
		return err
	}
	resp.Error, resp.Value = found(ok), v.Data
	return nil
}

// TTL answers TTL.
func TTL(r Reader, at Reading, key []byte, resp *wire.TTLResponse) error {
	v, ok, err := live(r, key, at.Now, at.Hidden)
	if err != nil {
		resp.Error = wire.StatusIOError
		return err
	}
	resp.Error = found(ok)
	switch {
	case !ok:
	case v.ExpireTS == 0:
		resp.TTLSeconds = -1
	default:
		resp.TTLSeconds = int32(min(v.ExpireTS-at.Now, math.MaxInt32)) // more would look like an error, or like no expiry
	}
	return nil
}

// BatchGet answers BATCH_GET: the rows found, in request order.
func BatchGet(r Reader, at Reading, req *wire.BatchGetRequest, resp *wire.BatchGetResponse) error {
	if len(req.Keys) == 0 {
		resp.Error = wire.StatusInvalidArgument
		return nil
	}
	b := newBudget(at, 0)
	b.maxBytes = at.Limits.PointBytes
	var key []byte
	for i := range req.Keys {
		k := &req.Keys[i]
		if keys.CheckHashKey(k.HashKey) != nil {
			continue // no row can have such a key
		}
		if b.timeUp() || b.spent() {
			resp.Error = wire.StatusIncomplete
			return nil
		}
		key = keys.AppendKey(key[:0], k.HashKey, k.SortKey)
		v, ok, err := live(r, key, at.Now, at.Hidden)
		if err != nil {
			resp.Error = wire.StatusIOError
			return err
		}
		if ok {
			resp.Data = append(resp.Data, wire.FullData{HashKey: k.HashKey, SortKey: k.SortKey, Value: v.Data})
			b.took(len(k.HashKey) + len(k.SortKey) + len(v.Data))
		}
	}
	return nil
}

// SortKeyCount answers SORTKEY_COUNT.
func SortKeyCount(rows Rows, at Reading, hashKey []byte, resp *wire.CountResponse) error {
	if keys.CheckHashKey(hashKey) != nil {
		return nil // no row can have such a key
	}
	lower, upper := keys.HashKeyBounds(hashKey)
	it, err := rows.Iter(lower, upper)
	if err != nil {
		resp.Error = wire.StatusIOError
		return err
	}
	w := walk{it: it, budget: newBudget(at, 0)}
	for w.start(lower); w.ok; w.next() {
		if !at.Hidden.expired(w.value.ExpireTS, at.Now) {
			resp.Count++
		}
	}
	if w.budget.late {
		resp.Count = -1
	}
	if err := w.close(); err != nil {
		resp.Error = wire.StatusIOError
		return err
	}
	return nil
}
