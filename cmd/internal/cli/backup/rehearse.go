package backup

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/remote"
)

func newBackupRehearseCmd(a *app.App) *cobra.Command {
	var spec restore.RehearsalSpec
	var wait bool
	cmd := &cobra.Command{
		Use: "rehearse", Short: "See whether backups can be restored, by doing so", Args: cobra.NoArgs,
		Long: `Restore the newest backup of each table to a scratch table, compare every row's digest with the one that was stored at the cut, and remove the
scratch table. No client ever sees it, and it is removed whatever comes of the rehearsal and whichever node dies. Tables come one after the
other; one that cannot be restored is named, and the others are tried all the same.

The verb starts a job and ends; pegasus job watch follows it, pegasus job cancel stops it. To do it again and again: pegasus backup schedule set
--rehearse. The metric pegasus_last_proven_restore_seconds says of each table how long ago it went well.`,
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
				return planRehearsal(ctx, a, &spec)
			}
			return a.RunJob(ctx, c, restore.RehearsalKind, &spec, wait)
		})
	}
	cmd.Flags().StringVar(&spec.From, "from", "", "`URL` of the folder of backups: hdfs://HOST:PORT/PATH or file:///PATH, as the nodes see it")
	cmd.Flags().StringSliceVar(&spec.Tables, "tables", nil, "`NAME,...` of the tables; without it all that the newest backups have")
	cmd.Flags().StringVar(&spec.Schedule, "schedule", "", "only backups that the schedule `NAME` has made")
	cmd.Flags().Int32Var(&spec.Replicas, "replicas", 1, "`N` replicas of the scratch tables")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the rehearsal is over")
	return cmd
}

func planRehearsal(ctx context.Context, a *app.App, spec *restore.RehearsalSpec) error {
	return a.WithBackups(ctx, spec.From, func(s *store.Store) error {
		names, err := spec.TablesIn(ctx, s)
		if err != nil {
			return err
		}
		return a.Change(true, fmt.Sprintf("restore the newest backup of %s to scratch tables, one after the other", strings.Join(names, ", ")), nil)
	})
}
