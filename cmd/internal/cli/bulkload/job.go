package bulkload

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/remote"
	"github.com/pegasuskv/pegasus/core/bytesize"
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
	return a.RunJob(ctx, c, intake.Kind, spec, wait)
}

var jobKinds = []string{intake.Kind, intake.FollowKind}
