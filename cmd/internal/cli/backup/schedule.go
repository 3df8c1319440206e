package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

func newBackupScheduleCmd(a *app.App) *cobra.Command {
	return app.Group("schedule", "Schedule backups, their retention, and restore tests",
		newScheduleSetCmd(a), newScheduleLsCmd(a), newSchedulePauseCmd(a), newScheduleResumeCmd(a), newScheduleRmCmd(a))
}

func newScheduleSetCmd(a *app.App) *cobra.Command {
	var b backupFlags
	var cron string
	var keepFor time.Duration
	var rehearse, wait bool
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Create or change a backup schedule", Args: cobra.ExactArgs(1),
		Long: `Create or change a backup schedule. --cron has five fields, in UTC: minute, hour, day
of the month, month and day of the week. A backup starts only after the previous one has ended. If
runs were missed because the schedule was paused or the cluster was down, one backup starts at once.

A backup is removed when none of --keep, --keep-for and --lock retains it. The last two also retain the
backup before that time, so that with a log archive all of it can be restored. Without --keep and
--keep-for, all backups are kept. Setting a schedule again replaces its settings and prints the changes,
but a --lock stays until --lock 0. With --no-log the backups keep no archived log, so that monthly
backups can share a folder with a short recovery window.

With --archive the schedule also archives the log of its tables, including future ones, and backs up
each at once when it is new, renamed or recalled. pegasus restore cluster --at can then restore all of
them to any time. The command returns once the archives run, or with --wait once they have their
backups. The setting stays until --archive=false, and the archives until pegasus archive stop.

For a second copy in another place, run pegasus backup mirror start.

With --rehearse the schedule creates no backups. It runs a restore test of the folder in --to, like
pegasus backup rehearse.`,
		Example: `  pegasus backup schedule set nightly --cron "0 2 * * *" --cluster --archive --to hdfs://namenode:8020/backups/east --keep 14
  pegasus backup schedule set hourly --cron "15 * * * *" --tables orders --to hdfs://nn:8020/backups/orders --keep-for 72h
  pegasus backup schedule set monthly --cron "0 3 1 * *" --cluster --no-log --to hdfs://namenode:8020/backups/east --keep 12
  pegasus backup schedule set proof --cron "0 6 * * 0" --rehearse --cluster --to hdfs://namenode:8020/backups/east`,
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		folders := 2
		if rehearse {
			folders = 1
		}
		if err := b.check(folders); err != nil {
			return err
		}
		for _, name := range []string{args[0], args[0] + secondSuffix}[:len(b.to)] {
			if err := (&job.Schedule{Name: name, Cron: cron}).Check(); err != nil {
				return app.Usagef("%v", err)
			}
		}
		b.spec.Schedule, b.spec.KeepSeconds = args[0], int64(keepFor/time.Second)
		kind := create.Kind
		spec := any(&b.spec)
		how := "back up %s to %s"
		if rehearse {
			if b.spec.KeepLast != 0 || keepFor != 0 || b.spec.BytesPerSecond != 0 || b.spec.Lock != 0 || b.spec.Archive || b.spec.NoLog {
				return app.Usagef("--archive, --keep, --keep-for, --lock, --no-log and --rate do not apply to --rehearse, which creates no backups")
			}
			kind = restore.RehearsalKind
			spec = &restore.RehearsalSpec{From: b.spec.To, Tables: b.spec.Tables}
			how = "rehearse the restore of %s from %s"
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			what, err := b.what(ctx, c)
			if err != nil {
				return err
			}
			old, err := findSchedule(ctx, c, args[0])
			if err != nil {
				return err
			}
			if !rehearse {
				if err := b.inherit(ctx, cmd, c, specOf(old.first)); err != nil {
					return err
				}
			}
			if b.spec.NoLog && b.spec.Archive {
				return app.Usagef("--no-log does not apply to a schedule with --archive: use a second schedule for backups without log")
			}
			if wait && !b.spec.Archive {
				return app.Usagef("--wait needs --archive: other schedules make their first backup at the time in --cron")
			}
			second, err := old.planSecond(&b)
			if err != nil {
				return err
			}
			if err := b.checkSecond(ctx, c, old, cron); err != nil {
				return err
			}
			if old.first != nil {
				old.settings().reportChanges(a, &settings{Spec: b.spec, folders: b.to, cron: cron, rehearse: rehearse})
			}
			for _, to := range b.to {
				if !mirror.Same(to, specOf(old.first).To) && !mirror.Same(to, specOf(old.second).To) {
					warnOfTakeover(ctx, a, c, &b.spec, to, "")
				}
			}
			return a.Request(ctx, c, *dryRun, fmt.Sprintf("schedule %s: at %q "+how+"%s", args[0], cron, what, b.spec.To, archiveText(&b.spec)+app.LockText(b.spec.Lock)+second), func(ctx context.Context) error {
				if err := c.PutSchedule(ctx, args[0], kind, cron, spec); err != nil {
					return err
				}
				if err := old.setSecond(ctx, c, &b, cron); err != nil {
					return fmt.Errorf("schedule %s was set, but not its second folder; run the command again: %w", args[0], err)
				}
				defer a.WarnOfBuckets(ctx, c, b.to...)
				return b.settleArchives(ctx, a, c, old, wait)
			})
		})
	}
	b.add(cmd)
	cmd.Flags().StringVar(&cron, "cron", "", "cron `EXPRESSION`, in UTC")
	cmd.Flags().IntVar(&b.spec.KeepLast, "keep", 0, "keep the newest `N` backups of this schedule")
	cmd.Flags().DurationVar(&keepFor, "keep-for", 0, "recovery window: keep the backups of the last `TIME`, such as 720h, and the one before")
	cmd.Flags().BoolVar(&b.spec.Archive, "archive", false, "also archive the log of the tables, and back up new ones at once")
	cmd.Flags().BoolVar(&wait, "wait", false, "with --archive, wait until every table has a backup")
	cmd.Flags().BoolVar(&rehearse, "rehearse", false, "schedule restore tests instead of backups")
	_ = cmd.MarkFlagRequired("cron") // the flag is there
	return cmd
}

// secondSuffix ends the name under which the control plane has the second folder of a schedule. There it is a schedule like any other, so that jobs,
// failures and the age of the last good backup are its own. Its spec names the first one, and so do its backups.
const secondSuffix = "-2"

// schedulePair is what the control plane has of a schedule, nil for what it has not.
type schedulePair struct {
	first, second *admin.Schedule
	taken         bool // another schedule has the name of the second
}

func findSchedule(ctx context.Context, c app.Cluster, name string) (p schedulePair, err error) {
	all, err := c.Schedules(ctx)
	for _, s := range all {
		switch {
		case s.Name == name:
			p.first = &s
		case s.Name == name+secondSuffix && isSecond(&s):
			p.second = &s
		case s.Name == name+secondSuffix:
			p.taken = true
		}
	}
	return p, err
}

// specOf returns the spec of a schedule of backups, and the zero value for another or none.
func specOf(s *admin.Schedule) (spec create.Spec) {
	if s != nil && s.Kind == create.Kind {
		_ = json.Unmarshal(s.Spec, &spec) // as it was checked
	}
	return spec
}

func (p schedulePair) settings() *settings {
	s := &settings{Spec: specOf(p.first), cron: p.first.Cron, rehearse: p.first.Kind == restore.RehearsalKind}
	if s.rehearse {
		var spec restore.RehearsalSpec
		_ = json.Unmarshal(p.first.Spec, &spec) // as it was checked
		s.To = spec.From
		s.Tables = spec.Tables
		s.All = len(spec.Tables) == 0
	}
	s.folders = []string{s.To}
	if p.second != nil {
		s.folders = append(s.folders, specOf(p.second).To)
	}
	return s
}

func isSecond(s *admin.Schedule) bool {
	var spec create.Spec
	return s.Kind == create.Kind && json.Unmarshal(s.Spec, &spec) == nil && s.Name == spec.Schedule+secondSuffix
}

// planSecond says in words what setSecond would do, or why the schedule cannot be set.
func (p schedulePair) planSecond(b *backupFlags) (string, error) {
	switch name := b.spec.Schedule; {
	case p.first != nil && isSecond(p.first):
		return "", app.Preconditionf("%s is the second folder of schedule %s: change that schedule instead", name, strings.TrimSuffix(name, secondSuffix))
	case len(b.to) > 1 && p.taken:
		return "", app.Preconditionf("the second folder needs the name %s, which another schedule has: remove that schedule, or choose another name", name+secondSuffix)
	case len(b.to) > 1:
		return fmt.Sprintf(", and as %s to %s", name+secondSuffix, b.to[1]), nil
	case p.second != nil:
		return ", and remove its second folder's schedule " + p.second.Name, nil
	}
	return "", nil
}

// setSecond makes, changes or removes the schedule of the second folder. A new one is paused if the first is.
func (p schedulePair) setSecond(ctx context.Context, c app.Cluster, b *backupFlags, cron string) error {
	name, spec := b.spec.Schedule+secondSuffix, b.spec
	if len(b.to) == 1 {
		if p.second == nil {
			return nil
		}
		return admin.RemoveScheduleRoute.At(name).Do(ctx, c, nil)
	}
	spec.To = b.to[1]
	err := c.PutSchedule(ctx, name, create.Kind, cron, &spec)
	if err == nil && p.second == nil && p.first != nil && p.first.Paused != "" {
		err = admin.PauseScheduleRoute.At(name).Do(ctx, c, admin.Reason{Reason: p.first.Paused})
	}
	return err
}

// scheduleList is what `pegasus backup schedule ls` prints.
type scheduleList []admin.Schedule

func (l scheduleList) Table() render.Table {
	t := render.Table{
		Columns: []string{"SCHEDULE", "CRON (UTC)", "WHAT", "FOLDER", "KEEP", "NEXT", "LAST GOOD", "LAST JOB"},
		Empty:   "no schedules: pegasus backup schedule set NAME",
	}
	for _, s := range l {
		what, to, kept := scheduled(&s)
		next := app.Stamp(time.Unix(s.NextUnix, 0))
		if s.Paused != "" {
			next = "paused: " + s.Paused
		}
		good := "never"
		if s.GoodUnix != 0 {
			good = units.Age(max(time.Since(time.Unix(s.GoodUnix, 0)), 0)) + " ago"
		} else if s.LastJob == "" { // its folder may have backups all the same
			good = "no run yet"
		}
		t.Rows = append(t.Rows, []string{s.Name, s.Cron, what, to, kept, next, good, s.LastJob})
	}
	return t
}

// scheduled says what the jobs of a schedule do, with which folder, and what they keep.
func scheduled(s *admin.Schedule) (what, folder, kept string) {
	set := schedulePair{first: s}.settings()
	spec := set.Spec
	if set.rehearse {
		return "rehearse " + tablesOf(&spec), spec.To, ""
	}
	return tablesOf(&spec) + archiveText(&spec), spec.To, keeps(&spec) + app.LockText(spec.Lock)
}

func tablesOf(spec *create.Spec) string {
	if spec.All {
		return "all tables"
	}
	return strings.Join(spec.Tables, ", ")
}

func keeps(spec *create.Spec) string {
	var kept []string
	if spec.KeepLast > 0 {
		kept = append(kept, fmt.Sprint(spec.KeepLast))
	}
	if spec.KeepSeconds > 0 {
		kept = append(kept, (time.Duration(spec.KeepSeconds) * time.Second).String())
	}
	if len(kept) == 0 {
		return "all"
	}
	return strings.Join(kept, ", ")
}

func newScheduleLsCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List backup schedules", Args: cobra.NoArgs,
		Example: "  pegasus backup schedule ls",
		RunE: a.Show(func(ctx context.Context, c app.Cluster, _ []string) (render.Tabler, error) {
			all, err := c.Schedules(ctx)
			other := func(s admin.Schedule) bool { return s.Kind != create.Kind && s.Kind != restore.RehearsalKind }
			return slices.DeleteFunc(append(scheduleList{}, all...), other), err
		}),
	}
}

func newSchedulePauseCmd(a *app.App) *cobra.Command {
	var reason string
	cmd := scheduleChange(a, &cobra.Command{
		Use: "pause NAME", Short: "Pause a backup schedule", Example: "  pegasus backup schedule pause nightly --reason \"HDFS migration\"",
	}, func(ctx context.Context, c app.Cluster, name string) error {
		return admin.PauseScheduleRoute.At(name).Do(ctx, c, admin.Reason{Reason: reason})
	})
	cmd.Flags().StringVar(&reason, "reason", "by an operator", "reason, shown by backup schedule ls")
	return cmd
}

func newScheduleResumeCmd(a *app.App) *cobra.Command {
	return scheduleChange(a, &cobra.Command{
		Use: "resume NAME", Short: "Resume a paused backup schedule", Example: "  pegasus backup schedule resume nightly",
	}, func(ctx context.Context, c app.Cluster, name string) error {
		return admin.PauseScheduleRoute.At(name).Do(ctx, c, admin.Reason{Reason: ""})
	})
}

func newScheduleRmCmd(a *app.App) *cobra.Command {
	return scheduleChange(a, &cobra.Command{
		Use: "rm NAME", Short: "Remove a backup schedule, and keep its backups", Example: "  pegasus backup schedule rm nightly",
	}, func(ctx context.Context, c app.Cluster, name string) error {
		return admin.RemoveScheduleRoute.At(name).Do(ctx, c, nil)
	})
}

// scheduleChange completes a command that changes one schedule, with its second folder.
func scheduleChange(a *app.App, cmd *cobra.Command, do func(ctx context.Context, c app.Cluster, name string) error) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			p, err := findSchedule(ctx, c, args[0])
			if err != nil {
				return err
			}
			if p.first == nil {
				return app.Preconditionf("there is no schedule %s: see pegasus backup schedule ls", args[0])
			}
			what := cmd.Name() + " schedule " + args[0]
			if p.second != nil {
				what += " and " + p.second.Name
				if err := app.Precheck(ctx, c, func(ctx context.Context) error { return do(ctx, c, args[0]) }); err != nil {
					return err
				}
			}
			return a.Request(ctx, c, *dryRun, what, func(ctx context.Context) error {
				if p.second != nil { // before the first, so that the verb can be repeated
					if err := do(ctx, c, p.second.Name); err != nil {
						return err
					}
				}
				defer noteLeftArchives(ctx, a, c, p)
				return do(ctx, c, args[0])
			})
		})
	}
	return cmd
}
