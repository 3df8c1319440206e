package link

import (
	"context"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/services/jobs/backlogjob"
)

// activeBacklogs is for warnings, so its failure stops no command.
func activeBacklogs(ctx context.Context, a *app.App, c app.Cluster) []backlogjob.Active {
	jobs, err := c.Jobs(ctx)
	if err != nil {
		a.Warn("it is unknown whether a save-backlog job is running: " + err.Error())
	}
	return backlogjob.ActiveAmong(jobs)
}

// warnRemovalEndsBacklog names the save-backlog jobs that watch a link.
func warnRemovalEndsBacklog(ctx context.Context, a *app.App, c app.Cluster, link string) {
	for _, j := range activeBacklogs(ctx, a, c) {
		if j.Link == link {
			a.Warn("job " + j.ID + " reads the topic of link " + link + " once more, and then ends: keep the table, the topic and its credentials " +
				"until then. Writes of the old writer that it cannot read, or that are published later, are LOST")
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
