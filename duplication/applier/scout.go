package applier

import (
	"context"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/internal/history"
)

// scout reads ahead of a full queue, and keeps only the cuts and splits that it finds.
type scout struct {
	source Source // nil = not opened
	reader stream.Reader
	log    *history.Log // of the source, up to the reader's position
	round  uint64       // of Applier.round
}

// StepScout looks for cuts beyond what there is room for: without one the applier would never be
// told to go on. It returns the pause before the next step: Idle = until the queue is full again.
func (a *Applier) StepScout(ctx context.Context) time.Duration {
	s := &a.scout
	if !a.prepareScout() {
		s.source = nil
		return Idle
	}
	records, t := a.fetchAhead(ctx)
	if ctx.Err() != nil {
		return 0
	}
	first := s.reader.Last()
	last := first
	for i := 0; i < len(records) && t == (trouble{}); i++ {
		if t = a.look(&records[i]); t == (trouble{}) {
			last = s.reader.Last()
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.round != a.round {
		return 0
	}
	if last != first {
		a.scouted = a.opts.Clock()
	}
	if last.Compare(a.status.Scanned) > 0 { // a search that is repeated makes no progress
		a.status.Scanned = last
	}
	if t != (trouble{}) {
		a.obstacle, s.source = blockage{t, last}, nil
		a.status.Unread = a.status.Unread && t.state == SourceUnreachable
		return a.recheckIn(t)
	}
	if a.obstacle.state == SourceUnreachable || last.Compare(a.obstacle.after) > 0 {
		a.obstacle = blockage{}
	}
	a.status.Unread = len(a.cuts) < maxCuts && hasMore(s.source, records)
	return 0
}

// prepareScout reports whether the scout has work, and puts it at the reader unless it is ahead.
func (a *Applier) prepareScout() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	s, from := &a.scout, a.read.at
	awaitsParent := a.round == 0 && from != (stream.Position{}) // see lookAhead
	blind := awaitsParent || a.placed && !a.halted && a.full()
	if !blind || len(a.cuts) >= maxCuts || a.troubleAhead().state == Regression { // a new search may pass the fork
		return false
	}
	if s.source == nil || s.round != a.round || s.reader.Last().Compare(from) < 0 {
		*s = scout{reader: stream.NewReader(from), log: a.history.Clone(), round: a.round}
	}
	return true
}

func (a *Applier) fetchAhead(ctx context.Context) ([]stream.Record, trouble) {
	s := &a.scout
	if s.source == nil {
		source, err := a.opts.Open(s.reader.Last())
		if err != nil {
			return nil, trouble{SourceUnreachable, err.Error()}
		}
		s.source = source
	}
	records, err := s.source.Next(ctx)
	if err != nil {
		return nil, trouble{a.opts.StateOf(err), err.Error()}
	}
	return records, trouble{}
}

// look notes a cut or a split, or returns why the reader would stop at the record (A6).
func (a *Applier) look(r *stream.Record) trouble {
	s := &a.scout
	last := s.reader.Last()
	taken, t := a.accept(&s.reader, r)
	if t != (trouble{}) {
		return t
	}
	entry := history.EntryOf(r)
	if s.log.Check(r, &entry, last, taken) == history.Forked {
		return regression(r, last)
	}
	if !taken {
		return trouble{}
	}
	s.log.Take(r, &entry)
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.round != a.round {
		return trouble{}
	}
	switch r.Kind {
	case stream.KindLoad:
		return trouble{Gap, fmt.Sprintf("record %s is a bulk load, whose rows must be fetched from the source's nodes", r.Position)}
	case stream.KindSplit:
		a.noteSplit(r)
	case stream.KindCut:
		c, err := r.Cut()
		if err != nil {
			return trouble{Unreadable, err.Error()}
		}
		a.note(r, &c)
	}
	return trouble{}
}

// troubleAhead is what has stopped the scout, unless the reader is past it. The caller holds mu.
func (a *Applier) troubleAhead() trouble {
	if a.read.at.Compare(a.obstacle.after) > 0 {
		return trouble{}
	}
	return a.obstacle.trouble
}

// awaitGoal is the step of a reader with Options.Points and a full queue. Only a later cut makes
// room, so the reader may never reach what has stopped the scout. It reports that as its own trouble
// once the backlog has ceased to move, and keeps its place in case an earlier cut becomes the goal.
func (a *Applier) awaitGoal(ctx context.Context) time.Duration {
	a.mu.Lock()
	t := a.troubleAhead()
	stalled := t != (trouble{}) && a.idle() && a.opts.Clock().Sub(a.heard) > silentAfter
	if a.stalled && t == (trouble{}) {
		a.stop, a.stalled = trouble{}, false
		a.refresh()
	}
	a.mu.Unlock()
	if !stalled {
		return a.opts.RecheckEvery
	}
	held, err := a.opts.Target.Positions(ctx, a.opts.Source, a.holders)
	seeded := err == nil && a.moved(held)
	a.mu.Lock()
	defer a.mu.Unlock()
	if seeded {
		a.again()
		return 0
	}
	a.stalled, a.status.blocked = true, true
	return a.wait(t, a.opts.RecheckEvery)
}

// silence returns how long the applier has looked for new records in vain. The caller holds mu.
func (a *Applier) silence(now time.Time) time.Duration {
	switch {
	case !a.idle():
		return 0
	case !a.full():
		return now.Sub(a.heard)
	case a.opts.Points && len(a.cuts) < maxCuts && a.troubleAhead() == (trouble{}):
		return min(now.Sub(a.heard), now.Sub(a.scouted))
	}
	return 0
}
