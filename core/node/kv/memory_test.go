package kv

import (
	"bytes"
	"errors"
	"fmt"
	"sort"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// memory is a partition in memory: a sorted list of rows, tombstones included.
type memory struct {
	rows []memoryRow
	tags uint64
	// moves counts the moves of all iterators; broken, when set, is what they end with.
	moves  int
	broken error
	onMove func()
}

type memoryRow struct {
	key   []byte
	value mutation.Value
}

func (m *memory) find(key []byte) (int, bool) {
	i := sort.Search(len(m.rows), func(i int) bool { return bytes.Compare(m.rows[i].key, key) >= 0 })
	return i, i < len(m.rows) && bytes.Equal(m.rows[i].key, key)
}

// Get implements Reader.
func (m *memory) Get(key []byte) (mutation.Value, bool, error) {
	if m.broken != nil {
		return mutation.Value{}, false, m.broken
	}
	i, ok := m.find(key)
	if !ok {
		return mutation.Value{}, false, nil
	}
	v := m.rows[i].value
	v.Data = bytes.Clone(v.Data)
	return v, true, nil
}

// apply stores mutations as a replica does where deletes leave tombstones.
func (m *memory) apply(muts []mutation.Mutation) {
	for _, mut := range muts {
		m.tags++
		v := mutation.Value{ExpireTS: mut.ExpireTS, Data: bytes.Clone(mut.Value)}
		v.Timetag = hlc.NewTimetag(hlc.Timestamp(m.tags), 1, mut.Op == mutation.OpDelete)
		i, ok := m.find(mut.Key)
		if !ok {
			m.rows = append(m.rows, memoryRow{})
			copy(m.rows[i+1:], m.rows[i:])
			m.rows[i].key = bytes.Clone(mut.Key)
		}
		m.rows[i].value = v
	}
}

func (m *memory) put(hashKey, sortKey, value string, expire uint32) {
	m.apply([]mutation.Mutation{{Op: mutation.OpPut, Key: keys.Encode([]byte(hashKey), []byte(sortKey)), Value: []byte(value), ExpireTS: expire}})
}

func (m *memory) delete(hashKey, sortKey string) {
	m.apply([]mutation.Mutation{{Op: mutation.OpDelete, Key: keys.Encode([]byte(hashKey), []byte(sortKey))}})
}

// Iter implements Rows. What it returns is overwritten at the next move, as an engine does.
func (m *memory) Iter(lower, upper []byte) (Iter, error) {
	return &memoryIter{m: m, lower: bytes.Clone(lower), upper: bytes.Clone(upper)}, nil
}

type memoryIter struct {
	m            *memory
	lower, upper []byte
	i            int
	key, data    []byte
	closed       bool
}

func (it *memoryIter) SeekGE(key []byte) bool {
	if bytes.Compare(key, it.lower) < 0 {
		key = it.lower
	}
	it.i, _ = it.m.find(key)
	return it.arrive()
}

func (it *memoryIter) SeekLT(key []byte) bool {
	if it.upper != nil && bytes.Compare(key, it.upper) > 0 {
		key = it.upper
	}
	it.i, _ = it.m.find(key)
	it.i--
	return it.arrive()
}

func (it *memoryIter) Next() bool { it.i++; return it.arrive() }
func (it *memoryIter) Prev() bool { it.i--; return it.arrive() }

func (it *memoryIter) arrive() bool {
	it.m.moves++
	if it.m.onMove != nil {
		it.m.onMove()
	}
	for i := range it.key {
		it.key[i] = '?'
	}
	for i := range it.data {
		it.data[i] = '?'
	}
	if it.m.broken != nil || it.i < 0 || it.i >= len(it.m.rows) {
		return false
	}
	row := it.m.rows[it.i]
	if bytes.Compare(row.key, it.lower) < 0 || it.upper != nil && bytes.Compare(row.key, it.upper) >= 0 {
		return false
	}
	it.key, it.data = bytes.Clone(row.key), bytes.Clone(row.value.Data)
	return true
}

func (it *memoryIter) Key() []byte { return it.key }

func (it *memoryIter) Value() (mutation.Value, error) {
	v := it.m.rows[it.i].value
	v.Data = it.data
	return v, nil
}

func (it *memoryIter) Error() error { return it.m.broken }

func (it *memoryIter) Close() error {
	if it.closed {
		return errors.New("iterator closed twice")
	}
	it.closed = true
	return it.m.broken
}

const testNow = 1000

var testStart = time.Unix(keys.EpochUnixSeconds+testNow, 0)

// reading is a read at testNow with the default limits and a clock that stands still.
func reading() Reading {
	return Reading{Now: testNow, Clock: func() time.Time { return testStart }, Limits: DefaultLimits()}
}

// slowReading has a clock that goes on by a second with each look at it, and a limit after the given number of them.
func slowReading(looks int) Reading {
	at := reading()
	now := testStart
	at.Clock = func() time.Time {
		now = now.Add(time.Second)
		return now
	}
	at.Limits.Time = time.Duration(looks) * time.Second
	return at
}

// filled is a partition with rows (hash, s000)... of the given count, value "v000"...
func filled(hashKey string, count int) *memory {
	m := &memory{}
	for i := range count {
		m.put(hashKey, fmt.Sprintf("s%03d", i), fmt.Sprintf("v%03d", i), 0)
	}
	return m
}

var must = testenv.Must
