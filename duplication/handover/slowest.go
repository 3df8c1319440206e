package handover

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/groupcuts"
)

// A table of a consistent group advances only to cuts that the other tables have too. A cut in its own backlog
// may therefore be out of reach, which the backlog of the slowest other link proves (handover.T5).
//
// In an admin.Point, At is the last cut reached, To the cut being applied or zero, Cut the id of the later of the
// two, and WaitsFor the name of the slowest other link. A link without mode: consistent has no Point.

// slowestLink is the slowest other link of the group, with its backlog. Its failover only measures, and never runs.
type slowestLink struct {
	failover
	backlog *KafkaBacklog
}

// measureWithSlowestLink measures the link's backlog. If that has a consistent point which the table has not reached,
// it also measures the slowest other link of the group, and keeps the result in f.slowestLink.
func (f *failover) measureWithSlowestLink(ctx context.Context, heads []export.Header, limits measureLimits) (*KafkaBacklog, error) {
	slowest, point := f.slowestLink, f.target.Link.Point
	f.slowestLink = nil // so that mayStillApply judges only the link's own backlog
	b, err := f.measure(ctx, heads, limits)
	// The slowest link matters only to a consistent link in a group, whose own backlog is known and
	// has a point to advance to.
	if err != nil || point == nil || point.WaitsFor == "" || b.Unknown != "" || !f.mayStillApply(b) {
		return b, err
	}
	if slowest == nil || slowest.Link != point.WaitsFor { // else the earlier measurement keeps its end offsets
		slowest = &slowestLink{failover: failover{Job: &Job{Spec: Spec{Link: point.WaitsFor}, Here: f.Here, Network: f.Network, Clock: f.Clock}}}
	}
	// An error proves nothing, and must not keep --now from working.
	if slowest.probe(ctx, measureLimits{timeout: limits.timeout}) == nil {
		f.slowestLink = slowest
	}
	return b, nil
}

// probe reloads the link, and measures its backlog.
func (s *slowestLink) probe(ctx context.Context, limits measureLimits) error {
	if err := s.reload(ctx); err != nil {
		return err
	}
	heads, err := s.reloadHeads(ctx)
	if err == nil {
		s.backlog, err = s.measure(ctx, heads, limits)
	}
	return err
}

// blocksAllCuts reports whether a table at point p, with the backlog own, is known to be unable to advance: the slowest
// link neither is at a cut that the table can catch up with, nor has a later cut in common with the table. In doubt it
// reports false. s may be nil.
func (s *slowestLink) blocksAllCuts(p *admin.Point, own *KafkaBacklog) bool {
	if s == nil || s.backlog.Unknown != "" || s.target.Link.Point == nil || own.hasCutUpTo(p.To) {
		return false // nothing is known, or the table has yet to apply a cut that is already chosen
	}
	slowest := s.target.Link.Point
	switch {
	case slowest.Cut != p.Cut && (own.listsCut(slowest.Cut) || own.hasCutUpTo(newestPoint(slowest))): // the table can catch up
		return false
	case !s.backlog.mayHaveUnreachedPoint(slowest.To): // the slowest link cannot advance
		return true
	case slices.ContainsFunc(slices.Concat(own.Partitions, s.backlog.Partitions), func(b export.Backlog) bool { return !listsAllCuts(&b) }):
		return false // a cut that is not listed may be common to both
	}
	both := []groupcuts.Table{{Partitions: own.cuts()}, {Partitions: s.backlog.cuts()}}
	return !s.backlog.hasCutUpTo(slowest.To) && groupcuts.Next(both) == nil // it applies no chosen cut, and no cut is common
}

// progress returns a number that changes while the slowest link works on its backlog, and whether a Kafka quota delays
// it. A nil s and an error count as no progress.
func (s *slowestLink) progress(ctx context.Context) (counter uint64, delayed bool) {
	if s == nil {
		return 0, false
	}
	heads, err := s.reloadHeads(ctx)
	if err != nil {
		return 0, false
	}
	counter, _ = progressOnBacklog(s.backlog, s.lostTable.appliedPositions(heads), &s.target.Link)
	return counter, delayedByQuota(&s.target.Link)
}

// groupCutWarning returns a warning if the table is at another cut than its group, for which Apart has the reason, and
// otherwise "".
func groupCutWarning(p *admin.Point) string {
	if p == nil || p.Apart == "" {
		return ""
	}
	return "WARNING: the table is NOT AT THE CUT OF ITS GROUP, so it may lack writes that the other tables depend on, or the reverse."
}
