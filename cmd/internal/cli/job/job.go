// Package job implements `pegasus job`.
package job

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func Command(a *app.App) *cobra.Command {
	return app.Group("job", "Look at long tasks (backups, restores, bulk loads), wait for them, cancel them",
		newJobLsCmd(a), newJobShowCmd(a), newJobWatchCmd(a), app.JobCancelCommand(a))
}

func newJobLsCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, SuggestFor: []string{"status"}, Short: "List jobs, newest first", Args: cobra.NoArgs,
		Example: "  pegasus job ls",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
				jobs, err := c.Jobs(ctx)
				if err != nil {
					return err
				}
				return a.Out.Print(append(app.JobList{}, jobs...))
			})
		},
	}
}

func newJobShowCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "show JOB", Short: "Say everything about one job", Args: cobra.ExactArgs(1),
		Example: "  pegasus job show backup-20261201T101500-7f3a",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
				j, err := c.Job(ctx, args[0])
				if err != nil {
					return err
				}
				return a.Out.Print(app.JobInfo(j))
			})
		},
	}
}

func newJobWatchCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "watch [JOB]", Aliases: []string{"wait"}, Short: "Follow a job to its end, the newest if none is named", Args: cobra.MaximumNArgs(1),
		Long:    "Follow a job to its end: 0 when it is done, 1 when it failed or was cancelled. Interrupting this verb leaves the job alone.",
		Example: "  pegasus job watch backup-20261201T101500-7f3a",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
				id, err := app.JobOf(ctx, c, args, func(admin.Job) bool { return true })
				if err != nil {
					return err
				}
				j, err := a.WatchJob(ctx, c, id)
				if err != nil {
					return err
				}
				return a.Out.Print(app.JobInfo(j))
			})
		},
	}
}
