package applier

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// A source whose disks were rolled back publishes new entries under positions that it has used
// before. Its records name their timelines, and each target partition stores those of what it has
// applied, so the first such record shows the fork (S7).

// WhyInDoubt was Status.Why of an applier that asked for a seed as a precaution.
//
// Deprecated: timelines leave no doubt, so no applier reports it.
const WhyInDoubt = "the target stopped just after an election or a rollback at the source, and compares rows to find out which"

// knownTimelines bounds the timelines that an applier remembers.
const knownTimelines = 256

// history is what the target holds of the source's log.
type history struct {
	// trails are those of the target partitions, lowest first. The first follows the stream, and the
	// others are dropped once it has passed them.
	trails []stream.Trail
	// clock is the timestamp of the last entry taken, 0 before the first.
	clock hlc.Timestamp
	// closed is the newest closed timestamp that any target partition had stored when reading began.
	closed hlc.Timestamp
	// loading: a bulk load holds the stored closed timestamps back.
	loading bool
	// asked: the source was asked about closed.
	asked bool
	// atEnd: the records at hand were appended after the topic had been read to its end.
	atEnd bool
	// straySince is when the first record arrived that is of no known part of the log, zero if one was
	// taken since.
	straySince time.Time
}

func newHistory(held []stream.Stored) history {
	var h history
	for i := range held {
		s := &held[i]
		h.closed, h.loading = max(h.closed, s.Closed), h.loading || len(s.Loads) > 0
		if !s.Trail.Timelines.IsZero() && !slices.Contains(h.trails, s.Trail) {
			h.trails = append(h.trails, s.Trail)
		}
	}
	slices.SortStableFunc(h.trails, func(a, b stream.Trail) int { return cmp.Compare(a.Index, b.Index) })
	if len(h.trails) == 0 {
		h.trails = make([]stream.Trail, 1)
	}
	return h
}

func (h *history) timelines() stream.Timelines { return h.trails[0].Timelines }

// admits reports whether a record may be of the history that all target partitions hold.
func (h *history) admits(r *stream.Record) bool {
	for _, t := range h.trails {
		if !t.Admits(r.Prev.Index, r.Trail()) {
			return false
		}
	}
	return true
}

// take follows the stream to a record that was admitted.
func (h *history) take(r *stream.Record, at hlc.Timestamp) {
	first := h.trails[0].Extend(r.Trail())
	first.Timelines = first.Timelines.Newest(knownTimelines)
	ahead := slices.DeleteFunc(h.trails[1:], func(t stream.Trail) bool { return t.Index <= r.Index })
	h.trails = append(append(h.trails[:0], first), ahead...)
	h.clock, h.straySince = max(h.clock, at), time.Time{}
}

// postdates reports whether a record under an old position is newer than everything at the target.
// Along one log timestamps only grow, so that proves a fork without any timeline.
func (h *history) postdates(entry *mutation.Header) bool {
	if h.clock != 0 {
		return entry.HLC > h.clock
	}
	return h.closed != 0 && !h.loading && entry.Closed > h.closed
}

// forked checks that a record belongs to the log that the target holds. last is the reader's
// position before the record, and taken the verdict of the reader's rule.
func (a *Applier) forked(ctx context.Context, r *stream.Record, last stream.Position, taken bool) trouble {
	h := &a.history
	var entry mutation.Header
	if r.Kind == stream.KindEntry {
		entry, _ = mutation.ParseHeader(r.Body) // decode reports damage, if the record is needed
	}
	switch {
	case !taken && (r.Generation != last.Generation || r.Epoch != last.Epoch):
		return a.stray(r, last)
	case !h.admits(r), !taken && h.postdates(&entry):
		return regression(r, last)
	case !taken && !h.timelines().IsZero() && h.timelines().At(r.Index).ID == 0:
		return a.stray(r, last)
	case !taken:
		return trouble{}
	case r.Timelines.IsZero() && entry.HLC != 0 && a.sourceForgot(ctx, entry.HLC):
		return regression(r, last)
	}
	h.take(r, entry.HLC)
	return trouble{}
}

func regression(r *stream.Record, last stream.Position) trouble {
	return trouble{Regression, fmt.Sprintf("record %s is from another history than position %s: "+
		"the source's log has lost entries and continues in the same epoch", r.Position, last)}
}

// stray drops a record from before everything that the target knows of the log: an earlier
// generation or epoch, or a forgotten timeline. Those may be an old part of the topic, or late
// repeats. But a source that keeps appending them, and nothing else, has gone back there.
func (a *Applier) stray(r *stream.Record, last stream.Position) trouble {
	h, now := &a.history, a.opts.Clock()
	if !h.atEnd || h.trails[0].Contains(r.Trail()) {
		return trouble{}
	}
	if h.straySince.IsZero() {
		h.straySince = now
	}
	if now.Sub(h.straySince) <= silentAfter {
		return trouble{}
	}
	return trouble{Regression, fmt.Sprintf("the source sends only records such as %s, which are long before position %s: "+
		"it runs on older disks", r.Position, last)}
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
