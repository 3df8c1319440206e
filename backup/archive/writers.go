package archive

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// rereadNotes is for how long a sink relies on what it has read of a linked table's notes. A backup, or the partition's
// previous leader, may add one.
const rereadNotes = time.Minute

// noted is what a sink has last seen of its table's notes on other writers.
type noted struct {
	writers.Notes
	folder string // its identity
	at     time.Time
}

// suffices reports whether a folder needs no further note.
func (n *noted) suffices(folder string, live writers.Live, asked time.Time) bool {
	if n == nil || n.folder != folder {
		return false
	}
	return n.Next(live, asked) == n.Notes && (live.KnownSince.IsZero() && live.Silent == "" || asked.Sub(n.at) < rereadNotes)
}

// mayEndSilence reports whether the folder of some sinks may have a note of a silent peer.
func (a *Archive) mayEndSilence(sinks map[int32]*sink) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range sinks {
		if s.noted == nil || s.noted.Silence.Continues() {
			return true
		}
	}
	return false
}

// noteWriters stores the notes on other writers that must precede some segments. No time is restorable without the log of
// partition 0, so only the segments with that log wait.
func (a *Archive) noteWriters(ctx context.Context, to *store.Store, segments ...*segment) error {
	sinks := map[int32]*sink{}
	var newest hlc.Timestamp
	for _, s := range segments {
		for _, w := range s.waiting {
			if w.sink.partition == 0 {
				sinks[w.sink.t.id] = w.sink
			}
		}
		for _, r := range s.runs {
			if r.Partition == 0 {
				newest = max(newest, r.To)
			}
		}
	}
	if a.opts.Writers == nil || len(sinks) == 0 {
		return nil
	}
	asked := time.Now()
	q := writers.Query{Tables: slices.Collect(maps.Keys(sinks)), Age: max(0, asked.Sub(newest.Time()))}
	if a.mayEndSilence(sinks) {
		q.Age = 0 // the folder may have newer log than these segments
	}
	live := a.opts.Writers(ctx, q)
	if ctx.Err() != nil { // a node that stops has not met a silent peer
		return ctx.Err()
	}
	a.mu.Lock()
	upToDate := true
	for id := range live {
		upToDate = upToDate && sinks[id].noted.suffices(to.Identity(), live[id], asked)
	}
	a.mu.Unlock()
	if upToDate {
		return nil
	}
	notes, err := to.NoteWriters(ctx, live, asked) // for all tables, so that one listing serves them
	if err != nil {
		return fmt.Errorf("cannot record whether another cluster accepts the writes: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, n := range notes {
		sinks[id].noted = &noted{Notes: n, folder: to.Identity(), at: asked}
	}
	return nil
}
