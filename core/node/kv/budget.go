package kv

import "time"

// Limits bounds what one read may cost. They are a node's; the time limit may be a table's.
type Limits struct {
	// MultiGetRows is how many rows one multi_get may touch, and how many it returns at most, in either form.
	MultiGetRows int
	// MultiGetBytes is how many bytes of sort keys and values the range form of multi_get returns, give or take one row; 0 = no limit.
	MultiGetBytes int
	// PointBytes is the same for the calls that name their keys: the point form of multi_get, and batch_get; 0 = no limit.
	PointBytes int
	// ScanRows is how many rows one get_scanner may touch, and the largest batch of a scan.
	ScanRows int
	// ScanBytes is how many bytes of keys and values one batch of a scan returns, give or take one row; 0 = no limit.
	ScanBytes int
	// Time is how long a walk over rows may take; 0 = no limit.
	Time time.Duration
}

// DefaultLimits are the protocol's own, and a bound on answers where the protocol has none.
func DefaultLimits() Limits {
	return Limits{
		MultiGetRows:  3000,
		MultiGetBytes: 30 << 20,
		PointBytes:    64 << 20,
		ScanRows:      1000,
		ScanBytes:     30 << 20,
		Time:          30 * time.Second,
	}
}

const largeBytes = 4 << 20

// budget is what is left of the limits of one call.
type budget struct {
	maxTouched, maxRows, maxBytes int // 0 = no limit
	touched, rows, bytes          int

	clock      func() time.Time
	deadline   time.Time // zero = no limit
	steps      int       // moves of the iterator since the clock was last read, tombstones included
	checkEvery int
	late       bool
	onLarge    func() bool
}

// newBudget starts the time limit. The clock is read about ten times in a walk over as many rows as may be touched.
func newBudget(at Reading, maxTouched int) *budget {
	b := &budget{maxTouched: maxTouched, clock: at.Clock, onLarge: at.OnLarge, checkEvery: max(1, maxTouched/10)}
	if maxTouched == 0 {
		b.checkEvery = 100
	}
	if limit := at.Limits.Time; limit > 0 {
		b.deadline = at.Clock().Add(limit)
	}
	return b
}

// timeUp counts a step and reads the clock when it is due.
func (b *budget) timeUp() bool {
	b.steps++
	if b.steps >= b.checkEvery && !b.deadline.IsZero() {
		b.steps = 0
		b.late = b.late || !b.clock().Before(b.deadline)
	}
	return b.late
}

// spent says whether the next row must not be taken.
func (b *budget) spent() bool {
	return b.late ||
		b.maxTouched > 0 && b.touched >= b.maxTouched ||
		b.maxRows > 0 && b.rows >= b.maxRows ||
		b.maxBytes > 0 && b.bytes >= b.maxBytes
}

// took counts a returned row.
func (b *budget) took(bytes int) {
	b.rows++
	b.bytes += bytes
	if b.bytes >= largeBytes && b.onLarge != nil {
		if !b.onLarge() {
			b.maxBytes = b.bytes
		}
		b.onLarge = nil
	}
}

// smaller is the smaller of a server's limit and a client's wish, where 0 and less ask for nothing in particular; a limit of 0 is none.
func smaller(limit int, wish int32) int {
	if wish > 0 && (limit == 0 || int(wish) < limit) {
		return int(wish)
	}
	return limit
}
