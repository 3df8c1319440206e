package archive

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// The runs of a partition form a tree: after a disk rollback, or in a cloned data directory, the same
// indexes are used again under another timeline. A branch is one path through the tree (A6).

// piece is a run, and the segment that has it.
type piece struct {
	run
	segment string // "" if it was joined from several
	keyID   string
	loaded  []piece // the stored runs in it that have bulk loads with files
}

// inOrder sorts the pieces of a partition by what they follow.
func inOrder(all []piece) {
	slices.SortFunc(all, func(a, b piece) int {
		return cmp.Or(a.Prev.compare(b.Prev), b.Last.compare(a.Last), cmp.Compare(a.segment, b.segment))
	})
}

// continues reports whether a run has the record after a place. A hand-over names a predecessor of
// another epoch, and all other records of its run are of its own.
func (r *run) continues(last place) bool {
	return r.Prev.compare(last) <= 0 && r.Last.compare(last) > 0 &&
		(last.Epoch == r.Prev.Epoch || last.Epoch == r.Last.Epoch)
}

// contradicts reports whether two runs cannot be of one log, because its timestamps would go back.
// next must not begin before r. A run that ends inside an entry has a To that is one too low.
func (r *run) contradicts(next *run) bool {
	switch {
	case r.To == 0 || next.From == 0 || r.Last.Epoch != next.Last.Epoch:
		return false
	case next.Prev.Index >= r.Last.Index:
		return next.From < r.To
	case next.From > r.To+1:
		return true
	case next.Last.compare(r.Last) > 0:
		return next.To+1 < r.To
	}
	return next.To > r.To+1
}

// timelineAt returns the timeline of an entry of a run, 0 if it has none.
func (r *run) timelineAt(index uint64) stream.TimelineID { return r.Timelines.At(index).ID }

func (r *run) timeline() stream.TimelineID { return r.timelineAt(r.Last.Index) }

// within returns the part of a piece that is in a history. It is false if there is none.
func (p piece) within(history stream.Timelines) (piece, bool) {
	end := p.Last.Index
	for p.timelineAt(end) != history.At(end).ID {
		if end = max(p.Timelines.At(end).From, history.At(end).From, 1) - 1; end <= p.Prev.Index {
			return p, false
		}
	}
	if end < p.Last.Index { // the index has no timestamp for that entry
		p.Last = place{p.Last.Epoch, end, math.MaxUint32}
		p.To = 0
		p.LoadBytes = 0
		p.Splits = only(p.Splits, func(m splitMark) bool { return m.Place.Index <= end })
	}
	return p, true
}

// branch is one history of a partition, from a start as far as the archive has it without a break.
type branch struct {
	start
	chain []piece
	last  place
	to    hlc.Timestamp // entries up to here are complete
	since hlc.Timestamp // by then it differs from all other branches; 0 if there are none
	// rival is a run that no timeline tells from the chain, and that contradicts its end.
	rival *piece
}

// branchesOf returns the histories that lead on from a start. There is at least one, which may be empty.
func branchesOf(all []piece, from start) []*branch {
	all = only(all, func(p piece) bool { return p.Last.compare(from.after) > 0 && (p.To == 0 || p.To+1 >= from.at) })
	inOrder(all)
	found := []*branch{newBranch(from)}
	for _, history := range historiesOf(all) {
		if from.timeline != 0 && history.At(from.after.Index).ID != from.timeline {
			continue
		}
		b := newBranch(from)
		b.follow(all, history)
		if !slices.ContainsFunc(found, b.beginningOf) {
			found = append(slices.DeleteFunc(found, func(old *branch) bool { return old.beginningOf(b) }), b)
		}
	}
	for _, b := range found {
		b.noteFork(found)
	}
	return found
}

// historiesOf returns the timelines that lead to each end of the tree: to the last entry of a
// timeline, unless another continues from there.
func historiesOf(all []piece) (histories []stream.Timelines) {
	type node struct {
		stream.Timeline
		parent stream.TimelineID
		last   uint64 // the highest index at which a run ends in it
		left   uint64 // the highest index at which another timeline begins after it
	}
	tree := map[stream.TimelineID]*node{0: {}} // 0 is the log from before timelines
	for i := range all {
		parent := tree[0]
		for t := range all[i].Timelines.All {
			if tree[t.ID] == nil {
				tree[t.ID] = &node{Timeline: t}
			}
			if t.From > all[i].Prev.Index { // else the run does not say what came before
				tree[t.ID].parent, parent.left = parent.ID, max(parent.left, t.From)
			}
			parent = tree[t.ID]
		}
		parent.last = max(parent.last, all[i].Last.Index)
	}
	for _, id := range slices.Sorted(maps.Keys(tree)) {
		if end := tree[id]; end.last > 0 && end.last >= end.left {
			var path []stream.Timeline
			for n := end; n.ID != 0 && len(path) < len(tree); n = tree[n.parent] { // a forged index may have a cycle
				path = append(path, n.Timeline)
			}
			slices.Reverse(path)
			histories = append(histories, stream.NewTimelines(path...))
		}
	}
	return histories
}

// bypassedBy reports whether a run shows a history that has not come through a start: it was written
// later, at that index or before it, in another timeline.
func (s start) bypassedBy(p *piece) bool {
	return s.timeline != 0 && p.To > s.at && p.Prev.Index <= s.after.Index && p.timelineAt(s.after.Index) != s.timeline
}

func newBranch(from start) *branch { return &branch{start: from, last: from.after, to: from.at} }

func (b *branch) add(p piece) {
	b.chain = append(b.chain, p)
	b.last = p.Last
	b.to = max(b.to, p.To)
}

// follow appends the pieces of one history, up to a gap (A2) or a contradiction.
func (b *branch) follow(all []piece, history stream.Timelines) {
	for i := range all {
		p, in := all[i].within(history)
		switch {
		case !in:
		case len(b.chain) > 0 && p.To != 0 && b.chain[len(b.chain)-1].contradicts(&p.run):
			b.rival = &all[i]
			return
		case p.Last.compare(b.last) <= 0: // it was stored twice
		case !p.continues(b.last):
			return
		default:
			b.add(p)
		}
	}
}

// first returns the branch that consists of b's first n pieces.
func (b *branch) first(n int) *branch {
	if n == len(b.chain) {
		return b
	}
	short := newBranch(b.start)
	for _, p := range b.chain[:n] {
		short.add(p)
	}
	return short
}

// beginningOf reports whether another branch has all that b has.
func (b *branch) beginningOf(other *branch) bool {
	return len(b.chain) == 0 || other.has(b.tip(), b.last.Index) && b.last.compare(other.last) <= 0
}

// noteFork sets since.
func (b *branch) noteFork(all []*branch) {
	for _, other := range all {
		i := slices.IndexFunc(b.chain, func(p piece) bool { return !other.has(p.timeline(), p.Last.Index) })
		switch {
		case i < 0:
		case other.has(b.chain[i].timelineAt(b.chain[i].Prev.Index+1), b.chain[i].Prev.Index+1): // the fork is inside it
			b.since = max(b.since, b.chain[i].To)
		default:
			b.since = max(b.since, b.chain[i].From)
		}
	}
}

// upTo returns the pieces that a moment needs, and whether they reach it.
func (b *branch) upTo(m *Moment) (chain []piece, reached bool) {
	last, to := b.after, b.at
	for i := range b.chain {
		if m.reached(b.partition, last, to) {
			return b.chain[:i:i], true
		}
		last, to = b.chain[i].Last, max(to, b.chain[i].To)
	}
	return b.chain, m.reached(b.partition, last, to)
}

// tip returns the timeline that a branch ends in.
func (b *branch) tip() stream.TimelineID {
	if len(b.chain) == 0 {
		return b.timeline
	}
	return b.chain[len(b.chain)-1].timeline()
}

// passes reports whether a branch has entries of a timeline.
func (b *branch) passes(timeline stream.TimelineID) bool {
	for i := range b.chain {
		for t := range b.chain[i].Timelines.All {
			if t.ID == timeline && t.From <= b.chain[i].Last.Index {
				return true
			}
		}
	}
	return false
}

// has reports whether the entry at an index of a timeline is part of a branch.
func (b *branch) has(timeline stream.TimelineID, index uint64) bool {
	i := b.pieceOf(index)
	return i < len(b.chain) && b.chain[i].timelineAt(index) == timeline
}

// hasPlace also compares the epoch: a forced recovery archives the entries that its replica had not
// flushed again, with the same indexes and timelines, behind a gap.
func (b *branch) hasPlace(timeline stream.TimelineID, p place) bool {
	return b.has(timeline, p.Index) && b.chain[b.pieceOf(p.Index)].Last.Epoch == p.Epoch
}

// pieceOf returns the number of the first piece that reaches an index, or the length of the chain.
func (b *branch) pieceOf(index uint64) int {
	i, _ := slices.BinarySearchFunc(b.chain, index, func(p piece, index uint64) int { return cmp.Compare(p.Last.Index, index) })
	return i
}
