package applier

import (
	"context"
	"fmt"
	"slices"
	"time"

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
	if sameLog && !taken && h.HLC > a.newest.clock || a.otherBranch(ctx, h.HLC, taken) {
		return trouble{Regression, fmt.Sprintf("record %s of %s does not continue position %s of %s: "+
			"the source's log has lost entries and goes on under the same epoch", r.Position, h.HLC, a.read.at, a.read.clock)}
	}
	return trouble{}
}

// otherBranch asks the source about a record whose timestamp is far from the last one. The records
// that show a fork by themselves may have been passed over when the applier found its place.
func (a *Applier) otherBranch(ctx context.Context, at hlc.Timestamp, taken bool) bool {
	older := taken && at < a.read.clock && a.checked == 0
	later := at.Time().Sub(max(a.read.clock, a.checked).Time()) > suspectPause
	if a.opts.Head == nil || !older && !later {
		return false
	}
	a.checked = at
	source, err := a.opts.Head(ctx)
	if err != nil { // a backlog must be applied even if its source is gone
		a.opts.Logger.Debug("cannot check the source's history", "source", a.opts.Source.String(), "error", err)
		return false
	}
	if source.Forgot(at) { // the lost branch is applied to its end, unless the target has left it
		return older && !source.Forgot(a.read.clock)
	}
	return source.Forgot(a.read.clock) || slices.ContainsFunc(a.closed, source.Forgot)
}
