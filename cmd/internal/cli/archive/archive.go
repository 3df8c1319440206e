// Package archive implements `pegasus archive`: continuous log archiving for point-in-time recovery.
package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/bytesize"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/protection/recoverable"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

// Command returns `pegasus archive`.
func Command(a *app.App) *cobra.Command {
	return app.Group("archive", "Archive the log of tables continuously, for point-in-time recovery", newArchiveStartCmd(a), newArchiveStatusCmd(a), newArchiveStopCmd(a))
}

func newArchiveStartCmd(a *app.App) *cobra.Command {
	var to, retain string
	var retainTime, cutEvery time.Duration
	var newFolder bool
	var lock app.LockFlag
	cmd := &cobra.Command{
		Annotations: map[string]string{app.Waits: "archive"},
		Use:         "start TABLE", Short: "Start archiving the log of a table, or change the settings of its archive", Args: cobra.ExactArgs(1),
		Long: `Start archiving the log of a table. The nodes copy new writes to a backup folder
every few seconds. The command returns once every partition is being archived.

Point-in-time recovery also needs a backup taken after that. From then on, pegasus restore start
--at TIME can restore the table to any later point in time.

While the folder is unavailable, the nodes retain their log up to --retain-bytes and --retain-time.
Past either limit the archive has a gap, and points in time from the gap to the next backup cannot
be restored. An empty mount point or another folder at the same URL counts as unavailable. To accept
a new folder there, add --new-folder.

With --lock, the log and its base backup stay immutable. It stays in force until --lock 0.`,
		Example: `  pegasus archive start users --to hdfs://namenode:8020/backups/east
  pegasus backup create --tables users --to hdfs://namenode:8020/backups/east`,
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := remote.CheckWritable(to); err != nil {
			return app.Usagef("--to: %v", err)
		}
		size, err := bytesize.Parse(retain)
		if err != nil {
			return app.Usagef("--retain-bytes: %v", err)
		}
		if retainTime < time.Minute {
			return app.Usagef("--retain-time %s: want 1m or more", retainTime)
		}
		if cutEvery != 0 && cutEvery < 100*time.Millisecond {
			return app.Usagef("--cut-every %s: want 100ms or more, or 0 for never", cutEvery)
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			if _, err := app.FindTable(ctx, c, args[0]); err != nil {
				return err
			}
			to, err := spelledAsBefore(ctx, c, args[0], to)
			if err != nil {
				return err
			}
			old, err := settingsOf(ctx, c, args[0], to)
			if err != nil {
				return err
			}
			period, err := lock.Period(lockOf(old), to)
			if err != nil {
				return err
			}
			if s, spec, err := app.ArchivingSchedule(ctx, c, args[0], to); err != nil {
				return err
			} else if s != "" && period < spec.Lock {
				return app.Preconditionf("schedule %s locks this archive for %v: change the schedule's --lock first", s, spec.Lock.Duration())
			} else if s != "" && !archive.CutsWithCluster(cutEvery.Milliseconds()) {
				return app.Preconditionf("schedule %s cuts all its tables together, which needs a --cut-every between 100ms and %v", s, archive.MostBehind)
			}
			return a.Request(ctx, c, *dryRun, fmt.Sprintf("archive the log of table %s to %s%s", args[0], to, app.LockText(period)), func(ctx context.Context) error {
				info, err := c.Info(ctx)
				if err != nil {
					return err
				}
				config, err := json.Marshal(archive.Config{To: to, Lock: period, Owner: manifest.Cluster{UUID: info.UUID, ID: uint8(info.ID), Name: info.Name}})
				if err != nil {
					return err
				}
				next := admin.LinkStream{
					Name: archive.StreamPrefix + to, RetainBytes: uint64(size), RetainSeconds: int64(retainTime / time.Second),
					CutEveryMS: cutEvery.Milliseconds(), Config: config, NewDestination: newFolder,
				}
				if old.Name != "" {
					reportChanges(a, old, &next)
				}
				return startArchive(ctx, a, c, args[0], next)
			})
		})
	}
	cmd.Flags().StringVar(&to, "to", "", "`URL` of the backup folder, as the nodes see it: hdfs://HOST:PORT/PATH, s3://BUCKET/PATH or file:///PATH")
	cmd.Flags().StringVar(&retain, "retain-bytes", "10GiB", "maximum `SIZE` of log that a node retains while the folder is unavailable")
	cmd.Flags().DurationVar(&retainTime, "retain-time", archive.DefaultRetainTime, "maximum `TIME` that a node retains log while the folder is unavailable")
	cmd.Flags().DurationVar(&cutEvery, "cut-every", archive.DefaultCutEvery, "`TIME` between consistent cuts, the points that restore --at can choose; 0 = no cuts")
	cmd.Flags().BoolVar(&newFolder, "new-folder", false, "continue in the folder that is at the URL now, or create one, although the archive used another")
	lock.Add(cmd)
	_ = cmd.MarkFlagRequired("to") // the flag is there
	return cmd
}

// startArchive starts or changes an archive and waits until it runs. A new one is removed again if the
// folder refuses it, so that nodes do not retain their log for it.
func startArchive(ctx context.Context, a *app.App, c app.Cluster, table string, s admin.LinkStream) error {
	defer a.WarnOfBuckets(ctx, c, strings.TrimPrefix(s.Name, archive.StreamPrefix))
	before, err := app.Archives(ctx, c, table)
	if err != nil {
		return err
	}
	if err := c.PutStream(ctx, table, s); err != nil {
		return err
	}
	i := slices.IndexFunc(before, func(old admin.Stream) bool { return old.Name == s.Name })
	existed := i >= 0
	if existed && (lockOf(&before[i].LinkStream) == 0) != (lockOf(&s) == 0) {
		return awaitLockChange(ctx, a, c, &before[i], lockOf(&s) != 0)
	}
	err = a.AwaitArchive(ctx, c, table, s.Name)
	if err == nil && (!existed || s.NewDestination) {
		fmt.Fprintf(a.Stderr, "pegasus: point-in-time recovery starts at the next backup: %s\n",
			app.BackupCommand(table, strings.TrimPrefix(s.Name, archive.StreamPrefix)))
	}
	if !errors.Is(err, app.ErrFolderRefuses) || existed {
		return err
	}
	if undoErr := admin.RemoveStreamRoute.At(table).With("name", s.Name).Do(ctx, c, nil); undoErr != nil {
		return errors.Join(err, undoErr)
	}
	return fmt.Errorf("%w. The archive was not started: make the folder writable, or choose another", err)
}

// archiveList is what `pegasus archive status` prints.
type archiveList []archiveStatus

// States implements backup.ArchiveStates.
func States(streams []admin.Stream) (render.Tabler, bool) {
	list := make(archiveList, len(streams))
	for i := range streams {
		list[i].Stream = streams[i]
	}
	return list, !slices.ContainsFunc(list, archiveStatus.unhealthy)
}

func (l archiveList) Table() render.Table {
	t := render.Table{
		Columns: []string{"TABLE", "TO", "STATE", "LAG", "REACHES TO", "WRITTEN", "RETENTION LEFT"}, Right: []int{3, 5},
		Empty: "no table is archived: pegasus archive start TABLE --to URL",
	}
	var notes []string
	for _, s := range l {
		reached := "-"
		if !s.Out.Reached.IsZero() {
			reached = app.Stamp(s.Out.Reached)
		}
		table := s.Table
		if s.Dropped {
			table += " (dropped)"
			notes = append(notes, fmt.Sprintf("%s: the last writes to dropped table %d are not archived yet", s.Table, s.TableID))
		}
		if s.Out.State == admin.StreamNoTable {
			notes = append(notes, s.Table+": the next table with this name will be archived, unless you run pegasus archive stop "+s.Table)
		}
		state, to := app.StateText(&s.Out), app.ArchiveFolder(&s.Stream)
		switch {
		case s.Recoverable != nil && s.Recoverable.Fix != "":
			state += ", " + strings.ReplaceAll(s.Recoverable.State, "-", " ")
			notes = append(notes, fmt.Sprintf("%s: %s: %s", s.Table, s.Recoverable.Why, s.Recoverable.Fix))
		case s.Recoverable != nil && s.Recoverable.State == admin.RecoverableNeedsKey:
			state += ", needs key"
			notes = append(notes, fmt.Sprintf("%s: %s. Add its file to backup.decryption_key_files on every node, or make a new backup: %s",
				s.Table, s.BaseError, app.BackupCommand(s.Table, to)))
		case s.Base == baseMissing && s.BaseError != "":
			state += ", damaged"
			notes = append(notes, fmt.Sprintf("%s: %s. Current writes cannot be restored until the next backup: %s",
				s.Table, s.BaseError, app.BackupCommand(s.Table, to)))
		case s.Base == baseMissing:
			state += ", needs backup"
			notes = append(notes, s.Table+": current writes cannot be restored, because the folder has no backup of "+
				"this table from after the archive began or last had a gap: "+app.BackupCommand(s.Table, to))
		case s.Base == baseUnknown && s.Recoverable != nil && s.Recoverable.Base != "":
			state += ", backup unchecked"
			notes = append(notes, s.Table+": "+s.BaseError+": wait, or see pegasus cluster health")
		case s.Base == baseUnknown:
			state += ", backup unchecked"
			notes = append(notes, fmt.Sprintf("%s: cannot check the folder for a backup (%s). If none was made since "+
				"the archive began at %s, current writes cannot be restored: %s",
				s.Table, s.BaseError, app.Stamp(time.Unix(int64(s.Out.Generation), 0)), app.BackupCommand(s.Table, to)))
		}
		notes = append(notes, s.planNotes()...)
		t.Rows = append(t.Rows, []string{
			table, to, state, app.LagText(&s.Out, true), reached, units.Bytes(s.Out.Bytes),
			app.RetentionText(s.Out.Retention),
		})
		if w := s.Out.Worst; w != nil && w.Why != "" {
			notes = append(notes, s.Table+": partition "+strconv.Itoa(int(w.Partition))+": "+w.Why)
			if w.Cause() == errcode.NotMounted {
				notes = append(notes, s.Table+": if the folder is lost for good, continue in a new one: "+newFolderCommand(&s.Stream))
			}
		}
		if text := app.LastError(&s.Out); text != "-" {
			notes = append(notes, s.Table+": last error: "+text)
		}
	}
	t.Note = strings.Join(notes, "\n")
	return t
}

// spelledAsBefore returns a URL as a table's archive has it, so that a trailing slash starts no second one.
func spelledAsBefore(ctx context.Context, c app.Cluster, table, url string) (string, error) {
	archives, err := app.Archives(ctx, c, table)
	spelled := url
	for i := range archives {
		if old := app.ArchiveFolder(&archives[i]); old == url {
			return url, nil
		} else if strings.TrimRight(old, "/") == strings.TrimRight(url, "/") {
			spelled = old
		}
	}
	return spelled, err
}

// newFolderCommand repeats the settings of an archive, which would otherwise return to their defaults.
func newFolderCommand(s *admin.Stream) string {
	command := fmt.Sprintf("pegasus archive start %s --to %s --new-folder --retain-bytes %d --cut-every %s",
		quote.Word(s.Table), quote.Word(app.ArchiveFolder(s)), s.RetainBytes, time.Duration(s.CutEveryMS)*time.Millisecond)
	if retain := time.Duration(s.RetainSeconds) * time.Second; retain >= time.Minute { // the flag takes no less
		command += " --retain-time " + retain.String()
	}
	return command
}

// planNotes say what can be restored, and how much of that has been read back.
func (s *archiveStatus) planNotes() (notes []string) {
	r := s.Recoverable
	if r == nil {
		return nil
	}
	if r.State == admin.RecoverableNeedsBackup {
		notes = append(notes, s.Table+": "+r.Why)
	}
	if r.Base != "" {
		notes = append(notes, fmt.Sprintf("%s: restorable up to %s from backup %s; %s",
			s.Table, app.Stamp(r.Until), r.Base, recoverable.VerifiedText(r.VerifiedUntil, r.LastVerified)))
	}
	if !r.Since.IsZero() {
		notes = append(notes, s.Table+": restorable since "+app.Stamp(r.Since))
	}
	for _, w := range r.Warnings {
		notes = append(notes, s.Table+": warning: "+w)
	}
	return notes
}

func newArchiveStatusCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "status [TABLE]", Aliases: []string{"ls", "show"}, Short: "Show the state, lag and base backup of log archives", Args: cobra.MaximumNArgs(1),
		Long: `Show the state of log archives. LAG is the age of the oldest write that is not
archived yet. Writes since then are lost if the cluster is lost now, so compare it with your
recovery point objective (RPO). The last storage error stays visible after recovery.

Exits with status 10 if an archive is failing or lags by more than 30 seconds, or if a restore of
its latest writes would be refused: the folder lacks a backup, part of the log or a key, is known to
be damaged, or cannot be read. The control plane plans that restore from indexes and sizes. What
pegasus backup verify or rehearse has not read back is shown as unverified. It also exits with 10 if a
table lacks the archive that a schedule with --archive, even a paused one, is to give it.`,
		Example: "  pegasus archive status\n  pegasus archive status users -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			table := strings.Join(args, "")
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
				list, err := app.Archives(ctx, c, table)
				if err != nil {
					return err
				}
				if table != "" && len(list) == 0 {
					return app.Preconditionf("table %s is not archived: pegasus archive start %s --to URL", table, table)
				}
				checked := checkBases(ctx, a, c, list)
				if err := a.Out.Print(checked); err != nil {
					return err
				}
				lacking, err := unarchived(ctx, c, table, list)
				if err != nil {
					return err
				}
				a.Warn(lacking...)
				if len(lacking) > 0 || slices.ContainsFunc(checked, archiveStatus.unhealthy) {
					return app.ErrUnhealthy
				}
				return nil
			})
		},
	}
}
