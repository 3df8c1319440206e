package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// A follower cannot tell how far behind it is. While a partition gets stale reads, the client therefore
// surveys its replicas: a follower that reaches the leader's applied index has every write that was
// acknowledged before the survey began. The same probes measure the round trips.

const (
	maxStaleness = 5 * time.Second
	// surveyGap is the least interval between the surveys of a partition, and the timeout of one.
	surveyGap = 2 * time.Second
	// catchUpPause is the wait for a follower that is behind. Followers apply at least every 500 ms.
	catchUpPause = 300 * time.Millisecond
	// followersPoll is how often surveys refresh the route, because a new follower causes no error.
	followersPoll = 30 * time.Second
)

var errReconnected = errors.New("the follower may have restarted, and may still be replaying its log")

// nearest is what the surveys of one partition have found.
type nearest struct {
	surveyed atomic.Pointer[time.Time]
	follower atomic.Pointer[probed] // nil if the leader serves
}

// probed is a replica's answer in a survey.
type probed struct {
	node       *node
	connection uint64 // node.dials at the time
	applied    int64
	roundTrip  time.Duration
	expires    time.Time
}

// nearestFollower returns the follower that may serve q, or nil. It starts a survey if one is due.
func (t *Table) nearestFollower(r *route, q *request) (*nearest, *probed) {
	key := fixed{site: r.site, table: r.table, index: q.partition, count: r.count()}
	entry, ok := t.nearest.Load(key)
	if !ok {
		entry, _ = t.nearest.LoadOrStore(key, new(nearest))
	}
	n, now := entry.(*nearest), time.Now()
	if last := n.surveyed.Load(); (last == nil || now.Sub(*last) >= surveyGap) && n.surveyed.CompareAndSwap(last, new(now)) {
		s := survey{table: t, route: r, partition: q.partition, hash: q.hash, began: now}
		t.client.spawn(func(ctx context.Context) { n.follower.Store(s.run(ctx)) })
	}
	// The monotonic clock stops while a machine is suspended, so the wall clock counts too.
	if f := n.follower.Load(); f != nil && now.Before(f.expires) && now.Round(0).Before(f.expires) {
		return n, f
	}
	return n, nil
}

// readFrom makes an attempt at follower f, and leaves time for the leader. After a failure, the leader
// serves until a survey ends.
func (n *nearest) readFrom(ctx context.Context, f *probed, deadline time.Time, q *request) *failure {
	q.node, q.atFollower = f.node, true
	patience := min(f.roundTrip+q.table.client.opts.AttemptTimeout/4, time.Until(deadline)/2)
	x := q.table.exchange(q.route, time.Now().Add(patience), q)
	x.request.Version = 1
	x.request.Backup = true
	x.worry = nil
	err := f.node.Call(ctx, x)
	if err == nil && f.node.dials() != f.connection {
		err = errReconnected
	}
	if err == nil {
		return nil
	}
	if ctx.Err() == nil {
		n.follower.CompareAndSwap(f, nil)
	}
	return &failure{code: codeOf(err), cause: err, route: q.route}
}

// survey is one round of probes of a partition's replicas.
type survey struct {
	table     *Table
	route     *route
	partition int32
	hash      uint64 // of any row of the partition
	began     time.Time
}

// run returns the nearest follower that has caught up, or nil if none is nearer than the leader.
func (s survey) run(ctx context.Context) (best *probed) {
	s.table.router.poll(followersPoll)
	leader := s.probe(ctx, s.route.leaders[s.partition], 0)
	if leader == nil {
		return nil
	}
	followers := s.route.followers[s.partition]
	answers := make([]*probed, len(followers))
	var probes sync.WaitGroup
	for i, n := range followers {
		probes.Go(func() { answers[i] = s.probe(ctx, n, leader.applied) })
	}
	probes.Wait()
	shortest := leader.roundTrip
	for _, f := range answers {
		if f != nil && f.roundTrip < shortest {
			best, shortest = f, f.roundTrip
		}
	}
	return best
}

// probe waits until a replica has applied an index. It returns nil if the replica fails, is too late, or
// reports no index, as in a split or with an older release.
func (s survey) probe(ctx context.Context, n *node, index int64) *probed {
	for end := s.began.Add(surveyGap); time.Now().Before(end); {
		var answer wire.VersionResponse
		connection, sent := n.dials(), time.Now()
		err := n.Call(ctx, exchange{args: &wire.KeyRequest{}, result: &answer, end: end, request: wire.Request{
			Version: 1, Name: wire.RPCGetVersion, AppID: s.route.table, PartitionIndex: s.partition, PartitionHash: s.hash,
			TimeoutMS: timeoutMS(end.Sub(sent)), Leased: s.table.client.opts.LeasedReads, Backup: n != s.route.leaders[s.partition],
		}})
		switch {
		case err != nil || answer.Version == 0:
			return nil
		case n.dials() != connection: // the time includes a handshake
		case answer.Version >= index:
			return &probed{node: n, connection: connection, applied: answer.Version, roundTrip: time.Since(sent), expires: s.began.Add(maxStaleness)}
		case retry.Sleep(ctx, catchUpPause) != nil:
			return nil
		}
	}
	return nil
}
