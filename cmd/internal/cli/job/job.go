// Package job implements `pegasus job`.
package job

import (
	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

// Command returns `pegasus job`.
func Command(a *app.App) *cobra.Command {
	jobs := app.JobCommands{App: a, Parent: "job", Noun: "job", Example: "backup-20261201T101500-7f3a"}
	return app.Group("job", "List, follow and cancel jobs, such as backups, restores and bulk loads",
		&cobra.Command{
			Use: "ls", SuggestFor: []string{"status"}, Short: "List jobs, newest first", Args: cobra.NoArgs,
			Example: "  pegasus job ls", RunE: jobs.Show,
		},
		&cobra.Command{
			Use: "show JOB", Short: "Show a job in detail", Args: cobra.ExactArgs(1),
			Example: "  pegasus job show " + jobs.Example, RunE: jobs.Show,
		},
		jobs.Watch(), jobs.Cancel("A job that has passed its commit point runs to completion instead. "+
			"A split ends after the doubling in progress."))
}
