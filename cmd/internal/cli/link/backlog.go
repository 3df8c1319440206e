package link

import (
	"context"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/jobs/backlogjob"
)

// activeBacklogs is for warnings, so its failure stops no command.
func activeBacklogs(ctx context.Context, a *app.App, c app.Cluster) []backlogjob.Active {
	jobs, err := c.Jobs(ctx)
	if err != nil {
		a.Warn("it is unknown whether a save-backlog job is running: " + err.Error())
	}
	return backlogjob.ActiveAmong(jobs)
}

// warnRemovalEndsBacklog names the save-backlog jobs that need a link.
func warnRemovalEndsBacklog(ctx context.Context, a *app.App, c app.Cluster, link string) {
	for _, j := range activeBacklogs(ctx, a, c) {
		switch {
		case j.Link != link:
		case j.Watching:
			a.Warn("removing link " + link + " ends job " + j.ID + ": writes that the old writer publishes late are no longer saved")
		default:
			a.Warn("job " + j.ID + " is still saving the writes that a failover has left in Kafka. Removing link " + link + " ends it, and the rest are LOST")
		}
	}
}

// warnUndeleteIsEarly names the jobs that may save more rows of a table.
func warnUndeleteIsEarly(ctx context.Context, a *app.App, c app.Cluster, table int32, elsewhere bool) {
	for _, j := range activeBacklogs(ctx, a, c) {
		if j.TableID != table {
			continue
		}
		text := "job " + j.ID + " is still saving the writes that a failover has left in Kafka: repeat this once pegasus job ls shows it watching or done"
		if j.Watching {
			text = "job " + j.ID + " is still watching for writes that the old writer publishes late"
		}
		if !elsewhere {
			text += ". If a key is restored now, a write to it that is saved later can be restored only with --into"
		}
		a.Warn(text)
	}
}
