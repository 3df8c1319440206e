package bulkload

import (
	"context"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/bytesize"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

func newBulkloadStartCmd(a *app.App) *cobra.Command {
	var spec intake.Spec
	var limit string
	var wait bool
	cmd := &cobra.Command{
		Use: "start URL", Short: "Load a dataset into a table atomically", Args: cobra.ExactArgs(1),
		Long: `Load a dataset into a table, either completely or not at all, while clients continue
to read and write. Existing rows with the same keys are overwritten; writes and deletes made during
the load win over it. A completed load cannot be undone. The nodes read the dataset themselves, so
URL must be valid on each of them.

The command starts a job and returns. Follow it with pegasus job watch, or stop it with pegasus
job cancel.`,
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
	cmd.Flags().StringVar(&spec.Table, "table", "", "`NAME` of the table to load into")
	cmd.Flags().StringVar(&spec.Source, "source", "", "fail unless the dataset was built for the table `NAME` (default: load any)")
	cmd.Flags().StringVar(&limit, "max-writes", "0",
		"fail the load if concurrent writes to a partition exceed `SIZE` before it commits; 0 = 1GiB")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the load is complete")
	_ = cmd.MarkFlagRequired("table") // the flag is there
	return cmd
}

func bulkloadStart(ctx context.Context, a *app.App, c app.Cluster, spec *intake.Spec, dryRun, wait bool) error {
	t, err := app.FindTable(ctx, c, spec.Table)
	if err != nil {
		return err
	}
	if dryRun && wait {
		if err := checkLoad(ctx, a, spec.From, t.ReadOnly); err != nil {
			return err
		}
	}
	if dryRun {
		return a.PlanJob(ctx, c, intake.Kind, spec, fmt.Sprintf("load %s into table %s (id %d, %s)", spec.From, t.Name, t.ID, units.Plural(t.Partitions, "partition")))
	}
	return a.RunJob(ctx, c, intake.Kind, spec, wait)
}

// checkLoad returns the error with which a load would fail at its start.
func checkLoad(ctx context.Context, a *app.App, url, readOnly string) error {
	if readOnly != "" {
		return fmt.Errorf("the table is read-only: %s", readOnly)
	}
	return a.CheckForNodes(url, func() error { _, err := checkSet(ctx, a, url); return err }, fs.ErrNotExist, set.ErrInvalid)
}

var jobKinds = []string{intake.Kind, intake.FollowKind}
