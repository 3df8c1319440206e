// Package quota enforces a table's throttles, which are rates for the whole table.
//
// (quota.Q1) Each partition may always use its even part of the rate. Beyond that it borrows from its
// node's share, which all traffic of the table on that node is charged to.
//
// (quota.Q2) The control plane divides the rate among the nodes by their demand, with each heartbeat.
// So the sum exceeds the rate only for the second or two in which traffic moves between nodes.
//
// (quota.Q3) A request passes while a balance is positive, whatever its size, and may leave a debt.
// A large request is thus as likely to pass as a small one, and later ones pay for it.
package quota

import (
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/env"
)

// Limit is one rate of a table, on one node. A nil Limit admits everything. It is safe for
// concurrent use.
type Limit struct {
	rate       float64 // of the whole table, in units per second
	partitions float64

	mu      sync.Mutex // guards all below
	own     map[int32]*bucket
	spare   bucket
	share   float64   // of rate, for this node
	granted time.Time // when the control plane last set it

	since   time.Time // of asked and refused
	asked   float64
	refused bool
	demand  float64 // as last measured
}

const (
	// measureOver is the shortest time over which demand is measured.
	measureOver = 500 * time.Millisecond
	// grantLasts outlasts a few lost heartbeats.
	grantLasts = 5 * time.Second
	// A node asks for this multiple of its demand, and for more if it has refused some: clients back
	// off, which hides how much they want.
	headroom, refusedHeadroom = 1.1, 2
	// maxDebtSeconds bounds what guaranteed traffic can make a node owe.
	maxDebtSeconds = 60
)

// New returns the limit of a mark, nil if that is not set.
func New(mark env.Mark, partitions int32) *Limit {
	if !mark.Set {
		return nil
	}
	return &Limit{rate: float64(mark.Units), partitions: float64(max(1, partitions)), own: map[int32]*bucket{}}
}

// bucket holds up to a second of its rate, and starts full.
type bucket struct {
	level  float64
	filled time.Time
}

func (b *bucket) fill(now time.Time, rate float64) {
	if b.filled.IsZero() {
		b.level, b.filled = rate, now
	}
	if passed := now.Sub(b.filled).Seconds(); passed > 0 { // a clock that goes back adds nothing
		b.level, b.filled = min(rate, b.level+passed*rate), now
	}
}

// bucketOf brings a partition's bucket and the node's up to date. The caller holds mu.
func (l *Limit) bucketOf(now time.Time, partition int32) *bucket {
	own := l.own[partition]
	if own == nil {
		own = new(bucket)
		l.own[partition] = own
	}
	own.fill(now, l.rate/l.partitions)
	l.spare.fill(now, l.rate*l.share)
	return own
}

// Take reports whether a request may pass, and charges it if so. One whose size is not known yet
// takes 0 units, and pays later.
func (l *Limit) Take(now time.Time, partition int32, units int64) bool {
	if l == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.bucketOf(now, partition)
	if own.level <= 0 && l.spare.level <= 0 {
		l.asked, l.refused = l.asked+float64(units), true
		return false
	}
	l.charge(own, float64(units))
	return true
}

// Pay charges a request that has passed.
func (l *Limit) Pay(now time.Time, partition int32, units int64) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.charge(l.bucketOf(now, partition), float64(units))
}

func (l *Limit) charge(own *bucket, units float64) {
	l.asked += units
	if own.level <= 0 {
		l.spare.level -= units
		return
	}
	own.level -= units
	l.spare.level = max(l.spare.level-units, min(l.spare.level, -maxDebtSeconds*l.rate))
}

// Demand is the node's report for the control plane. Without a recent answer, the node's share
// becomes that of the partitions that it leads.
func (l *Limit) Demand(now time.Time, leads int) metaapi.Demand {
	l.mu.Lock()
	defer l.mu.Unlock()
	fair := float64(leads) / l.partitions
	if now.Sub(l.granted) > grantLasts {
		l.setShare(now, fair)
	}
	if passed := now.Sub(l.since); passed >= measureOver {
		l.demand = headroom * l.asked / passed.Seconds() / max(l.rate, 1)
		if l.refused {
			l.demand = max(l.demand*refusedHeadroom, fair)
		}
		l.since = now
		l.asked = 0
		l.refused = false
	}
	return metaapi.Demand{Fair: fair, Wanted: min(l.demand, 1)}
}

// Grant sets the node's share of the table's rate.
func (l *Limit) Grant(now time.Time, share float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.setShare(now, share)
	l.granted = now
}

func (l *Limit) setShare(now time.Time, share float64) {
	if !l.spare.filled.IsZero() { // the time so far counts at the old rate
		l.spare.fill(now, l.rate*l.share)
	}
	l.share = share
}
