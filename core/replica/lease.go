package replica

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// lease is a leader's right to answer reads alone (P3), and a follower's memory of whom it promised not to vote against.
// until is read without a lock, everything else is guarded by Group.mu. All times are those of HostOptions.Lease.
type lease struct {
	until atomic.Int64     // 0 = none
	acks  map[uint64]int64 // member -> until when it has promised to elect no other leader
	since int64            // when this member became leader
	given bool             // handed over in this term: no lease any more
	echo  map[uint64]int64 // leader -> stamp of its newest heartbeat, to be sent back
}

func (l *lease) reset(now int64) {
	l.until.Store(0)
	l.acks = map[uint64]int64{}
	l.since, l.given = now, false
}

// observe learns from a message that raft has just accepted.
func (l *lease) observe(g *Group, m *raftpb.Message, stamp int64) {
	if stamp == 0 {
		return
	}
	st := g.rn.BasicStatus()
	if m.GetTerm() != st.GetTerm() {
		return
	}
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		if l.echo == nil {
			l.echo = map[uint64]int64{}
		}
		clear(l.echo)
		l.echo[m.GetFrom()] = stamp
	case raftpb.MsgHeartbeatResp:
		if st.RaftState == raft.StateLeader && stamp >= l.since {
			l.acks[m.GetFrom()] = max(l.acks[m.GetFrom()], stamp+g.host.promiseIn(m))
		}
	}
}

// stamp is what a message carries: the time of sending on a heartbeat, the leader's own stamp on the answer.
func (l *lease) stamp(m *raftpb.Message, clock func() int64) int64 {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		return clock()
	case raftpb.MsgHeartbeatResp:
		return l.echo[m.GetTo()]
	}
	return 0
}

// renewLease computes the lease from the answers of a quorum.
func (g *Group) renewLease(now int64) {
	s := g.soft.Load()
	if s.role != raft.StateLeader || !s.ready || g.lease.given || g.closed.Load() {
		g.lease.until.Store(0)
		return
	}
	var buf [8]int64
	ends := buf[:0]
	for _, m := range g.conf.Members {
		switch {
		case m.Learner:
		case m.Number == g.id.Member:
			ends = append(ends, now+g.host.leaseNanos)
		default:
			ends = append(ends, g.lease.acks[m.Number])
		}
	}
	if len(ends) == 0 {
		g.lease.until.Store(0)
		return
	}
	slices.Sort(ends)
	quorum := ends[(len(ends)-1)/2] // the promises of a majority last this long
	if quorum == 0 {
		g.lease.until.Store(0)
		return
	}
	if g.lease.until.Swap(quorum) == 0 {
		g.host.changed() // only now does this leader serve
	}
}

func (g *Group) leaseCheck() error {
	if until := g.lease.until.Load(); until != 0 && g.host.opts.Lease() < until && !g.closed.Load() {
		return nil
	}
	return g.refusal()
}

// view is what a read sees.
type view struct {
	eng *engine.Engine
}

func (v view) Get(key []byte) (mutation.Value, bool, error) { return v.eng.Get(key) }
func (v view) Applied() uint64                              { return v.eng.Applied().Index }
func (v view) Engine() *engine.Engine                       { return v.eng }

// TryRead implements Doer.
func (g *Group) TryRead(fn func(View) error) error {
	if err := g.leaseCheck(); err != nil {
		return err
	}
	if err := g.ReadApplied(fn); err != nil {
		return err
	}
	return g.leaseCheck()
}

// ReadApplied runs fn over whatever this replica has applied: not linearizable, on any member.
func (g *Group) ReadApplied(fn func(View) error) error {
	g.engMu.RLock()
	defer g.engMu.RUnlock()
	switch {
	case g.eng == nil || g.closed.Load():
		return ErrClosed
	case g.halfway.Load():
		return ErrNotReady
	}
	return fn(view{g.eng})
}

// Read implements Doer.
func (g *Group) Read(ctx context.Context, fn func(View) error) error {
	err := g.leaseCheck()
	if err == nil {
		ran := false
		err = g.TryRead(func(v View) error { ran = true; return fn(v) })
		if ran || (err != ErrNoLease && err != ErrNotReady) {
			return err
		}
	}
	if err != ErrNoLease && err != ErrNotReady {
		return err
	}
	confirmed := make(chan error, 1)
	g.Confirm(func(err error) { confirmed <- err })
	select {
	case err := <-confirmed:
		if err != nil {
			return err
		}
		return g.ReadApplied(fn)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// answerUnderLease calls done with the outcome of an evaluation that only read, once this member is known to have been the leader after
// it read.
func (g *Group) answerUnderLease(done func(Result), outcome error) {
	result := Result{Index: g.applied.Load(), Err: outcome}
	err := g.leaseCheck()
	switch err {
	case nil:
		done(result)
	case ErrNoLease:
		g.Confirm(func(err error) {
			if err != nil {
				result.Err = err
			}
			done(result)
		})
	default:
		done(Result{Err: err})
	}
}

// readIndexes are the reads that wait for a quorum to confirm the leader.
type readIndexes struct {
	mu      sync.Mutex // guards all; may be taken with Group.mu held
	waiting []readWaiter
	asked   map[uint64][]readWaiter
	seq     uint64
	known   []readWaiter // index is known, wait for it to be applied
}

type readWaiter struct {
	done     func(error)
	leads    bool // asks only whether this member still leads
	index    uint64
	deadline int64
}

// Confirm calls done once a quorum has confirmed that this member leads and all that was committed before is applied: what ReadApplied
// shows from then on is linearizable. done is called exactly once, on any goroutine; it must not block and not call the group.
func (g *Group) Confirm(done func(error)) { g.confirm(readWaiter{done: done}) }

func (g *Group) confirm(w readWaiter) {
	g.reads.mu.Lock()
	err := error(nil)
	switch {
	case g.closed.Load(): // set before what waits is answered for the last time
		err = ErrClosed
	case len(g.reads.waiting) >= maxReadWaiters:
		err = ErrBusy
	}
	if err != nil {
		g.reads.mu.Unlock()
		w.done(err)
		return
	}
	w.deadline = g.host.opts.Mono() + g.host.orphanLife()
	g.reads.waiting = append(g.reads.waiting, w)
	g.reads.mu.Unlock()
	g.host.wakeRaft(g)
}

// maxReadWaiters bounds the reads of a group that wait for a round with the quorum.
const maxReadWaiters = 8192

// startReads asks the quorum once for all reads that wait. It runs under Group.mu.
func (g *Group) startReads(_ int64) {
	r := &g.reads
	r.mu.Lock()
	if len(r.waiting) == 0 {
		r.mu.Unlock()
		return
	}
	if s := g.soft.Load(); s.role != raft.StateLeader {
		r.mu.Unlock()
		r.fail(g.notLeader(s.leader))
		return
	}
	r.seq++
	if r.asked == nil {
		r.asked = map[uint64][]readWaiter{}
	}
	r.asked[r.seq] = r.waiting
	r.waiting = nil
	seq := r.seq
	r.mu.Unlock()
	g.rn.ReadIndex(readIndexContext(seq))
}

// confirmed takes over the indexes that raft has learned.
func (r *readIndexes) confirmed(g *Group, states []raft.ReadState) {
	if len(states) == 0 {
		return
	}
	r.mu.Lock()
	for _, st := range states {
		if len(st.RequestCtx) != 8 {
			continue
		}
		seq := be64(st.RequestCtx)
		for _, w := range r.asked[seq] {
			if !w.leads {
				w.index = st.Index
			}
			r.known = append(r.known, w)
		}
		delete(r.asked, seq)
	}
	r.mu.Unlock()
	r.applied(g.applied.Load())
}

// applied answers the reads whose index is applied. Their callbacks only pass the word on.
func (r *readIndexes) applied(index uint64) {
	r.mu.Lock()
	if len(r.known) == 0 {
		r.mu.Unlock()
		return
	}
	var ready []readWaiter
	r.known = slices.DeleteFunc(r.known, func(w readWaiter) bool {
		if w.index <= index {
			ready = append(ready, w)
		}
		return w.index <= index
	})
	r.mu.Unlock()
	for _, w := range ready {
		w.done(nil)
	}
}

func (r *readIndexes) fail(err error) {
	r.mu.Lock()
	all := slices.Concat(r.waiting, r.known)
	for _, seq := range slices.Sorted(maps.Keys(r.asked)) {
		all = append(all, r.asked[seq]...)
	}
	r.waiting, r.known, r.asked = nil, nil, nil
	r.mu.Unlock()
	for _, w := range all {
		w.done(err)
	}
}

// expire gives up on reads that no quorum confirmed in time.
func (r *readIndexes) expire(now int64) {
	r.mu.Lock()
	var late []readWaiter
	drop := func(w readWaiter) bool {
		if now >= w.deadline {
			late = append(late, w)
			return true
		}
		return false
	}
	r.waiting = slices.DeleteFunc(r.waiting, drop)
	r.known = slices.DeleteFunc(r.known, drop)
	for _, seq := range slices.Sorted(maps.Keys(r.asked)) {
		if ws := slices.DeleteFunc(r.asked[seq], drop); len(ws) == 0 {
			delete(r.asked, seq)
		} else {
			r.asked[seq] = ws
		}
	}
	r.mu.Unlock()
	for _, w := range late {
		w.done(ErrNoLease)
	}
}
