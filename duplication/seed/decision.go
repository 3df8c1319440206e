package seed

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Three decisions let a sync remove rows that nobody has deleted: a discard, a failback, and
// on_existing: replace. Each holds only for the history of the source that it was made for.

var (
	errDecisionOutdated = fmt.Errorf("%w, after the decision to remove rows here was made: decide again", ErrDiverged)
	errUnconfirmed      = fmt.Errorf("%w, or never had it, and no operator has confirmed that these rows are removed", ErrDiverged)
)

// HistoryOf returns the history of a table, from the headers of all its partitions.
func HistoryOf(heads []export.Header) *admin.SourceHistory {
	history := &admin.SourceHistory{Incarnation: heads[0].Incarnation}
	for i := range heads {
		h := &heads[i]
		history.Partitions = append(history.Partitions, admin.PartitionHistory{Index: h.Applied, Timestamp: h.HLC, Timeline: h.Trail.Timelines.Newest(1)})
	}
	return history
}

// removesByDecision reports whether a discard, a failback or on_existing: replace would make this sync remove rows. It
// runs before begin.
func (s *seeder) removesByDecision() bool {
	l := s.lineage
	replaces := s.opts.Existing == Replace && (s.isFirstSync(l.heads) || l.restoreWins) && !s.rejoins()
	return s.discards() || s.rollbackOrigin != 0 || replaces && s.targetOnlyFollows()
}

// checkDecision stops a sync that would remove rows by a decision which was made for another history of the source.
func (s *seeder) checkDecision(ctx context.Context) error {
	l := s.lineage
	if !s.removesByDecision() {
		return nil
	}
	// A cluster that has taken over holds rows of the one that it took over from.
	if s.rollbackOrigin != 0 && !s.discards() && l.source.Receives(s.rollbackOrigin) == 0 {
		return errDecisionOutdated
	}
	if s.discards() && slices.ContainsFunc(l.heads, s.begunOnLostHistory) {
		return errDecisionOutdated
	}
	if s.opts.DecidedFor == nil {
		return nil
	}
	history, err := s.opts.DecidedFor(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("read the decision that allows this resync to remove rows: %w", err)
	case history == nil:
		return nil
	case history.Incarnation == admin.Unconfirmed:
		return errUnconfirmed
	case l.source.Incarnation != "" && !l.source.Is(history.Incarnation):
		return errDecisionOutdated
	case len(history.Partitions) == 0:
		return nil
	}
	// The source is asked again, because another partition's sync may have bound the decision after
	// this one read its header. A partition that has split off since has the history of its ancestor.
	p := s.opts.Of.Partition % int32(len(history.Partitions))
	head, err := export.Head(ctx, s.opts.Source, export.Partition{Table: s.opts.Of.Table, Partition: p})
	if err != nil {
		return err
	}
	if p == l.source.Partition && !head.Continues(l.source) {
		return fmt.Errorf("the source was rolled back: %w", export.ErrChanged)
	}
	was := history.Partitions[p]
	earlier := &export.Header{Incarnation: history.Incarnation, HLC: was.Timestamp, Trail: stream.Trail{Timelines: was.Timeline, Index: was.Index}}
	if head.Applied < was.Index || !head.Continues(earlier) {
		return errDecisionOutdated
	}
	return nil
}

// begunOnLostHistory reports whether a holder has begun this sync from a history that the source has lost since.
func (s *seeder) begunOnLostHistory(h *export.Header) bool {
	source := s.lineage.source
	last := h.LastSeed(source)
	return last != nil && last.Number == s.opts.Number &&
		(h.HoldsPredecessor(source) || source.Forgot(last.Closed) || last.Source.Partition == source.Partition && last.Trail.Forks(source.Trail))
}

// keepsOwnWrites reports whether the rows that a failback would roll back stay: the operator has said so, or the
// cluster that took over has lost history, and the target may have their last copy.
func (s *seeder) keepsOwnWrites() bool {
	return s.lineage.resolution == metaapi.ResolveKeep || s.lineage.lost && !s.discards()
}

// decidedFor implements Options.DecidedFor. It binds a decision that names no complete history to the source's present
// one, for all partitions at once: some may wait for hours before their syncs begin.
func decidedFor(ctx context.Context, control *admin.HTTP, link string, number int64, source *direct.Cluster, table direct.Table) (*admin.SourceHistory, error) {
	k, err := control.Link(ctx, link)
	if err == nil && (k.DecidedFor == nil || len(k.DecidedFor.Partitions) == 0) {
		var heads []export.Header
		if heads, err = source.Heads(ctx, table, false); err != nil {
			return nil, err
		}
		if heads[0].Incarnation == "" || k.DecidedFor != nil && k.DecidedFor.Incarnation != heads[0].Incarnation {
			return k.DecidedFor, nil // the source is too old to name a history, or has another one
		}
		err = admin.BindLinkRoute.At(link).Do(ctx, control, admin.Bind{Seed: number, History: *HistoryOf(heads)})
		if refused, ok := errors.AsType[*admin.RefusedError](err); ok && slices.Contains([]int{http.StatusNotFound, http.StatusMethodNotAllowed}, refused.Status) {
			return nil, nil // the control plane is of an older release
		}
		if err == nil {
			k, err = control.Link(ctx, link)
		}
	}
	if err == nil && k.Seed != number {
		err = fmt.Errorf("a newer sync was requested: %w", export.ErrChanged)
	}
	return k.DecidedFor, err
}
