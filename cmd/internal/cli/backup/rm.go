package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/remote"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
)

func newBackupRmCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rm URL ID...",
		Short: "Remove backups",
		Long: `Remove backups. No other backup loses anything by it. The space comes free with pegasus backup gc. A backup that a job reads is
refused.`,
		Example: `  pegasus backup rm hdfs://namenode:8020/backups/east 20261201T101500`,
		Args:    cobra.MinimumNArgs(2),
	}
	dryRun, yes := app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			ids, err := app.FindBackups(cmd.Context(), s, args[1:]...)
			if err != nil {
				return err
			}
			return backupRm(cmd.Context(), a, s, ids, *dryRun, *yes)
		})
	}
	return cmd
}

func backupRm(ctx context.Context, a *app.App, s *store.Store, ids []manifest.ID, dryRun, yes bool) error {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = string(id)
	}
	what := fmt.Sprintf("remove %s from %s", strings.Join(names, ", "), s)
	if !dryRun {
		if err := a.Confirm(ctx, yes, what, "yes"); err != nil {
			return err
		}
	}
	return a.Change(dryRun, what, func() error {
		for _, id := range ids {
			if err := s.Remove(ctx, id); err != nil {
				return err
			}
		}
		return nil
	})
}

// swept is what `pegasus backup gc` prints.
type swept struct {
	DryRun bool `json:"dry_run,omitempty"`
	store.SweepResult
	Archive   archive.Retired  `json:"archive"`
	Temporary sweptTemporaries `json:"temporary"`
}

func (s swept) Table() render.Table {
	verb := "removed"
	if s.DryRun {
		verb = "dry run, would remove"
	}
	t := render.Table{Rows: [][]string{{fmt.Sprintf("%s %s objects, %s", verb, render.Count(int64(s.Removed)), render.Bytes(uint64(s.RemovedBytes)))}}}
	if s.Archive.Segments > 0 {
		t.Rows[0][0] += fmt.Sprintf("; %s segments of log archives, %s", render.Count(s.Archive.Segments), render.Bytes(uint64(s.Archive.Bytes)))
	}
	if s.Temporary.Removed > 0 {
		t.Rows[0][0] += fmt.Sprintf("; %s temporary files", render.Count(int64(s.Temporary.Removed)))
	}
	if s.Waiting > 0 {
		t.Note = fmt.Sprintf("%s objects wait for jobs that may need them: %s. Run it again when they have ended",
			render.Count(int64(s.Waiting)), strings.Join(s.WaitingFor, ", "))
	}
	t.Note = strings.TrimSpace(t.Note + "\n" + s.Temporary.note())
	return t
}

func newBackupGCCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gc URL",
		Short: "Free the space that no backup needs",
		Long: `Free the space of backups that were removed, and what jobs have left that died. Backups, restores and copies may go on meanwhile:
what they may need stays until the next run. Log archives keep what is younger than the oldest backup of their table.

Temporary files of killed writers are removed once they are --tmp-age old; younger ones are listed.
Removing one that is in use damages nothing, but that file has to be written again.`,
		Example: `  pegasus backup gc hdfs://namenode:8020/backups/east --dry-run`,
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	tmpAge := cmd.Flags().Duration("tmp-age", time.Hour, "remove temporary files that are `TIME` old; 0 = all")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *tmpAge < 0 {
			return app.Usagef("--tmp-age %s: want 0 or more", *tmpAge)
		}
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			done := a.Waiting("sweeping")
			// This goes first because it frees quota. If it fails, the rest is still swept.
			temporary, tmpErr := sweepTemporaries(cmd.Context(), s.Files(), *tmpAge, *dryRun)
			retired, err := archive.Retire(cmd.Context(), s, *dryRun) // it lets go of objects
			result := store.SweepResult{}
			if err == nil {
				result, err = s.Sweep(cmd.Context(), *dryRun)
			}
			done()
			if err != nil {
				return err
			}
			return errors.Join(a.Out.Print(swept{*dryRun, result, retired, temporary}), tmpErr)
		})
	}
	return cmd
}

func newBackupKeyCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "key FILE",
		Short: "Make a key that backups are encrypted with",
		Long: `Make a key that backups are encrypted with, for backup.key_file of every node. Keep a copy where the backups are not: without the key nobody
can read them.`,
		Example: `  pegasus backup key /etc/pegasus/backup.key`,
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		return a.Change(*dryRun, "make the key "+args[0], func() error {
			f, err := os.OpenFile(args[0], os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
			if errors.Is(err, fs.ErrExist) {
				return app.Preconditionf("%v: a key is never written over", err)
			}
			if err != nil {
				return err
			}
			_, err = f.WriteString(store.NewKeyText())
			return errors.Join(err, f.Sync(), f.Close())
		})
	}
	return cmd
}

func newBackupCopyCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "copy URL ID TO",
		Short: "Copy a backup into another folder",
		Long: `Copy a backup into the folder TO, such as one in another datacentre. It is whole there, and only what that folder lacks is
sent. The folder belongs to the cluster of the backup.`,
		Example: `  pegasus backup copy hdfs://namenode:8020/backups/east latest file:///mnt/vault/east`,
		Args:    cobra.ExactArgs(3),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			m, err := app.FindBackup(cmd.Context(), s, args[1])
			if err != nil {
				return err
			}
			if err := remote.Check(args[2]); err != nil {
				return app.Usagef("%v", err)
			}
			what := fmt.Sprintf("copy %s from %s to %s", m.ID, s, args[2])
			return a.Change(*dryRun, what, func() error { return backupCopy(cmd.Context(), a, s, m, args[2]) })
		})
	}
	return cmd
}

func backupCopy(ctx context.Context, a *app.App, from *store.Store, m *manifest.Manifest, url string) error {
	files, err := remote.Open(ctx, url, a.Client.HDFS, nil)
	if err != nil {
		return err
	}
	defer files.Close()
	to, err := store.Create(ctx, files, m.Cluster)
	if err != nil {
		return err
	}
	bar := a.Progress("copying "+string(m.ID), backupRowOf(m, map[string]bool{}).Bytes)
	defer bar.Done()
	key, err := store.ReadKey(a.Client.BackupKeyFile)
	if err != nil {
		return err
	}
	_, err = store.Copy(ctx, from, m.ID, to.WithKey(key), store.UploadOptions{Progress: bar.Add})
	return err
}
