package clienttest

import (
	"bytes"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// row is a stored value. expires is 0 for never.
type row struct {
	value   []byte
	expires uint32
}

func (r row) live() bool { return !keys.Expired(r.expires, keys.ExpiryNow(time.Now())) }

// partition holds rows by encoded key. The cluster's mutex guards it.
type partition struct {
	leader int
	rows   map[string]row
	order  []string // sorted keys of rows; nil if they must be sorted again
	scans  map[int64]*scan
}

func newPartition(leader int) *partition {
	return &partition{leader: leader, rows: map[string]row{}, scans: map[int64]*scan{}}
}

func (p *partition) forgetScans() { clear(p.scans) }

func partitionOf(key string, count int) int {
	return int(keys.PartitionOf(keys.RouteHash([]byte(key)), int32(count)))
}

func (p *partition) get(key []byte) (row, bool) {
	r, ok := p.rows[string(key)]
	return r, ok && r.live()
}

func (p *partition) put(key string, r row) {
	if _, ok := p.rows[key]; !ok {
		p.order = nil
	}
	p.rows[key] = r
}

func (p *partition) remove(key string) {
	if _, ok := p.rows[key]; ok {
		p.order = nil
		delete(p.rows, key)
	}
}

// set stores a copy of value.
func (p *partition) set(key, value []byte, expires int32) {
	p.put(string(key), row{value: bytes.Clone(value), expires: uint32(expires)})
}

// span is a range of keys in order.
type span struct {
	start, stop                   []byte
	startInclusive, stopInclusive bool
	hashFilter, sortFilter        filter
}

// filter matches a hash key or a sort key.
type filter struct {
	kind    wire.FilterType
	pattern []byte
}

func (f filter) match(part []byte) bool {
	switch f.kind {
	case wire.FilterMatchAnywhere:
		return bytes.Contains(part, f.pattern)
	case wire.FilterMatchPrefix:
		return bytes.HasPrefix(part, f.pattern)
	case wire.FilterMatchPostfix:
		return bytes.HasSuffix(part, f.pattern)
	}
	return true
}

func (s *span) holds(key []byte) bool {
	from, to := bytes.Compare(key, s.start), bytes.Compare(key, s.stop)
	if from < 0 || from == 0 && !s.startInclusive || to > 0 || to == 0 && !s.stopInclusive {
		return false
	}
	hashKey, sortKey, err := keys.Split(key)
	return err == nil && s.hashFilter.match(hashKey) && s.sortFilter.match(sortKey)
}

// pick returns the keys of the rows in a span that have not expired, in order.
func (p *partition) pick(s *span) []string {
	if p.order == nil {
		p.order = slices.Sorted(maps.Keys(p.rows))
	}
	var all []string
	at, _ := slices.BinarySearch(p.order, string(s.start))
	for _, key := range p.order[at:] {
		if key > string(s.stop) {
			break
		}
		if s.holds([]byte(key)) && p.rows[key].live() {
			all = append(all, key)
		}
	}
	return all
}

// scan is a scan context: the unsent rows, as they were when the scan began.
type scan struct {
	req  wire.GetScannerRequest
	keys []string
	rows []row
}

// batch moves the next rows of a scan into resp.
func (s *scan) batch(resp *wire.ScanResponse) {
	n := min(len(s.keys), int(s.req.BatchSize))
	if s.req.OnlyReturnCount {
		count := int32(n)
		resp.KVCount = &count
	} else {
		for i := range n {
			resp.KVs = append(resp.KVs, s.row(i))
		}
	}
	s.keys, s.rows = s.keys[n:], s.rows[n:]
}

func (s *scan) row(i int) wire.KeyValue {
	kv := wire.KeyValue{Key: []byte(s.keys[i])}
	if !s.req.NoValue {
		kv.Value = s.rows[i].value
	}
	if s.req.ReturnExpireTS {
		expires := int32(s.rows[i].expires)
		kv.ExpireTSSeconds = &expires
	}
	return kv
}

// number parses a counter. An empty value is 0.
func number(value []byte) (int64, bool) {
	if len(value) == 0 {
		return 0, true
	}
	n, err := strconv.ParseInt(string(value), 10, 64)
	return n, err == nil
}

// check evaluates a condition and returns a status.
func check(kind wire.CheckType, r row, exists bool, operand []byte) int32 {
	if kind < wire.CheckNone || kind > wire.CheckIntGreater {
		return wire.StatusInvalidArgument
	}
	if exists && kind >= wire.CheckIntLess {
		return checkInt(kind, r.value, operand)
	}
	if holds(kind, r.value, exists, operand) {
		return wire.StatusOK
	}
	return wire.StatusTryAgain
}

func holds(kind wire.CheckType, value []byte, exists bool, operand []byte) bool {
	switch kind {
	case wire.CheckNone:
		return true
	case wire.CheckValueNotExist:
		return !exists
	case wire.CheckValueNotExistOrEmpty:
		return !exists || len(value) == 0
	}
	switch {
	case !exists:
		return false
	case kind == wire.CheckValueExist:
		return true
	case kind == wire.CheckValueNotEmpty:
		return len(value) > 0
	case kind <= wire.CheckMatchPostfix:
		return filter{kind: wire.FilterType(kind - wire.CheckMatchAnywhere + 1), pattern: operand}.match(value)
	}
	return compares(kind-wire.CheckBytesLess, bytes.Compare(value, operand))
}

func checkInt(kind wire.CheckType, value, operand []byte) int32 {
	a, err := strconv.ParseInt(string(value), 10, 64)
	b, err2 := strconv.ParseInt(string(operand), 10, 64)
	if err != nil || err2 != nil {
		return wire.StatusInvalidArgument
	}
	order := 0
	if a != b {
		order = 1
		if a < b {
			order = -1
		}
	}
	if compares(kind-wire.CheckIntLess, order) {
		return wire.StatusOK
	}
	return wire.StatusTryAgain
}

// compares reports whether order satisfies relation, which runs from 0 (less) to 4 (greater) in the
// order of the check types.
func compares(relation wire.CheckType, order int) bool {
	switch relation {
	case 0:
		return order < 0
	case 1:
		return order <= 0
	case 2:
		return order == 0
	case 3:
		return order >= 0
	}
	return order > 0
}
