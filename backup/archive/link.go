package archive

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// ErrForked is wrapped by errors about log that belongs to another history than the one being followed.
var ErrForked = errors.New("the log continues in another history, as after a disk rollback")

// GapError says that the archive does not lead from a backup to the moment that was asked for.
type GapError struct {
	Partition int32
	// Last is the newest moment that the archive leads to in this partition.
	Last hlc.Timestamp
	// Next is when the entries begin that are there behind the gap. 0 = there are none: the archive ends at Last.
	Next hlc.Timestamp
	// Cause is nil if the log is simply absent. Otherwise it wraps ErrDamaged, ErrForked or
	// store.ErrNoKey.
	Cause error

	noLog    bool // the folder has no segment of the table at all
	newEpoch bool // the log continues after a forced recovery
}

func (e *GapError) Error() string {
	switch {
	case e.noLog:
		return ErrNoLog.Error()
	case e.Cause != nil:
		return fmt.Sprintf("the log of partition %d cannot be replayed after %s: %v", e.Partition, e.Last, e.Cause)
	case e.Next == 0:
		return fmt.Sprintf("the log archive ends at %s in partition %d", e.Last, e.Partition)
	case e.newEpoch && e.Next == e.Last: // the new epoch begins with entries that were archived before
		return fmt.Sprintf("the log archive lacks the writes of partition %d after %s, because it was recovered by force", e.Partition, e.Last)
	}
	return fmt.Sprintf("the log archive lacks the writes of partition %d between %s and %s", e.Partition, e.Last, e.Next)
}

// Unwrap returns the cause, or ErrNoLog.
func (e *GapError) Unwrap() error {
	if e.noLog {
		return ErrNoLog
	}
	return e.Cause
}

// linker chains the runs of a table from the partitions of a backup. It does no I/O. Every answer
// about what the log can restore comes from here.
type linker struct {
	log    *Coverage
	base   []*manifest.Partition
	want   preference
	hasKey func(id string) bool // nil: keys do not matter

	chosen map[int32]*branch // by the last link; they stay chosen if keep is set
	keep   bool
	others []Alternative // histories that were not chosen, of the first partition that has any
	// strangers says that there is log of a history which does not lead through the base.
	strangers bool
}

// linked is the log from a backup towards a moment.
type linked struct {
	parts      map[int32][]piece // in the order of the log, without a break
	family     map[int32][]start // by partition of the backup: itself, then its descendants, parents first
	partitions int32             // the count after the last split, 0 if there was none

	end    *GapError // of the partition that gets least far; nil if all reach the moment
	broken *GapError // the first gap that more log follows
}

// gap returns what keeps the log from reaching the moment, or nil.
func (k *linked) gap() *GapError { return cmp.Or(k.broken, k.end) }

// link chains the pieces of each partition, then those of their children, and so on. The error is an
// *AmbiguousError.
func (l *linker) link(to *Moment) (*linked, error) {
	k := &linked{parts: map[int32][]piece{}, family: map[int32][]start{}}
	if !l.keep {
		l.chosen, l.others = map[int32]*branch{}, nil
	}
	var generation []start
	for _, p := range l.base {
		generation = append(generation, startOf(p))
	}
	for len(generation) > 0 {
		pieces, obstacles := l.log.piecesOf(generation, l.hasKey)
		if err := l.chooseAll(generation, pieces, to); err != nil {
			return nil, err
		}
		var next []start
		for _, s := range generation {
			b := l.chosen[s.partition]
			chain, reached := b.upTo(to)
			if !reached {
				k.miss(l.gapAfter(b, pieces[s.partition], obstacles))
			}
			children, partitions := s.children(chain, to)
			k.parts[s.partition], k.family[s.root] = chain, append(k.family[s.root], s)
			k.partitions, next = max(k.partitions, partitions), append(next, children...)
		}
		generation = next
	}
	return k, nil
}

// chooseAll picks one branch of each partition.
func (l *linker) chooseAll(generation []start, pieces map[int32][]piece, to *Moment) error {
	var undecided [][]*branch
	for _, s := range generation {
		if l.chosen[s.partition] != nil {
			continue
		}
		all := branchesOf(pieces[s.partition], s)
		if named := l.want.named(all); len(named) == 1 && l.want.during == 0 && (len(all) > 1 || named[0].tip() != 0) {
			a := named[0].alternative()
			l.want.during = a.From + (max(a.From, a.To)-a.From)/2
		}
		undecided = append(undecided, all)
		l.strangers = l.strangers || slices.ContainsFunc(pieces[s.partition], func(p piece) bool { return s.bypassedBy(&p) })
	}
	for _, all := range undecided {
		b, err := l.want.choose(all, to)
		if err != nil {
			return err
		}
		l.chosen[b.partition] = b
		if len(l.others) == 0 {
			for _, other := range only(all, func(other *branch) bool { return other != b && len(other.chain) > 0 }) {
				l.others = append(l.others, other.alternative())
			}
		}
	}
	return nil
}

// gapAfter explains why a branch ends.
func (l *linker) gapAfter(b *branch, all []piece, obstacles []obstacle) *GapError {
	gap := &GapError{Partition: b.partition, Last: b.to, Next: l.log.unread}
	if b.rival != nil {
		gap.Next = max(b.rival.From, b.to)
		gap.Cause = fmt.Errorf("%w: two runs near index %d contradict each other", ErrForked, b.last.Index)
		return gap
	}
	for i := range all {
		p := &all[i]
		later := p.To > b.to || p.To == 0 && p.Last.compare(b.last) > 0
		if !later || l.want.ignores(b, p) || gap.Next != 0 && p.From >= gap.Next {
			continue
		}
		gap.Next = max(p.From, b.to)
		gap.Cause = nil
		gap.newEpoch = p.Last.Epoch > b.last.Epoch
		theirs := p.timelineAt(b.last.Index) // a run that begins later may still name it
		bypasses := theirs != 0 && b.tip() != 0 && theirs != b.tip()
		if p.Prev.Epoch == b.last.Epoch && (p.Prev.Index <= b.last.Index || bypasses) {
			gap.Cause = ErrForked
		}
	}
	var first *obstacle
	for i := range obstacles {
		o := &obstacles[i]
		if (o.partition == anyPartition || o.partition == b.partition) && o.to > b.to &&
			(gap.Next == 0 || o.from <= gap.Next) && (first == nil || o.from < first.from) {
			first = o
		}
	}
	if first != nil {
		gap.Next, gap.Cause = max(gap.Next, first.to), first.err
	}
	return gap
}

func (k *linked) miss(gap *GapError) {
	earlier := func(old *GapError) bool {
		return old == nil || cmp.Or(cmp.Compare(gap.Last, old.Last), cmp.Compare(gap.Partition, old.Partition)) < 0
	}
	if earlier(k.end) {
		k.end = gap
	}
	if gap.Next != 0 && earlier(k.broken) {
		k.broken = gap
	}
}

// trails returns Moment.Trails for the linked log.
func (l *linker) trails(k *linked) []stream.Trail {
	var trails []stream.Trail
	count := int32(0)
	for partition := range k.parts {
		count = max(count, partition+1)
	}
	if !slices.ContainsFunc(slices.Collect(maps.Values(l.chosen)), func(b *branch) bool { return b.tip() != 0 || b.since != 0 }) {
		return nil
	}
	for partition := range count {
		var trail stream.Trail
		if chain := k.parts[partition]; len(chain) > 0 {
			trail = chain[len(chain)-1].trail()
		}
		trails = append(trails, trail)
	}
	return trails
}

// anyPartition is the partition of an obstacle whose index cannot be read.
const anyPartition = -1

// obstacle is log that the folder has, and that cannot be used.
type obstacle struct {
	partition int32
	from, to  hlc.Timestamp
	err       error
}

func missingKey(id string) error { return fmt.Errorf("%w: it needs key %s", store.ErrNoKey, id) }
