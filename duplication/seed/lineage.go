package seed

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
)

// ErrDiverged means that the source has lost writes which the target holds, and that the target
// accepts no writes of its own. The sync deletes nothing until Options.Resolution is set.
var ErrDiverged = errors.New("the source has lost history that the target has")

// ErrPeerDiverged is ErrDiverged as the opposite direction of the link sees it: this cluster has
// lost the writes, and is refilled only if the operator decides to keep them.
var ErrPeerDiverged = errors.New("this cluster has lost history that its standby has")

// errForkUnseen delays a sync that would replace the only record of a lost history. The source's next
// entry begins a timeline, which shows the loss.
var errForkUnseen = errors.New("the source was rolled back, and has logged nothing since: if this persists, check its health")

// lineage is how the history of the source relates to the history that the target holds.
type lineage struct {
	source *export.Header
	heads  []*export.Header // of the holders, read before source

	lost     bool // the target holds writes that the source has lost
	replaced bool // the source's table is not the one that the target was synced from
	// restoreWins says that the source was restored on purpose, and on_existing says that the restore wins.
	restoreWins bool
	// resolution is the operator's decision, unless an earlier sync has carried it out.
	resolution metaapi.Resolution
}

// compareLineage finds out from the headers of both sides whether the source has lost history or has another table, and
// which decision applies to that.
func compareLineage(opts *Options, source *export.Header, heads []*export.Header) *lineage {
	l := &lineage{source: source, heads: heads}
	readded := false
	for _, h := range heads {
		last := h.LastSeed(source)
		l.replaced = l.replaced || h.HoldsPredecessor(source)
		l.lost = l.lost || h.Outlived(source) || source.Forgot(h.Received(opts.Of).Closed)
		readded = readded || last == nil || last.Number < opts.Number
		if last == nil || last.Resolved < opts.Number {
			l.resolution = opts.Resolution
		}
	}
	// "replace" may be left in the file from the day on which the link was made, so it counts only
	// for a link that was added again.
	wins := opts.Existing == Restored || opts.Existing == Replace && readded
	l.restoreWins = l.replaced && source.Restored != 0 && wins && l.resolution == ""
	l.lost = l.lost && !l.restoreWins
	return l
}

// targetOnlyFollows reports whether the target accepts no writes of its own. Such a target cannot tell a disaster from
// a source that was emptied on purpose, so the operator has to.
func (s *seeder) targetOnlyFollows() bool { return s.opts.OneWay || s.lineage.heads[0].ReadOnly != "" }

// discards reports whether the operator has confirmed that the target becomes a copy of the source.
func (s *seeder) discards() bool {
	return s.lineage.resolution == metaapi.ResolveDiscard && s.targetOnlyFollows()
}

// rejoins reports whether the two clusters shared this table before one of them lost it. on_existing then does not
// apply, because the target's rows are not from before the link.
func (s *seeder) rejoins() bool {
	l := s.lineage
	if l.lost || l.resolution != "" {
		return true
	}
	back := l.source.LastSeed(l.heads[0])
	return s.opts.Existing == Merge && !s.opts.OneWay &&
		(l.source.HoldsPredecessor(l.heads[0]) || back != nil && back.LostAt != 0)
}

// checkLineage returns an error if the source's history forbids the sync until an operator decides, or until the source
// has restarted its stream or logged something new. at is the position of the source's stream.
func (s *seeder) checkLineage(ctx context.Context, at stream.Position) error {
	l := s.lineage
	if err := s.renewForked(ctx, at); err != nil {
		return err
	}
	switch {
	case l.resolution != "":
	case l.lost && s.targetOnlyFollows():
		return ErrDiverged
	case s.peerUndecided():
		return ErrPeerDiverged
	}
	for _, h := range l.heads {
		// The hole is recorded with the first entry after it, and closed timestamps never go back.
		in := h.Received(s.opts.Of)
		recovered := in.Closed != 0 && in.Position.Epoch < at.Epoch
		if (l.lost || recovered) && !l.source.Loading && l.source.Closed <= in.Closed {
			return s.awaitClock(ctx, in.Closed)
		}
		if old := h.SeedOf(s.opts.Of); old != nil && old.Trail.Index > l.source.Trail.Index && old.Trail.Contains(l.source.Trail) {
			return errForkUnseen
		}
	}
	return nil
}

// briefWait is how long a sync waits for the source's clock rather than have it advanced.
const briefWait = 5 * time.Second

// awaitClock returns the error that makes a sync wait until the source has passed a timestamp. If that is in the
// future, the source has lost a clock jump that this cluster has accepted, and is told to advance its clock.
func (s *seeder) awaitClock(ctx context.Context, closed hlc.Timestamp) error {
	if s.opts.Advance != nil && closed.Time().Sub(s.opts.Clock()) > briefWait {
		if err := s.opts.Advance(ctx, closed); err != nil {
			return fmt.Errorf("the source must advance its timestamps to %s, where they were before it lost history: %w", closed, err)
		}
	}
	return fmt.Errorf("the source has logged nothing after %s yet: if this persists, check its clock", closed)
}

// peerUndecided reports whether the source is a standby that has rows which this cluster has lost. Its own sync then
// waits for a decision, with ErrDiverged.
func (s *seeder) peerUndecided() bool {
	l := s.lineage
	if l.source.ReadOnly == "" || s.targetOnlyFollows() {
		return false
	}
	return slices.ContainsFunc(l.heads, l.source.Outlived)
}

// renewForked makes the source start a new stream generation if it reuses positions of the history that it has lost,
// and returns an error so that the sync starts again. Otherwise the topic would have two different records for one
// position.
func (s *seeder) renewForked(ctx context.Context, at stream.Position) error {
	l := s.lineage
	if s.opts.Renew == nil || !l.lost && !s.opts.Forked {
		return nil
	}
	for _, h := range l.heads {
		in, last := h.Received(s.opts.Of), h.LastSeed(l.source)
		if !s.opts.Forked && last != nil && last.Lost && last.Position == in.Position && !l.source.Forgot(in.Closed) &&
			!in.Trail.Forks(l.source.Trail) {
			continue // an interrupted attempt has moved this holder to the new history
		}
		held := in.Position
		if held.Generation < at.Generation || held.Generation == at.Generation && held.Epoch < at.Epoch {
			continue
		}
		if err := s.opts.Renew(ctx, held.Generation); err != nil {
			return fmt.Errorf("the source was rolled back, and cannot be told to restart its stream: %w", err)
		}
		return fmt.Errorf("the source was rolled back: %w", export.ErrChanged)
	}
	return nil
}

// seedTimelines is how many of the source's timelines a sync stores.
const seedTimelines = 32

// trailOf identifies the history of a snapshot, for a sync's record.
func trailOf(h *export.Header) stream.Trail {
	return stream.Trail{Timelines: h.Trail.Timelines.Newest(seedTimelines), Index: h.Trail.Index}
}

// lineageRecord returns what the holders store about the source's history: its holes, when a loss or a new table was
// last noticed, and where its timelines have branched.
func (s *seeder) lineageRecord() stream.Lineage {
	l := s.lineage
	r := stream.Lineage{Incarnation: l.source.Incarnation, Histories: l.source.Histories(), Lost: l.lost, Former: s.former(), Abandoned: s.abandoned()}
	r.Histories = slices.Concat(r.Histories, l.overlaps(), l.predecessors())
	now := l.source.HLC
	for _, h := range l.heads {
		now = max(now, h.HLC)
		if last := h.LastSeed(l.source); last != nil {
			r.LostAt, r.Replaced = max(r.LostAt, last.LostAt), max(r.Replaced, last.Replaced)
			r.Resolved = max(r.Resolved, last.Resolved)
			if lost, found := h.Received(last.Source).Trail.Leaves(l.source.Trail); found {
				if b := (stream.Branch{Timeline: lost.ID, After: last.Branched(lost)}); !slices.Contains(r.Branches, b) {
					r.Branches = append(r.Branches, b)
				}
			}
		}
	}
	if l.resolution != "" {
		r.Resolved = 0 // until all holders are done
	}
	if l.lost {
		r.LostAt = now
	}
	if l.replaced {
		r.Replaced = now
	}
	if r.Replaced != 0 {
		own := &r.Histories[0]
		own.Holes = append(slices.Clone(own.Holes), stream.Hole{Before: r.Replaced + 1})
	}
	return r
}

// overlaps returns the periods in which either side has reused the timestamps of a history that the other still has.
func (l *lineage) overlaps() (all stream.Histories) {
	for _, h := range l.heads {
		for _, sides := range [][2]*export.Header{{h, l.source}, {l.source, h}} {
			if overlap, found := sides[0].Overlap(sides[1]); found {
				all = append(all, overlap)
			}
		}
	}
	return all
}

// predecessors returns, as holes, the periods from which the source may have rows of a table that another has replaced.
// That table's timestamps can be ahead of its successor's, so only a cluster that has such a row knows a hole that
// covers it. The hole is therefore copied with the row.
func (l *lineage) predecessors() (all stream.Histories) {
	for i := range l.source.Seeds {
		s := &l.source.Seeds[i]
		origin, end := &export.Header{Cluster: s.Source.Cluster, Partition: s.Source.Partition, Partitions: s.Partitions}, s.Replaced
		if l.source.LastSeed(origin) != s {
			continue
		}
		for _, h := range l.heads {
			known := h.LastSeed(origin)
			if h.Cluster == origin.Cluster && l.source.HoldsPredecessor(h) ||
				known != nil && known.Replaced != 0 && known.Incarnation != s.Incarnation {
				end = max(end, l.source.HLC) // the source has yet to notice
			}
		}
		if end != 0 {
			all = append(all, stream.History{
				Cluster: origin.Cluster, Partition: l.source.Partition, Partitions: l.source.Partitions, Holes: stream.Holes{{Before: end + 1}},
			})
		}
	}
	return all
}

// maxAbandoned bounds stream.Lineage.Abandoned, which grows with each disaster during a sync.
const maxAbandoned = 64

// abandoned returns the holes that this sync's record must keep from the records that it replaces: periods whose rows
// the holders had left to an unfinished sync from a history that is now lost.
func (s *seeder) abandoned() (all stream.Histories) {
	source := s.lineage.source
	at, published := source.Stream(s.opts.Stream)
	for _, h := range s.lineage.heads {
		old := h.SeedOf(s.opts.Of)
		if old == nil {
			continue
		}
		list, behind := old.Abandoned, published && at.Position.Compare(old.Position) < 0 // for a source without timelines
		if !old.Done && (behind || !source.Is(old.Incarnation) || source.Forgot(old.Closed) || old.Trail.Forks(source.Trail)) {
			list = slices.Concat(list, old.Deferred(h.Cluster))
		}
		for _, a := range list {
			if !slices.ContainsFunc(all, func(b stream.History) bool { return reflect.DeepEqual(a, b) }) {
				all = append(all, a)
			}
		}
	}
	for _, o := range s.lineage.overlaps() { // no log remembers these holes
		if !slices.ContainsFunc(all, func(b stream.History) bool { return sameStart(o, b) }) {
			all = append(all, o)
		}
	}
	return s.lineage.withPredecessors(all)
}

// coverPredecessors extends the stored holes to a later snapshot of the source, before its rows are
// applied. The source may have received more rows of a replaced table since the sync began. The
// holes then include writes of its successor, whose deletes rely on tombstones: see collect.Target.Has.
func (s *seeder) coverPredecessors(ctx context.Context, snapshot *export.Header) error {
	later := lineage{source: snapshot, heads: s.lineage.heads}
	all := later.withPredecessors(slices.Clone(s.record.Abandoned))
	if reflect.DeepEqual(all, s.record.Abandoned) {
		return nil
	}
	s.record.Abandoned, s.record.Histories = all, append(s.lineageRecord().Histories, later.predecessors()...)
	s.setRules(s.lineage.heads)
	return s.storeRecord(ctx)
}

// withPredecessors adds the holes of predecessors to all, or widens them in place.
func (l *lineage) withPredecessors(all stream.Histories) stream.Histories {
	for _, p := range l.predecessors() {
		if i := slices.IndexFunc(all, func(b stream.History) bool { return sameStart(p, b) }); i < 0 {
			all = append(all, p)
		} else if all[i].Holes[0].Before < p.Holes[0].Before {
			all[i].Holes = p.Holes
		}
	}
	return all[max(0, len(all)-maxAbandoned):]
}

// sameStart reports whether two histories of one hole each describe the same loss.
func sameStart(a, b stream.History) bool {
	return a.Cluster == b.Cluster && a.Partition == b.Partition && len(b.Holes) == 1 &&
		a.Holes[0].After == b.Holes[0].After && a.Holes[0].Merged == b.Holes[0].Merged
}

// former returns how much of the source's lost history all holders had received, or nil if one had none.
func (s *seeder) former() *stream.Former {
	all := &stream.Former{UpTo: hlc.MaxTimestamp}
	for _, h := range s.lineage.heads {
		f := s.formerAt(h)
		if f == nil || f.UpTo == 0 {
			return nil
		}
		all.UpTo = min(all.UpTo, f.UpTo)
		for _, hole := range f.Holes {
			if !slices.Contains(all.Holes, hole) {
				all.Holes = append(all.Holes, hole)
			}
		}
	}
	return all
}

// formerAt returns how much of the source's lost history one holder had received, or nil if that proves nothing for
// this sync.
func (s *seeder) formerAt(h *export.Header) *stream.Former {
	source := s.lineage.source
	last, replaced := h.LastSeed(source), h.HoldsPredecessor(source)
	switch {
	case last == nil || s.lineage.restoreWins || last.Partitions != source.Partitions || !last.Brings(s.opts.Prefixes):
		return nil
	case !replaced && (!h.Outlived(source) || last.Lost && !last.Done):
		return last.Former
	}
	f := &stream.Former{UpTo: h.Received(last.Source).Closed}
	if len(last.Histories) > 0 {
		f.Holes = last.Histories[0].Holes
	}
	if replaced { // from its start on, the new table has rows of its own
		f.UpTo = min(f.UpTo, source.Holes.Start())
	}
	if overlap, found := h.Overlap(source); found { // and so has the history after a rollback
		f.Holes = slices.Concat(f.Holes, overlap.Holes)
	}
	for i := range h.Seeds { // rows of the stream may have been left to an unfinished sync
		if o := &h.Seeds[i]; !o.Done && o.Bound(source.Cluster) != 0 && o.Source.Cluster != source.Cluster {
			f.UpTo = min(f.UpTo, o.HeldOf(source.Cluster))
		}
	}
	return f
}

// checkRow detects lost history from a row of a holder that the source lacks, or has in an older version. Headers show
// a loss only if it includes a closed timestamp; a write of the source after the last one shows here. checkRow then
// records the loss, and returns what checkLineage does.
func (s *seeder) checkRow(ctx context.Context, holder int, dst *export.Row) error {
	l, ts := s.lineage, dst.Timetag.Timestamp()
	if l.lost || dst.Timetag.Cluster() != l.source.Cluster || !l.source.Holes.Exclude(ts) {
		return nil
	}
	if closed := l.heads[holder].Received(s.opts.Of).Closed; closed == 0 || ts <= closed {
		return nil
	}
	l.lost = true
	s.record.Lost = true
	s.record.LostAt = l.source.HLC
	if err := s.storeRecord(ctx); err != nil {
		return err
	}
	return s.checkLineage(ctx, s.record.Position)
}
