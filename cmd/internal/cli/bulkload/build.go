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
		Short: "Make a set of the rows in CSV, JSON lines or Parquet files, or of a backup of Apache Pegasus",
		Long: `Make a set of the rows in CSV, JSON lines or Parquet files, in any order. They may be remote, hdfs://HOST:PORT/PATH: there a folder stands for the
files in it. The set is spread over partitions as the table is: the cluster is
asked for their number, unless --partitions or --like says it. A set can be loaded into a table with another number, too.

Columns are called hash_key, sort_key, value, ttl (seconds, or 36h) and expires_at (a time with its zone, or seconds since 1970); the first and
the third are needed. --column gives a field another column, --encoding says that one holds hex, base64, or raw bytes.
A line end within quotes of CSV is read as a line feed, also in raw bytes: where carriage returns count, write such values in base64.

--from-pegasus takes the rows of a cold backup that Apache Pegasus 2.x has made, and the number of partitions with them: URL is the folder of the
backup, whose name is a number, or that of a table in it.

A row that cannot be used is written to the file of bad rows, with its line and the reason. More than --max-bad-rows of them end the build,
which then leaves nothing behind.`,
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
	flags.StringArrayVarP(&f.inputs, "input", "i", nil, "`FILE` with rows: "+strings.Join(rowfile.Formats, ", ")+", also with .gz; or the address of a remote file or folder; may be repeated")
	flags.StringVar(&f.ancestor, "from-pegasus", "", "take the rows of a backup of Apache Pegasus in the folder `URL`, instead of --input")
	flags.StringVar(&f.to, "to", "", "folder of remote files for the set, `URL`")
	flags.StringVar(&f.table, "table", "", "table that the set is for")
	flags.Int32VarP(&f.partitions, "partitions", "p", 0, "number of partitions of the table; 0 asks the cluster")
	flags.StringVar(&f.like, "like", "", "take the number of partitions from the newest backup in the folder `URL`")
	flags.StringArrayVar(&f.columns, "column", nil, "column that holds a field, `FIELD=NAME`; may be repeated")
	flags.StringArrayVar(&f.encodings, "encoding", nil, "how a field is written, `FIELD=utf8|raw|hex|base64`; may be repeated")
	flags.StringVar(&f.separator, "separator", "", "character between the columns of CSV (default: found out by the first line)")
	flags.StringVar((*string)(&f.rows.Spaces), "spaces", "", "white space around the values of CSV: keep or trim (default: keep, and refuse a first line that has it)")
	flags.BoolVar(&f.rows.NoHeader, "no-header", false, "the first line of CSV is a row; columns are called 1, 2, 3")
	flags.StringVar(&f.rows.Format, "format", "", "format of the files, whatever their names end with")
	flags.StringVar(&f.onDuplicate, "on-duplicate", "last", "which of several rows with one key stays: first, last, or fail")
	flags.Int64Var(&f.maxBadRows, "max-bad-rows", 0, "how many bad rows are left out before the build fails, -1 = any number")
	flags.StringVar(&f.badRows, "bad-rows", "", "`FILE` for bad rows, as CSV (default: TABLE.bad-rows.csv, made when there is one)")
	flags.StringVar(&f.memory, "memory", "512MiB", "memory for rows that are being sorted")
	flags.StringVar(&f.build.Set.Scratch, "scratch", "", "folder with room for all rows, twice if they are very many (default: that for temporary files)")
	flags.StringVar(&f.build.Set.LoadID, "load-id", "", "name of the load: loading the same one twice changes nothing (default: a random one)")
	flags.BoolVar(&f.forCluster, "only-this-cluster", false, "no other cluster than the one that is asked may load the set")
	flags.BoolVar(&f.build.Set.Replace, "replace", false, "remove the set, or the rest of one, that the folder holds")
	flags.BoolVar(&f.dryRun, "dry-run", false, "read the rows and say which are bad, and write no set")
}

// check reads what the flags say.
func (f *buildFlags) check() error {
	for _, needed := range []struct{ flag, value string }{{"--input", strings.Join(f.inputs, "") + f.ancestor}, {"--table", f.table}, {"--to", f.to}} {
		if needed.value == "" && (needed.flag != "--to" || !f.dryRun) {
			return app.Usagef("%s is needed", needed.flag)
		}
	}
	if f.ancestor != "" && (len(f.inputs) > 0 || f.dryRun) {
		return app.Usagef("--from-pegasus goes neither with --input nor with --dry-run")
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
			what := fmt.Sprintf("take %d rows, and leave out %d bad ones", n, bad.count)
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
		return app.Preconditionf("table %s does not exist: create it first, or say --partitions", f.table)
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
			return fmt.Errorf("note bad rows: %w", err)
		}
		b.file, b.csv = f, csv.NewWriter(f)
		if err := b.csv.Write([]string{"file", "line", "reason", "row"}); err != nil {
			return fmt.Errorf("note bad rows: %w", err)
		}
	}
	if err := b.csv.Write([]string{row.File, strconv.FormatInt(row.Line, 10), row.Reason, row.Text}); err != nil {
		return fmt.Errorf("note bad rows: %w", err)
	}
	b.count++
	if b.max >= 0 && b.count > b.max {
		return fmt.Errorf("%w\nthat makes %d bad rows, and --max-bad-rows allows %d; they are in %s", &row, b.count, b.max, b.path)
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
