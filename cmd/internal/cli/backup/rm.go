package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

func newBackupRmCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rm URL ID...",
		Short: "Remove backups",
		Long: `Remove backups permanently; in a bucket with versioning, hide them. Other backups are unaffected, but points in time that
depend on a removed backup can no longer be restored. A backup that a job is reading cannot be
removed. Run pegasus backup gc afterwards to free the space.

A backup made without --no-log keeps all archived log after it, so a manual one does that for ever.
With --log-only the backups stay, and the log that only they keep may expire. A table's last intact
backup still keeps its log.`,
		Example: `  pegasus backup rm hdfs://namenode:8020/backups/east 20261201T101500`,
		Args:    cobra.MinimumNArgs(2),
	}
	dryRun, yes := app.DryRunFlag(cmd), app.YesFlag(cmd)
	logOnly := cmd.Flags().Bool("log-only", false, "keep the backups, but let the archived log after them expire")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			ids, err := findEvenMissing(cmd.Context(), s, args[1:])
			if err != nil {
				return err
			}
			return backupRm(cmd.Context(), a, s, ids, *logOnly, *dryRun, *yes)
		})
	}
	return cmd
}

// findEvenMissing is app.FindBackups, but also takes the full ID of a backup whose manifest is missing.
func findEvenMissing(ctx context.Context, s *store.Store, words []string) (ids []manifest.ID, _ error) {
	var listed []string
	for _, word := range words {
		id, err := manifest.ParseID(word)
		if err == nil {
			if m, err := s.ManifestCopy(ctx, id); m != nil || errors.Is(err, manifest.ErrInvalid) {
				ids = append(ids, id)
				continue
			}
		}
		listed = append(listed, word)
	}
	found, err := app.FindBackups(ctx, s, listed...)
	return append(ids, found...), err
}

func backupRm(ctx context.Context, a *app.App, s *store.Store, ids []manifest.ID, logOnly, dryRun, yes bool) error {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = string(id)
	}
	what := fmt.Sprintf("permanently remove %s from %s", strings.Join(names, ", "), s)
	remove := s.Remove
	if logOnly {
		what, remove = fmt.Sprintf("keep %s in %s, but give up the later points in time that depend on it", strings.Join(names, ", "), s), s.ReleaseLog
		for _, id := range ids {
			if m, err := s.Manifest(ctx, id); err == nil && m.Schedule != "" {
				a.Warn(fmt.Sprintf("backup %s is not manual: this SHORTENS the recovery window of schedule %q, if that still exists", id, m.Schedule))
			}
		}
	} else if v, plan, err := surveyLog(ctx, s, nil); err == nil { // a damaged folder must not stop a removal
		a.Warn(windowWarnings(v.Copies, plan, names)...)
	}
	if err := checkUnpinned(ctx, s, ids); err != nil {
		return err
	}
	if !dryRun {
		if err := a.Confirm(ctx, yes, what, "yes"); err != nil {
			return err
		}
	}
	return a.Change(dryRun, what, func() error {
		for _, id := range ids {
			if err := remove(ctx, id); err != nil {
				return err
			}
		}
		return nil
	})
}

// windowWarnings names the scheduled backups, among some to be removed, that have log after them.
func windowWarnings(copies []retention.Copy, plan *retention.Plan, ids []string) (warnings []string) {
	for _, c := range copies {
		if c.Schedule != "" && plan.LogBytes[c.Backup] > 0 && slices.Contains(ids, c.Backup) {
			warnings = append(warnings, fmt.Sprintf("removing backup %s SHORTENS the recovery window of schedule %q: the times up to "+
				"the next backup are lost, unless an older one stays and its log has no gap", c.Backup, c.Schedule))
		}
	}
	return slices.Compact(warnings)
}

// checkUnpinned refuses backups that a job is reading, as store.Store.Remove does.
func checkUnpinned(ctx context.Context, s *store.Store, ids []manifest.ID) error {
	pins, err := s.Pins(ctx)
	for _, pin := range pins {
		for _, id := range pin.Backups {
			if slices.Contains(ids, id) {
				return fmt.Errorf("backup %s: %w: %s (%s)", id, store.ErrPinned, pin.Name, pin.Why)
			}
		}
	}
	return err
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
	t := render.Table{Rows: [][]string{{fmt.Sprintf("%s %s, %s", verb, units.Plural(s.Removed, "object"), units.Bytes(uint64(s.RemovedBytes)))}}}
	if s.Archive.Segments > 0 {
		t.Rows[0][0] += fmt.Sprintf("; %s of log archives, %s", units.Plural(s.Archive.Segments, "segment"), units.Bytes(uint64(s.Archive.Bytes)))
	}
	if s.Temporary.Removed > 0 {
		t.Rows[0][0] += "; " + units.Plural(s.Temporary.Removed, "temporary file")
	}
	if s.Waiting > 0 {
		t.Note = fmt.Sprintf("Kept %s that running jobs may need: %s. Run this again when they have ended",
			units.Plural(s.Waiting, "object"), strings.Join(s.WaitingFor, ", "))
	}
	t.Note = strings.TrimSpace(t.Note + "\n" + s.Temporary.note())
	return t
}

func newBackupGCCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gc URL",
		Short: "Delete files that no backup needs",
		Long: `Delete the files and the archived log of removed backups, and the files of failed jobs, unless
another backup needs them. Backups, restores and copies can run at the same time: files that they
may need are kept until the next run.

Other files that no backup needs are orphans, and are only reported. They may belong to a backup
whose manifest was moved, so check pegasus backup ls before you pass --orphans.

Temporary files of killed writers are deleted once they are --tmp-age old; younger ones are listed.
Deleting one that is in use damages nothing, but that file has to be written again.`,
		Example: `  pegasus backup gc hdfs://namenode:8020/backups/east --dry-run`,
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	tmpAge := cmd.Flags().Duration("tmp-age", time.Hour, "delete temporary files older than `TIME`; 0 = all")
	orphans := cmd.Flags().Bool("orphans", false, "also delete the unneeded files that no removal or failed job has recorded")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *tmpAge < 0 {
			return app.Usagef("--tmp-age %s: want 0 or more", *tmpAge)
		}
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			if *orphans {
				s = s.WithOrphans()
			}
			done := a.Waiting("deleting unused files")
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
			defer a.Warn(retention.OrphanWarnings(args[0], result.OrphanBytes+retired.OrphanBytes)...)
			_, plan, err := surveyLog(cmd.Context(), s, nil)
			if err == nil {
				defer a.Warn(plan.Hold.Warnings(args[0])...)
			}
			return errors.Join(a.Out.Print(swept{*dryRun, result, retired, temporary}), tmpErr, err)
		})
	}
	return cmd
}

func newBackupKeyCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "key FILE",
		Short: "Generate an encryption key for backups",
		Long: `Generate an encryption key for backups, and write it to FILE. Set backup.key_file to
it on every node. Keep a copy apart from the backups: if the key is lost, the backups cannot be
read.`,
		Example: `  pegasus backup key /etc/pegasus/backup.key`,
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if err := app.CheckNewFile(args[0]); errors.Is(err, fs.ErrExist) {
			return app.Preconditionf("%v: an existing key is never overwritten", err)
		} else if err != nil {
			return err
		}
		return a.Change(*dryRun, "create key file "+args[0], func() error {
			f, err := os.OpenFile(args[0], os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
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
		Short: "Copy a backup to another folder",
		Long: `Copy a backup to the folder TO, for example in another datacentre. The copy is
self-contained, and only files that TO lacks are transferred. TO then belongs to the cluster that
made the backup.

With --log, TO must exist, and also gets the archived log that its backups keep and that it lacks.
That repairs a folder from its mirror. A damaged copy of the backup is replaced.

A schedule with --archive backs up new tables between its runs. If the newest backup is one of those,
latest means the schedule's last regular backup and all that it has made since.`,
		Example: `  pegasus backup copy hdfs://namenode:8020/backups/east latest file:///mnt/vault/east`,
		Args:    cobra.ExactArgs(3),
	}
	dryRun := app.DryRunFlag(cmd)
	withLog := cmd.Flags().Bool("log", false, "also copy the archived log that TO lacks")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			ids, err := app.FindWholeBackups(cmd.Context(), s, args[1])
			if err != nil {
				return err
			}
			if err := remote.Check(args[2]); err != nil {
				return app.Usagef("%v", err)
			}
			for _, id := range ids {
				m, err := s.Manifest(cmd.Context(), id)
				if err != nil {
					return err
				}
				if *dryRun {
					if err := a.CheckOwner(cmd.Context(), args[2], m.Cluster.UUID); err != nil {
						return err
					}
				}
				what := fmt.Sprintf("copy %s from %s to %s", id, s, args[2])
				do := func() error { return backupCopy(cmd.Context(), a, s, m, args[2]) }
				if *withLog {
					what, do = what+", with the log", func() error { return copyWithLog(cmd.Context(), a, s, id, args[2]) }
				}
				if err := a.Change(*dryRun, what, do); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return cmd
}

func backupCopy(ctx context.Context, a *app.App, from *store.Store, m *manifest.Manifest, url string) error {
	files, err := a.Storage().Open(ctx, url, nil)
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
	key, err := store.ReadKeyList(a.Client.BackupKeyFile)
	if err != nil {
		return err
	}
	copied, err := store.Copy(ctx, from, m.ID, to.WithKey(key), store.UploadOptions{Progress: bar.Add})
	if err == nil && copied == (store.Uploaded{}) {
		fmt.Fprintf(a.Stderr, "pegasus: %s has the backup already, and its contents were not read: pegasus backup verify checks them\n", to)
	}
	return err
}
