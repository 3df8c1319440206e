package applier

import (
	"context"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/internal/history"
)

// WhyInDoubt was Status.Why of an applier that asked for a seed as a precaution.
//
// Deprecated: timelines leave no doubt, so no applier reports it.
const WhyInDoubt = "the target stopped just after an election or a rollback at the source, and compares rows to find out which"

// sourceHistory is what an applier knows of its source's log.
type sourceHistory struct {
	*history.Log
	// closed is the newest closed timestamp that any target partition had stored when reading began.
	closed hlc.Timestamp
	// asked: the source was asked about closed.
	asked bool
	// atEnd: the records at hand were appended after the topic had been read to its end.
	atEnd bool
	// straySince is when the first record arrived that is of no known part of the log, zero if one was
	// taken since.
	straySince time.Time
	// sideBranch: the last record was under an old position, and of other timelines. Any record that
	// continues it shows those too, so dropping it hides nothing.
	sideBranch bool
}

func newHistory(held []stream.Stored) sourceHistory {
	var trails []stream.Trail
	var closed hlc.Timestamp
	var loading bool
	for i := range held {
		s := &held[i]
		trails = append(trails, s.Trail)
		closed = max(closed, s.Closed)
		loading = loading || len(s.Loads) > 0
	}
	bound := closed
	if loading {
		bound = 0
	}
	return sourceHistory{Log: history.New(trails, bound), closed: closed}
}

// forked checks that a record belongs to the log that the target holds. last is the reader's
// position before the record, and taken the verdict of the reader's rule.
func (a *Applier) forked(ctx context.Context, r *stream.Record, last stream.Position, taken bool) trouble {
	h, entry := &a.history, history.EntryOf(r)
	verdict := h.Check(r, &entry, last, taken)
	h.sideBranch = verdict == history.Forked && !taken && !h.Admits(r)
	switch {
	case a.passesFork(last):
		return trouble{}
	case verdict == history.Stray:
		return a.stray(r, last)
	case verdict == history.Forked:
		return regression(r, last)
	case !taken:
		return trouble{}
	case r.Timelines.IsZero() && entry.HLC != 0 && a.sourceForgot(ctx, entry.HLC):
		return regression(r, last)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	h.Take(r, &entry)
	h.straySince = time.Time{}
	return trouble{}
}

// passesFork reports whether the last record is of a side branch that lies before the goal. The
// source has then returned to the target's history, and the goal must be reached (A6): whoever
// found it had passed the branch in a search by position.
func (a *Applier) passesFork(last stream.Position) bool {
	if !a.history.sideBranch {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return last.Compare(a.goal.at) < 0
}

func regression(r *stream.Record, last stream.Position) trouble {
	return trouble{Regression, fmt.Sprintf("record %s is from another history than position %s: "+
		"the source's log has lost entries and continues in the same epoch", r.Position, last)}
}

// stray drops a stray record, and stops the applier if the source keeps appending nothing else.
func (a *Applier) stray(r *stream.Record, last stream.Position) trouble {
	h, now := &a.history, a.opts.Clock()
	if !h.atEnd {
		return trouble{}
	}
	if h.straySince.IsZero() {
		h.straySince = now
	}
	if now.Sub(h.straySince) <= silentAfter {
		return trouble{}
	}
	return trouble{Regression, fmt.Sprintf("the source sends only records such as %s, which are long before position %s: "+
		"its disks were rolled back to an older state", r.Position, last)}
}

// sourceForgot asks a source without timelines whether it still has what the target holds. That is
// needed for the first record that is taken: those that show a fork by their timestamps may have
// been passed over when the applier found its place.
func (a *Applier) sourceForgot(ctx context.Context, next hlc.Timestamp) bool {
	h := &a.history
	if a.opts.Head == nil || h.asked {
		return false
	}
	h.asked = true
	source, err := a.opts.Head(ctx)
	if err != nil { // a backlog must be applied even if its source is gone
		a.opts.Logger.Debug("cannot check the source's history", "source", a.opts.Source.String(), "error", err)
		return false
	}
	if source.Forgot(next) { // the lost branch is applied to its end, unless the target has left it
		return next < h.closed && !source.Forgot(h.closed)
	}
	return source.Forgot(h.closed)
}
