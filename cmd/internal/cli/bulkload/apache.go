package bulkload

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/apache"
)

const apacheHelp = `--from-pegasus reads the rows and the partition count from a cold backup of Apache Pegasus 2.x, or
with --data-version from one of its bulk-load folders. URL is the backup's folder, whose name is a
number, or the folder of a table. Each row is taken from the partition that owns its key, and the
outdated copies that a split leaves are counted. A repeated key is an error, unless --on-duplicate is
given. With an unchanged partition count, repeating an interrupted command continues its work.`

// importBackup builds a set of a backup or a bulk-load folder of Apache Pegasus.
func importBackup(a *app.App, cmd *cobra.Command, f *buildFlags) error {
	return a.WithApache(cmd.Context(), &f.apache, f.table, func(table *apache.Table) error {
		if f.partitions == 0 && f.like == "" {
			f.build.Set.Table.PartitionCount = table.Partitions
		}
		if err := tableShape(a, cmd, f); err != nil {
			return err
		}
		if !cmd.Flags().Changed("on-duplicate") {
			f.build.Duplicates = build.Fail
		}
		if !table.BulkLoad {
			a.WarnOfLostEnvs("give each to pegasus table create with --env NAME=VALUE")
		}
		began := time.Now()
		converted, err := a.Convert(cmd.Context(), table, f.to, f.build, (&watchedRows{app: a}).watch)
		if err != nil {
			return err
		}
		return a.Out.Print(built{SetInfo: setInfoOf(f.to, converted.Manifest), Duplicates: converted.Duplicates,
			Seconds: time.Since(began).Seconds(), ApacheCounts: new(converted.Counts())})
	})
}
