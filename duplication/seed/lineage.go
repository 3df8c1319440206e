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

// The functions of this file compare the header h of one partition with the header peer of the other cluster's:
//
//	h.SeedOf(p), h.Received(p)  h's sync record of source partition p, and how far h has applied p's stream
//	h.LastSeed(peer)            h's newest sync record of peer's keys, even if it is from an earlier table there
//	h.HoldsPredecessor(peer)    h was last synced from a table that peer's table has replaced
//	h.Outlived(peer)            h has history that peer has lost, and has not resynced from peer since
//	h.Forgot(ts)                h's own log has lost the entry with timestamp ts
//	h.Histories()               the holes that h knows, by origin partition; those of its own log are first
//	a.Forks(b)                  two trails, each the timelines of a log up to an index, are of different histories
//
// A sync record's Number is the sync's id, and its Closed, Position and Trail describe the source's
// snapshots. Lost says that this sync has found lost history at its source, and LostAt when any
// sync last did. A holder is a target partition that can get rows of the source partition. A hole
// is a period of which a log may have lost writes (S6).

// lineage is how the history of the source relates to the history that the target holds.
type lineage struct {
	source      *export.Header
	holderHeads []*export.Header // read before source

	sourceLostHistory bool // the target holds writes that the source has lost
	sourceReplaced    bool // the source's table is not the one that the target was synced from
	// restoreWins says that the source was restored on purpose, and on_existing says that the restore wins.
	restoreWins bool
	// resolution is the operator's decision, unless an earlier sync has carried it out.
	resolution metaapi.Resolution
}

// compareLineage finds out from the headers of both sides whether the source has lost history or has another table, and
// which decision applies to that.
func compareLineage(opts *Options, source *export.Header, heads []*export.Header) *lineage {
	l := &lineage{source: source, holderHeads: heads}
	readded := false
	for _, h := range heads {
		last := h.LastSeed(source)
		l.sourceReplaced = l.sourceReplaced || h.HoldsPredecessor(source)
		l.sourceLostHistory = l.sourceLostHistory || h.Outlived(source) || source.Forgot(h.Received(opts.Of).Closed)
		readded = readded || last == nil || last.Number < opts.Number // a newer sync was requested, as when the link is added again
		if last == nil || last.Resolved < opts.Number {               // this holder has not carried out the decision yet
			l.resolution = opts.Resolution
		}
	}
	// "replace" may be left in the file from the day on which the link was made, so it counts only
	// for a link that was added again.
	policyPrefersRestore := opts.Existing == Restored || opts.Existing == Replace && readded
	// Restored is when the source's table was restored, or 0. An operator's explicit decision
	// precedes the policy. A restore that wins has dropped its later history on purpose, which is
	// no loss.
	l.restoreWins = l.sourceReplaced && source.Restored != 0 && policyPrefersRestore && l.resolution == ""
	l.sourceLostHistory = l.sourceLostHistory && !l.restoreWins
	return l
}

// targetIsReadOnly reports whether the target accepts no writes of its own. Such a target cannot tell a disaster from
// a source that was emptied on purpose, so the operator has to.
func (s *seeder) targetIsReadOnly() bool {
	return s.opts.OneWay || s.lineage.holderHeads[0].ReadOnly != ""
}

// discards reports whether the operator has confirmed that the target becomes a copy of the source.
func (s *seeder) discards() bool {
	return s.lineage.resolution == metaapi.ResolveDiscard && s.targetIsReadOnly()
}

// rejoinsAfterLoss reports whether the two clusters shared this table before one of them lost it. on_existing then does
// not apply, because the target's rows are not from before the link. An operator's decision implies such a loss.
func (s *seeder) rejoinsAfterLoss() bool {
	l := s.lineage
	if l.sourceLostHistory || l.resolution != "" {
		return true
	}
	// A loss at the target shows in the source's record of the opposite sync, which only a two-way link has. Such a
	// link merges by default. Another policy is the operator's choice, and still applies.
	target := l.holderHeads[0] // any holder stands for the table
	opposite := l.source.LastSeed(target)
	targetLostHistory := l.source.HoldsPredecessor(target) || opposite != nil && opposite.LostAt != 0
	return s.opts.Existing == Merge && !s.opts.OneWay && targetLostHistory
}

// checkLineage returns an error if the source's history forbids the sync until an operator decides, or until the source
// has restarted its stream or logged something new. at is the position of the source's stream.
func (s *seeder) checkLineage(ctx context.Context, at stream.Position) error {
	l := s.lineage
	if err := s.restartForkedStream(ctx, at); err != nil {
		return err
	}
	switch {
	case l.resolution != "": // the operator has decided
	case l.sourceLostHistory && s.targetIsReadOnly():
		return ErrDiverged
	case s.standbyAwaitsDecision():
		return ErrPeerDiverged
	}
	for _, h := range l.holderHeads {
		in := h.Received(s.opts.Of)
		recovered := in.Closed != 0 && in.Position.Epoch < at.Epoch // a forced recovery raises the source's epoch
		// After a loss, the source must first close a later timestamp than the holder has: only a new entry records the
		// hole, and the holder's closed timestamp must not go back. A bulk load holds the source's back, and is not
		// awaited.
		if (l.sourceLostHistory || recovered) && !l.source.Loading && l.source.Closed <= in.Closed {
			return s.retryUntilSourcePasses(ctx, in.Closed)
		}
		if old := h.SeedOf(s.opts.Of); old != nil && old.Trail.Index > l.source.Trail.Index && old.Trail.Contains(l.source.Trail) {
			return errForkUnseen // the source's log is now a prefix of what an earlier sync has read
		}
	}
	return nil
}

// briefWait is how long a sync waits for the source's clock rather than have it advanced.
const briefWait = 5 * time.Second

// retryUntilSourcePasses always returns an error, so that the sync is retried until the source has passed a timestamp.
// If that timestamp is in the future, the source has lost a clock jump that this cluster has accepted, and is told to
// advance its clock.
func (s *seeder) retryUntilSourcePasses(ctx context.Context, closed hlc.Timestamp) error {
	if s.opts.Advance != nil && closed.Time().Sub(s.opts.Clock()) > briefWait {
		if err := s.opts.Advance(ctx, closed); err != nil {
			return fmt.Errorf("the source must advance its timestamps to %s, where they were before it lost history: %w", closed, err)
		}
	}
	return fmt.Errorf("the source has logged nothing after %s yet: if this persists, check its clock", closed)
}

// standbyAwaitsDecision reports whether this cluster is a writer that has lost rows which the source, its standby,
// still has. The standby's own sync then waits for a decision, with ErrDiverged.
func (s *seeder) standbyAwaitsDecision() bool {
	l := s.lineage
	if l.source.ReadOnly == "" || s.targetIsReadOnly() {
		return false
	}
	return slices.ContainsFunc(l.holderHeads, l.source.Outlived)
}

// restartForkedStream makes the source start a new stream generation if it reuses positions of the history that it has
// lost, and returns an error so that the sync starts again. Otherwise the topic would have two different records for
// one position.
func (s *seeder) restartForkedStream(ctx context.Context, at stream.Position) error {
	l := s.lineage
	if s.opts.Renew == nil || !l.sourceLostHistory && !s.opts.Forked {
		return nil
	}
	for _, h := range l.holderHeads {
		in, last := h.Received(s.opts.Of), h.LastSeed(l.source)
		atSyncAfterLoss := last != nil && last.Lost && last.Position == in.Position
		sourceHasPosition := !l.source.Forgot(in.Closed) && !in.Trail.Forks(l.source.Trail)
		if !s.opts.Forked && atSyncAfterLoss && sourceHasPosition {
			continue // an interrupted attempt has moved this holder to the new history
		}
		held := in.Position
		if held.Generation < at.Generation || held.Generation == at.Generation && held.Epoch < at.Epoch {
			continue // all new records sort after the holder's position
		}
		if err := s.opts.Renew(ctx, held.Generation); err != nil {
			return fmt.Errorf("the source was rolled back, and cannot be told to restart its stream: %w", err)
		}
		return fmt.Errorf("the source was rolled back: %w", export.ErrChanged)
	}
	return nil
}

// storedTimelines is how many of the source's timelines a sync stores.
const storedTimelines = 32

// trailOf identifies the history of a snapshot, for a sync's record.
func trailOf(h *export.Header) stream.Trail {
	return stream.Trail{Timelines: h.Trail.Timelines.Newest(storedTimelines), Index: h.Trail.Index}
}

// lineageRecord returns what the holders store about the source's history: its holes, when a loss (LostAt) or a new
// table (Replaced) was last noticed, the id of the last sync that carried out a decision (Resolved), and where the
// holders' timelines branch off the source's. The times and the id carry over from the holders' earlier records.
func (s *seeder) lineageRecord() stream.Lineage {
	l := s.lineage
	r := stream.Lineage{Incarnation: l.source.Incarnation, Histories: l.source.Histories(), Lost: l.sourceLostHistory, Former: s.receivedLostHistory(), Abandoned: s.unloggedHoles()}
	r.Histories = slices.Concat(r.Histories, l.overlaps(), l.replacedTableHoles())
	now := l.source.HLC
	for _, h := range l.holderHeads {
		now = max(now, h.HLC)
		if last := h.LastSeed(l.source); last != nil {
			r.LostAt, r.Replaced = max(r.LostAt, last.LostAt), max(r.Replaced, last.Replaced)
			r.Resolved = max(r.Resolved, last.Resolved)
			// Leaves returns the first timeline that the holder has and the source has lost, and Branched the time at
			// which it began.
			if lostTimeline, found := h.Received(last.Source).Trail.Leaves(l.source.Trail); found {
				if b := (stream.Branch{Timeline: lostTimeline.ID, After: last.Branched(lostTimeline)}); !slices.Contains(r.Branches, b) {
					r.Branches = append(r.Branches, b)
				}
			}
		}
	}
	if l.resolution != "" {
		r.Resolved = 0 // until all holders are done
	}
	if l.sourceLostHistory {
		r.LostAt = now
	}
	if l.sourceReplaced {
		r.Replaced = now
	}
	if r.Replaced != 0 { // the new table has not seen its predecessor's writes, so all earlier time is a hole
		sourceLog := &r.Histories[0]
		sourceLog.Holes = append(slices.Clone(sourceLog.Holes), stream.Hole{Before: r.Replaced + 1})
	}
	return r
}

// overlaps returns the periods in which either side has reused the timestamps of a history that the other still has.
func (l *lineage) overlaps() (all stream.Histories) {
	for _, h := range l.holderHeads {
		for _, sides := range [][2]*export.Header{{h, l.source}, {l.source, h}} {
			if overlap, found := sides[0].Overlap(sides[1]); found {
				all = append(all, overlap)
			}
		}
	}
	return all
}

// replacedTableHoles returns, as holes, the periods from which the source may have received rows of a table that has
// been replaced since. That table's timestamps can be ahead of its successor's, so only a cluster that has such a row
// knows a hole that covers it. The hole is therefore copied with the row.
func (l *lineage) replacedTableHoles() (all stream.Histories) {
	for i := range l.source.Seeds {
		record := &l.source.Seeds[i]
		origin := &export.Header{Cluster: record.Source.Cluster, Partition: record.Source.Partition, Partitions: record.Partitions}
		if l.source.LastSeed(origin) != record { // a newer record covers these keys
			continue
		}
		holeEnd := record.Replaced // when the source noticed that the origin has a new table, or 0
		for _, h := range l.holderHeads {
			known := h.LastSeed(origin)
			targetIsSuccessor := h.Cluster == origin.Cluster && l.source.HoldsPredecessor(h)
			targetKnowsSuccessor := known != nil && known.Replaced != 0 && known.Incarnation != record.Incarnation
			// The target knows that the origin has a new table: it is that table, or has synced
			// from it.
			if targetIsSuccessor || targetKnowsSuccessor {
				holeEnd = max(holeEnd, l.source.HLC) // the source has yet to notice, so the hole lasts until now
			}
		}
		if holeEnd != 0 {
			all = append(all, stream.History{
				Cluster: origin.Cluster, Partition: l.source.Partition, Partitions: l.source.Partitions, Holes: stream.Holes{{Before: holeEnd + 1}},
			})
		}
	}
	return all
}

// maxAbandoned bounds stream.Lineage.Abandoned, which grows with each disaster during a sync.
const maxAbandoned = 64

// unloggedHoles returns the holes that no log records, and that this sync's record must therefore keep: those of the
// records that it replaces, overlaps, the holes of replaced tables, and the periods of unfinished syncs. During a sync,
// a holder drops the writes of third clusters that the sync is to copy (S4). If the source loses that history first,
// those writes never arrive.
func (s *seeder) unloggedHoles() (all stream.Histories) {
	source := s.lineage.source
	at, published := source.Stream(s.opts.Stream)
	for _, h := range s.lineage.holderHeads {
		old := h.SeedOf(s.opts.Of)
		if old == nil {
			continue
		}
		holes := old.Abandoned
		streamWentBack := published && at.Position.Compare(old.Position) < 0 // shows a rollback even without timelines
		tableReplaced := !source.Is(old.Incarnation)
		if !old.Done && (streamWentBack || tableReplaced || source.Forgot(old.Closed) || old.Trail.Forks(source.Trail)) {
			holes = slices.Concat(holes, old.Deferred(h.Cluster)) // the periods in which the holder has dropped such writes
		}
		for _, hole := range holes {
			if !slices.ContainsFunc(all, func(b stream.History) bool { return reflect.DeepEqual(hole, b) }) {
				all = append(all, hole)
			}
		}
	}
	for _, overlap := range s.lineage.overlaps() {
		if !slices.ContainsFunc(all, func(b stream.History) bool { return sameStart(overlap, b) }) {
			all = append(all, overlap)
		}
	}
	return s.lineage.withReplacedTableHoles(all)
}

// widenReplacedTableHoles widens the stored holes of replaced tables for a later snapshot of the source, before the
// snapshot's rows are applied: the source may have received more rows of such a table since the sync began. The wider
// holes also include writes of the new table. Deletes of those writes then rely on tombstones; see collect.Target.Has.
func (s *seeder) widenReplacedTableHoles(ctx context.Context, snapshot *export.Header) error {
	later := lineage{source: snapshot, holderHeads: s.lineage.holderHeads}
	all := later.withReplacedTableHoles(slices.Clone(s.record.Abandoned))
	if reflect.DeepEqual(all, s.record.Abandoned) {
		return nil
	}
	s.record.Abandoned, s.record.Histories = all, append(s.lineageRecord().Histories, later.replacedTableHoles()...)
	s.setRules(s.lineage.holderHeads)
	return s.storeRecord(ctx)
}

// withReplacedTableHoles adds the holes of replaced tables to all, or widens those that it has, in place. It returns
// the newest maxAbandoned.
func (l *lineage) withReplacedTableHoles(all stream.Histories) stream.Histories {
	for _, p := range l.replacedTableHoles() {
		if i := slices.IndexFunc(all, func(b stream.History) bool { return sameStart(p, b) }); i < 0 {
			all = append(all, p)
		} else if all[i].Holes[0].Before < p.Holes[0].Before {
			all[i].Holes = p.Holes
		}
	}
	return all[max(0, len(all)-maxAbandoned):]
}

// sameStart reports whether two histories of one hole each describe the same loss: the holes are of the same partition,
// begin at the same time, and are of the same kind. Their ends may differ.
func sameStart(a, b stream.History) bool {
	return a.Cluster == b.Cluster && a.Partition == b.Partition && len(b.Holes) == 1 &&
		a.Holes[0].After == b.Holes[0].After && a.Holes[0].Merged == b.Holes[0].Merged
}

// receivedLostHistory returns how much of the source's lost history all holders had received, or nil if one had none:
// the writes up to UpTo, except those in Holes. If the target lacks such a write, it was deleted, although it is now in
// a hole (S6).
func (s *seeder) receivedLostHistory() *stream.Former {
	all := &stream.Former{UpTo: hlc.MaxTimestamp}
	for _, h := range s.lineage.holderHeads {
		f := s.receivedLostHistoryAt(h)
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

// receivedLostHistoryAt returns how much of the source's lost history one holder had received, or nil if that proves
// nothing for this sync.
func (s *seeder) receivedLostHistoryAt(h *export.Header) *stream.Former {
	source := s.lineage.source
	last, replaced := h.LastSeed(source), h.HoldsPredecessor(source)
	switch {
	case last == nil || s.lineage.restoreWins || last.Partitions != source.Partitions || !last.Brings(s.opts.Prefixes):
		return nil // no earlier sync has covered the same keys, or the restored table is to win
	case !replaced && (!h.Outlived(source) || last.Lost && !last.Done):
		// Former is what an earlier sync has stored as the result of this function.
		return last.Former // there is no new loss, or an interrupted attempt has already recorded it
	}
	received := &stream.Former{UpTo: h.Received(last.Source).Closed}
	if len(last.Histories) > 0 {
		received.Holes = last.Histories[0].Holes // those of the lost log itself
	}
	if replaced { // from its start on, the new table has rows of its own
		received.UpTo = min(received.UpTo, source.Holes.Start())
	}
	if overlap, found := h.Overlap(source); found { // and so has the history after a rollback
		received.Holes = slices.Concat(received.Holes, overlap.Holes)
	}
	// While a sync from a third cluster is unfinished, the holder drops the source's writes that this other sync covers
	// (Bound). It surely has only those that it had when that sync began (HeldOf).
	for i := range h.Seeds {
		if other := &h.Seeds[i]; !other.Done && other.Bound(source.Cluster) != 0 && other.Source.Cluster != source.Cluster {
			received.UpTo = min(received.UpTo, other.HeldOf(source.Cluster))
		}
	}
	return received
}

// checkRowForLoss detects lost history from a row of a holder that the source lacks, or has in an older version. The
// source has lost the row if it wrote it, at a time at which its log surely has no entry (Holes.Exclude). Headers show
// only a loss that includes a closed timestamp, so this finds the writes after the last one. checkRowForLoss then
// records the loss, and returns the result of checkLineage.
func (s *seeder) checkRowForLoss(ctx context.Context, holder int, row *export.Row) error {
	l, ts := s.lineage, row.Timetag.Timestamp()
	if l.sourceLostHistory || row.Timetag.Cluster() != l.source.Cluster || !l.source.Holes.Exclude(ts) {
		return nil
	}
	// The holder has received no closed timestamp, or the headers have covered this time.
	if closed := l.holderHeads[holder].Received(s.opts.Of).Closed; closed == 0 || ts <= closed {
		return nil
	}
	l.sourceLostHistory = true
	s.record.Lost = true
	s.record.LostAt = l.source.HLC
	if err := s.storeRecord(ctx); err != nil {
		return err
	}
	return s.checkLineage(ctx, s.record.Position)
}
