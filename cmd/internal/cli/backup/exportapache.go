package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/export"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/apache"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/storage/toapache"
)

// apacheExport is `pegasus backup export --as apache`.
type apacheExport struct {
	load   apache.Load
	envs   map[string]string
	report toapache.Report
}

func (e *apacheExport) add(cmd *cobra.Command) {
	cmd.Flags().Int32Var(&e.load.TableID, "apache-table-id", 0, "with --as apache: `ID` (app_id) of the empty table in Apache Pegasus")
	cmd.Flags().Int32VarP(&e.load.Partitions, "partitions", "p", 0, "with --as apache: partition count `N` of that table (default: as in the backup)")
}

func (e *apacheExport) check(as string) error {
	switch {
	case as != "apache" && (e.load.TableID != 0 || e.load.Partitions != 0):
		return app.Usagef("--apache-table-id and --partitions need --as apache")
	case as == "apache" && e.load.TableID < 1:
		return app.Usagef("--as apache needs --apache-table-id ID: create the table in Apache Pegasus, whose shell shows its app_id with ls")
	case e.load.Partitions != 0:
		return app.CheckCreate(admin.Create{Partitions: int(e.load.Partitions)})
	}
	return nil
}

// write is an exporter.
func (e *apacheExport) write(ctx context.Context, s *store.Store, t *manifest.Table, to blob.Store, opts export.Options) (err error) {
	if err := checkNotExported(ctx, to, t.Name, "apache"); err != nil {
		return app.WithCode(app.ExitPrecondition, err)
	}
	if e.load.Partitions == 0 {
		e.load.Partitions = t.PartitionCount
	}
	e.load.Name = t.Name
	e.load.To = to
	e.load.Folder = export.Folder(t.Name)
	e.load.TableBytes = 64 << 20
	e.envs = maps.Clone(t.Envs)
	delete(e.envs, env.DenyClientRequest) // it has stopped the writers for the export
	e.report, err = toapache.Table(ctx, s, t, &e.load, opts.Progress)
	return err
}

// print warns of what Apache Pegasus does not serve as Pegasus does, and prints the result.
func (e *apacheExport) print(a *app.App, what string) error {
	result := exportedForApache{
		Done: app.Done{What: what}, Partitions: e.load.Partitions, Rows: e.report.Digest.Rows, Digest: e.report.Digest.Sum.String(),
	}
	warn := func(rows toapache.Rows, text string) {
		if rows.Count > 0 {
			a.Warn(fmt.Sprintf("%s (%s, for example under hash key %.64q)", text, units.Plural(rows.Count, "row"), rows.Example))
		}
	}
	warn(e.report.Counters, "clients of Apache Pegasus see a merging counter as separate rows, and do not sum them: store each total as a plain row first")
	warn(e.report.Locks, "locks become plain rows, which no client of Apache Pegasus honours: stop their holders first")
	warn(e.report.Large, "Apache Pegasus can read a row above 1 MiB, but cannot write it again unless you raise max_allowed_write_size")
	if len(e.envs) > 0 {
		var pairs []string
		for _, name := range slices.Sorted(maps.Keys(e.envs)) {
			pairs = append(pairs, strconv.Quote(name+"="+e.envs[name]))
		}
		a.Warn("the folder has no envs: set those that you need with set_app_envs: " + strings.Join(pairs, ", "))
	}
	return a.Out.Print(result)
}

// exportedForApache is what the export prints.
type exportedForApache struct {
	app.Done
	Partitions int32  `json:"partitions"`
	Rows       uint64 `json:"rows"`
	Digest     string `json:"content_digest"`
}

func (e exportedForApache) Table() render.Table {
	return render.Table{Rows: [][]string{
		{"done", e.What}, {"partitions", fmt.Sprint(e.Partitions)}, {"rows", units.Count(int64(e.Rows))}, {"content digest", e.Digest},
	}}
}
