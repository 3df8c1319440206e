package metrics

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/node/kv"
)

// Op is a kind of data call.
type Op int

// The kinds. GET_SCANNER and SCAN are one.
const (
	Get Op = iota
	MultiGet
	BatchGet
	TTL
	SortKeyCount
	Scan
	Put
	MultiPut
	Remove
	MultiRemove
	Incr
	CheckAndSet
	CheckAndMutate
	opCount
)

var opNames = [opCount]string{
	"get", "multi_get", "batch_get", "ttl", "sortkey_count", "scan",
	"put", "multi_put", "remove", "multi_remove", "incr", "check_and_set", "check_and_mutate",
}

// String is the name that metrics carry.
func (o Op) String() string { return opNames[o] }

// Write says whether the call changes rows.
func (o Op) Write() bool { return o >= Put }

// Class is what a throttle applies to.
type Class int

// The classes.
const (
	Reads Class = iota
	Writes
	Backups
	classCount
)

var classNames = [classCount]string{"read", "write", "backup"}

// capacityUnitBytes is what one capacity unit pays for.
const capacityUnitBytes = 4096

// Replica counts for one replica. It is safe for concurrent use.
type Replica struct {
	partition keys.PartitionID
	ops       [opCount]opStats
	recent    recentMarks

	readUnits, writeUnits atomic.Int64
	Delayed, Rejected     [classCount]atomic.Int64 // by throttles
	SplitRejected         [2]atomic.Int64          // 0 reads, 1 writes
	Abnormal              atomic.Int64             // reads that were slow, or large
	Backup                atomic.Int64             // requests that any replica may answer
	Hidden                kv.Hidden                // rows that reads did not show
	Swept                 atomic.Int64             // expired rows that were removed
}

// opStats counts for one kind of call.
type opStats struct {
	bytes, errors atomic.Int64
	latency       atomic.Pointer[Histogram] // made at the first call: most replicas see few kinds

	mu   sync.Mutex // guards last
	last *marks     // made like latency: a replica that nobody calls takes little memory
}

// marks is what was counted at the last two calls of Roll.
type marks struct {
	older, newer           counted
	olderBytes, newerBytes int64
}

// Done counts a call that was answered: what it took, and the bytes of keys and values that it carried.
func (r *Replica) Done(op Op, took time.Duration, bytes int) {
	s := &r.ops[op]
	h := s.latency.Load()
	if h == nil {
		s.latency.CompareAndSwap(nil, new(Histogram))
		h = s.latency.Load()
	}
	h.Observe(took)
	s.bytes.Add(int64(bytes))
	units := int64(max(1, (bytes+capacityUnitBytes-1)/capacityUnitBytes))
	if op.Write() {
		r.writeUnits.Add(units)
	} else {
		r.readUnits.Add(units)
	}
}

// Failed counts a call that was answered with an error of the frame, and in Done too.
func (r *Replica) Failed(op Op) { r.ops[op].errors.Add(1) }

// total is everything counted for a kind of call.
func (s *opStats) total() (c counted) {
	if h := s.latency.Load(); h != nil {
		c = h.load()
	}
	return c
}

// roll starts a new window.
func (s *opStats) roll() {
	if s.latency.Load() == nil {
		return
	}
	now, bytes := s.total(), s.bytes.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = &marks{}
	}
	s.last.older, s.last.newer = s.last.newer, now
	s.last.olderBytes, s.last.newerBytes = s.last.newerBytes, bytes
}

// recent is what was counted since the roll before the last.
func (s *opStats) recent() counted {
	c := s.total()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last != nil {
		c.sub(&s.last.older)
	}
	return c
}

// window is the number of calls and of bytes in the last full window.
func (s *opStats) window() (calls uint64, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		return 0, 0
	}
	return s.last.newer.total() - s.last.older.total(), s.last.newerBytes - s.last.olderBytes
}
