package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

func newBackupAcceptGapCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "accept-gap URL TIME END",
		Short: "Accept that some past times cannot be restored",
		Long: `Record in a folder that the times from TIME up to END, a backup's ID or a time, are known to be lost. Statuses
then only warn of gaps between the two. Nothing is deleted. For a table in the state incomplete,
pegasus backup status prints this command with its arguments.`,
		Example: `  pegasus backup accept-gap hdfs://namenode:8020/backups/east 2026-12-01T08:00:00Z 20261201T101500`,
		Args:    cobra.ExactArgs(3),
	}
	dryRun := app.DryRunFlag(cmd)
	table := cmd.Flags().Int32("table-id", 0, "accept it only for the table with this `ID`; 0 = all, -1 = the lists of a cluster's tables")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		from, err := time.Parse(time.RFC3339, args[1])
		if err != nil {
			return app.Usagef("invalid time %q: want one such as 2026-12-01T08:00:00Z", args[1])
		} else if *table < retention.TableLists {
			return app.Usagef("--table-id %d: want -1 or more", *table)
		}
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			end, err := endOfGap(cmd.Context(), s, args[2])
			if err != nil {
				return err
			} else if !from.Before(end.Time()) {
				return app.Usagef("%s is not before %s: name the backup or the time that ends the gap", args[1], args[2])
			}
			what := fmt.Sprintf("accept the gap from %s to %s in %s", args[1], end.Time().Format(time.RFC3339Nano), s)
			return a.Change(*dryRun, what, func() error { return s.AcceptGap(cmd.Context(), *table, from, end) })
		})
	}
	return cmd
}

// endOfGap finds a backup, or returns the ID that a backup of a time would have.
func endOfGap(ctx context.Context, s *store.Store, word string) (manifest.ID, error) {
	if at, err := time.Parse(time.RFC3339, word); err == nil && time.Until(at) > time.Minute {
		return "", app.Usagef("%s is in the future, and would hide later losses: name the time that ends the gap", word)
	} else if err == nil {
		return manifest.NewID(at.UnixMicro()), nil
	}
	ids, err := findEvenMissing(ctx, s, []string{word})
	if err != nil {
		return "", err
	}
	return ids[0], nil
}
