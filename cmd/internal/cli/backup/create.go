package backup

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/bytesize"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

// backupFlags say what is backed up, and where to.
type backupFlags struct {
	spec create.Spec
	to   []string // the first is that of spec
	rate string
	lock app.LockFlag
}

func (b *backupFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&b.spec.Tables, "tables", nil, "tables to back up: `NAME,...`")
	cmd.Flags().BoolVar(&b.spec.All, "cluster", false, "all tables")
	cmd.Flags().StringArrayVar(&b.to, "to", nil, "`URL` of the backup folder, as the nodes see it: hdfs://HOST:PORT/PATH, s3://BUCKET/PATH or file:///PATH")
	cmd.Flags().StringVar(&b.rate, "rate", "0", "maximum `SIZE` that each node writes per second; 0 = the node's backup.bytes_per_second")
	cmd.Flags().BoolVar(&b.spec.NoLog, "no-log", false, "let the archived log after the backup expire while the backup stays")
	b.lock.Add(cmd)
	_ = cmd.MarkFlagRequired("to") // the flag is there
}

// check reads the flags, which may name so many folders.
func (b *backupFlags) check(folders int) error {
	if b.spec.All == (len(b.spec.Tables) > 0) {
		return app.Usagef("specify either --tables NAME,... or --cluster")
	}
	for i, to := range b.to {
		if err := remote.CheckWritable(to); err != nil {
			return app.Usagef("--to: %v", err)
		}
		if i >= folders {
			return app.Usagef("--to is given %d times: a backup schedule accepts two folders, and everything else one", len(b.to))
		}
		if i > 0 && strings.TrimRight(to, "/") == strings.TrimRight(b.to[0], "/") {
			return app.Usagef("--to names %s twice", to)
		}
	}
	b.spec.To = b.to[0] // the flag is required
	size, err := bytesize.Parse(b.rate)
	if err != nil {
		return app.Usagef("--rate: %v", err)
	}
	b.spec.BytesPerSecond = int64(size)
	b.spec.Lock, err = b.lock.Period(0, b.to...)
	return err
}

// what names the tables, which must be there.
func (b *backupFlags) what(ctx context.Context, c app.Cluster) (string, error) {
	for _, name := range b.spec.Tables {
		if _, err := app.FindTable(ctx, c, name); err != nil {
			return "", err
		}
	}
	return tablesOf(&b.spec), nil
}

func newBackupCreateCmd(a *app.App) *cobra.Command {
	var b backupFlags
	var wait bool
	cmd := &cobra.Command{
		Use: "create", Short: "Back up tables at one consistent point in time", Args: cobra.NoArgs,
		Long: `Back up tables at one consistent point in time, while clients continue to read and
write. The backup contains every write that was acknowledged before the command started, and no
write without the writes that it depends on. It is incremental: the nodes upload only files that the
folder does not have yet. In a folder with a log archive, the backup keeps all later log, unless
--no-log is given.

The command starts a job and returns. Follow it with pegasus job watch, or stop it with pegasus job
cancel.`,
		Example: `  pegasus backup create --tables users,orders --to hdfs://namenode:8020/backups/east --wait
  pegasus backup create --cluster --to file:///mnt/backups/east`,
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := b.check(1); err != nil {
			return err
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error { return backupCreate(ctx, a, c, &b, *dryRun, wait) })
	}
	b.add(cmd)
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the backup is complete")
	cmd.Flags().BoolVar(&b.spec.NewFolder, "new-folder", false, "let schedules continue in the folder that is at the URL now, although they used another")
	return cmd
}

func backupCreate(ctx context.Context, a *app.App, c app.Cluster, b *backupFlags, dryRun, wait bool) error {
	what, err := b.what(ctx, c)
	if err != nil {
		return err
	}
	if dryRun && wait {
		if err := cmp.Or(a.CheckOwnFolder(ctx, c, b.spec.To), checkLock(ctx, c, b.spec)); err != nil {
			return err
		}
	}
	if dryRun {
		return a.PlanJob(ctx, c, create.Kind, &b.spec, fmt.Sprintf("back up %s to %s%s", what, b.spec.To, app.LockText(b.spec.Lock)))
	}
	return a.RunJob(ctx, c, create.Kind, &b.spec, wait)
}

// checkLock has the control plane test a backup's lock, by a dry run of a schedule with the same spec. A
// mirror's folder refuses every schedule, and so stays untested.
func checkLock(ctx context.Context, c app.Cluster, spec create.Spec) error {
	if spec.Lock == 0 {
		return nil
	}
	if running, err := mirrors(ctx, c, spec.To); err != nil || len(running) > 0 {
		return err
	}
	spec.Schedule, spec.NewFolder = "dry-run", false
	err := c.DryRun(ctx, func(ctx context.Context) error {
		return c.PutSchedule(ctx, spec.Schedule, create.Kind, "0 0 * * *", &spec)
	})
	if errcode.Of(err) != errcode.UnusableFolder {
		return nil
	}
	return err
}
