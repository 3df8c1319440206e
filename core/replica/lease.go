package replica

import (
	"context"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// lease is a leader's right to serve reads without a quorum (replica.P3). On a follower it stores
// the heartbeat stamp to echo. until and seating are read without a lock; Group.mu guards the
// rest. All times are on the clock HostOptions.Lease.
type lease struct {
	until atomic.Int64 // 0 = none
	// seating extends until, unless that is 0, without a visit to the group.
	seating atomic.Pointer[seating]
	acks    []promised
	since   int64            // when this member became leader
	given   bool             // surrendered for the rest of this term
	echo    map[uint64]int64 // leader -> stamp of its newest heartbeat, to be sent back
}

// promised is the time until which a member has promised to elect no other leader.
type promised struct {
	member uint64
	until  int64
	stamp  int64 // of the newest ordinary heartbeat that it has answered
	lateAt int64 // when raft last got a response of it whose promise had expired
}

func (l *lease) reset(now int64) {
	l.until.Store(0)
	l.acks = l.acks[:0]
	l.since, l.given = now, false
}

// observe updates the lease from a message that raft has just accepted.
func (l *lease) observe(m *raftpb.Message, st raft.BasicStatus, stamp, promise int64) {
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
		if st.RaftState == raft.StateLeader {
			l.ack(m.GetFrom(), stamp, promise)
		}
	}
}

// ack records a member's response to the heartbeat that this leader sent at stamp.
func (l *lease) ack(member uint64, stamp, promise int64) {
	if stamp < l.since {
		return
	}
	a := l.promise(member)
	a.until, a.stamp = max(a.until, stamp+promise), max(a.stamp, stamp)
}

// redundant reports whether a leader with a lease should drop a heartbeat response whose promise has
// expired. One such response passes per round trip. Raft answers each with a probe of up to 1 MiB, and
// reading those for a congested link would occupy the worker that all groups share.
func (l *lease) redundant(m *raftpb.Message, stamp, promise int64, clock func() int64) bool {
	now := clock()
	if stamp == 0 || now < stamp+promise || len(m.GetContext()) > 0 || !l.valid(clock) {
		return false
	}
	a := l.promise(m.GetFrom())
	if stamp < a.lateAt {
		return true
	}
	a.lateAt = now
	return false
}

// promise returns a member's element of acks.
func (l *lease) promise(member uint64) *promised {
	i := slices.IndexFunc(l.acks, func(a promised) bool { return a.member == member })
	if i < 0 {
		i, l.acks = len(l.acks), append(l.acks, promised{member: member})
	}
	return &l.acks[i]
}

// setSeating replaces the seats, and keeps what the old ones have promised.
func (l *lease) setSeating(next *seating) {
	if old := l.seating.Swap(next); old != nil && old.leads {
		for _, st := range old.seats {
			a := l.promise(st.member)
			a.until = max(a.until, st.mark())
		}
	}
}

// stamp returns the stamp for a message: a heartbeat has its send time, and a response echoes it.
func (l *lease) stamp(m *raftpb.Message, clock func() int64) int64 {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		return clock()
	case raftpb.MsgHeartbeatResp:
		return l.echo[m.GetTo()]
	}
	return 0
}

// renew extends the lease to the time that a majority of the voters has promised; own is the
// leader's promise. It reports whether the leader had no lease before and has one now.
func (l *lease) renew(members []Member, self uint64, own int64) (acquired bool) {
	var buf [8]int64
	ends := buf[:0]
	for _, m := range members {
		switch {
		case m.Learner:
		case m.Number == self:
			ends = append(ends, own)
		default:
			ends = append(ends, l.promisedBy(m.Number))
		}
	}
	if l.given || len(ends) == 0 {
		l.revoke()
		return false
	}
	slices.Sort(ends)
	quorum := ends[(len(ends)-1)/2]
	return l.until.Swap(quorum) == 0 && quorum != 0
}

// revoke ends the lease until it is renewed. It needs no lock.
func (l *lease) revoke() { l.until.Store(0) }

// surrender ends the lease for the rest of the term (replica.P3).
func (l *lease) surrender() {
	l.given = true
	l.revoke()
}

// valid needs no lock.
func (l *lease) valid(clock func() int64) bool {
	until := l.until.Load()
	if until == 0 {
		return false
	}
	now := clock()
	return now < until || l.seating.Load().promises(now)
}

func (l *lease) promisedBy(member uint64) int64 {
	until := l.promise(member).until
	if st := l.seating.Load().of(member); st != nil {
		return max(until, st.mark())
	}
	return until
}

func (g *Group) renewLease(now int64) {
	if s := g.soft.Load(); s.role != raft.StateLeader || !s.ready || g.closed.Load() {
		g.lease.revoke()
	} else {
		g.extendLease(now)
	}
}

// extendLease is renewLease for a leader that is known to be ready.
func (g *Group) extendLease(now int64) {
	if g.lease.renew(g.conf.Members, g.id.Member, now+g.host.promises.leaseNanos) {
		g.host.changed() // only now does this leader serve
	}
}

func (g *Group) leaseCheck() error {
	if g.lease.valid(g.host.opts.Lease) && !g.closed.Load() {
		return nil
	}
	return g.refusal()
}

// view implements View.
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

// ReadApplied runs fn on this replica's applied state. It works on any member, and is not linearizable.
func (g *Group) ReadApplied(fn func(View) error) error {
	g.eng.mu.RLock()
	defer g.eng.mu.RUnlock()
	switch {
	case g.eng.current == nil || g.closed.Load():
		return ErrClosed
	case g.loads.ingest.isPartial():
		return ErrNotReady
	}
	return fn(view{g.eng.current})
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

// answerUnderLease calls done with the outcome of a read-only evaluation, once the lease or a
// quorum has confirmed that this member still led after the read.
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

// Confirm calls done once a quorum has confirmed this leader and all previously committed entries
// are applied. A ReadApplied after that is linearizable. done is called exactly once, on any
// goroutine; it must neither block nor call the group.
func (g *Group) Confirm(done func(error)) { g.confirm(readWaiter{done: done}) }

func (g *Group) confirm(w readWaiter) {
	w.deadline = g.host.opts.Mono() + g.host.orphanLife()
	if err := g.reads.add(w, g.closed.Load); err != nil {
		w.done(err)
		return
	}
	g.host.wakeRaft(g)
}

// startReads issues one ReadIndex request for all waiting reads. It runs under Group.mu.
func (g *Group) startReads() {
	s := g.soft.Load()
	if s.role == raft.StateLeader && !s.ready {
		return // raft answers a lone voter at once, with a commit index that may lack acknowledged entries
	}
	switch seq := g.reads.ask(); {
	case seq == 0:
	case s.role != raft.StateLeader:
		g.reads.fail(g.notLeader(s.leader))
	default:
		g.rn.ReadIndex(readIndexContext(seq))
	}
}
