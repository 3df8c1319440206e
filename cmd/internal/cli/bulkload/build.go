package bulkload

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/rowfile"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/progress"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/basics/timetext"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/storage/fromredis"
)

// buildFlags are those of `pegasus bulkload build`.
type buildFlags struct {
	inputs             []string
	apache             app.Apache
	redis              redisFlags
	to, table, like    string
	partitions         int32
	columns, encodings []string
	separator          string
	onDuplicate        string
	badRows            string
	maxBadRows         int64
	memory             string
	forCluster, dryRun bool
	preview            bool
	quote, zone        string

	rows  rowfile.Options
	build build.Options
}

func newBulkloadBuildCmd(a *app.App) *cobra.Command {
	var f buildFlags
	cmd := &cobra.Command{
		Use:   "build",
		Short: "Build a dataset from CSV, JSON Lines or Parquet files, from Apache Pegasus or from Redis",
		Long: `Build a bulk-load dataset from CSV, JSON Lines or Parquet files, whose rows can be in
any order. An input is a file, a folder or a quoted pattern, local or at a URL such as
hdfs://HOST:PORT/PATH or s3://BUCKET/PATH, or - for standard input. Folders named NAME=VALUE count
as columns. --preview shows how the input is read.

The dataset is partitioned like the table. The partition count comes from --partitions, from --like,
or else from the cluster. A dataset can also be loaded into a table with a different count.

The columns are hash_key and value (required), and sort_key, ttl (seconds, or a duration such as
36h) and expires_at or expire_ts (a time, or a Unix epoch). --column maps a field to another column
name. --encoding declares a column as hex, base64 or raw bytes. Other columns are named in a warning.

The separator, quoting and escapes of CSV are detected. If a file has two readings, the error or
warning names the flag that chooses one.

What Pegasus writes is loaded with its binary data and expiries: the output of kv scan -o json and
backup cat -o json, both formats of backup export, and a node's saved rows.

` + apacheHelp + `

` + redisHelp + `

Invalid rows are written to the --bad-rows file, with their line and the reason. If there are more
than --max-bad-rows, the build fails and leaves no dataset.`,
		Example: `  pegasus bulkload build --input 'exports/day=*/*.csv.zst' --preview
  pegasus bulkload build --input users.csv --table users --to hdfs://namenode:8020/loads/users
  pegasus bulkload build --input events.jsonl.gz --column hash_key=user --column sort_key=time --column value=event \
    --table events --partitions 16 --to file:///data/loads/events
  pegasus bulkload build --input hdfs://namenode:8020/exports/users --table users --to hdfs://namenode:8020/loads/users
  pegasus bulkload build --from-pegasus hdfs://namenode:8020/backup/onebox/1700000000000 \
    --table users --to hdfs://namenode:8020/loads/users
  pegasus bulkload build --from-redis redis://cache:6379 --redis-password-file redis.password --dry-run
  pegasus bulkload build --input users.csv --table users --partitions 8 --max-bad-rows -1 --dry-run   # only look for bad rows`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && len(f.inputs) > 0 {
				return app.Usagef("bulkload build takes no arguments, but got %s: "+
					"repeat --input, or quote its pattern", args[0])
			}
			if len(args) > 0 && len(f.redis.from) > 0 { // the argument may have a password
				return app.Usagef("bulkload build takes no arguments: repeat --from-redis for each URL")
			}
			return cobra.NoArgs(cmd, args)
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return bulkloadBuild(a, cmd, &f) },
	}
	f.add(cmd)
	return cmd
}

func (f *buildFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVarP(&f.inputs, "input", "i", nil, "input `FILE`, folder, pattern or URL, or - for standard input; "+
		strings.Join(rowfile.Formats, ", ")+", optionally .gz, .zst or .bz2; repeatable")
	f.apache.AddFlags(cmd, "--input")
	f.redis.add(cmd)
	flags.StringVar(&f.to, "to", "", "`URL` of the folder to write the dataset to")
	flags.StringVar(&f.table, "table", "", "table that the dataset is for")
	flags.Int32VarP(&f.partitions, "partitions", "p", 0, "partition count of the table; 0 = query the cluster")
	flags.StringVar(&f.like, "like", "", "use the partition count from the newest backup in the folder at `URL`")
	flags.StringArrayVar(&f.columns, "column", nil, "map a field to a column, `FIELD=NAME`; repeatable")
	flags.StringArrayVar(&f.encodings, "encoding", nil, "encoding of a field, `FIELD=utf8|raw|hex|base64|text-or-base64`; repeatable")
	flags.StringVar(&f.separator, "separator", "", "CSV column separator (default: detected from the first line)")
	flags.StringVar((*string)(&f.rows.Spaces), "spaces", "", "keep or trim white space around CSV values (default: keep, but reject it in the first line)")
	flags.BoolVar(&f.rows.NoHeader, "no-header", false, "the CSV has no header line; its columns are named 1, 2, 3")
	flags.StringVar(&f.rows.Format, "format", "", "input format (default: from the file extension)")
	f.addDialect(cmd)
	flags.StringVar(&f.onDuplicate, "on-duplicate", "last", "which row to keep when keys repeat: first, last, or fail")
	flags.Int64Var(&f.maxBadRows, "max-bad-rows", 0, "number of invalid rows to skip before the build fails; -1 = no limit")
	flags.StringVar(&f.badRows, "bad-rows", "", "CSV `FILE` for invalid rows, created when needed (default: TABLE.bad-rows.csv)")
	flags.StringVar(&f.memory, "memory", "512MiB", "memory for sorting rows")
	flags.StringVar(&f.build.Set.Scratch, "scratch", "", "local directory with space for all rows, or twice that for very large inputs (default: $TMPDIR)")
	flags.StringVar(&f.build.Set.LoadID, "load-id", "", "ID of the load; loading it again changes nothing, and is refused with other rows (default: random)")
	flags.BoolVar(&f.forCluster, "only-this-cluster", false, "allow only the cluster at --meta to load the dataset")
	flags.BoolVar(&f.build.Set.Replace, "replace", false, "delete a complete or partial dataset that is already in the folder")
	flags.BoolVar(&f.dryRun, "dry-run", false, "only read the input and report invalid rows")
	flags.BoolVar(&f.preview, "preview", false, "only show the column mapping and the first rows")
}

// addDialect adds the flags that resolve ambiguous input.
func (f *buildFlags) addDialect(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.quote, "quote", "", `CSV quote character, or none (default: ", or for TSV detected)`)
	flags.StringVar((*string)(&f.rows.Escape), "escape", "",
		"CSV escapes: backslash (Spark; with --quote none, PostgreSQL and MySQL), or none (default: detected)")
	flags.StringArrayVar(&f.rows.Nulls, "null", nil,
		"`TEXT` that means null in CSV and partition folders, such as \\N, or none; repeatable")
	flags.IntVar(&f.rows.SkipLines, "skip-lines", 0, "lines to drop from the start of each CSV file")
	flags.StringVar((*string)(&f.rows.RepeatedHeader), "repeated-header", "",
		"skip or keep CSV lines that equal the header (default: skip, with a warning)")
	flags.StringArrayVar(&f.rows.Ignore, "ignore-column", nil, "neither load nor warn of the column `NAME`; repeatable")
	flags.StringVar(&f.zone, "time-zone", "",
		"`ZONE` of expiry times that have none, such as UTC, local or Europe/Berlin (default: reject them)")
}

func (f *buildFlags) checkDialect() (err error) {
	switch quote := []rune(f.quote); {
	case f.quote == "none":
		f.rows.Quote = rowfile.NoQuote
	case len(quote) == 1:
		f.rows.Quote = quote[0]
	case len(quote) > 1:
		return app.Usagef("--quote %s: want one character, or none", f.quote)
	}
	switch f.rows.Escape { // as Spark and DuckDB spell them
	case `\`, `\\`:
		f.rows.Escape = rowfile.Backslash
	case `"`:
		f.rows.Escape = rowfile.NoEscape
	}
	f.rows.Nulls = slices.DeleteFunc(f.rows.Nulls, func(text string) bool { return text == "none" })
	if slices.Contains(f.rows.Ignore, `""`) { // the index of a pandas frame, as the warning shows it
		f.rows.Ignore = append(f.rows.Ignore, "")
	}
	if f.zone != "" {
		if f.rows.Zone, err = timetext.Zone(f.zone); err != nil {
			return app.Usagef("--time-zone: %w", err)
		}
	}
	return nil
}

// check reads what the flags say.
func (f *buildFlags) check() error {
	switch fromRedis := len(f.redis.from) > 0; {
	case strings.Join(f.inputs, "")+f.apache.From == "" && !fromRedis:
		return app.Usagef("--input is required")
	case f.table == "" && !f.preview && !(fromRedis && f.dryRun):
		return app.Usagef("--table is required")
	case f.to == "" && !f.preview && !f.dryRun:
		return app.Usagef("--to is required")
	}
	if f.apache.From != "" && (len(f.inputs) > 0 || f.dryRun || f.preview) {
		return app.Usagef("--from-pegasus cannot be combined with --input, --dry-run or --preview")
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
	if err := memory.UnmarshalText([]byte(f.memory)); err != nil {
		return app.Usagef("--memory: %w", err)
	} else if memory < 16<<20 || memory > 1<<40 {
		return app.Usagef("--memory %s: want 16MiB to 1TiB", f.memory)
	}
	f.build.MemoryBytes = int(memory)
	if separator := []rune(strings.ReplaceAll(f.separator, `\t`, "\t")); len(separator) > 1 {
		return app.Usagef("--separator %q: want one character", f.separator)
	} else if len(separator) == 1 {
		f.rows.Separator = separator[0]
	}
	return cmp.Or(f.apache.Check(), f.checkDialect(), f.checkColumns())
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
	if err := cmp.Or(f.redis.check(cmd), f.check()); err != nil {
		return err
	}
	shape := &f.build.Set
	shape.Table, shape.CreatedBy = set.Table{Name: f.table, PartitionCount: f.partitions}, "pegasus bulkload build "+app.Version()
	if f.apache.From != "" {
		return importBackup(a, cmd, f)
	}
	if len(f.redis.from) > 0 {
		return importRedis(a, cmd, f)
	}
	if !f.preview {
		if err := tableShape(a, cmd, f); err != nil {
			return err
		}
	}
	f.rows.Now, f.rows.Warn = time.Now(), func(message string) { fmt.Fprintln(a.Stderr, "warning:", message) }
	files := &inputFiles{storage: a.Storage(), stdin: a.Stdin, scratch: shape.Scratch,
		spool: f.rows.Format == "parquet", warn: f.rows.Warn}
	defer files.close()
	if err := files.find(cmd.Context(), f.inputs); err != nil {
		return err
	}
	f.rows.Open = func(name string) (rowfile.File, error) { return files.openFile(cmd.Context(), name) }
	rocksDB := f.rows.Format == "" && files.hasRocksDB()
	if rocksDB && (f.preview || len(f.columns)+len(f.encodings)+len(f.rows.Ignore) > 0) {
		return app.Usagef("a RocksDB directory has no columns: omit --preview, --column, --encoding and --ignore-column")
	}
	if f.preview {
		return showPreview(cmd.Context(), a, files.names, f.rows)
	}
	bad := &badRows{path: cmp.Or(f.badRows, f.table+".bad-rows.csv"), max: f.maxBadRows}
	if slices.Contains(files.names, rowfile.Stdin) {
		files.bytes = 0 // unknown
	}
	reading := a.Progress("reading", files.bytes)
	f.rows.Bad, f.rows.Read = bad.add, reading.Add
	source, err := openRows(cmd.Context(), files, rocksDB, f.rows)
	if err != nil {
		return err
	}
	defer source.Close()
	if f.dryRun {
		err = tryBuild(cmd.Context(), a, f, &watchedRows{Source: source, app: a}, bad)
		reading.Done()
		return errors.Join(err, bad.close())
	}
	return buildSet(cmd.Context(), a, f, source, reading, bad)
}

// rowSource is a build.Source that holds files.
type rowSource interface {
	build.Source
	io.Closer
}

func openRows(ctx context.Context, files *inputFiles, rocksDB bool, opts rowfile.Options) (rowSource, error) {
	if rocksDB {
		return files.openRocksDB(ctx, opts.Now, opts.Read)
	}
	source, err := rowfile.Open(files.names, opts)
	if err != nil {
		return nil, app.Usagef("%w", err)
	}
	return source, nil
}

// buildSet builds and prints. reading is the bar that the source moves.
func buildSet(ctx context.Context, a *app.App, f *buildFlags, source build.Source, reading *progress.Bar, bad *badRows) error {
	began := time.Now()
	report, err := a.WriteSet(ctx, f.to, f.build, &watchedRows{Source: source, app: a}, reading)
	if err = errors.Join(err, bad.close()); err != nil {
		return err
	}
	result := built{SetInfo: setInfoOf(f.to, report.Manifest), Duplicates: report.Duplicates, BadRows: bad.count,
		BadFile: bad.made(), Seconds: time.Since(began).Seconds()}
	switch source := source.(type) {
	case *rowfile.Files:
		result.Unused = source.Unused()
	case *fromredis.Source:
		result.Redis = new(source.Report())
		a.Warn(result.Redis.Warnings...)
		a.Warn("load the dataset into an empty table: a load deletes nothing, so the keys of an earlier one would come back")
	}
	return a.Out.Print(result)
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
	Duplicates        int64    `json:"duplicates"`
	BadRows           int64    `json:"bad_rows"`
	BadFile           string   `json:"bad_rows_file,omitempty"`
	Seconds           float64  `json:"seconds"`
	Unused            []string `json:"unused_columns,omitempty"`
	*app.ApacheCounts          // only with --from-pegasus

	Redis *fromredis.Report `json:"redis,omitempty"`
}

func (b built) Table() render.Table {
	lines := append(b.lines(), []string{"duplicates left out", strconv.FormatInt(b.Duplicates, 10)},
		[]string{"bad rows left out", strings.TrimSpace(fmt.Sprint(b.BadRows, " ", b.BadFile))}, []string{"took", fmt.Sprintf("%.1fs", b.Seconds)})
	if len(b.Unused) > 0 {
		lines = slices.Insert(lines, len(lines)-1, []string{"columns left out", quotedList(b.Unused)})
	}
	if b.ApacheCounts != nil {
		lines = slices.Insert(lines, len(lines)-1, b.ApacheCounts.Lines()...)
	}
	if b.Redis != nil {
		lines = slices.Insert(lines, len(lines)-1, redisLines(*b.Redis)...)
	}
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
		return fmt.Errorf("%w\nfound %s, but --max-bad-rows allows %d; see %s", &row, units.Plural(b.count, "bad row"), b.max, b.path)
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
