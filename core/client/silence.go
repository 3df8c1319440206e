package client

import (
	"errors"
	"time"
)

// A frozen or cut-off node breaks no connection. This file decides when an attempt stops waiting for one.

const (
	// silenceCheck is the interval at which an unanswered attempt looks at its node and its route.
	silenceCheck = 100 * time.Millisecond
	// The interval between a table's route queries grows with a node's silence, within these bounds.
	minSilentPoll, maxSilentPoll = 200 * time.Millisecond, time.Second
)

// errLeaderLeft ends an attempt at a node that no longer leads.
var errLeaderLeft = errors.New("the node is silent, and the partition has another leader")

// heard records a response.
func (n *node) heard() {
	if n.suspected.Load() != nil {
		n.suspected.Store(nil)
	}
}

// suspect records that an attempt is late, and returns for how long the node has been a suspect.
func (n *node) suspect() time.Duration {
	if since := n.suspected.Load(); since != nil {
		return time.Since(*since)
	}
	n.suspected.CompareAndSwap(nil, new(time.Now()))
	return 0
}

// patience returns the time after which an attempt is late.
func (q *request) patience() time.Duration {
	patience := q.table.client.opts.AttemptTimeout / 4
	if q.class == read && q.node.suspected.Load() != nil {
		return min(patience, silenceCheck)
	}
	return patience
}

// worry keeps the route of a late attempt current. It reports whether the node was replaced, and the
// reason, if any, to stop waiting for a request that was sent. That makes a write's outcome unknown, so
// a write waits while the node responds to anything: a former leader that runs will report the outcome.
func (q *request) worry() (replaced bool, giveUp error) {
	t := q.table
	timeout := t.client.opts.AttemptTimeout
	silence := q.node.suspect()
	r := t.router.current.Load()
	overdue := time.Since(q.sent) >= timeout
	if overdue {
		t.hurry()
	}
	switch {
	case overdue && q.route.site.differs(r.site):
		return true, errSiteLeft
	case q.replacedIn(r):
		if q.class == read || silence >= timeout/2 {
			giveUp = errLeaderLeft
		}
		return true, giveUp
	case silence >= min(minSilentPoll, timeout):
		t.router.poll(min(max(silence/16, minSilentPoll), maxSilentPoll))
	case overdue: // only this partition may hang
		t.router.poll(timeout)
	}
	return false, nil
}

// replacedIn reports whether r names another leader for the partition of the last attempt.
func (q *request) replacedIn(r *route) bool {
	if q.route.site.differs(r.site) || r.table != q.route.table || q.partition >= r.count() {
		return false
	}
	leader := r.leaders[q.partition]
	return leader != nil && leader != q.node
}
