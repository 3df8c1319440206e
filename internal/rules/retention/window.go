package retention

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Window is what a folder can restore of the times that a promise covers.
type Window struct {
	First   string       // the backup that it starts with
	Start   time.Time    // gaps are listed from here on
	Since   time.Time    // there is no gap from here to the newest backup
	Pending []Gap        // the times before the newest backup whose log has yet to arrive; Why is set once it is overdue
	Earlier []Span       // the times before Since that the log restores, oldest first
	Tails   []Tail       // oldest first
	Gaps    []Gap        // oldest first, and then those of the whole cluster
	Dropped []DroppedLog // of the whole cluster
	Bases   []Base       // from First on
}

// Base is a backup of a table.
type Base struct {
	ID string
	At time.Time
}

// resumesAfter returns the first backup after a time that the window once had. It is not ok if the window still has
// that time, or lists it as a gap.
func (w Window) resumesAfter(at time.Time) (_ Base, ok bool) {
	within := func(s Span) bool { return !at.Before(s.From) && !at.After(s.To) }
	i := slices.IndexFunc(w.Bases, func(b Base) bool { return !b.At.Before(at) })
	if i < 0 || w.Bases[i].At.Equal(at) || !at.Before(w.Since) || slices.ContainsFunc(w.Earlier, within) || w.explains(at) {
		return Base{}, false
	}
	return w.Bases[i], true
}

// explains reports whether a time is in a gap of the table itself.
func (w Window) explains(at time.Time) bool {
	return slices.ContainsFunc(slices.Concat(w.Gaps, w.Pending), func(g Gap) bool { return g.Backup != "" && !at.Before(g.From) && !at.After(g.To) })
}

// CheckStarts compares the window with the starts of the ranges that earlier readings have seen. It returns a gap for each
// range that has lost its first backups while a promise covers it, and the starts to remember.
func (w Window) CheckStarts(seen []int64, promise time.Duration, now time.Time) (lost []Gap, starts []int64) {
	for _, us := range seen {
		from := time.UnixMicro(us)
		if next, lacks := w.resumesAfter(from); lacks && now.Sub(next.At) < promise {
			if !slices.ContainsFunc(lost, func(g Gap) bool { return g.Backup == next.ID }) {
				lost = append(lost, Gap{From: from, To: next.At, Backup: next.ID, Why: errors.New("the backups that it had of that time are gone")})
			}
		} else if !w.explains(from) && !w.endsBefore(from) { // a gap hides its range for as long as it lasts
			continue
		}
		starts = append(starts, us)
	}
	for _, s := range w.Earlier {
		starts = append(starts, s.From.UnixMicro())
	}
	slices.Sort(starts)
	return lost, slices.Compact(starts)
}

func (w Window) endsBefore(at time.Time) bool {
	return len(w.Bases) > 0 && w.Bases[len(w.Bases)-1].At.Before(at)
}

// LostNewest returns the promised times from a range's start on that no backup leads to any longer, as far as the
// remembered starts and ends of the log show them. CheckStarts reports that loss once a later backup exists.
func (w Window) LostNewest(starts, ends []int64, promise time.Duration, now time.Time) (_ Span, lost bool) {
	i := slices.IndexFunc(starts, func(us int64) bool { return w.endsBefore(time.UnixMicro(us)) })
	if i < 0 {
		return Span{}, false
	}
	s := Span{time.UnixMicro(starts[i]), time.UnixMicro(slices.Max(slices.Concat(starts, ends)))}
	return s, now.Sub(s.To) < promise
}

// AllTables stands for a table's id in the window that has only the gaps of the whole cluster.
const AllTables int32 = 0

// DroppedLog is the log of a dropped table.
type DroppedLog struct {
	Window
	Table int32
	Name  string
	Until time.Time // no gap that this log fills ends later
}

// Tail is the log after an archived backup that no archived backup follows. Nothing in the folder tells how far it went.
type Tail struct {
	Base, Reach time.Time
	Next        time.Time // the next backup; zero = none
}

// CheckTails compares the tails with their ends as earlier readings have seen them. It returns the lost times, and the
// ends to remember. The end of the last tail is remembered only once its archive has stopped.
func (w Window) CheckTails(seen []int64, stopped bool) (lost []Span, ends []int64) {
	for _, t := range w.Tails {
		end := t.Reach
		for _, us := range seen {
			if at := time.UnixMicro(us); at.After(end) && (t.Next.IsZero() || at.Before(t.Next)) {
				end = at
			}
		}
		if end.After(t.Reach) {
			lost = append(lost, Span{t.Reach, end})
		}
		if stopped || !t.Next.IsZero() {
			ends = append(ends, end.UnixMicro())
		}
	}
	for _, us := range seen { // a tail is absent while its backup is away, or while it has a gap
		superseded := slices.ContainsFunc(w.Tails, func(t Tail) bool {
			return (stopped || !t.Next.IsZero()) && t.Base.UnixMicro() <= us && us <= t.Reach.UnixMicro()
		})
		if us >= w.Start.UnixMicro() && !superseded {
			ends = append(ends, us)
		}
	}
	slices.Sort(ends)
	return lost, slices.Compact(ends)
}

// Shortens returns the first time in another folder's gap that this window can restore, given its last restorable
// time. Less than a second of a longer gap does not count, and neither does a part of a gap of the whole cluster.
func (w Window) Shortens(gap *Gap, until time.Time) (from time.Time, _ bool) {
	if gap.Backup == "" {
		for _, log := range w.Dropped {
			if log.Table == gap.Table {
				until = log.Until
			}
		}
		overlaps := func(own Gap) bool { return own.From.Before(gap.To) && own.To.After(gap.From) }
		return gap.From, !w.Start.After(gap.From) && !until.Before(gap.To) && !slices.ContainsFunc(w.Gaps, overlaps)
	}
	for _, s := range append(slices.Clip(w.Earlier), Span{w.Since, until}) {
		if from = s.From; from.Before(gap.From) {
			from = gap.From
		}
		if earlier(s.To, gap.To).Sub(from) >= min(time.Second, gap.To.Sub(gap.From)) {
			return from, true
		}
	}
	return time.Time{}, false
}

// TableLists stands for a table's id where the lists of a cluster's tables are lost.
const TableLists int32 = -1

// Gap is a time that cannot be restored.
type Gap struct {
	From, To time.Time
	Backup   string // that ends it, or the time after a lost Tail; "" if only restores of the whole cluster fail
	Table    int32  // without a Backup: the dropped table whose data is lost, or TableLists
	Why      error
	Accepted bool
}

// OfDropped turns a gap of a dropped table into one of the whole cluster.
func (g Gap) OfDropped(table int32, name string) Gap {
	g.Backup = ""
	g.Table = table
	g.Why = fmt.Errorf("the cluster would lack the dropped table %s: %w", name, g.Why)
	return g
}

// Add puts a gap of the table itself into its place.
func (w *Window) Add(gap Gap) {
	at := slices.IndexFunc(append(slices.Clip(w.Gaps), Gap{}), func(g Gap) bool { return g.Backup == "" || g.From.After(gap.From) })
	w.Gaps = slices.Insert(w.Gaps, at, gap)
}

// Widen adds a gap of the whole cluster, in place of a shorter one with the same beginning.
func (w *Window) Widen(gap Gap) {
	switch i := slices.IndexFunc(w.Gaps, func(g Gap) bool { return g.Backup == "" && g.Table == gap.Table && g.From.Equal(gap.From) }); {
	case i < 0:
		w.Gaps = append(w.Gaps, gap)
	case gap.To.After(w.Gaps[i].To):
		w.Gaps[i] = gap
	}
}

// GiveUp turns the times whose log is overdue into gaps, for a table that has no archive to deliver that log.
func (w *Window) GiveUp() {
	overdue := func(gap Gap) bool { return gap.Why != nil }
	for _, gap := range w.Pending {
		if overdue(gap) {
			w.Add(gap)
		}
	}
	w.Pending = slices.DeleteFunc(w.Pending, overdue)
}

// Broken returns the first gap that is not accepted, joined with those that adjoin it, or nil.
func (w Window) Broken() (first *Gap) {
	for _, gap := range w.Gaps {
		if first == nil && !gap.Accepted {
			first = &gap
		} else if first != nil && gap.From.Equal(first.To) && gap.Table == first.Table {
			first.To, first.Backup = gap.To, gap.Backup
		}
	}
	return first
}
