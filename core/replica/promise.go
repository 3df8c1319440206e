package replica

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// A follower that answers a heartbeat promises to elect no other leader for a while (replica.P3).
// How long depends on the follower's own timing, so it states the duration in the answer, and keeps
// the promise across a restart with shorter timing.

// The promise and the startup wait that follow from the default timing.
const (
	defaultPromise     = 400 * time.Millisecond
	defaultStartupWait = 550 * time.Millisecond
)

// statePromise puts the promise in nanoseconds into the commit field of a heartbeat response, which
// raft does not use and every release transports.
func (h *Host) statePromise(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgHeartbeatResp {
		m.Commit = new(uint64(max(1, h.leaseNanos)))
	}
}

// promiseIn returns the nanoseconds of lease that a heartbeat response grants. An older release
// states none, and is assumed to use the default timing, unless the lease would then lapse between
// two heartbeats: such a cluster only works if all its nodes have slow timing.
func (h *Host) promiseIn(m *raftpb.Message) int64 {
	promise := int64(m.GetCommit())
	if promise == 0 {
		promise = int64(max(defaultPromise, 2*h.opts.TickInterval*time.Duration(h.opts.HeartbeatTicks)))
	}
	return min(promise, h.leaseNanos)
}

// promiseName is the file beside the home directory that holds a promiseRecord. Without the file,
// no promise outlasts defaultStartupWait.
const promiseName = "lease.json"

type promiseRecord struct {
	StartupWait time.Duration `json:"startup_wait_ns"`
}

// ownStartupWait returns a startup wait that outlasts every promise made by this process.
func (h *Host) ownStartupWait() time.Duration {
	return max(defaultStartupWait, h.opts.TickInterval*time.Duration(h.opts.ElectionTicks+1))
}

// loadPromise sets the startup wait. A longer promise is durable before it is first made.
func (h *Host) loadPromise() error {
	path := filepath.Join(filepath.Dir(h.opts.Dir), promiseName)
	stored := promiseRecord{StartupWait: defaultStartupWait}
	if text, err := h.readOwn(promiseName); err == nil {
		if err := json.Unmarshal([]byte(text), &stored); err != nil {
			return fmt.Errorf("%s is damaged (delete it once the node has been down for its election timeout): %w", path, err)
		}
	} else if !isNotExist(err) {
		return err
	}
	own := h.ownStartupWait()
	h.startupWait = max(own, stored.StartupWait)
	switch {
	case own > stored.StartupWait:
		return h.storePromise()
	case own < stored.StartupWait:
		h.oldPromiseEnds.Store(h.noVoteUntil())
	}
	return nil
}

func (h *Host) storePromise() error {
	return h.writeOwn(promiseName, promiseRecord{h.ownStartupWait()})
}

// forgetOldPromise shortens the stored wait once the promises of earlier processes have expired.
func (h *Host) forgetOldPromise() {
	ends := h.oldPromiseEnds.Load()
	if ends == 0 || h.opts.Mono() < ends || !h.oldPromiseEnds.CompareAndSwap(ends, 0) {
		return
	}
	if err := h.storePromise(); err != nil {
		h.opts.Logger.Warn("the next start will wait for the previous election timeout again", "error", err)
	}
}
