package backup

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

func newBackupAcceptGapCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "accept-gap URL TIME ID",
		Short: "Accept that some past times cannot be restored",
		Long: `Record in a folder that the times from TIME up to backup ID are known to be lost. Statuses
then only warn of gaps between the two. Nothing is deleted. For a table in the state incomplete,
pegasus cluster protection prints this command with its arguments.`,
		Example: `  pegasus backup accept-gap hdfs://namenode:8020/backups/east 2026-12-01T08:00:00Z 20261201T101500`,
		Args:    cobra.ExactArgs(3),
	}
	dryRun := app.DryRunFlag(cmd)
	table := cmd.Flags().Int32("table-id", 0, "accept it only for the table with this `ID`; 0 = all")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		from, err := time.Parse(time.RFC3339, args[1])
		if err != nil {
			return app.Usagef("invalid time %q: want one such as 2026-12-01T08:00:00Z", args[1])
		} else if *table < 0 {
			return app.Usagef("--table-id %d: want 0 or more", *table)
		}
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			ids, err := findEvenMissing(cmd.Context(), s, args[2:])
			if err != nil {
				return err
			} else if !from.Before(ids[0].Time()) {
				return app.Usagef("%s is not before backup %s: name the backup that ends the gap", args[1], ids[0])
			}
			what := fmt.Sprintf("accept the gap from %s to backup %s in %s", args[1], ids[0], s)
			return a.Change(*dryRun, what, func() error { return s.AcceptGap(cmd.Context(), *table, from, ids[0]) })
		})
	}
	return cmd
}
