package kv

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/disk/skipindex"
)

// maxSkipped rows that a swap passes over make it lose, to bound its time under the latch. The selection that its
// client then repeats has only a time limit, and leaves an index by which the next swap skips those rows.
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
	skipped   int
	swap      bool
	// resp is nil for a swap that needs only the version.
	resp    *wire.SelectResponse
	onLarge func() bool // see Reading
	clock   budget      // only its time counts. A swap has none: its client has just got the selection in time
}

// Select answers SELECT, but for the time. r and rows show the same state; rows is used only if the
// request asks for first rows.
func (at Reading) Select(r Reader, rows Rows, req *wire.SelectRequest, resp *wire.SelectResponse) (err error) {
	*resp = wire.SelectResponse{}
	s := selection{req: req, now: at.Now, hidden: at.Hidden, resp: resp, onLarge: at.OnLarge, clock: *newBudget(at, 0)}
	if resp.Version, resp.Error, err = s.run(r, rows); resp.Error != wire.StatusOK {
		*resp = wire.SelectResponse{Error: resp.Error}
	}
	return err
}

// SwapRows resolves SWAP_ROWS, but for the time and the ticket. r and rows are as for Select.
func (w Writing) SwapRows(dst []mutation.Mutation, r Reader, rows Rows, req *wire.SwapRowsRequest, resp *wire.VersionResponse) (_ []mutation.Mutation, err error) {
	if !validMutates(req.Changes) && (len(req.Changes) > 0 || len(req.Renewals)+len(req.Chosen) == 0) {
		resp.Error = wire.StatusInvalidArgument
		return dst, nil
	}
	s := selection{req: &req.Select, now: w.Now, swap: true}
	if len(req.Chosen) > 0 {
		s.resp = new(wire.SelectResponse)
	}
	resp.Version, resp.Error, err = s.run(r, rows)
	if resp.Error == wire.StatusIncomplete || resp.Error == wire.StatusOK && resp.Version != req.Version {
		resp.Error = wire.StatusTryAgain
	}
	if resp.Error != wire.StatusOK {
		return dst, err
	}
	last := newLastPerKey(dst, len(req.Renewals)+len(req.Changes)+8*len(req.Chosen))
	if len(req.Chosen) > 0 {
		if resp.Error, err = w.changeChosen(&last, r, req, s.resp.Rows); resp.Error != wire.StatusOK {
			return dst, err
		}
	}
	if resp.Error, err = w.renew(&last, r, req.Select.HashKey, req.Renewals); resp.Error != wire.StatusOK {
		return dst, err
	}
	for i := range req.Changes {
		last.add(w.mutate(req.Select.HashKey, &req.Changes[i]))
	}
	return last.muts, nil
}

// changeChosen deletes or renews some of the selected rows. The request does not name them, so only the limits of a selection apply.
func (w Writing) changeChosen(into *lastPerKey, r Reader, req *wire.SwapRowsRequest, selected []wire.SelectedRow) (status int32, _ error) {
	var changes []wire.Mutate
	for i := range min(len(selected), 8*len(req.Chosen)) {
		if req.Chosen[i/8]>>(i%8)&1 == 1 {
			changes = append(changes, wire.Mutate{SortKey: selected[i].SortKey, SetExpireTSSeconds: req.OfChosen.SetExpireTSSeconds})
		}
	}
	switch req.OfChosen.Operation {
	case wire.MutatePut:
		w.MaxRenewedBytes = max(w.MaxRenewedBytes, wire.MaxSelectedBytes)
		return w.renew(into, r, req.Select.HashKey, changes)
	case wire.MutateDelete:
		for i := range changes {
			into.add(remove(keys.Encode(req.Select.HashKey, changes[i].SortKey)))
		}
		return wire.StatusOK, nil
	}
	return wire.StatusInvalidArgument, nil
}

// renew writes rows again with new expiries. It refuses a row that a bulk load may replace: the row would become
// newer than the load's, so its old value would win.
func (w Writing) renew(into *lastPerKey, r Reader, hashKey []byte, renewals []wire.Mutate) (status int32, _ error) {
	size := 0
	for i := range renewals {
		key := keys.Encode(hashKey, renewals[i].SortKey)
		v, found, err := live(r, key, w.Now, nil)
		m := w.put(key, v.Data, uint32(renewals[i].SetExpireTSSeconds))
		size += len(renewals[i].SortKey) + len(v.Data)
		switch {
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
	more, allExpiries := true, false
	if err = s.takeNamed(r); err == nil && s.req.First > 0 && !s.satisfied() {
		more, allExpiries, err = s.walk(rows)
	}
	switch {
	case errors.Is(err, errOverLimit):
		return 0, wire.StatusIncomplete, nil
	case err != nil:
		return 0, wire.StatusIOError, err
	}
	if s.resp != nil {
		s.resp.More, s.resp.AllExpiries = more, allExpiries
		slices.SortFunc(s.resp.Rows, func(a, b wire.SelectedRow) int { return bytes.Compare(a.SortKey, b.SortKey) })
	}
	if allExpiries {
		s.sum++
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

// indexedRows are Rows whose walks can skip what an earlier one has passed over.
type indexedRows interface{ SkipView() *skipindex.View }

// walk takes the first rows, and on request those with other expiries. It reports whether there may be more rows,
// and whether all those expire with the last first row.
func (s *selection) walk(rows Rows) (more, allExpiries bool, err error) {
	lower, upper := keys.HashKeyBounds(s.req.HashKey)
	it, err := rows.Iter(lower, upper)
	if err != nil {
		return false, false, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	w := selectionWalk{selection: s, it: it, prefix: lower, maxBytes: s.bytes + wire.MaxSelectedBytes}
	if indexed, ok := rows.(indexedRows); ok {
		w.view = indexed.SkipView()
	}
	more, err = w.takeNext(skipindex.Filter{Now: s.now})
	if err != nil || !more || !s.req.Expiries || w.left > 0 || s.satisfied() {
		return more, false, err
	}
	others, err := w.takeNext(skipindex.Filter{Now: s.now, Except: true, ExpireTS: w.lastExpireTS})
	return true, !others, err
}

type selectionWalk struct {
	*selection
	it       Iter
	view     *skipindex.View // nil without an index
	prefix   []byte
	maxBytes int

	left         int32  // rows that the current pass may still take
	last         []byte // key of the last row that was taken; only with Expiries
	lastExpireTS uint32
}

// takeNext takes up to First rows that match a filter, after those of an earlier pass. It reports whether others may follow them.
func (w *selectionWalk) takeNext(filter skipindex.Filter) (more bool, failed error) {
	w.left = min(w.req.First, wire.MaxSelectedRows)
	after := bytes.Clone(w.last)
	err := cmp.Or(w.view, noIndex).Walk(w.it, w.prefix, filter, w.skip, func(key []byte, v mutation.Value) bool {
		switch {
		case w.clock.timeUp():
			failed = errOverLimit
			return false
		case after != nil && bytes.Compare(key, after) <= 0:
			return true
		case w.left == 0 || w.bytes > w.maxBytes:
			more = true
			return false
		}
		w.left--
		if w.req.Expiries && w.left == 0 {
			w.last, w.lastExpireTS = bytes.Clone(key), v.ExpireTS
		}
		sortKey := key[len(w.prefix):]
		if _, named := slices.BinarySearchFunc(w.named, sortKey, bytes.Compare); named {
			return true
		}
		failed = w.take(sortKey, v, !w.req.NoValues)
		more = w.satisfied()
		return failed == nil && !more
	})
	return more, cmp.Or(err, failed)
}

var noIndex = new(skipindex.View)

func (w *selectionWalk) skip(v mutation.Value) error {
	if !v.Timetag.Deleted() {
		w.hidden.expired(v.ExpireTS, w.now) // counts it
	}
	w.skipped++
	if w.clock.timeUp() || w.swap && w.view != nil && w.skipped > maxSkipped {
		return errOverLimit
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
	s.bytes += len(sortKey) + len(v.Data)
	if s.bytes >= largeBytes && s.onLarge != nil {
		if !s.onLarge() {
			return errOverLimit
		}
		s.onLarge = nil
	}
	return nil
}
