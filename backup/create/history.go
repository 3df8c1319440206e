package create

import (
	"context"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/internal/retry"
)

const (
	// reportsWithin is how long a backup waits for heartbeats, and reportPoll how often it looks.
	reportsWithin, reportPoll = 5 * time.Second, 50 * time.Millisecond
	// keepAbandoned is how long retention spares a backup of an abandoned history, from the next
	// backup on. It may have the only copy of lost writes, but it also keeps all later log in the folder.
	keepAbandoned = 7 * 24 * time.Hour
)

// awaitReports waits until the control plane has heard of the timelines of a new backup. Its cut may
// have begun them, and it would pass for a backup of an abandoned history until the next heartbeat.
func (w *Worker) awaitReports(ctx context.Context, m *manifest.Manifest) {
	ctx, cancel := context.WithTimeout(ctx, reportsWithin)
	defer cancel()
	unheard := func(t manifest.Table) bool {
		live, silent := w.live(t.ID)
		return len(silent) > 0 || slices.ContainsFunc(t.Partitions, func(p manifest.Partition) bool { return live.Abandoned(&p) })
	}
	for slices.ContainsFunc(m.Tables, unheard) && retry.Sleep(ctx, reportPoll) == nil {
	}
}

func (w *Worker) live(table int32) (_ archive.Live, silent []int32) {
	if w.Live == nil {
		return nil, nil
	}
	return w.Live(table)
}

// planOf asks whether one table of a backup can be restored, and is in the live history. known is
// false while a partition has not reported that history.
func (w *Worker) planOf(ctx context.Context, p *archive.Planner, b archive.Backup) (_ *archive.Plan, known bool, _ error) {
	live, silent := w.live(b.Table)
	plan, err := p.Plan(ctx, archive.Query{Table: b.Table, At: archive.Newest, NoLog: true, Backup: b.ID, Live: live})
	return plan, len(silent) == 0, err
}

// noteAbandoned adds to needed those of the outlived backups that may have writes which a table has
// lost. The table's next backup stays with them, because it dates the loss for later runs.
func (w *Worker) noteAbandoned(
	ctx context.Context, p *archive.Planner, tables []archive.Backup, outlived []manifest.ID, now time.Time,
	needed map[manifest.ID]bool,
) error {
	lost := map[int32][]manifest.ID{} // by table, since its last backup of the live history
	spare := func(ids []manifest.ID) {
		for _, id := range ids {
			needed[id] = needed[id] || now.Sub(ids[len(ids)-1].Time()) <= keepAbandoned
		}
	}
	for _, b := range tables {
		if len(lost[b.Table]) == 0 && !slices.Contains(outlived, b.ID) {
			continue
		}
		live, silent := w.live(b.Table)
		switch abandoned, err := p.Abandoned(ctx, b, live); {
		case err != nil:
			return err
		case abandoned || len(silent) > 0:
			lost[b.Table] = append(lost[b.Table], b.ID)
		case len(lost[b.Table]) > 0:
			spare(append(lost[b.Table], b.ID))
			delete(lost, b.Table)
		}
	}
	for _, ids := range lost {
		spare(ids)
	}
	for table, ids := range displaced(tables) {
		if live, _ := w.live(table); len(live) == 0 {
			spare(ids)
		}
	}
	return nil
}

// displaced returns the backups of each table that left the schedule when an older one joined it, and
// the backup after them. If such a table is gone, a rollback may have undone its creation, which leaves
// no timeline to compare. Ids are given out in ascending order.
func displaced(tables []archive.Backup) map[int32][]manifest.ID {
	byTable, byBackup, next := map[int32][]manifest.ID{}, map[manifest.ID][]int32{}, map[manifest.ID]manifest.ID{}
	for i, b := range tables {
		byTable[b.Table], byBackup[b.ID] = append(byTable[b.Table], b.ID), append(byBackup[b.ID], b.Table)
		if i > 0 && tables[i-1].ID != b.ID {
			next[tables[i-1].ID] = b.ID
		}
	}
	found := map[int32][]manifest.ID{}
	for table, ids := range byTable {
		last := ids[len(ids)-1]
		joined := func(other int32) bool { return other < table && !slices.Contains(byBackup[last], other) }
		if slices.ContainsFunc(byBackup[next[last]], joined) {
			found[table] = append(ids, next[last])
		}
	}
	return found
}
