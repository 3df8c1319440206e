package bulkload

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/bulkload/ancestor"
	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/blob"
)

const apacheHelp = `--from-pegasus reads the rows and the partition count from a cold backup of Apache Pegasus 2.x. URL
is the backup's folder, whose name is a number, or the folder of a table in it. Each row is taken
from the partition that owns its key, and the outdated copies that a split leaves are counted. A
repeated key is an error, unless --on-duplicate is given.`

// apacheFlags are those for data of Apache Pegasus.
type apacheFlags struct {
	from        string
	onMisplaced app.OnMisplaced
}

func (f *apacheFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.from, "from-pegasus", "", "read the Apache Pegasus backup at `URL` instead of --input")
	f.onMisplaced.Add(cmd)
}

func (f *apacheFlags) check() error { return f.onMisplaced.Check(f.from) }

// importBackup builds a set of a backup of Apache Pegasus.
func importBackup(a *app.App, cmd *cobra.Command, f *buildFlags) error {
	return a.WithSet(cmd.Context(), f.apache.from, false, func(files blob.Store) error {
		table, err := ancestor.Find(cmd.Context(), files, f.table)
		if err != nil {
			return err
		}
		if f.partitions == 0 && f.like == "" {
			f.build.Set.Table.PartitionCount = table.Partitions
		}
		if err := tableShape(a, cmd, f); err != nil {
			return err
		}
		if table.OnMisplaced = string(f.apache.onMisplaced); !cmd.Flags().Changed("on-duplicate") {
			f.build.Duplicates = build.Fail
		}
		reading := a.Progress("reading "+table.Name, table.Bytes)
		rows := table.Rows(cmd.Context(), f.build.Set.Scratch, reading.Add)
		return errors.Join(buildSet(cmd.Context(), a, f, rows, reading, &badRows{}), rows.Close())
	})
}
