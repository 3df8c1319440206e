package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

func newBackupRehearseCmd(a *app.App) *cobra.Command {
	var spec restore.RehearsalSpec
	var wait bool
	cmd := &cobra.Command{
		Use: "rehearse", Short: "Test that backups can be restored", Args: cobra.NoArgs,
		Long: `Run a restore test: restore the newest backup of each table to a scratch table, replay
the log archive after it, check the digests, and remove the table. Clients never see the scratch
table, and it is removed even if the test or a node fails. Tables are tested one at a time; a
failure is reported and does not stop the others.

The command starts a job and returns. Follow it with pegasus job watch, or stop it with pegasus job
cancel. For regular tests use pegasus backup schedule set --rehearse. The metric
pegasus_last_proven_restore_seconds reports the age of each table's last successful test.`,
		Example: `  pegasus backup rehearse --from hdfs://namenode:8020/backups/east --wait
  pegasus backup rehearse --from hdfs://namenode:8020/backups/east --tables users,orders --dry-run`,
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := remote.Check(spec.From); err != nil {
			return app.Usagef("--from: %v", err)
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			if *dryRun {
				if err := a.CheckJob(ctx, c, restore.RehearsalKind, &spec); err != nil {
					return err
				}
				err := planRehearsal(ctx, a, &spec)
				if err != nil && wait {
					return errors.New(err.Error()) // with the status of a job that has failed
				}
				return err
			}
			return a.RunJob(ctx, c, restore.RehearsalKind, &spec, wait)
		})
	}
	cmd.Flags().StringVar(&spec.From, "from", "", "`URL` of the backup folder, as the nodes see it: hdfs://HOST:PORT/PATH, s3://BUCKET/PATH or file:///PATH")
	cmd.Flags().StringSliceVar(&spec.Tables, "tables", nil, "tables to test: `NAME,...` (default: every table in the folder)")
	cmd.Flags().StringVar(&spec.Schedule, "schedule", "", "test only backups created by the schedule `NAME`")
	cmd.Flags().Int32Var(&spec.Replicas, "replicas", 1, "replica count `N` of the scratch tables")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the restore test has ended")
	return cmd
}

func planRehearsal(ctx context.Context, a *app.App, spec *restore.RehearsalSpec) error {
	return a.WithBackups(ctx, spec.From, func(s *store.Store) error {
		names, err := spec.TablesIn(ctx, s)
		if err != nil {
			return err
		}
		return a.Change(true, fmt.Sprintf("restore the newest backup of %s, and the log after it, to scratch tables, one at a time", strings.Join(names, ", ")), nil)
	})
}
