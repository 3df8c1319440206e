package create

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/internal/retry"
)

const (
	// reportsWithin is how long a backup waits for heartbeats, and reportPoll how often it looks.
	reportsWithin, reportPoll = 5 * time.Second, 50 * time.Millisecond
	// keepAbandoned is how long retention spares a backup of an abandoned history, from the end of the
	// next backup. It may have the only copy of lost writes, but it also keeps all later log in the folder.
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
// lost. The table's next backup, or else the schedule's, stays with them, because it dates the loss for
// later runs.
func (w *Worker) noteAbandoned(
	ctx context.Context, p *archive.Planner, tables []archive.Backup, outlived []manifest.ID, now time.Time,
	needed map[manifest.ID]bool,
) error {
	lost := map[int32][]archive.Backup{} // by table, since its last backup of the live history
	spare := func(backups []archive.Backup) {
		last := backups[len(backups)-1]
		recent := min(now.Sub(last.ID.Time()), now.Sub(last.Completed)) <= keepAbandoned
		for _, b := range backups {
			needed[b.ID] = needed[b.ID] || recent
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
			lost[b.Table] = append(lost[b.Table], b)
		case len(lost[b.Table]) > 0:
			spare(append(lost[b.Table], b))
			delete(lost, b.Table)
		}
	}
	vanished, err := w.vanished(tables)
	for _, backups := range slices.AppendSeq(vanished, maps.Values(lost)) {
		last := backups[len(backups)-1].ID
		if next := slices.IndexFunc(tables, func(b archive.Backup) bool { return b.ID > last }); next >= 0 {
			backups = append(backups, tables[next])
		}
		spare(backups)
	}
	return err
}

// vanished returns the backups of each table that the cluster has no record of. A rollback may have
// undone its creation, which leaves no timeline to compare.
func (w *Worker) vanished(tables []archive.Backup) (found [][]archive.Backup, _ error) {
	if w.Incarnations == nil {
		return nil, nil
	}
	known, err := w.Incarnations()
	if err != nil {
		return nil, err
	}
	for _, backups := range archive.ByTable(tables) {
		last := backups[len(backups)-1]
		if is, exists := known[last.Table]; !exists || !last.Incarnation.Is(is) {
			found = append(found, backups)
		}
	}
	return found, nil
}
