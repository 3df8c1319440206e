package replica

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// The parent's side of a partition split. One log entry narrows the keys that the partition owns,
// and stores the first state of the child (birth.go). The rows that moved stay in the engine,
// hidden and unchanged, until every voter of the child has them; then they are purged (purge.go).

// ErrMoved: a key belongs to another partition since a split. Nothing was done.
var ErrMoved = errcode.New(errcode.Splitting, "the key belongs to another partition since a split")

// splitOrder is the content of a split entry.
type splitOrder struct {
	Count int32 `json:"count"`
	// Members of the child; none if the child already runs (latesplit.go).
	Members []Member `json:"members,omitempty"`
}

// splitState knows which keys a replica serves, as the parent or the child of splits.
type splitState struct {
	index   int32 // of the partition
	eng     *guardedEngine
	meta    *atomic.Pointer[metadata]
	applied *atomic.Uint64

	proposed atomic.Pointer[proposedSplit] // changed under proposer.mu, read without it
	child    gestation
}

// Owner returns the keys that this replica serves, as applied. Count is 0 for an unborn child.
func (g *Group) Owner() keys.Owner { return g.split.owner() }

func (s *splitState) owner() keys.Owner {
	if o, ok := s.eng.opened.Load().Owner(); ok {
		return o
	}
	if s.unborn() {
		return keys.Owner{Index: s.index}
	}
	count := s.meta.Load().table.OriginalCount()
	return keys.Owner{Index: s.index, Count: count, Original: count}
}

func (s *splitState) unborn() bool { return s.child.count != 0 && s.applied.Load() == 0 }

func (s *splitState) countAt(index uint64) int32 { return s.owner().CountAt(index) }

// SplitCount returns the partition count that requests are checked against, or 0 if the partition
// has never been part of a split. It includes a split that this member has proposed (replica.P6),
// so a read must call it after reading.
func (g *Group) SplitCount() (count int32) { return g.split.count() }

func (s *splitState) count() (count int32) {
	if proposed := s.proposed.Load(); proposed != nil {
		count = proposed.count
	}
	applied, _ := s.eng.opened.Load().Owner()
	return max(count, applied.Count)
}

// moved reports whether a split has taken a row from the partition.
func (s *splitState) moved(key []byte) bool {
	count := s.count()
	return count != 0 && !keys.IsOwn(key) && keys.PartitionOf(keys.RouteHash(key), count) != s.index
}

// proposedSplit is the newest split that this member has put into the log. It outlives the
// member's leadership, because the entry may still commit.
type proposedSplit struct {
	count int32
	entry *pendingEntry
}

// owner returns the key ownership including proposed splits. The caller holds mu.
func (p *proposer) owner() keys.Owner {
	o := p.g.Owner()
	o.Count = max(o.Count, p.g.SplitCount())
	return o
}

// forgetRefusedSplit takes back a split that never reached the log. The caller holds mu.
func (p *proposer) forgetRefusedSplit() {
	if s := p.g.split.proposed.Load(); s != nil && s.entry.index == 0 && !slices.Contains(p.inflight, s.entry) {
		p.g.split.proposed.Store(nil)
	}
}

// ProposeSplit proposes to double the partition's count to count. members are those of the child,
// whose empty replicas must exist (Spec.Parent). It succeeds at once if that split is already in
// the log. done is called exactly once and must not block.
func (g *Group) ProposeSplit(count int32, members []Member, done func(error)) {
	p := g.prop
	err := p.appendAlone(mutation.KindSplit, nil, func(r Result) { done(r.Err) }, func(e *pendingEntry) error {
		if err := p.checkSplit(count); err != nil {
			return err
		}
		order := mutation.Mutation{Op: mutation.OpOwnPut, Key: mutation.SplitKey, Value: mustJSON(splitOrder{count, members})}
		e.builder.Add(&mutation.Batch{TS: p.timestamp(), Mutations: []mutation.Mutation{order}})
		p.g.split.proposed.Store(&proposedSplit{count: count, entry: e})
		return nil
	})
	g.afterSplitStep(err, done)
}

// errAlreadyDone ends a proposal whose effect is already in the log.
var errAlreadyDone = errors.New("already done")

func (g *Group) afterSplitStep(err error, done func(error)) {
	switch {
	case errors.Is(err, errAlreadyDone):
		done(nil)
	case err != nil:
		done(fmt.Errorf("split partition %s: %w", g.id.Partition, err))
	default:
		g.host.wakeRaft(g)
	}
}

// checkSplit runs under mu.
func (p *proposer) checkSplit(count int32) error {
	meta, now := p.g.meta.Load(), p.owner().Count
	_, loading := meta.loads.active()
	isLoad := func(e *pendingEntry) bool { return e.load }
	switch {
	case now >= count:
		return errAlreadyDone
	case 2*now != count:
		return fmt.Errorf("the partition count is %d, which one split cannot raise to %d", now, count)
	case meta.birth != nil || now != p.g.Owner().Count:
		return fmt.Errorf("%w: the previous split has not finished", ErrBusy)
	case loading || len(meta.loads.ingested) > 0 || slices.ContainsFunc(p.inflight, isLoad) || slices.ContainsFunc(p.queue, isLoad):
		// The child could not finish it: the files are staged for the parent.
		return fmt.Errorf("%w: a bulk load is in progress", ErrBusy)
	}
	return nil
}

// ReleaseChild proposes that the parent may purge the rows that it gave away in the split to count.
// The caller has seen that every voter of the child has its own state (replica.P7).
func (g *Group) ReleaseChild(count int32, done func(error)) {
	p := g.prop
	err := p.appendAlone(mutation.KindData, nil, func(r Result) { done(r.Err) }, func(e *pendingEntry) error {
		if b := g.meta.Load().birth; b == nil || b.Count != count {
			return errAlreadyDone
		}
		release := mutation.Mutation{Op: mutation.OpOwnDelete, Key: mutation.SplitKey}
		e.builder.Add(&mutation.Batch{TS: p.timestamp(), Mutations: []mutation.Mutation{release}})
		return nil
	})
	g.afterSplitStep(err, done)
}

// announcing reports whether this member has proposed a split and not yet applied it. Its
// followers must then learn of the commit at once: the child cannot serve without them.
func (s *splitState) announcing() bool {
	proposed := s.proposed.Load()
	return proposed != nil && proposed.count > s.owner().Count
}

func isSplit(e *raftpb.Entry) bool {
	return isNormal(e) && mutation.KindOf(e.GetData()) == mutation.KindSplit
}

// split applies a split entry.
func (a *applier) split(entry *mutation.Entry) error {
	if _, err := mutation.SplitCount(entry); err != nil {
		return err
	}
	var order splitOrder
	if err := json.Unmarshal(entry.Batches[0].Mutations[0].Value, &order); err != nil {
		return fmt.Errorf("read split entry: %w", err)
	}
	if err := a.flushBatch(); err != nil { // the child inherits the engine's committed metadata
		return err
	}
	from := order.Count / 2
	owner, split := a.eng.Owner()
	if !split {
		owner = keys.Owner{Index: a.g.id.Partition.Index, Count: from, Original: from}
	}
	if owner.Count != from {
		return fmt.Errorf("broken promise: split from %d partitions, but the count is %d", from, owner.Count)
	}
	a.applied.HLC, a.g.rowsAt = entry.HLC, a.index
	if len(order.Members) == 0 {
		if err := a.setHalfAside(keys.Owner{Index: owner.Index + from, Count: order.Count, Original: owner.Original, Foreign: true}); err != nil {
			return err
		}
	}
	owner.Splits = append(slices.Clone(owner.Splits), keys.LogSplit{Index: a.index, From: from})
	owner.Count = order.Count
	owner.Foreign = true
	owner.PurgeFrom = nil
	a.batch.SetOwner(owner)
	a.g.logger.Info("partition split", "partitions", order.Count, "index", a.index)
	if len(order.Members) == 0 {
		return nil
	}
	records, err := a.inherit(order.Members)
	if err != nil {
		return err
	}
	b := &birth{Count: order.Count, HLC: a.applied.HLC, MaxTimetag: a.applied.MaxTimetag, Records: records}
	a.edit().birth, a.born = b, true
	a.batch.PutOwn(ownBirth, mustJSON(b))
	return nil
}

// ownDelete applies the removal of a metadata key.
func (a *applier) ownDelete(key []byte) {
	if bytes.Equal(key, mutation.SplitKey) {
		a.edit().birth = nil
	}
	a.batch.DeleteOwn(string(key[len(keys.OwnPrefix):]))
}
