package backup

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/remote"
	"github.com/pegasuskv/pegasus/core/bytesize"
)

// backupFlags say what is backed up, and where to.
type backupFlags struct {
	spec create.Spec
	to   []string // the first is that of spec
	rate string
}

func (b *backupFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&b.spec.Tables, "tables", nil, "`NAME,...` of the tables")
	cmd.Flags().BoolVar(&b.spec.All, "cluster", false, "all tables")
	cmd.Flags().StringArrayVar(&b.to, "to", nil, "`URL` of the folder: hdfs://HOST:PORT/PATH or file:///PATH, as the nodes see it")
	cmd.Flags().StringVar(&b.rate, "rate", "0", "`SIZE` that each node writes per second at most; 0: what its backup.bytes_per_second says")
	_ = cmd.MarkFlagRequired("to") // the flag is there
}

// check reads the flags, which may name so many folders.
func (b *backupFlags) check(folders int) error {
	if b.spec.All == (len(b.spec.Tables) > 0) {
		return app.Usagef("say --tables NAME,... or --cluster")
	}
	for i, to := range b.to {
		if err := remote.Check(to); err != nil {
			return app.Usagef("--to: %v", err)
		}
		if i >= folders {
			return app.Usagef("--to is given %d times: a schedule that makes backups takes two folders, all else one", len(b.to))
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
	return nil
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
		Use: "create", Short: "Back up tables, all at one moment", Args: cobra.NoArgs,
		Long: `Back up tables, all of them at one moment: whatever was acknowledged before is in the backup, and nothing that follows from
something that is not. Clients go on reading and writing. The nodes write to the folder themselves, and only what no
backup in it has yet. The verb starts a job and ends; pegasus job watch follows it, pegasus job cancel stops it.`,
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
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the backup is there")
	return cmd
}

func backupCreate(ctx context.Context, a *app.App, c app.Cluster, b *backupFlags, dryRun, wait bool) error {
	what, err := b.what(ctx, c)
	if err != nil {
		return err
	}
	if dryRun {
		return a.Change(true, fmt.Sprintf("back up %s to %s", what, b.spec.To), nil)
	}
	return a.RunJob(ctx, c, create.Kind, &b.spec, wait)
}
