package replica

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync/atomic"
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

// promises are the durations for which a node's followers support a lease.
type promises struct {
	own         *ownFiles
	logger      *slog.Logger
	mono        func() int64
	leaseNanos  int64         // what this node promises, and the most that it relies on
	assumed     int64         // ns, of a node that states no promise
	ownWait     time.Duration // outlasts every promise made by this process
	startupWait time.Duration // also outlasts those of earlier processes; set only by load
	oldEnds     atomic.Int64  // monotonic ns, see forgetOld; 0 = nothing to forget
}

func (p *promises) init(o *HostOptions, own *ownFiles) {
	election := int64(o.TickInterval) * int64(o.ElectionTicks)
	p.own = own
	p.logger, p.mono = o.Logger, o.Mono
	p.leaseNanos = election - int64(o.TickInterval) - int64(float64(election)*o.LeaseDrift)
	p.assumed = int64(max(defaultPromise, 2*o.TickInterval*time.Duration(o.HeartbeatTicks)))
	p.ownWait = max(defaultStartupWait, o.TickInterval*time.Duration(o.ElectionTicks+1))
}

// state puts the promise in nanoseconds into the commit field of a heartbeat response, which
// raft does not use and every release transports.
func (p *promises) state(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgHeartbeatResp {
		m.Commit = new(uint64(max(1, p.leaseNanos)))
	}
}

// granted returns the nanoseconds of lease that a heartbeat response grants. An older release
// states none, and is assumed to use the default timing, unless the lease would then lapse between
// two heartbeats: such a cluster only works if all its nodes have slow timing.
func (p *promises) granted(m *raftpb.Message) int64 {
	return min(cmp.Or(int64(m.GetCommit()), p.assumed), p.leaseNanos)
}

// promiseName is the file beside the home directory that holds a promiseRecord. Without the file,
// no promise outlasts defaultStartupWait.
const promiseName = "lease.json"

type promiseRecord struct {
	StartupWait time.Duration `json:"startup_wait_ns"`
}

// load sets the startup wait. A longer promise is durable before it is first made.
func (p *promises) load() error {
	path := filepath.Join(p.own.dir, promiseName)
	stored := promiseRecord{StartupWait: defaultStartupWait}
	if text, err := p.own.read(promiseName); err == nil {
		if err := json.Unmarshal([]byte(text), &stored); err != nil {
			return fmt.Errorf("%s is damaged (delete it once the node has been down for its election timeout): %w", path, err)
		}
	} else if !isNotExist(err) {
		return err
	}
	p.startupWait = max(p.ownWait, stored.StartupWait)
	switch {
	case p.ownWait > stored.StartupWait:
		return p.own.write(promiseName, promiseRecord{p.ownWait})
	case p.ownWait < stored.StartupWait:
		p.oldEnds.Store(p.noVoteUntil())
	}
	return nil
}

// noVoteUntil returns the monotonic time from which a replica opened now may vote and campaign
// (replica.P3).
func (p *promises) noVoteUntil() int64 {
	return p.mono() + int64(p.startupWait)
}

// StartupWait returns how long replicas opened from disk neither vote nor campaign (replica.P3).
// The node's readiness waits for it.
func (h *Host) StartupWait() time.Duration { return h.promises.startupWait }

// forgetOld shortens the stored wait once the promises of earlier processes have expired.
func (p *promises) forgetOld() {
	ends := p.oldEnds.Load()
	if ends == 0 || p.mono() < ends || !p.oldEnds.CompareAndSwap(ends, 0) {
		return
	}
	if err := p.own.write(promiseName, promiseRecord{p.ownWait}); err != nil {
		p.logger.Warn("the next start will wait for the previous election timeout again", "error", err)
	}
}
