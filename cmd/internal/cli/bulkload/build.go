package bulkload

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/bulkload/ancestor"
	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/rowfile"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/config"
	"github.com/pegasuskv/pegasus/cmd/internal/progress"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/blob"
)

// buildFlags are those of `pegasus bulkload build`.
type buildFlags struct {
	inputs             []string
	ancestor           string
	to, table, like    string
	partitions         int32
	columns, encodings []string
	separator          string
	onDuplicate        string
	badRows            string
	maxBadRows         int64
	memory             string
	forCluster, dryRun bool

	rows  rowfile.Options
	build build.Options
}

func newBulkloadBuildCmd(a *app.App) *cobra.Command {
	var f buildFlags
	cmd := &cobra.Command{
		Use:   "build",
		Short: "Build a dataset from CSV, JSON Lines or Parquet files, or from an Apache Pegasus backup",
		Long: `Build a bulk-load dataset from CSV, JSON Lines or Parquet files, whose rows can be in
any order. An input can be a URL such as hdfs://HOST:PORT/PATH; a remote folder means all files in
it.

The dataset is partitioned like the table. The partition count comes from --partitions, from --like,
or else from the cluster. A dataset can also be loaded into a table with a different count.

The columns are hash_key and value (required), and sort_key, ttl (seconds, or a duration such as
36h) and expires_at (a time with its zone, or Unix seconds). --column maps a field to another column
name. --encoding declares a column as hex, base64 or raw bytes. In CSV, a line break inside quotes
is read as a line feed, even in raw bytes: use base64 to preserve carriage returns.

--from-pegasus reads the rows and the partition count from a cold backup of Apache Pegasus 2.x. URL
is the backup's folder, whose name is a number, or the folder of a table in it.

Invalid rows are written to the --bad-rows file, with their line and the reason. If there are more
than --max-bad-rows, the build fails and leaves no dataset.`,
		Example: `  pegasus bulkload build --input users.csv --table users --to hdfs://namenode:8020/loads/users
  pegasus bulkload build --input events.jsonl.gz --column hash_key=user --column sort_key=time --column value=event \
    --table events --partitions 16 --to file:///data/loads/events
  pegasus bulkload build --input hdfs://namenode:8020/exports/users --table users --to hdfs://namenode:8020/loads/users
  pegasus bulkload build --from-pegasus hdfs://namenode:8020/backup/onebox/1700000000000 \
    --table users --to hdfs://namenode:8020/loads/users
  pegasus bulkload build --input users.csv --table users --partitions 8 --max-bad-rows -1 --dry-run   # only look for bad rows`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return bulkloadBuild(a, cmd, &f) },
	}
	f.add(cmd)
	return cmd
}

func (f *buildFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVarP(&f.inputs, "input", "i", nil, "input `FILE`, one of "+strings.Join(rowfile.Formats, ", ")+", optionally .gz; or the URL of a remote file or folder; repeatable")
	flags.StringVar(&f.ancestor, "from-pegasus", "", "read the Apache Pegasus backup at `URL` instead of --input")
	flags.StringVar(&f.to, "to", "", "`URL` of the folder to write the dataset to")
	flags.StringVar(&f.table, "table", "", "table that the dataset is for")
	flags.Int32VarP(&f.partitions, "partitions", "p", 0, "partition count of the table; 0 = query the cluster")
	flags.StringVar(&f.like, "like", "", "use the partition count from the newest backup in the folder at `URL`")
	flags.StringArrayVar(&f.columns, "column", nil, "map a field to a column, `FIELD=NAME`; repeatable")
	flags.StringArrayVar(&f.encodings, "encoding", nil, "encoding of a field, `FIELD=utf8|raw|hex|base64`; repeatable")
	flags.StringVar(&f.separator, "separator", "", "CSV column separator (default: detected from the first line)")
	flags.StringVar((*string)(&f.rows.Spaces), "spaces", "", "keep or trim white space around CSV values (default: keep, but reject it in the first line)")
	flags.BoolVar(&f.rows.NoHeader, "no-header", false, "the CSV has no header line; its columns are named 1, 2, 3")
	flags.StringVar(&f.rows.Format, "format", "", "input format (default: from the file extension)")
	flags.StringVar(&f.onDuplicate, "on-duplicate", "last", "which row to keep when keys repeat: first, last, or fail")
	flags.Int64Var(&f.maxBadRows, "max-bad-rows", 0, "number of invalid rows to skip before the build fails; -1 = no limit")
	flags.StringVar(&f.badRows, "bad-rows", "", "CSV `FILE` for invalid rows, created when needed (default: TABLE.bad-rows.csv)")
	flags.StringVar(&f.memory, "memory", "512MiB", "memory for sorting rows")
	flags.StringVar(&f.build.Set.Scratch, "scratch", "", "local directory with space for all rows, or twice that for very large inputs (default: $TMPDIR)")
	flags.StringVar(&f.build.Set.LoadID, "load-id", "", "ID of the load; loading the same ID again changes nothing (default: random)")
	flags.BoolVar(&f.forCluster, "only-this-cluster", false, "allow only the cluster at --meta to load the dataset")
	flags.BoolVar(&f.build.Set.Replace, "replace", false, "delete a complete or partial dataset that is already in the folder")
	flags.BoolVar(&f.dryRun, "dry-run", false, "only read the input and report invalid rows")
}

// check reads what the flags say.
func (f *buildFlags) check() error {
	for _, needed := range []struct{ flag, value string }{{"--input", strings.Join(f.inputs, "") + f.ancestor}, {"--table", f.table}, {"--to", f.to}} {
		if needed.value == "" && (needed.flag != "--to" || !f.dryRun) {
			return app.Usagef("%s is required", needed.flag)
		}
	}
	if f.ancestor != "" && (len(f.inputs) > 0 || f.dryRun) {
		return app.Usagef("--from-pegasus cannot be combined with --input or --dry-run")
	}
	if f.partitions != 0 && (f.partitions < 1 || f.partitions > set.MaxPartitions) {
		return app.Usagef("--partitions %d: want 1 to %d", f.partitions, set.MaxPartitions)
	}
	rule := slices.Index([]string{"last", "first", "fail"}, f.onDuplicate)
	if rule < 0 {
		return app.Usagef("--on-duplicate %s: want first, last, or fail", f.onDuplicate)
	}
	f.build.Duplicates = build.Duplicates(rule)
	var memory config.Size
	if err := memory.UnmarshalText([]byte(f.memory)); err != nil || memory < 16<<20 || memory > 1<<40 {
		return app.Usagef("--memory %s: want 16MiB to 1TiB", f.memory)
	}
	f.build.MemoryBytes = int(memory)
	if separator := []rune(strings.ReplaceAll(f.separator, `\t`, "\t")); len(separator) > 1 {
		return app.Usagef("--separator %q: want one character", f.separator)
	} else if len(separator) == 1 {
		f.rows.Separator = separator[0]
	}
	return f.checkColumns()
}

func (f *buildFlags) checkColumns() error {
	err := eachField("--column", f.columns, func(field int, name string) { f.rows.Columns[field].Name = name })
	if err != nil {
		return err
	}
	return eachField("--encoding", f.encodings, func(field int, name string) { f.rows.Columns[field].Encoding = rowfile.Encoding(name) })
}

// eachField reads values of a flag such as hash_key=id.
func eachField(flag string, values []string, set func(field int, value string)) error {
	for _, v := range values {
		name, value, ok := strings.Cut(v, "=")
		field := slices.Index(rowfile.Fields[:], name)
		if !ok || field < 0 || value == "" {
			return app.Usagef("%s %s: want FIELD=%s, where FIELD is one of %s", flag, v, strings.ToUpper(flag[2:]), strings.Join(rowfile.Fields[:], ", "))
		}
		set(field, value)
	}
	return nil
}

func bulkloadBuild(a *app.App, cmd *cobra.Command, f *buildFlags) error {
	if err := f.check(); err != nil {
		return err
	}
	shape := &f.build.Set
	shape.Table, shape.CreatedBy = set.Table{Name: f.table, PartitionCount: f.partitions}, "pegasus bulkload build "+app.Version()
	if f.ancestor != "" {
		return importBackup(a, cmd, f)
	}
	if err := tableShape(a, cmd, f); err != nil {
		return err
	}
	bad := &badRows{path: f.badRows, max: f.maxBadRows}
	if bad.path == "" {
		bad.path = f.table + ".bad-rows.csv"
	}
	files, err := findInputs(cmd.Context(), f.inputs, a.Client.HDFS)
	if errors.Is(err, fs.ErrNotExist) {
		return app.WithCode(app.ExitPrecondition, err)
	} else if err != nil {
		return err
	}
	defer files.close()
	reading := a.Progress("reading", files.bytes)
	f.rows.Now, f.rows.Bad, f.rows.Read = time.Now(), bad.add, reading.Add
	f.rows.Open = func(name string) (rowfile.File, error) { return files.openFile(cmd.Context(), name) }
	source, err := rowfile.Open(files.names, f.rows)
	if err != nil {
		return app.Usagef("%w", err)
	}
	defer source.Close()
	if f.dryRun {
		err = tryRows(cmd.Context(), a, source, bad)
		reading.Done()
		return errors.Join(err, bad.close())
	}
	return buildSet(cmd.Context(), a, f, source, reading, bad)
}

// importBackup builds a set of a backup of Apache Pegasus.
func importBackup(a *app.App, cmd *cobra.Command, f *buildFlags) error {
	return a.WithSet(cmd.Context(), f.ancestor, false, func(files blob.Store) error {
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
		reading := a.Progress("reading "+table.Name, table.Bytes)
		rows := table.Rows(cmd.Context(), f.build.Set.Scratch, reading.Add)
		return errors.Join(buildSet(cmd.Context(), a, f, rows, reading, &badRows{}), rows.Close())
	})
}

// buildSet builds and prints. reading is the bar that the source moves.
func buildSet(ctx context.Context, a *app.App, f *buildFlags, source build.Source, reading *progress.Bar, bad *badRows) error {
	began := time.Now()
	report, err := a.WriteSet(ctx, f.to, f.build, source, reading)
	if err = errors.Join(err, bad.close()); err != nil {
		return err
	}
	return a.Out.Print(built{setInfoOf(f.to, report.Manifest), report.Duplicates, bad.count, bad.made(), time.Since(began).Seconds()})
}

// tryRows reads all rows.
func tryRows(ctx context.Context, a *app.App, source *rowfile.Files, bad *badRows) error {
	for n := 0; ; n++ {
		_, err := source.Next()
		if err == io.EOF {
			what := fmt.Sprintf("use %d rows, and skip %d bad rows", n, bad.count)
			if file := bad.made(); file != "" {
				what += ", which are in " + file
			}
			return a.Out.Print(app.Done{DryRun: true, What: what})
		}
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// tableShape finds out the number of partitions, and which cluster the set is for, where the flags do not say it.
func tableShape(a *app.App, cmd *cobra.Command, f *buildFlags) error {
	table := &f.build.Set.Table
	if f.like != "" {
		return a.WithBackups(cmd.Context(), f.like, func(s *store.Store) error {
			m, err := app.FindBackup(cmd.Context(), s, "latest")
			if err != nil {
				return err
			}
			var t *manifest.Table
			if t, err = app.BackedUpTable(m, f.table); err == nil {
				table.PartitionCount = t.PartitionCount
			}
			return err
		})
	}
	if table.PartitionCount > 0 && !f.forCluster {
		return nil
	}
	return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
		info, err := c.Info(ctx)
		if err != nil {
			return err
		}
		if f.forCluster {
			f.build.Set.ClusterUUID = info.UUID
		}
		if table.PartitionCount > 0 {
			return nil
		}
		tables, err := c.Tables(ctx, false)
		if err != nil {
			return err
		}
		for _, t := range tables {
			if t.Name == f.table {
				table.PartitionCount = int32(t.Partitions)
				return nil
			}
		}
		return app.Preconditionf("table %s does not exist: create it first, or specify --partitions", f.table)
	})
}

// built is what a build prints.
type built struct {
	SetInfo
	Duplicates int64   `json:"duplicates"`
	BadRows    int64   `json:"bad_rows"`
	BadFile    string  `json:"bad_rows_file,omitempty"`
	Seconds    float64 `json:"seconds"`
}

func (b built) Table() render.Table {
	lines := append(b.lines(), []string{"duplicates left out", strconv.FormatInt(b.Duplicates, 10)},
		[]string{"bad rows left out", strings.TrimSpace(fmt.Sprint(b.BadRows, " ", b.BadFile))}, []string{"took", fmt.Sprintf("%.1fs", b.Seconds)})
	return render.Table{Rows: lines}
}

// badRows collects bad rows into a file, which is made with the first one.
type badRows struct {
	path  string
	max   int64 // -1: any number
	count int64
	file  *os.File
	csv   *csv.Writer
}

func (b *badRows) add(row rowfile.BadRow) error {
	if b.file == nil {
		f, err := os.Create(b.path)
		if err != nil {
			return fmt.Errorf("write the bad rows file: %w", err)
		}
		b.file, b.csv = f, csv.NewWriter(f)
		if err := b.csv.Write([]string{"file", "line", "reason", "row"}); err != nil {
			return fmt.Errorf("write the bad rows file: %w", err)
		}
	}
	if err := b.csv.Write([]string{row.File, strconv.FormatInt(row.Line, 10), row.Reason, row.Text}); err != nil {
		return fmt.Errorf("write the bad rows file: %w", err)
	}
	b.count++
	if b.max >= 0 && b.count > b.max {
		return fmt.Errorf("%w\nfound %d bad rows, but --max-bad-rows allows %d; they are listed in %s", &row, b.count, b.max, b.path)
	}
	return nil
}

// made is the file, if there is one.
func (b *badRows) made() string {
	if b.file == nil {
		return ""
	}
	return b.path
}

func (b *badRows) close() error {
	if b.file == nil {
		return nil
	}
	b.csv.Flush()
	return errors.Join(b.csv.Error(), b.file.Close())
}
