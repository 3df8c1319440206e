package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// arrivesWithin is how long a window includes times whose log is on its way, as it is after each backup.
const arrivesWithin = 30 * time.Second

var errNoLog = errors.New("the folder has no log of that time")

// Windows returns, by table id, what can be restored from a start up to the newest backup. Plan answers
// for the time after that. wanted is called with each table's newest backup, and is not ok for a dropped table.
// A start for a dropped table adds the window of retention.AllTables. lives has what earlier calls have seen, and is updated.
func (p *Planner) Windows(
	ctx context.Context, lives retention.Lives, wanted func(Backup) (q Query, start time.Time, ok bool),
) (map[int32]retention.Window, error) {
	all, err := p.withLost(ctx)
	if err != nil {
		return nil, err
	}
	released, err := p.store.LogReleased(ctx)
	if err != nil {
		return nil, err
	}
	windows, starts := map[int32]retention.Window{}, map[int32]hlc.Timestamp{}
	var gone [][]Backup
	oldest := Newest // of the starts
	for _, backups := range ByTable(all) {
		q, start, ok := wanted(backups[len(backups)-1])
		if ok {
			if windows[q.Table], err = p.window(ctx, &q, backups, hlc.Of(start), released); err != nil {
				return nil, err
			}
		} else {
			gone, q.Table = append(gone, backups), retention.AllTables
			if start.IsZero() {
				continue
			}
		}
		starts[q.Table], oldest = max(hlc.Of(start), all[0].At()-1), min(oldest, hlc.Of(start))
	}
	if len(starts) == 0 {
		if len(gone) == 0 {
			updateFirsts(lives, nil)
		}
		return windows, nil
	}
	start := max(oldest, all[0].At()-1)
	var dropped []droppedTable
	for _, backups := range gone {
		if starts[backups[0].Table] == 0 { // a table whose id a live one has was undone by a rollback
			dropped = append(dropped, p.droppedTable(ctx, backups, start, released))
		}
	}
	cluster, err := p.clusterWindow(ctx, slices.Collect(maps.Keys(windows)), dropped, start, lives)
	maps.DeleteFunc(lives, func(_ string, l retention.Life) bool { return hlc.Timestamp(l.End) <= oldest || starts[l.Table] != 0 })
	updateFirsts(lives, dropped)
	for table, start := range starts {
		w := windows[table]
		w.Start, w.Dropped = start.Time(), cluster.Dropped
		w.Gaps = append(w.Gaps, only(cluster.Gaps, func(gap retention.Gap) bool { return hlc.Of(gap.To) > start })...)
		windows[table] = w
	}
	return windows, err
}

// withLost is Backups, including those of which only the manifest's copy can be read.
func (p *Planner) withLost(ctx context.Context) ([]Backup, error) {
	all, damaged, err := p.backupsByID(ctx)
	if err != nil {
		return nil, err
	}
	lost, err := p.store.Missing(ctx)
	if err != nil {
		return nil, err
	}
	for i, id := range p.ids {
		if damaged[i] != nil {
			lost = append(lost, id)
		}
	}
	copies, err := copiesOf(ctx, p.store, lost)
	if err != nil && !errors.Is(err, manifest.ErrInvalid) {
		return nil, err
	}
	all = append(all, copies...)
	slices.SortStableFunc(all, func(a, b Backup) int { return cmp.Compare(a.ID, b.ID) })
	return all, nil
}

// copiesOf describes backups by their manifests' copies. With manifest.ErrInvalid, it returns the others.
func copiesOf(ctx context.Context, s *store.Store, ids []manifest.ID) (all []Backup, damaged error) {
	for _, id := range ids {
		switch m, err := s.ManifestCopy(ctx, id); {
		case errors.Is(err, manifest.ErrInvalid):
			damaged = err
		case err != nil:
			return nil, err
		case m != nil:
			all = append(all, backupsOf(m)...)
		}
	}
	return all, damaged
}

func (p *Planner) window(
	ctx context.Context, q *Query, backups []Backup, start hlc.Timestamp, released map[manifest.ID]bool,
) (w retention.Window, err error) {
	holder := Newest // from the first backup that keeps log on, a release removes none
	if i := slices.IndexFunc(backups, func(b Backup) bool { return !released[b.ID] }); i >= 0 {
		holder = backups[i].At()
	}
	for i, b := range slices.Backward(backups) { // to the base of a restore to the start
		if b.At() > start {
			continue
		}
		if base, _, err := p.usable(ctx, b, q); err != nil {
			return w, err
		} else if base != nil && !base.abandoned(q.Live) {
			backups = backups[i:]
			break
		}
	}
	log := p.logOf(q.Table)
	if err := log.load(ctx, p.store, span{since: backups[0].At() - slackBefore, until: Newest}); err != nil {
		return w, err
	}
	w.First, w.Since = string(backups[0].ID), backups[0].ID.Time()
	for _, b := range backups {
		w.Bases = append(w.Bases, retention.Base{ID: string(b.ID), At: b.ID.Time()})
	}
	var reach, end hlc.Timestamp // end is the last restorable time
	for i, next := range backups[1:] {
		if reach >= next.At() {
			continue
		}
		b := backups[i]
		until, why, err := p.stretch(ctx, q, b, next, &log.Coverage, i == 0)
		if err != nil {
			return w, err
		}
		end = max(end, until)
		if why == nil && b.Archived {
			end = max(end, b.At())
		}
		if reach = max(reach, until, b.At()); reach >= next.At() {
			continue
		}
		gap := retention.Gap{
			From: reach.Time(), To: next.ID.Time(), Backup: string(next.ID), Why: why,
			Accepted: b.At() < holder || p.accepted(q.Table, reach.Time(), next.ID),
		}
		pending := why == nil && b.Archived && next.Archived
		if pending && time.Since(gap.From) > arrivesWithin {
			gap.Why = errNoLog
		}
		if gap.Why != nil || b.Archived != next.Archived {
			if end.Time().After(w.Since) {
				w.Earlier = append(w.Earlier, retention.Span{From: w.Since, To: end.Time()})
			}
			w.Since = next.ID.Time()
		}
		switch {
		case next.At() <= start:
		case pending:
			w.Pending = append(w.Pending, gap)
		case why != nil:
			w.Gaps = append(w.Gaps, gap)
		case b.Archived && b.At() >= holder:
			w.Tails = append(w.Tails, retention.Tail{Base: b.At().Time(), Reach: gap.From, Next: gap.To})
		}
	}
	if b := backups[len(backups)-1]; b.Archived && b.At() >= holder {
		until, _, err := p.reachOf(ctx, q, b, Newest, &log.Coverage)
		w.Tails = append(w.Tails, retention.Tail{Base: b.At().Time(), Reach: max(until, b.At()).Time()})
		return w, err
	}
	return w, nil
}

// accepted reports whether a gap is accepted, perhaps in parts: the folder may lack the backups between those.
func (p *Planner) accepted(table int32, from time.Time, to manifest.ID) bool {
	for _, f := range p.findings { // by their ends
		if f.Accepts(table, from, to) {
			return true
		}
		if end := manifest.ID(strings.TrimSuffix(path.Base(f.File), ".json")); f.Accepts(table, from, end) && end.Time().After(from) {
			from = end.Time()
		}
	}
	return false
}

// stretch returns how far the log leads from a backup. why is nil if it was not meant to lead to the next
// one, or has yet to arrive. Of the backups without log, only the first has its objects checked.
func (p *Planner) stretch(ctx context.Context, q *Query, b, next Backup, log *Coverage, first bool) (until hlc.Timestamp, why, err error) {
	if !slices.Contains(p.ids, b.ID) {
		return 0, fmt.Errorf("the manifest of backup %s is missing, and %s/ has a copy", b.ID, store.CopiesFolder), nil
	}
	if first {
		if _, why, err := p.usable(ctx, b, q); why != nil || err != nil {
			return 0, Skipped{b, why}.err(), err
		}
	}
	until, why, err = p.reachOf(ctx, q, b, next.At(), log)
	if gap, is := errors.AsType[*GapError](why); !is || gap.Cause != nil {
		return until, why, err
	} else if gap.Next != 0 && !b.PrecedesLog(gap) && (next.Archived || gap.Next < next.At()) {
		return until, why, nil
	} else if until == 0 && b.Archived && next.Archived && log.Overlaps(next.ID.Time(), Newest.Time()) {
		return 0, errNoLog, nil
	}
	return until, nil, nil
}
