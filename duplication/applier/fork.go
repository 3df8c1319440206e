package applier

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// A source whose disks were rolled back publishes new entries under positions that it has used
// before. Positions cannot show such a fork, but timestamps can: along one log they only grow.

// suspectPause is the time between two entries beyond which the source may have been restarted. A
// running source logs an entry every second.
const suspectPause = 2 * time.Second

// forked checks that a record belongs to the log that the target holds. taken is the verdict of the
// reader's rule.
func (a *Applier) forked(ctx context.Context, r *stream.Record, taken bool) trouble {
	if r.Kind != stream.KindEntry {
		return trouble{}
	}
	h, err := mutation.ParseHeader(r.Body)
	if err != nil {
		return trouble{} // decode reports it, if the record is needed
	}
	sameLog := a.newest.clock != 0 && r.Generation == a.newest.at.Generation && r.Epoch == a.newest.at.Epoch
	if sameLog && !taken && h.HLC > a.newest.clock {
		return a.regression(r, h.HLC)
	}
	return a.askSource(ctx, r, h.HLC, taken)
}

func (a *Applier) regression(r *stream.Record, at hlc.Timestamp) trouble {
	return trouble{Regression, fmt.Sprintf("record %s of %s does not continue position %s of %s: "+
		"the source's log has lost entries and continues in the same epoch", r.Position, at, a.read.at, a.read.clock)}
}

// WhyInDoubt is Status.Why of an applier that asks for a seed as a precaution.
const WhyInDoubt = "the target stopped just after an election or a rollback at the source, and compares rows to find out which"

// askSource checks a record whose timestamp is far from the last one. The records that show a fork
// by themselves may have been passed over when the applier found its place.
func (a *Applier) askSource(ctx context.Context, r *stream.Record, at hlc.Timestamp, taken bool) trouble {
	older := taken && at < a.read.clock && a.checked == 0
	later := at.Time().Sub(max(a.read.clock, a.checked).Time()) > suspectPause
	if a.opts.Head == nil || !older && !later {
		return trouble{}
	}
	a.checked = at
	source, err := a.opts.Head(ctx)
	switch {
	case err != nil: // a backlog must be applied even if its source is gone
		a.opts.Logger.Debug("cannot check the source's history", "source", a.opts.Source.String(), "error", err)
	case source.Forgot(at): // the lost branch is applied to its end, unless the target has left it
		if older && !source.Forgot(a.read.clock) {
			return a.regression(r, at)
		}
	case source.Forgot(a.read.clock), slices.ContainsFunc(a.held, func(s stream.Stored) bool { return source.Forgot(s.Closed) }):
		return a.regression(r, at)
	case slices.ContainsFunc(a.held, func(s stream.Stored) bool { return a.inDoubt(&s, source) }):
		return trouble{Unseeded, WhyInDoubt}
	}
	return trouble{}
}

// inDoubt reports whether a target partition has entries after the start of a hole, but no closed
// timestamp that says on which side of it they were written. A bulk load holds closed timestamps
// back for hours, in which every election would cause a seed.
func (a *Applier) inDoubt(s *stream.Stored, source *export.Header) bool {
	passed, seeded := s.Compare(a.read.at) < 0, s.Compare(s.Newest) <= 0
	if passed || seeded || source.Loading || len(s.Loads) > 0 {
		return false
	}
	return slices.ContainsFunc(source.Holes, func(h stream.Hole) bool {
		return h.Index != 0 && h.Index <= s.Index && s.Closed <= h.After
	})
}
