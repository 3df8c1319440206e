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
	// keepAbandoned is the age up to which retention spares a backup of an abandoned history. It may
	// have the only copy of lost writes, but it also keeps all later log in the folder.
	keepAbandoned = 7 * 24 * time.Hour
)

// awaitReports waits until the control plane has heard of the timelines of a new backup. Its cut may
// have begun them, and it would pass for a backup of an abandoned history until the next heartbeat.
func (w *Worker) awaitReports(ctx context.Context, m *manifest.Manifest) {
	ctx, cancel := context.WithTimeout(ctx, reportsWithin)
	defer cancel()
	unheard := func(t manifest.Table) bool {
		live, _ := w.live(t.ID)
		return slices.ContainsFunc(t.Partitions, func(p manifest.Partition) bool { return live.Abandoned(&p) })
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

// noteAbandoned adds to needed those of the outlived backups that have writes which a table has lost.
func (w *Worker) noteAbandoned(
	ctx context.Context, p *archive.Planner, tables []archive.Backup, outlived []manifest.ID, now time.Time,
	needed map[manifest.ID]bool,
) error {
	for _, b := range tables {
		if needed[b.ID] || now.Sub(b.ID.Time()) > keepAbandoned || !slices.Contains(outlived, b.ID) {
			continue
		}
		plan, _, err := w.planOf(ctx, p, b)
		if err != nil {
			return err
		}
		needed[b.ID] = plan.Abandoned
	}
	return nil
}
