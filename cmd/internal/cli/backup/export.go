package backup

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/export"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/blob"
)

func newBackupExportCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export URL ID [TABLE...]",
		Short: "Export tables of a backup as RocksDB directories, as Parquet files, or for Apache Pegasus",
		Long: `Export tables of a backup (default: all) in an open format. TO, the value of --to, is
a local directory or a URL.

  rocksdb   TO/TABLE/PARTITION/, a directory that RocksDB's tools can open; see docs/formats/engine.md
  parquet   TO/TABLE/part-00000.parquet, one file per partition, with the columns
            hash_key, sort_key, value, expires_at, written_at and cluster
  apache    TO/TABLE/, a bulk-load folder of Apache Pegasus for one table; TO is ROOT/CLUSTER of its
            start_bulk_load. Create the table there first, and give its ID; see docs/guides/migrate.md`,
		Example: `  pegasus backup export hdfs://namenode:8020/backups/east latest users --as parquet --to hdfs://namenode:8020/lake/users
  pegasus backup export hdfs://namenode:8020/backups/east latest users --as rocksdb --to /tmp/users
  pegasus backup export hdfs://namenode:8020/backups/east latest users --as apache --apache-table-id 7 \
    --to hdfs://namenode:8020/loads/onebox`,
		Args: cobra.MinimumNArgs(2),
	}
	as := cmd.Flags().String("as", "", "`FORMAT`: rocksdb, parquet or apache")
	to := cmd.Flags().String("to", "", "local `FOLDER` or URL to write to; it must not contain these tables yet")
	var forApache apacheExport
	forApache.add(cmd)
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		write := map[string]exporter{"rocksdb": export.RocksDB, "parquet": export.Parquet, "apache": forApache.write}[*as]
		if write == nil || *to == "" {
			return app.Usagef("specify --as rocksdb or --as parquet, or --as apache, and the destination with --to")
		}
		if err := forApache.check(*as); err != nil {
			return err
		}
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			m, err := app.FindBackup(cmd.Context(), s, args[1])
			if err != nil {
				return err
			}
			tables := tablesOfBoth(m, m, args[2:])
			if *as == "apache" && len(tables) != 1 {
				return app.Usagef("--as apache exports one table at a time: name one of %s", strings.Join(tables, ", "))
			}
			what := fmt.Sprintf("export %s of %s as %s to %s", strings.Join(tables, ", "), m.ID, *as, *to)
			if *dryRun {
				if err := checkExport(cmd.Context(), a, m, tables, *as, *to); err != nil {
					return err
				}
				return a.Change(true, what, nil)
			}
			err = a.WithPin(cmd.Context(), s, m.ID, "export to "+*to, func() error { return exportBackup(cmd.Context(), a, s, m, tables, write, *to) })
			if err != nil {
				return err
			}
			if *as == "apache" {
				return forApache.print(a, what)
			}
			return a.Out.Print(app.Done{What: what})
		})
	}
	return cmd
}

type exporter func(context.Context, *store.Store, *manifest.Table, blob.Store, export.Options) error

func exportURL(to string) (string, error) {
	if strings.Contains(to, "://") {
		return to, nil
	}
	path, err := filepath.Abs(to)
	return "file://" + path, err
}

// checkExport returns the error that exportBackup would get for a table that is missing or already exported.
func checkExport(ctx context.Context, a *app.App, m *manifest.Manifest, tables []string, as, to string) error {
	url, err := exportURL(to)
	if err != nil {
		return err
	}
	for _, name := range tables {
		if _, err := app.BackedUpTable(m, name); err != nil {
			return err
		}
		if err := a.CheckDestination(ctx, url, func(files blob.Store) error { return checkNotExported(ctx, files, name, as) }); err != nil {
			return err
		}
	}
	return nil
}

func checkNotExported(ctx context.Context, files blob.Store, table, as string) error {
	suffix := map[string]string{"parquet": "/part-00000.parquet", "rocksdb": "/CURRENT"}[as] // for Apache Pegasus, any file
	for file, err := range files.List(ctx, export.Folder(table)) {
		if err != nil {
			return err
		} else if strings.HasSuffix(file.Name, suffix) {
			return fmt.Errorf("%s in %s: %w: choose another folder", file.Name, files, fs.ErrExist)
		}
	}
	return nil
}

func exportBackup(ctx context.Context, a *app.App, s *store.Store, m *manifest.Manifest, tables []string, write exporter, url string) error {
	url, err := exportURL(url)
	if err != nil {
		return err
	}
	to, err := a.Storage().Open(ctx, url, nil)
	if err != nil {
		return err
	}
	defer to.Close()
	for _, name := range tables {
		t, err := app.BackedUpTable(m, name)
		if err != nil {
			return err
		}
		bytes := int64(0)
		for _, p := range t.Partitions {
			for _, f := range p.Files {
				bytes += f.Bytes
			}
		}
		bar := a.Progress("exporting "+name, bytes)
		err = write(ctx, s, t, to, export.Options{Progress: bar.Add})
		bar.Done()
		if err != nil {
			return err
		}
	}
	return nil
}
