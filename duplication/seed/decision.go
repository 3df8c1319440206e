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
//
// In the methods of export.Header, LastSeed is a holder's newest sync record from the source, a Trail has a log's
// timelines, and Continues reports whether a partition still has all the history of an earlier header.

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

// removesByDecision reports whether a discard, a failback or on_existing: replace would make this sync remove rows.
// Replace applies to an initial sync, or one from a restored table, unless the clusters shared the table before. It
// counts as such a decision only at a read-only target. The sync has no record yet, so the holders' headers decide.
func (s *seeder) removesByDecision() bool {
	l := s.lineage
	replaces := s.opts.Existing == Replace && (s.isFirstSync(l.holderHeads) || l.restoreWins) && !s.rejoinsAfterLoss()
	return s.discards() || s.rollbackOrigin != 0 || replaces && s.targetIsReadOnly()
}

// checkDecision stops a sync that would remove rows by a decision which was made for another history of the source.
func (s *seeder) checkDecision(ctx context.Context) error {
	l := s.lineage
	if !s.removesByDecision() {
		return nil
	}
	// A failback assumes that the source has the target's writes from before the failover. If the
	// source receives no table from the target's cluster (0), it has lost them, and the rollback
	// would remove their last copy. Only an operator's discard may do that.
	if s.rollbackOrigin != 0 && !s.discards() && l.source.Receives(s.rollbackOrigin) == 0 {
		return errDecisionOutdated
	}
	if s.discards() && slices.ContainsFunc(l.holderHeads, s.begunOnLostHistory) {
		return errDecisionOutdated
	}
	if s.opts.DecidedFor == nil { // the caller stores no histories with its decisions
		return nil
	}
	history, err := s.opts.DecidedFor(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("read the decision that allows this resync to remove rows: %w", err)
	case history == nil: // unknown, as with an older release
		return nil
	case history.Incarnation == admin.Unconfirmed: // the operator keeps the rows, or has not agreed to lose them
		return errUnconfirmed
	case l.source.Incarnation != "" && !l.source.Is(history.Incarnation): // the source has replaced its table
		return errDecisionOutdated
	case len(history.Partitions) == 0: // the decision names only the table
		return nil
	}
	// The source is asked again, because another partition's sync may have bound the decision after
	// this one read its header. A partition that has split off since has the history of its ancestor.
	p := s.opts.Of.Partition % int32(len(history.Partitions))
	currentHead, err := export.Head(ctx, s.opts.Source, export.Partition{Table: s.opts.Of.Table, Partition: p})
	if err != nil {
		return err
	}
	if p == l.source.Partition && !currentHead.Continues(l.source) {
		return fmt.Errorf("the source was rolled back: %w", export.ErrChanged)
	}
	// The source must still have the log entry that was its last when the decision was made.
	decided := history.Partitions[p]
	decidedHead := &export.Header{Incarnation: history.Incarnation, HLC: decided.Timestamp, Trail: stream.Trail{Timelines: decided.Timeline, Index: decided.Index}}
	if currentHead.Applied < decided.Index || !currentHead.Continues(decidedHead) {
		return errDecisionOutdated
	}
	return nil
}

// begunOnLostHistory reports whether a holder has begun the requested sync (the same Number) from a history that the
// source has lost since.
func (s *seeder) begunOnLostHistory(h *export.Header) bool {
	source := s.lineage.source
	last := h.LastSeed(source)
	if last == nil || last.Number != s.opts.Number {
		return false
	}
	tableReplaced, snapshotLost := h.HoldsPredecessor(source), source.Forgot(last.Closed)
	return tableReplaced || snapshotLost || last.Source.Partition == source.Partition && last.Trail.Forks(source.Trail)
}

// keepsOwnWrites reports whether the rows that a failback would roll back stay: the operator has said so, or the
// cluster that took over has lost history, and the target may have their last copy.
func (s *seeder) keepsOwnWrites() bool {
	return s.lineage.resolution == metaapi.ResolveKeep || s.lineage.sourceLostHistory && !s.discards()
}

// decidedFor implements Options.DecidedFor: it returns the source's history for which the decision to remove rows was
// made. If the decision names no partitions yet, it has the control plane bind the decision to the source's present
// history. That covers all partitions at once, because some may wait for hours before their syncs begin.
func decidedFor(ctx context.Context, control *admin.HTTP, link string, syncID int64, source *direct.Cluster, table direct.Table) (*admin.SourceHistory, error) {
	status, err := control.Link(ctx, link)
	if err == nil && (status.DecidedFor == nil || len(status.DecidedFor.Partitions) == 0) {
		var heads []export.Header
		if heads, err = source.Heads(ctx, table, false); err != nil {
			return nil, err
		}
		if heads[0].Incarnation == "" || status.DecidedFor != nil && status.DecidedFor.Incarnation != heads[0].Incarnation {
			return status.DecidedFor, nil // the source is too old to name a history, or has another one
		}
		err = admin.BindLinkRoute.At(link).Do(ctx, control, admin.Bind{Seed: syncID, History: *HistoryOf(heads)})
		if refused, ok := errors.AsType[*admin.RefusedError](err); ok && slices.Contains([]int{http.StatusNotFound, http.StatusMethodNotAllowed}, refused.Status) {
			return nil, nil // the control plane is of an older release
		}
		if err == nil {
			status, err = control.Link(ctx, link)
		}
	}
	if err == nil && status.Seed != syncID { // Seed is the id of the latest requested sync
		err = fmt.Errorf("a newer sync was requested: %w", export.ErrChanged)
	}
	return status.DecidedFor, err
}
