package replica

import (
	"cmp"
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// This file handles splits in a partition that receives another cluster's rows.
//
// A position refers to the source's partition count in its resync record. When a source partition
// splits, one batch doubles that count and gives the child a copy of both records. So exactly one
// position covers each key, and the child's exists only after its parent's stream was applied.

// ErrSplitting: the sender expects a partition count that this partition has not reached yet.
// Nothing was done, and the request can be repeated.
var ErrSplitting = errcode.New(errcode.Splitting, "the partition has not split yet")

// CountAt implements stream.SplitLog.
func (g *Group) CountAt(index uint64) int32 { return g.split.countAt(index) }

// checkCount compares the partition count that a sender routed its rows by with the applied one.
// Without it, a parent could advance a position past rows that were sent to its future child.
func (p *proposer) checkCount(expected int32) error {
	applied := p.g.Owner()
	expected = cmp.Or(expected, applied.Original)
	switch count := max(applied.Count, p.g.SplitCount()); {
	case count > expected:
		return fmt.Errorf("%w: the table has %d partitions, and the sender expects %d", ErrMoved, count, expected)
	case applied.Count < expected:
		return fmt.Errorf("%w from %d to %d partitions", ErrSplitting, applied.Count, expected)
	}
	return nil
}

var seedPrefix = keys.Own(ownSeed)

// seed returns the proposed or stored resync record of a source. Its Partitions is 0 if there is none.
func (p *proposer) seed(src stream.PartitionOf) (stream.Seeding, error) {
	p.mu.Lock()
	v, ok := p.overlay[string(seedPrefix)+src.String()]
	p.mu.Unlock()
	if ok {
		return parseSeed(src.String(), v.value.Data)
	}
	return p.g.meta.Load().links.seeds[src], nil
}

func positionMutation(src stream.PartitionOf, a advance) mutation.Mutation {
	return mutation.Mutation{Op: mutation.OpOwnPut, Key: keys.Own(ownFrom + src.String()), Value: appendAdvance(nil, a)}
}

// sourceRecords are the resync record and the position record of one source partition.
type sourceRecords struct {
	seed stream.Seeding
	at   advance
}

// halve returns the records of a source partition and of its child after a split. The child's
// replace any that exist: those are of a history that the source has lost.
func (p *proposer) halve(r sourceRecords) (parent, child sourceRecords, err error) {
	parent.seed, child.seed = r.seed.Halves()
	parent.at = r.at
	child.at = advance{to: r.at.to, closed: r.at.closed, set: true, refused: r.at.refused}
	if r.at.to != (stream.Position{}) && !r.at.to.Ended() {
		child.at.to = stream.ChildStart(r.at.to.Generation)
	}
	child.seed.Position, child.seed.Newest = child.at.to, child.at.to
	leftover, err := p.seed(child.seed.Source)
	child.seed.Version += leftover.Version
	return parent, child, err
}

// followSplit returns the mutations that go with the advance to a split record. The caller holds
// all latches.
func (p *proposer) followSplit(r *Received, seed stream.Seeding, next advance) ([]mutation.Mutation, error) {
	if seed.Partitions == 0 { // the position was set without a resync
		seed = stream.Seeding{Source: r.Source, Partitions: r.Split / 2, Done: true}
	}
	if !seed.Done || seed.MissedSplit || 2*seed.Partitions != r.Split {
		return nil, fmt.Errorf("%w: source partition %s splits into %d partitions", ErrUnseeded, r.Source, r.Split)
	}
	parent, child, err := p.halve(sourceRecords{seed, next})
	if timelines := next.trail.Timelines.Child(next.to.Index); !timelines.IsZero() {
		child.at.trail = stream.Trail{Timelines: timelines, Index: child.at.to.Index}
	}
	return []mutation.Mutation{
		SeedMutation(&parent.seed), SeedMutation(&child.seed), positionMutation(child.seed.Source, child.at),
	}, err
}

// SkipSplits divides the position that covers a source partition until it has that partition's
// count, although the split records were not applied. Every part then needs a resync. done is
// called exactly once and must not block. Repeating the call changes nothing.
func (g *Group) SkipSplits(skip stream.SkippedSplits, done func(error)) {
	if _, err := g.admitReceived(&Received{}); err != nil {
		done(err)
		return
	}
	g.underLatches(allStripes(), func() (finish func()) {
		p := g.prop
		p.mu.Lock()
		epoch, err := p.epoch, p.evaluable()
		p.mu.Unlock()
		var muts []mutation.Mutation
		if err == nil {
			muts, err = p.skipSplits(skip)
		}
		answer := func(r Result) { done(r.Err) }
		switch {
		case err != nil:
			return func() { done(err) }
		case len(muts) == 0:
			return p.answerRead(answer, nil, epoch, true)
		}
		return p.append(muts, answer, &epoch, received)
	})
}

func (p *proposer) skipSplits(skip stream.SkippedSplits) (muts []mutation.Mutation, err error) {
	r, found, err := p.covering(skip)
	if err != nil || !found {
		return nil, err
	}
	r.seed.MissedSplit, r.at.set = true, true
	for r.seed.Partitions < skip.To {
		parent, child, err := p.halve(r)
		if err != nil {
			return nil, err
		}
		other := child
		r = parent
		if child.seed.Source.Partition == skip.Source.Partition%child.seed.Partitions {
			r, other = child, parent
		}
		muts = append(muts, SeedMutation(&other.seed), positionMutation(other.seed.Source, other.at))
	}
	return append(muts, SeedMutation(&r.seed), positionMutation(r.seed.Source, r.at)), nil
}

// covering returns the records that cover a source partition under a lower count than skip.To. If
// the partition has no records at all, it returns empty ones, so that its children become known.
func (p *proposer) covering(skip stream.SkippedSplits) (r sourceRecords, found bool, err error) {
	for count := skip.Original; count < skip.To && !found; count *= 2 {
		ancestor := skip.Source
		ancestor.Partition %= count
		if r.seed, err = p.seed(ancestor); err != nil {
			return r, false, err
		}
		found = r.seed.Partitions == count
	}
	if !found {
		if r.seed, err = p.seed(skip.Source); err != nil || r.seed.Partitions != 0 || skip.From == skip.To {
			return r, false, err
		}
		r.seed = stream.Seeding{Source: skip.Source, Partitions: skip.From, First: true}
	}
	r.at, _, err = p.position(r.seed.Source)
	return r, true, err
}
