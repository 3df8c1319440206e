package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// droppedTable is one that a restore of its cluster to an earlier time needs.
type droppedTable struct {
	first, last Backup
	query       *Query
	keepsLog    bool // its last backup is meant to be followed by log
	window      func() (retention.Window, error)
}

func (p *Planner) droppedTable(ctx context.Context, backups []Backup, start hlc.Timestamp, released map[manifest.ID]bool) droppedTable {
	b := backups[len(backups)-1]
	q := &Query{Table: b.Table, Incarnation: b.Incarnation}
	return droppedTable{
		first: backups[0], last: b, query: q, keepsLog: b.Archived && !released[b.ID],
		window: sync.OnceValues(func() (retention.Window, error) { return p.window(ctx, q, backups, start, released) }),
	}
}

func (t droppedTable) key() string {
	return retention.LifeKey(t.last.Table, t.last.Incarnation.Created)
}

// updateFirsts gives each life the oldest backup that its table still has.
func updateFirsts(lives retention.Lives, dropped []droppedTable) {
	firsts := map[string]int64{}
	for _, t := range dropped {
		firsts[t.key()] = t.first.ID.Time().UnixMicro()
	}
	for key, life := range lives {
		life.First = firsts[key]
		lives[key] = life
	}
}

// clusterWindow returns the times since start to which a cluster with some live tables cannot be restored:
// a table list is lost, or the backups or log of a table that was dropped since. It updates lives.
func (p *Planner) clusterWindow(
	ctx context.Context, tables []int32, dropped []droppedTable, start hlc.Timestamp, lives retention.Lives,
) (w retention.Window, err error) {
	for _, t := range dropped { // no live table may be old enough to have the cuts of their time
		log, err := new(p.finder()).find(ctx, p.store, t.last.Table, start, Newest)
		if err == nil && len(log.segments) > 0 {
			tables = append(tables, t.last.Table)
			_, err = t.window()
		}
		if err != nil {
			return w, err
		}
	}
	settled := time.Now().Add(-arrivesWithin) // the end of a later drop's log may still be on its way
	uses := p.listUses(slices.Values(tables))
	if sums := uses.inOrder(); len(sums) > 0 {
		settled = uses[sums[len(sums)-1]].To.Time().Add(-2 * releasedWithin)
		// The newest list is CheckTableList's, and its cluster writes it again.
		if w.Gaps, err = p.readLists(ctx, uses, sums[:len(sums)-1], lives); err != nil {
			return w, err
		}
	}
	for _, t := range dropped {
		b, end := t.last, hlc.Timestamp(lives[t.key()].End)
		var own []retention.Gap
		switch hasLog := slices.Contains(tables, b.Table); {
		case hasLog || end > start:
			if end.Time().After(settled) {
				end = 0
			}
			var log retention.DroppedLog
			if log, own, err = p.followDropped(ctx, t, end); err != nil {
				return w, err
			}
			w.Dropped = append(w.Dropped, log)
		case end == 0 && t.keepsLog && b.Schedule != "" && b.At() > start && !b.At().Time().After(settled):
			// Nothing tells for how much longer the table lived.
			own = []retention.Gap{{From: t.first.At().Time(), To: b.At().Time(), Why: errors.New("all of its log is gone, also that of later times")}}
		}
		for _, gap := range own {
			w.Gaps = append(w.Gaps, gap.OfDropped(b.Table, b.Name))
		}
	}
	for i := range w.Gaps {
		gap := &w.Gaps[i]
		gap.Accepted = gap.Accepted || p.accepted(gap.Table, gap.From, manifest.NewID(gap.To.UnixMicro()))
	}
	return w, nil
}

// followDropped returns a dropped table's log and its gaps. end is a time that the log must have reached by now, or 0.
func (p *Planner) followDropped(ctx context.Context, t droppedTable, end hlc.Timestamp) (retention.DroppedLog, []retention.Gap, error) {
	w, err := t.window()
	w.GiveUp()
	found := retention.DroppedLog{Table: t.last.Table, Name: t.last.Name, Window: w, Until: t.last.At().Time()}
	if err != nil || !t.keepsLog {
		return found, w.Gaps, err
	}
	log := &p.logOf(t.last.Table).Coverage
	until, why, err := p.reachOf(ctx, t.query, t.last, Newest, log)
	until = max(until, t.last.At())
	found.Until = until.Time().Add(releasedWithin) // a cut is counted after its barriers
	gap, isGap := errors.AsType[*GapError](why)
	if broken := why != nil && (!isGap || gap.Next != 0 || gap.Cause != nil); broken {
		for piece := range log.pieces {
			end = max(end, piece.To)
		}
	} else if !end.Time().After(found.Until) {
		return found, w.Gaps, err
	}
	lost := retention.Gap{From: until.Time(), To: max(end, until).Time(), Why: cmp.Or(why, errors.New("its log ends early"))}
	return found, append(w.Gaps, lost), err
}
