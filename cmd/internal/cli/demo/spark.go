package demo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/backup"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/bulkload"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

func newDemoSparkCmd(a *app.App) *cobra.Command {
	rows, folder := 20000, ""
	cmd := &cobra.Command{
		Use:   "spark --remote URL -- COMMAND...",
		Short: "Run a demo that moves rows from one cluster through Spark to another",
		Long: `Start a three-node cluster in this process, load a table, and back it up to --remote. Then run
COMMAND, a Spark job that reads the backup and writes a bulk-load dataset. In its arguments, {backups}
is replaced by the backup folder and {set} by the dataset folder. A second cluster loads the dataset
into a table with a different partition count, and its digest and row count are compared with Spark's.
Everything is stopped and removed at the end, including the remote files.

` + "`make demo-spark`" + ` runs this with its own HDFS and Spark.`,
		Example:           "  pegasus demo spark --remote hdfs://namenode:8020/tmp -- spark-submit --jars pegasus-spark.jar job.py {backups} {set}",
		Args:              cobra.MinimumNArgs(1),
		PersistentPreRunE: a.BeginWithoutClient,
		RunE: func(cmd *cobra.Command, args []string) error {
			if rows < 1 {
				return app.Usagef("--rows: %d is not a valid row count", rows)
			}
			if err := remote.Check(folder); err != nil {
				return app.Usagef("--remote: %v", err)
			}
			return (&sparkDemo{demo: newDemo(a, rows), remote: folder, spark: args}).run(cmd.Context())
		},
	}
	cmd.Flags().IntVar(&rows, "rows", rows, "number of rows to load")
	cmd.Flags().StringVar(&folder, "remote", "", "`URL` of a folder that the nodes and Spark can access: hdfs://HOST:PORT/PATH, s3://BUCKET/PATH or file:///PATH")
	_ = cmd.MarkFlagRequired("remote") // the flag is there
	return cmd
}

// sparkDemo is the demonstration whose rows take the way through Spark.
type sparkDemo struct {
	*demo
	remote string // folder of this run
	spark  []string
	set    bulkload.SetInfo // as Spark has written it
}

func (d *sparkDemo) run(ctx context.Context) (err error) {
	steps := []demoStep{
		{fmt.Sprintf("start cluster paris with %d nodes", demoNodes), d.start},
		{"create table demo, 8 partitions of 3 replicas", d.create},
		{fmt.Sprintf("load %d rows of 100 bytes", d.rows), d.load},
		{"pegasus backup create, to " + d.remote, d.backUp},
		{"Spark reads the backup, changes rows, and writes a dataset", d.throughSpark},
		{"pegasus bulkload verify: check the dataset", d.verifySet},
		{"start cluster rome, whose table has 4 partitions", d.startRome},
		{"pegasus bulkload start: load the dataset into rome", d.loadSet},
		{"back up rome, compare its digest with Spark's", d.compare},
	}
	d.remote = strings.TrimSuffix(d.remote, "/") + "/pegasus-demo-" + strconv.FormatInt(time.Now().UnixNano(), 36)
	files, err := remote.Default().Open(ctx, d.remote, nil)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), demoLimit)
		defer cancel()
		err = errors.Join(err, remote.Destroy(ctx, files), files.Close())
	}()
	return d.show(ctx, steps)
}

func (d *sparkDemo) backUp(ctx context.Context) (string, error) {
	began := time.Now()
	t, err := d.backedUp(ctx, d.demoCluster)
	return fmt.Sprintf("%s rows in %s", app.RowCount(t.Rows), time.Since(began).Round(time.Millisecond)), err
}

// backedUp backs the table of a cluster up, and returns what the backup says of it.
func (d *sparkDemo) backedUp(ctx context.Context, c *demoCluster) (t backup.BackupTable, err error) {
	url := d.remote + "/" + c.name
	if err := c.job(ctx, "backup", "create", "--tables", "demo", "--to", url); err != nil {
		return t, err
	}
	var b backup.BackupView
	if err := c.query(ctx, &b, "backup", "show", url, "latest"); err != nil {
		return t, err
	}
	return b.Tables[0], nil
}

// colors are what programs send to terminals, and some to everybody.
var colors = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// throughSpark runs the job and tells the last line that it prints.
func (d *sparkDemo) throughSpark(ctx context.Context) (string, error) {
	folders := strings.NewReplacer("{backups}", d.remote+"/"+d.name, "{set}", d.remote+"/set")
	args := make([]string, len(d.spark))
	for i, arg := range d.spark {
		args[i] = folders.Replace(arg)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // so that it ends what it has started
	cmd.WaitDelay = demoLimit
	began := time.Now()
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
	}
	lines := bytes.Split(bytes.TrimSpace(colors.ReplaceAll(out, nil)), []byte("\n"))
	return fmt.Sprintf("%s; %s including startup", lines[len(lines)-1], time.Since(began).Round(time.Second)), nil
}

// verifySet reads all that Spark has written.
func (d *sparkDemo) verifySet(ctx context.Context) (string, error) {
	err := d.query(ctx, &d.set, "bulkload", "verify", d.remote+"/set")
	return fmt.Sprintf("%s rows for %d partitions in %d files, %s", units.Count(int64(d.set.Rows)), d.set.Partitions, d.set.Files,
		units.Bytes(uint64(d.set.FileBytes))), err
}

func (d *sparkDemo) loadSet(ctx context.Context) (string, error) {
	began := time.Now()
	err := d.second.job(ctx, "bulkload", "start", d.remote+"/set", "--table", "demo")
	return "loaded in " + time.Since(began).Round(time.Millisecond).String(), err
}

func (d *sparkDemo) compare(ctx context.Context) (string, error) {
	t, err := d.backedUp(ctx, d.second)
	switch {
	case err != nil:
		return "", err
	case t.Rows == nil:
		return "", errors.New("the backup of rome has no digest: run the demo with an empty folder")
	case *t.Rows != d.set.Rows || *t.Content != d.set.Digest:
		return "", fmt.Errorf("rome has %d rows with digest %s, but Spark wrote %d with %s", *t.Rows, *t.Content, d.set.Rows, d.set.Digest)
	}
	return fmt.Sprintf("equal: %s rows, digest %s", app.RowCount(t.Rows), *t.Content), nil
}
