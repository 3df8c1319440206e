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
// and must get the same answer, so only counts may shorten an answer.
const maxSkipped = 4 * wire.MaxSelectedRows

// maxLookedUpBytes bounds the hash key times the named rows, and so the time under that latch.
const maxLookedUpBytes = 2 * wire.MaxSelectedBytes

// errOverLimit is StatusIncomplete.
var errOverLimit = errors.New("the selection is over a limit")

// selection is one SELECT under way.
type selection struct {
	req    *wire.SelectRequest
	now    uint32
	hidden *Hidden
	named  [][]byte // ascending
	// sum is that of the rows' hashes, so that it does not matter whether a row was named or among the first.
	sum       uint64
	bytes     int  // taken so far
	permanent bool // a row without an expiry was taken
	// resp is nil for a swap, which needs only the version.
	resp    *wire.SelectResponse
	onLarge func() bool // see Reading
	clock   budget      // only its time counts. A swap has none: its client has just got the selection in time
}

// Select answers SELECT, but for the time. r and rows show the same state; rows is used only if the
// request asks for first rows.
func (at Reading) Select(r Reader, rows Rows, req *wire.SelectRequest, resp *wire.SelectResponse) (err error) {
	s := selection{req: req, now: at.Now, hidden: at.Hidden, resp: resp, onLarge: at.OnLarge, clock: *newBudget(at, 0)}
	if resp.Version, resp.Error, err = s.run(r, rows); resp.Error != wire.StatusOK {
		*resp = wire.SelectResponse{Error: resp.Error}
	}
	slices.SortFunc(resp.Rows, func(a, b wire.SelectedRow) int { return bytes.Compare(a.SortKey, b.SortKey) })
	return err
}

// SwapRows resolves SWAP_ROWS, but for the time and the ticket. r and rows are as for Select.
func (w Writing) SwapRows(dst []mutation.Mutation, r Reader, rows Rows, req *wire.SwapRowsRequest, resp *wire.VersionResponse) (_ []mutation.Mutation, err error) {
	if !validMutates(req.Changes) && (len(req.Changes) > 0 || len(req.Renewals) == 0) {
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
	last := newLastPerKey(dst, len(req.Renewals)+len(req.Changes))
	if resp.Error, err = w.renew(&last, r, req.Select.HashKey, req.Renewals); resp.Error != wire.StatusOK {
		return dst, err
	}
	for i := range req.Changes {
		last.add(w.mutate(req.Select.HashKey, &req.Changes[i]))
	}
	return last.muts, nil
}

// renew writes rows again with new expiries. It refuses a row that a bulk load may replace: the row would become
// newer than the load's, so its old value would win.
func (w Writing) renew(into *lastPerKey, r Reader, hashKey []byte, renewals []wire.Mutate) (status int32, _ error) {
	size := 0
	for i := range renewals {
		key := keys.Encode(hashKey, renewals[i].SortKey)
		v, found, err := live(r, key, w.Now, nil)
		m := w.put(key, v.Data, uint32(renewals[i].SetExpireTSSeconds))
		switch size += len(renewals[i].SortKey) + len(v.Data); {
		case err != nil:
			return wire.StatusIOError, err
		case size > w.MaxRenewedBytes:
			return wire.StatusIncomplete, nil
		case !found || v.ExpireTS == m.ExpireTS:
		case v.Timetag < w.Loading:
			return wire.StatusBusy, nil
		default:
			into.add(m)
		}
	}
	return wire.StatusOK, nil
}

func (s *selection) run(r Reader, rows Rows) (version int64, status int32, err error) {
	if len(s.req.HashKey) == 0 || keys.CheckHashKey(s.req.HashKey) != nil || s.req.First < 0 {
		return 0, wire.StatusInvalidArgument, nil
	}
	s.named = slices.Clone(s.req.SortKeys)
	slices.SortFunc(s.named, bytes.Compare)
	s.named = slices.CompactFunc(s.named, bytes.Equal)
	more := true
	if err = s.takeNamed(r); err == nil && s.req.First > 0 && !s.satisfied() {
		more, err = s.takeFirst(rows)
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
		return ^int64(s.sum), wire.StatusOK, nil
	}
	return int64(s.sum), wire.StatusOK, nil
}

func (s *selection) satisfied() bool { return s.req.UntilPermanent && s.permanent }

func (s *selection) takeNamed(r Reader) error {
	if len(s.named) > maxLookedUpBytes/len(s.req.HashKey) {
		return errOverLimit
	}
	var key []byte
	for _, sortKey := range s.named {
		key = keys.AppendKey(key[:0], s.req.HashKey, sortKey)
		v, found, err := live(r, key, s.now, s.hidden)
		if found && s.bytes > wire.MaxSelectedBytes || err == nil && s.clock.timeUp() {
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

// takeFirst walks over the first rows, and reports whether others may follow them.
func (s *selection) takeFirst(rows Rows) (more bool, err error) {
	lower, upper := keys.HashKeyBounds(s.req.HashKey)
	it, err := rows.Iter(lower, upper)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, it.Error(), it.Close()) }()
	left, skipped, limit := min(s.req.First, wire.MaxSelectedRows), 0, s.bytes+wire.MaxSelectedBytes
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		v, err := it.Value()
		switch {
		case err != nil:
			return false, err
		case s.clock.timeUp():
			return false, errOverLimit
		case v.Timetag.Deleted() || s.hidden.expired(v.ExpireTS, s.now):
			if skipped++; skipped > maxSkipped {
				return false, errOverLimit
			}
			continue
		case left == 0 || s.bytes > limit:
			return true, nil
		}
		left--
		sortKey := it.Key()[len(lower):]
		if _, named := slices.BinarySearchFunc(s.named, sortKey, bytes.Compare); named {
			continue
		}
		if err := s.take(sortKey, v, !s.req.NoValues); err != nil || s.satisfied() {
			return true, err
		}
	}
	return false, nil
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
	var digest xxhash.Digest
	digest.Reset()
	for _, part := range [][]byte{head[:], sortKey, v.Data} {
		_, _ = digest.Write(part) // never fails
	}
	s.sum, s.permanent = s.sum+digest.Sum64(), s.permanent || v.ExpireTS == 0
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
