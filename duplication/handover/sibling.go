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

// sibling is that link. Its failover only measures.
type sibling struct {
	failover
	backlog *KafkaBacklog
}

// measureWithSibling is measure. It also measures the sibling, if pending depends on that.
func (f *failover) measureWithSibling(ctx context.Context, heads []export.Header, e effort) (*KafkaBacklog, error) {
	s, p := f.sibling, f.target.Link.Point
	f.sibling = nil
	b, err := f.measure(ctx, heads, e)
	if err != nil || p == nil || p.WaitsFor == "" || b.Unknown != "" || !f.pending(b) {
		return b, err
	}
	if s == nil || s.Link != p.WaitsFor {
		s = &sibling{failover: failover{Job: &Job{Spec: Spec{Link: p.WaitsFor}, Here: f.Here, Network: f.Network, Clock: f.Clock}}}
	}
	if s.probe(ctx, effort{within: e.within}) == nil { // else nothing is proven, and --now must still work
		f.sibling = s
	}
	return b, nil
}

func (s *sibling) probe(ctx context.Context, e effort) error {
	if err := s.reload(ctx); err != nil {
		return err
	}
	heads, err := s.look(ctx)
	if err == nil {
		s.backlog, err = s.measure(ctx, heads, e)
	}
	return err
}

// withholds reports whether the sibling is known to keep a table at p from all the cuts in its backlog.
func (s *sibling) withholds(p *admin.Point, own *KafkaBacklog) bool {
	if s == nil || s.backlog.Unknown != "" || s.target.Link.Point == nil || own.hasStep(p.To) {
		return false
	}
	there := s.target.Link.Point
	switch {
	case there.Cut != p.Cut && (own.lists(there.Cut) || own.hasStep(newest(there))): // the table can catch up with it
		return false
	case !s.backlog.hasPoint(there.To):
		return true
	case slices.ContainsFunc(slices.Concat(own.Partitions, s.backlog.Partitions), func(b export.Backlog) bool { return !listsAllCuts(&b) }):
		return false
	}
	return !s.backlog.hasStep(there.To) && groupcuts.Next([]groupcuts.Table{{Partitions: own.cuts()}, {Partitions: s.backlog.cuts()}}) == nil
}

// progress returns a number that changes while the sibling works on its backlog, and whether a quota delays it.
func (s *sibling) progress(ctx context.Context) (mark uint64, delayed bool) {
	if s == nil {
		return 0, false
	}
	heads, err := s.look(ctx)
	if err != nil {
		return 0, false
	}
	mark, _ = advance(s.backlog, s.lost.holdings(heads), &s.target.Link)
	return mark, throttled(&s.target.Link)
}

// apartWarning is "" unless a table opens at another cut than its group.
func apartWarning(p *admin.Point) string {
	if p == nil || p.Apart == "" {
		return ""
	}
	return "WARNING: the table is NOT AT THE CUT OF ITS GROUP, so it may lack writes that the other tables depend on, or the reverse."
}
