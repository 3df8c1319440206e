package bulkload

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/remote"
	"github.com/pegasuskv/pegasus/core/bytesize"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func newBulkloadStartCmd(a *app.App) *cobra.Command {
	var spec intake.Spec
	var limit string
	var wait bool
	cmd := &cobra.Command{
		Use: "start URL", Short: "Load a set into a table, all of it or nothing", Args: cobra.ExactArgs(1),
		Long: `Load a set into a table, all of it or nothing. Clients go on reading and writing: rows that are older than the load give
way to it, what is written or deleted while it runs stays. The nodes read the set themselves, so URL must mean the same
to each of them. The verb starts a job and ends; pegasus bulkload watch follows it, pegasus bulkload cancel stops it.`,
		Example: `  pegasus bulkload start hdfs://namenode:8020/loads/users --table users --wait
  pegasus bulkload start file:///mnt/loads/users --table users --dry-run`,
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		spec.From = args[0]
		if err := remote.Check(spec.From); err != nil {
			return app.Usagef("%v", err)
		}
		size, err := bytesize.Parse(limit)
		if err != nil {
			return app.Usagef("--max-writes: %v", err)
		}
		spec.MaxTouchedBytes = int64(size)
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error { return bulkloadStart(ctx, a, c, &spec, *dryRun, wait) })
	}
	cmd.Flags().StringVar(&spec.Table, "table", "", "`NAME` of the table that takes the rows")
	cmd.Flags().StringVar(&limit, "max-writes", "0",
		"`SIZE` of what clients may write to each partition until the load is decided; more fails it. 0: 1GiB")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the rows are there")
	_ = cmd.MarkFlagRequired("table") // the flag is there
	return cmd
}

func bulkloadStart(ctx context.Context, a *app.App, c app.Cluster, spec *intake.Spec, dryRun, wait bool) error {
	t, err := app.FindTable(ctx, c, spec.Table)
	if err != nil {
		return err
	}
	if dryRun {
		return a.Change(true, fmt.Sprintf("load %s into table %s (id %d, %d partitions)", spec.From, t.Name, t.ID, t.Partitions), nil)
	}
	j, err := c.CreateJob(ctx, "", intake.Kind, spec)
	if err == nil && wait {
		j, err = a.WatchJob(ctx, c, j.ID)
	}
	if err != nil {
		return err
	}
	return a.Out.Print(app.JobInfo(j))
}

func isBulkload(j admin.Job) bool { return j.Kind == intake.Kind || j.Kind == intake.FollowKind }

func newBulkloadStatusCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "status [JOB]", Aliases: []string{"ls"}, Short: "List bulk loads, or say everything about one", Args: cobra.MaximumNArgs(1),
		Example: `  pegasus bulkload status
  pegasus bulkload status bulkload-20261201T101500-7f3a`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
				if len(args) == 0 {
					jobs, err := app.JobsOf(ctx, c, isBulkload)
					if err != nil {
						return err
					}
					return a.Out.Print(append(app.JobList{}, jobs...))
				}
				j, err := c.Job(ctx, args[0])
				if err != nil {
					return err
				}
				return a.Out.Print(app.JobInfo(j))
			})
		},
	}
}

func newBulkloadWatchCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "watch [JOB]", Aliases: []string{"wait"}, Short: "Follow a bulk load to its end, the newest if none is named", Args: cobra.MaximumNArgs(1),
		Long:    "Follow a bulk load to its end. It ends with 0 when the rows are there, with 1 when none is. Interrupting it leaves the load alone.",
		Example: "  pegasus bulkload watch",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
				id, err := app.JobOf(ctx, c, args, isBulkload)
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

func newBulkloadCancelCmd(a *app.App) *cobra.Command {
	cmd := app.JobCancelCommand(a)
	cmd.Short = "Stop a bulk load and remove what it has left"
	cmd.Long = "Stop a bulk load and remove what it has left: the table is as if there had been none. Once a load is decided it goes to its end."
	cmd.Example = "  pegasus bulkload cancel bulkload-20261201T101500-7f3a --reason \"wrong day\" --wait"
	return cmd
}
