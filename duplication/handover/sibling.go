package handover

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/groupcuts"
)

// A table of a consistent group advances only to cuts that the others have too. A cut in its own backlog
// may therefore be out of reach, which the backlog of the slowest other link proves (handover.T5).

// sibling is the slowest other link of the group, with its backlog. Its failover only measures, and never runs.
type sibling struct {
	failover
	backlog *KafkaBacklog
}

// measureWithSibling measures the link's backlog. If that has a consistent point which the table has not reached, it
// also measures the slowest other link of the group, and keeps that in f.sibling.
func (f *failover) measureWithSibling(ctx context.Context, heads []export.Header, e measureLimits) (*KafkaBacklog, error) {
	s, p := f.sibling, f.target.Link.Point
	f.sibling = nil
	b, err := f.measure(ctx, heads, e)
	if err != nil || p == nil || p.WaitsFor == "" || b.Unknown != "" || !f.mayStillApply(b) {
		return b, err
	}
	if s == nil || s.Link != p.WaitsFor {
		s = &sibling{failover: failover{Job: &Job{Spec: Spec{Link: p.WaitsFor}, Here: f.Here, Network: f.Network, Clock: f.Clock}}}
	}
	if s.probe(ctx, measureLimits{within: e.within}) == nil { // else nothing is proven, and --now must still work
		f.sibling = s
	}
	return b, nil
}

// probe reloads the sibling's link, and measures its backlog.
func (s *sibling) probe(ctx context.Context, e measureLimits) error {
	if err := s.reload(ctx); err != nil {
		return err
	}
	heads, err := s.reloadHeads(ctx)
	if err == nil {
		s.backlog, err = s.measure(ctx, heads, e)
	}
	return err
}

// blocksAllCuts reports whether a table at point p, with the backlog own, is known to be unable to advance: the sibling
// neither is at a cut that the table can catch up with, nor has a later cut in common with it. s may be nil.
func (s *sibling) blocksAllCuts(p *admin.Point, own *KafkaBacklog) bool {
	if s == nil || s.backlog.Unknown != "" || s.target.Link.Point == nil || own.hasStep(p.To) {
		return false
	}
	there := s.target.Link.Point
	switch {
	case there.Cut != p.Cut && (own.lists(there.Cut) || own.hasStep(newestPoint(there))): // the table can catch up with it
		return false
	case !s.backlog.hasPoint(there.To):
		return true
	case slices.ContainsFunc(slices.Concat(own.Partitions, s.backlog.Partitions), func(b export.Backlog) bool { return !listsAllCuts(&b) }):
		return false
	}
	return !s.backlog.hasStep(there.To) && groupcuts.Next([]groupcuts.Table{{Partitions: own.cuts()}, {Partitions: s.backlog.cuts()}}) == nil
}

// progress returns a number that changes while the sibling works on its backlog, and whether a quota delays it.
func (s *sibling) progress(ctx context.Context) (counter uint64, delayed bool) {
	if s == nil {
		return 0, false
	}
	heads, err := s.reloadHeads(ctx)
	if err != nil {
		return 0, false
	}
	counter, _ = progressOn(s.backlog, s.lostTable.appliedPositions(heads), &s.target.Link)
	return counter, throttled(&s.target.Link)
}

// apartWarning is "" unless a table opens at another cut than its group.
func apartWarning(p *admin.Point) string {
	if p == nil || p.Apart == "" {
		return ""
	}
	return "WARNING: the table is NOT AT THE CUT OF ITS GROUP, so it may lack writes that the other tables depend on, or the reverse."
}
