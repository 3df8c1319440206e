package kv

import (
	"bytes"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Owner is the partition whose rows a scan hands out when the table asks for that check: rows of other partitions are passed over.
type Owner struct{ Index, Count int32 }

func (o Owner) owns(key []byte) bool {
	return keys.PartitionOf(keys.RouteHash(key), o.Count) == o.Index
}

// Scan is where a scan stands and what it asks for. It holds copies of what it needs of its request. It is not safe for concurrent
// use.
type Scan struct {
	next, end []byte // what is left to walk over: [next, end)
	batchRows int

	hashFilter, sortFilter         filter
	noValue, expireTS, onlyCounted bool
	firstRows                      bool
	owner                          *Owner // nil = hand out all rows
}

// NewScan reads a request. ok is false when it is not valid: the answer is StatusInvalidArgument. A nil Scan means that there is
// nothing to scan. owner is the partition that is scanned, where the table wants rows checked against it, else nil.
func NewScan(req *wire.GetScannerRequest, limits Limits, owner *Owner) (_ *Scan, ok bool) {
	s := &Scan{
		batchRows:   smaller(limits.ScanRows, req.BatchSize),
		hashFilter:  filter{typ: req.HashKeyFilterType, pattern: req.HashKeyFilterPattern},
		sortFilter:  filter{typ: req.SortKeyFilterType, pattern: req.SortKeyFilterPattern},
		noValue:     req.NoValue,
		expireTS:    req.ReturnExpireTS,
		onlyCounted: req.OnlyReturnCount,
		firstRows:   req.FirstRows,
	}
	if !s.hashFilter.valid() || !s.sortFilter.valid() {
		return nil, false
	}
	if req.ValidatePartitionHash == nil || *req.ValidatePartitionHash {
		s.owner = owner
	}
	bounds := span{start: req.StartKey, stop: req.StopKey, startInclusive: req.StartInclusive, stopInclusive: req.StopInclusive}
	if s.hashFilter.narrows() && keys.CheckHashKey(s.hashFilter.pattern) == nil {
		bounds.raise(keys.Encode(s.hashFilter.pattern, nil)) // longer hash keys sort behind shorter ones: there is no stop to lower
	}
	if bounds.empty() {
		return nil, true
	}
	s.next, s.end = bytes.Clone(bounds.first()), bytes.Clone(bounds.end())
	s.hashFilter, s.sortFilter = s.hashFilter.clone(), s.sortFilter.clone()
	return s, true
}

// Bytes is about what the scan holds in memory between two calls.
func (s *Scan) Bytes() int {
	const fixed = 256
	return fixed + len(s.next) + len(s.end) + len(s.hashFilter.pattern) + len(s.sortFilter.pattern)
}

// First answers GET_SCANNER: it may touch as many rows as the server's limit. more says that the scan goes on.
func (s *Scan) First(rows Rows, at Reading, resp *wire.ScanResponse) (more bool, err error) {
	return s.batch(rows, at, at.Limits.ScanRows, resp)
}

// Next answers SCAN: it touches as many rows as it may return.
func (s *Scan) Next(rows Rows, at Reading, resp *wire.ScanResponse) (more bool, err error) {
	return s.batch(rows, at, s.batchRows, resp)
}

// scanTime is how long a batch may take. A scan that has met nothing but tombstones until then answers without rows, and goes on where it stands:
// clients that wait longer would give up, and begin anew before the same tombstones.
const scanTime = time.Second

// batch takes rows until a limit or the end. The context id in resp is that of a scan that is over; the caller replaces it if there
// is more.
func (s *Scan) batch(rows Rows, at Reading, maxTouched int, resp *wire.ScanResponse) (more bool, _ error) {
	resp.ContextID = wire.ScanCompleted
	it, err := rows.Iter(s.next, s.end)
	if err != nil {
		resp.Error = wire.StatusIOError
		return false, err
	}
	limit := scanTime
	if t := at.Limits.Time; t > 0 {
		limit = min(t, limit)
	}
	at.Limits.Time = limit
	b := newBudget(at, maxTouched)
	b.maxRows, b.maxBytes = s.batchRows, at.Limits.ScanBytes
	w := walk{it: it, budget: b}
	t := scanTaker{scan: s, at: at}
	for w.start(s.next); w.ok && !b.spent(); {
		if t.take(&w) && s.firstRows {
			_, behind := keys.HashKeyBounds(RouteOf(w.key))
			w.start(behind)
		} else {
			w.next()
		}
	}
	if more = w.ok || b.late; more { // where time is up the iterator is at a row that was not looked at
		s.next = append(s.next[:0], it.Key()...)
	}
	if err := w.close(); err != nil {
		resp.Error = wire.StatusIOError
		return false, err
	}
	t.fill(resp)
	return more, nil
}

// EmptyScan answers a scan that has nothing to walk over.
func EmptyScan(req *wire.GetScannerRequest, resp *wire.ScanResponse) {
	resp.ContextID = wire.ScanCompleted
	if req.OnlyReturnCount {
		resp.KVCount = new(int32)
	}
}

// scanTaker collects one batch.
type scanTaker struct {
	scan    *Scan
	at      Reading
	copies  arena
	kvs     []wire.KeyValue
	expires []int32
	count   int32
}

// take counts the row that the walk is at, and collects it unless it has expired or does not match.
func (t *scanTaker) take(w *walk) (taken bool) {
	s := t.scan
	w.budget.touched++
	if t.at.Hidden.expired(w.value.ExpireTS, t.at.Now) || !t.at.Hidden.passed(s.match(w.key)) {
		return false
	}
	t.count++
	if s.onlyCounted {
		w.budget.took(0)
		return true
	}
	kv := wire.KeyValue{Key: t.copies.copy(w.key)}
	if !s.noValue {
		kv.Value = t.copies.copy(w.value.Data)
	}
	if s.expireTS {
		t.expires = append(t.expires, int32(w.value.ExpireTS))
	}
	t.kvs = append(t.kvs, kv)
	w.budget.took(len(kv.Key) + len(kv.Value))
	return true
}

// match says whether a row's key passes the filters and belongs to the scanned partition.
func (s *Scan) match(key []byte) bool {
	if s.owner != nil && !s.owner.owns(key) {
		return false
	}
	if s.hashFilter.typ == wire.FilterNone && s.sortFilter.typ == wire.FilterNone {
		return true
	}
	hashKey, sortKey, err := keys.Split(key)
	return err == nil && s.hashFilter.match(hashKey) && s.sortFilter.match(sortKey)
}

func (t *scanTaker) fill(resp *wire.ScanResponse) {
	resp.KVs = t.kvs
	for i := range t.expires {
		resp.KVs[i].ExpireTSSeconds = &t.expires[i]
	}
	if t.scan.onlyCounted {
		resp.KVCount = &t.count
	}
}
