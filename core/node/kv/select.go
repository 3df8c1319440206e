package kv

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
)

// maxSkipped tombstones and expired rows fail a selection. A swap repeats the selection under a latch,
// and must get the same answer, so the limits are counts and not times.
const maxSkipped = 4 * wire.MaxSelectedRows

// errOverLimit is StatusIncomplete.
var errOverLimit = errors.New("the selection is over a limit")

// selection is one SELECT under way.
type selection struct {
	req    *wire.SelectRequest
	now    uint32
	hidden *Hidden
	named  [][]byte // ascending: those that were not looked for yet
	sum    xxhash.Digest
	bytes  int // taken so far
	// resp is nil for a swap, which needs only the version.
	resp    *wire.SelectResponse
	onLarge func() bool // see Reading
}

// Select answers SELECT, but for the time. r and rows show the same state; rows is used only if the
// request asks for first rows.
func (at Reading) Select(r Reader, rows Rows, req *wire.SelectRequest, resp *wire.SelectResponse) (err error) {
	s := selection{req: req, now: at.Now, hidden: at.Hidden, resp: resp, onLarge: at.OnLarge}
	if resp.Version, resp.Error, err = s.run(r, rows); resp.Error != wire.StatusOK {
		*resp = wire.SelectResponse{Error: resp.Error}
	}
	return err
}

// SwapRows resolves SWAP_ROWS, but for the time and the ticket. r and rows are as for Select.
func (w Writing) SwapRows(dst []mutation.Mutation, r Reader, rows Rows, req *wire.SwapRowsRequest, resp *wire.VersionResponse) (_ []mutation.Mutation, err error) {
	if !validMutates(req.Changes) {
		resp.Error = wire.StatusInvalidArgument
		return dst, nil
	}
	s := selection{req: &req.Select, now: w.Now}
	resp.Version, resp.Error, err = s.run(r, rows)
	if resp.Error == wire.StatusIncomplete || resp.Error == wire.StatusOK && resp.Version != req.Version {
		resp.Error = wire.StatusTryAgain
	}
	if resp.Error != wire.StatusOK {
		return dst, err
	}
	last := newLastPerKey(dst, len(req.Changes))
	for i := range req.Changes {
		m := w.mutate(req.Select.HashKey, &req.Changes[i])
		if resp.Error, err = w.checkLoad(r, &m); resp.Error != wire.StatusOK {
			return dst, err
		}
		last.add(m)
	}
	return last.muts, nil
}

// checkLoad refuses to change only the expiry of a row that a bulk load may replace. The row would become newer
// than the load's, so its old value would win.
func (w Writing) checkLoad(r Reader, m *mutation.Mutation) (status int32, _ error) {
	if w.Loading == 0 || m.Op != mutation.OpPut {
		return wire.StatusOK, nil
	}
	switch v, found, err := live(r, m.Key, w.Now, nil); {
	case err != nil:
		return wire.StatusIOError, err
	case found && v.Timetag < w.Loading && v.ExpireTS != m.ExpireTS && bytes.Equal(v.Data, m.Value):
		return wire.StatusBusy, nil
	}
	return wire.StatusOK, nil
}

func (s *selection) run(r Reader, rows Rows) (version int64, status int32, err error) {
	if len(s.req.HashKey) == 0 || keys.CheckHashKey(s.req.HashKey) != nil || s.req.First < 0 {
		return 0, wire.StatusInvalidArgument, nil
	}
	s.sum.Reset()
	s.named = slices.CompactFunc(slices.SortedFunc(slices.Values(s.req.SortKeys), bytes.Compare), bytes.Equal)
	more := true
	if s.req.First > 0 {
		more, err = s.takeFirst(rows)
	}
	if more && err == nil {
		err = s.takeNamed(r)
	}
	switch {
	case errors.Is(err, errOverLimit):
		return 0, wire.StatusIncomplete, nil
	case err != nil:
		return 0, wire.StatusIOError, err
	}
	if s.resp != nil {
		s.resp.More = more
	}
	if more {
		return ^int64(s.sum.Sum64()), wire.StatusOK, nil
	}
	return int64(s.sum.Sum64()), wire.StatusOK, nil
}

// takeFirst walks over the first rows, and reports whether another follows them.
func (s *selection) takeFirst(rows Rows) (more bool, err error) {
	lower, upper := keys.HashKeyBounds(s.req.HashKey)
	it, err := rows.Iter(lower, upper)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, it.Error(), it.Close()) }()
	left, skipped := min(s.req.First, wire.MaxSelectedRows), 0
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		v, err := it.Value()
		switch {
		case err != nil:
			return false, err
		case v.Timetag.Deleted() || s.hidden.expired(v.ExpireTS, s.now):
			if skipped++; skipped > maxSkipped {
				return false, errOverLimit
			}
			continue
		case left == 0 || s.bytes > wire.MaxSelectedBytes:
			return true, nil
		}
		sortKey := it.Key()[len(lower):]
		at, named := slices.BinarySearchFunc(s.named, sortKey, bytes.Compare)
		if named {
			at++
		}
		s.named = s.named[at:]
		if err := s.take(sortKey, v, named || !s.req.NoValues); err != nil {
			return false, err
		}
		if left--; s.resp != nil {
			s.resp.First++
		}
	}
	return false, nil
}

// takeNamed looks up the named rows that are behind the first ones.
func (s *selection) takeNamed(r Reader) error {
	var key []byte
	limit := s.bytes + wire.MaxSelectedBytes
	for _, sortKey := range s.named {
		key = keys.AppendKey(key[:0], s.req.HashKey, sortKey)
		v, found, err := live(r, key, s.now, s.hidden)
		if found && s.bytes > limit {
			err = errOverLimit
		} else if found {
			err = s.take(sortKey, v, true)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// take adds a row to the version and the answer.
func (s *selection) take(sortKey []byte, v mutation.Value, withValue bool) error {
	if !withValue { // so that a write of the value is no conflict
		v.Timetag, v.Data = 0, nil
	}
	var head [24]byte
	binary.BigEndian.PutUint32(head[0:], uint32(len(sortKey)))
	binary.BigEndian.PutUint32(head[4:], v.ExpireTS)
	binary.BigEndian.PutUint64(head[8:], uint64(len(v.Data)))
	binary.BigEndian.PutUint64(head[16:], uint64(v.Timetag))
	for _, part := range [][]byte{head[:], sortKey, v.Data} {
		_, _ = s.sum.Write(part) // never fails
	}
	if s.resp != nil {
		s.resp.Rows = append(s.resp.Rows, wire.SelectedRow{
			SortKey: bytes.Clone(sortKey), Value: bytes.Clone(v.Data), ExpireTSSeconds: int32(v.ExpireTS), HasValue: withValue,
		})
	}
	if s.bytes += len(sortKey) + len(v.Data); s.bytes >= largeBytes && s.onLarge != nil {
		if !s.onLarge() {
			return errOverLimit
		}
		s.onLarge = nil
	}
	return nil
}
