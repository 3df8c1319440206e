package node

import (
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/text/errcode"
)

// slowHold is for how long a disk counts as slow after its last slow write: leaderships do not come back to one that hiccups.
const slowHold = 30 * time.Second

// slowWatch decides whether the disk of the raft log is slow.
type slowWatch struct {
	latency func() time.Duration // of the slowest write since the last call; nil: it is never slow
	limit   time.Duration
	until   time.Time // it counts as slow up to then
	slow    bool
}

// look says whether that has changed, and how long the slowest write took.
func (w *slowWatch) look(now time.Time) (changed bool, worst time.Duration) {
	if w.latency == nil || w.limit <= 0 {
		return false, 0
	}
	if worst = w.latency(); worst >= w.limit {
		w.until = now.Add(slowHold)
	}
	slow := now.Before(w.until)
	changed, w.slow = slow != w.slow, slow
	return changed, worst
}

// lookAtSpeed watches for a slow disk. A change is told to the control plane with this heartbeat.
func (n *Node) lookAtSpeed(now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	changed, worst := n.slow.look(now)
	n.impaired, n.impairedCode, n.onlySlow = n.whyImpaired()
	switch {
	case changed && n.slow.slow:
		n.log.Error("the disk of the raft log is slow: leaders move to other nodes until it recovers", "took", worst, "limit", n.slow.limit)
	case changed:
		n.log.Info("the disk of the raft log is no longer slow", "watched", slowHold)
	}
}

// whyImpaired says why this node should lead nothing, "" when it may, and whether only the speed of its disk is to blame.
func (n *Node) whyImpaired() (why string, code errcode.Code, onlySlow bool) {
	switch {
	case n.disks.full:
		return admin.DiskFull, errcode.DiskFull, false
	case !n.opts.Host.HasPlace():
		return "none of its data directories can be used for new replicas: check its disks and its log, then restart it", errcode.Other, false
	case n.slow.slow:
		return fmt.Sprintf("its disk is slow, or its process was paused: a write of the raft log took more than %s", n.slow.limit), errcode.Other, true
	}
	return "", "", false
}

// slowNow says whether the disk is slow.
func (n *Node) slowNow() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.slow.slow
}
