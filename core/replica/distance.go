package replica

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
)

// A node measures the round trip to each peer with the shared heartbeats, whose answers wait for neither
// a disk nor a raft worker. Load can only lengthen a sample, so the estimate is the shortest sample.
// Estimates affect batching, never a lease or a vote.

const (
	// A round trip below nearby counts as none.
	nearby = 5 * time.Millisecond
	// leastSamples keeps the time of a dial from becoming an estimate.
	leastSamples = 4
	// An estimate can rise once in periodSamples, to the shortest of them.
	periodSamples = 50
	// An estimate does not rise after a period in which the node logged busyBytes: every sample may have
	// waited in a queue, which larger windows would only lengthen.
	busyBytes = 4 << 20
	// A peer that has not answered for silentAfter is not expected to commit entries.
	silentAfter = time.Second
)

// distances is safe for concurrent use. Times are on the lease clock.
type distances struct {
	logged atomic.Int64 // bytes of entries, as a leader or a follower

	mu    sync.Mutex // guards peers; no other lock is taken under it
	peers map[keys.NodeID]distance
}

type distance struct {
	estimate time.Duration
	samples  int64
	heardAt  int64
	shortest time.Duration // in this period
	logged   int64         // distances.logged when this period began
}

// observe records that a node has answered the heartbeat of sentAt.
func (d *distances) observe(node keys.NodeID, sentAt, now int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, sample := d.peers[node], time.Duration(now-sentAt)
	if p.samples == 0 {
		p.estimate = sample
	}
	if p.samples%periodSamples == 0 {
		p.shortest, p.logged = sample, d.logged.Load()
	}
	p.estimate = min(p.estimate, sample)
	p.shortest = min(p.shortest, sample)
	p.heardAt = now
	p.samples++
	if p.samples%periodSamples == 0 && d.logged.Load()-p.logged < busyBytes {
		p.estimate = p.shortest
	}
	d.peers[node] = p
}

// to returns the round trip to a node, or 0 if the node is nearby or the round trip is not known.
func (d *distances) to(node keys.NodeID, now int64) (_ time.Duration, answers bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peers[node]
	answers = p.samples > 0 && now-p.heardAt < int64(silentAfter)
	if !answers || p.samples < leastSamples || p.estimate < nearby {
		return 0, answers
	}
	return p.estimate, true
}

// toMajority returns the round trip in which a leader reaches the nearest majority that answers, or 0.
func (d *distances) toMajority(members []Member, leader uint64, now int64) time.Duration {
	trips, voters := make([]time.Duration, 0, 8), 0
	for _, m := range members {
		if m.Learner {
			continue
		}
		voters++
		if trip, answers := d.to(m.Node, now); answers || m.Number == leader {
			trips = append(trips, trip)
		}
	}
	if len(trips) <= voters/2 {
		return 0
	}
	slices.Sort(trips)
	return trips[voters/2]
}
