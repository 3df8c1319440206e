// Package restore implements `pegasus restore`.
package restore

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/timetext"
)

// Command returns `pegasus restore`.
func Command(a *app.App) *cobra.Command {
	jobs := app.JobCommands{
		App: a, Parent: "restore", Noun: "restore", Example: "restore-20261201T101500-7f3a",
		Kinds: []string{restore.Kind, restore.ImportKind},
	}
	return app.Group("restore", "Restore tables or rows from a backup, or to a point in time",
		newRestoreStartCmd(a), newRestoreRowsCmd(a), newRestoreClusterCmd(a),
		jobs.Status(), jobs.Watch(), jobs.Cancel("The partly restored table is removed. A restore that has committed runs to completion."))
}

func newRestoreStartCmd(a *app.App) *cobra.Command {
	var spec restore.Spec
	var backup, prefix string
	var at moment
	var old importFlags
	var wait bool
	cmd := &cobra.Command{
		Use: "start", Short: "Restore a table as a new table, from a backup or to a point in time", Args: cobra.NoArgs,
		Long: `Restore a table from a backup as a new table, with any name and partition count, on
this or another cluster. The nodes read the folder themselves. The new table serves clients only
after its digest matches the backup. If it does not, or a file is damaged or missing, the job fails,
names the file and an intact older backup, and removes the table.

Without --at or --exact, writes made after the backup are not restored. For point-in-time recovery,
these flags replay the log archive (see pegasus archive) on --backup, or on the newest earlier
backup that is intact. --at stops at the last consistent cut up to TIME, normally a few seconds
earlier; the job reports which. --exact also restores the writes between that cut and TIME, by the
clock of each partition's leader, so the partitions can differ by their clock skew.

The command refuses at once whatever --dry-run refuses, and says which points in time are available.
After a disk rollback it follows the live table's history; --history chooses another. If a swap or a
drop has given the name to another table, --at latest needs --source-id.

--from-pegasus imports a cold backup of Apache Pegasus 2.x, or one of its bulk-load folders. This
machine first converts it to a dataset under --via, which is deleted when the job ends. Repeat an
interrupted command to continue. Give the table's envs with --env. See docs/guides/migrate.md.

The command starts a job and returns. Follow it with pegasus job watch, or stop it with pegasus
job cancel. See docs/guides/backup.md.`,
		Example: `  pegasus restore start --table users2 --source users --from hdfs://namenode:8020/backups/east --wait
  pegasus restore start --table users2 --source users --from hdfs://namenode:8020/backups/east --partitions 64 --dry-run
  pegasus restore start --table users2 --source users --from hdfs://namenode:8020/backups/east --at 2026-12-01T10:14:59Z
  pegasus restore start --table users --from-pegasus hdfs://nn:8020/backup/onebox/1700000000000 --via hdfs://nn:8020/loads`,
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if spec.Table == "" {
			return app.Usagef("specify the name of the new table: --table NAME")
		}
		if err := meta.CheckTableName(spec.Table); err != nil {
			return app.Usagef("--table: %v", err)
		}
		if err := old.check(cmd, spec.From); err != nil {
			return err
		}
		if spec.Partitions != 0 {
			if err := app.CheckCreate(admin.Create{Partitions: int(spec.Partitions)}); err != nil {
				return err
			}
		}
		if err := app.CheckReplicas(int(spec.Replicas)); err != nil {
			return err
		}
		spec.HashPrefix = []byte(prefix)
		if err := at.set(&spec); err != nil {
			return err
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			if err := a.NameIsFree(ctx, c, spec.Table); app.ExitCode(err) == app.ExitPrecondition {
				return fmt.Errorf("%w: restore under another name, then replace it with pegasus table swap", err)
			} else if err != nil {
				return err
			}
			if old.From != "" {
				return importTable(ctx, a, c, &old, &spec, *dryRun, wait)
			}
			if err := resolveBackup(ctx, a, &spec, backup); err != nil {
				return err
			}
			if spec.AtMicros == 0 && !spec.Latest && backup == "" {
				a.NoteUnusedLog(ctx, c, &spec)
			}
			return startRestore(ctx, a, c, &spec, *dryRun, wait)
		})
	}
	cmd.Flags().StringVar(&spec.Table, "table", "", "`NAME` of the new table")
	cmd.Flags().StringVar(&spec.From, "from", "", "`URL` of the backup folder, as the nodes see it: hdfs://HOST:PORT/PATH, s3://BUCKET/PATH or file:///PATH")
	cmd.Flags().StringVar(&backup, "backup", "", "`ID` of the backup; with --at or --exact, the one to replay the log on (default: the newest that has the table)")
	cmd.Flags().Int32Var(&spec.SourceID, "source-id", 0, "table `ID` of --source, if several tables have had that name")
	at.flags(cmd)
	old.add(cmd)
	cmd.Flags().StringVar(&spec.Source, "source", "", "`NAME` of the table in the backup (default: that of --table, or the only one)")
	cmd.Flags().Int32Var(&spec.Partitions, "partitions", 0, "partition count `N`, a power of two (default: as at the restored time)")
	cmd.Flags().Int32Var(&spec.Replicas, "replicas", 0, "replica count `N` (default: as in the backup)")
	cmd.Flags().StringVar(&prefix, "prefix", "", "restore only rows whose hash key starts with `P`")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the table is restored")
	return cmd
}

// moment is --at or --exact, and --history.
type moment struct {
	at, exact string
	histories []string
}

const atUsage = "restore to the last consistent cut up to `TIME`: 2026-12-01T10:14:59Z, local \"2026-12-01 10:14:59\", an age such as 10m or 7d, or latest"

func (m *moment) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&m.at, "at", "", atUsage)
	cmd.Flags().StringVar(&m.exact, "exact", "", "restore to exactly `TIME`; partitions can differ by the clock skew of their leaders")
	cmd.Flags().StringSliceVar(&m.histories, "history", nil, "history to follow where the log archive has several: `ID,...` (default: that of the live table)")
}

// set puts the moment into a spec.
func (m *moment) set(spec *restore.Spec) error {
	if m.at != "" && m.exact != "" {
		return app.Usagef("specify --at or --exact, not both")
	}
	flag, at := "--at", m.at
	if spec.Exact = m.exact != ""; spec.Exact {
		flag, at = "--exact", m.exact
	}
	for _, text := range m.histories {
		var id archive.HistoryID
		if err := id.UnmarshalText([]byte(text)); err != nil {
			return app.Usagef("--history: %v", err)
		}
		spec.Histories = append(spec.Histories, id)
	}
	if at == "" && len(m.histories) > 0 {
		return app.Usagef("--history needs --at or --exact")
	}
	if spec.Latest = timetext.IsLatest(at); at == "" || spec.Latest {
		return nil
	}
	t, err := app.ParseTime(flag, at)
	if err != nil {
		return err
	}
	spec.AtMicros = uint64(t.UnixMicro())
	return nil
}

// resolveBackup puts the whole ID into the spec. Only a word that is none needs the folder: the nodes may reach it where this machine does not.
func resolveBackup(ctx context.Context, a *app.App, spec *restore.Spec, word string) error {
	if word == "" || word == "latest" {
		return nil
	}
	if id, err := manifest.ParseID(word); err == nil {
		spec.Backup = id
		return nil
	}
	return a.WithBackups(ctx, spec.From, func(s *store.Store) error {
		ids, err := app.FindBackups(ctx, s, word)
		if err == nil {
			spec.Backup = ids[0]
		}
		return err
	})
}
