package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

// clusterFlags are those of `pegasus restore cluster`.
type clusterFlags struct {
	from, backup, linksFile                    string
	at                                         moment
	missing, schedules, grants, wait, skipLost bool
	replicas                                   int32
	dryRun                                     *bool
	perTable                                   bool
	moves                                      moves
	given                                      *pflag.FlagSet
}

func newRestoreClusterCmd(a *app.App) *cobra.Command {
	var f clusterFlags
	cmd := &cobra.Command{
		Use: "cluster", Short: "Restore all tables under their original names, from a backup or to a point in time", Args: cobra.NoArgs,
		Long: `Restore all tables under their original names, typically on a new cluster after the
old one was lost. One job is started per table.

--at replays the log archives to the last consistent cut of all tables up to TIME. The cluster gets
the tables that existed then, with their names, envs and replica counts of that time. If one cannot be
restored, the command refuses unless --skip-unrestorable is given. --dry-run lists them all.
A refusal prints the latest common time that works. --at latest --per-table instead restores each table
to its own latest time, which loses less, but leaves the tables inconsistent with each other.

Without --at, writes made after the backup are not restored. If the newest backup lacks tables that
older ones have, because it is partial or they were dropped, the command lists them and requires
--backup.

A backup made with --cluster also contains links, schedules and grants, which are restored only on
request; with --at, those of the last such backup. --links writes the links to a file: review it, and
run pegasus link apply once the tables are restored. --schedules creates the schedules, paused,
because their folders are the lost cluster's. With --move they get new folders, back up the restored
tables and run, and the mirrors start again. Add --missing to do that after an earlier restore.
--grants adds the roles as they were, even if revoked since; --dry-run lists them. Tokens are not
backed up: see pegasus security token add.`,
		Example: `  pegasus restore cluster --from hdfs://namenode:8020/backups/east --at latest --dry-run
  pegasus restore cluster --from hdfs://namenode:8020/backups/east --at 2026-12-01T10:14:59Z --wait
  pegasus restore cluster --from hdfs://namenode:8020/backups/east --links links.yaml --schedules --wait
  pegasus restore cluster --from s3://vault/east --at latest --grants --schedules --move s3://vault/east=s3://vault/east-2 --wait`,
	}
	f.dryRun = app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := remote.Check(f.from); err != nil {
			return app.Usagef("--from: %v", err)
		}
		if err := app.CheckReplicas(int(f.replicas)); err != nil {
			return err
		}
		if err := f.moves.check(); err != nil {
			return err
		}
		f.given = cmd.Flags()
		var when restore.Spec
		switch err := f.at.set(&when); {
		case err != nil:
			return err
		case len(f.moves) > 0 && (!f.schedules || !f.wait):
			return app.Usagef("--move needs --schedules and --wait: the schedules start once the tables are restored")
		case f.perTable && !when.Latest:
			return app.Usagef("--per-table needs --at latest")
		case f.at.at == "" && f.skipLost:
			return app.Usagef("--skip-unrestorable needs --at")
		case f.at.at == "":
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error { return f.fromBackup(ctx, a, c) })
		case f.backup != "":
			return app.Usagef("specify --at or --backup, not both: each table starts from its own newest backup")
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error { return f.toTime(ctx, a, c, &when) })
	}
	cmd.Flags().StringVar(&f.from, "from", "", "`URL` of the backup folder, as the nodes see it: hdfs://HOST:PORT/PATH, s3://BUCKET/PATH or file:///PATH")
	cmd.Flags().StringVar(&f.backup, "backup", "", "`ID` of the backup (default: the newest, if it has all tables that older ones have)")
	cmd.Flags().StringVar(&f.at.at, "at", "", atUsage)
	cmd.Flags().StringSliceVar(&f.at.histories, "history", nil, "history to follow for each table whose log archive has several: `ID,...`")
	cmd.Flags().BoolVar(&f.skipLost, "skip-unrestorable", false, "with --at, leave out the tables that cannot be restored to the cut")
	cmd.Flags().BoolVar(&f.perTable, "per-table", false, "with --at latest, restore each table to its own latest time instead of a common cut")
	cmd.Flags().Int32Var(&f.replicas, "replicas", 0, "replica count `N` for every table (default: as it was)")
	cmd.Flags().BoolVar(&f.missing, "missing", false, "skip tables that the cluster already has")
	cmd.Flags().StringVar(&f.linksFile, "links", "", "write the backed-up links to this new `FILE`")
	cmd.Flags().BoolVar(&f.schedules, "schedules", false, "create the backed-up schedules, paused")
	cmd.Flags().StringArrayVar((*[]string)(&f.moves), "move", nil, "run the schedules and mirrors of a folder, or of those below it, in a new one: `OLD=NEW`; can be repeated")
	cmd.Flags().BoolVar(&f.grants, "grants", false, "add the backed-up grants to those of the cluster")
	cmd.Flags().BoolVar(&f.wait, "wait", false, "wait until all tables are restored")
	return cmd
}

func (f *clusterFlags) wantsSettings() bool { return f.linksFile != "" || f.schedules || f.grants }

// fromBackup restores the tables of one backup.
func (f *clusterFlags) fromBackup(ctx context.Context, a *app.App, c app.Cluster) error {
	m, names, err := f.tablesToRestore(ctx, a, c)
	if err == nil && len(names) == 0 && !f.wantsSettings() {
		err = app.Preconditionf("the cluster already has all tables of backup %s", m.ID)
	}
	if err != nil {
		return err
	}
	var specs []*restore.Spec
	for _, name := range names {
		if _, err := nodesFor(ctx, c, name, cmp.Or(f.replicas, m.Table(name).ReplicaCount)); err != nil {
			return err
		}
		specs = append(specs, &restore.Spec{From: f.from, Backup: m.ID, Source: name, Table: name, Replicas: f.replicas})
	}
	if f.backup == "" && slices.ContainsFunc(m.Tables, func(t manifest.Table) bool { return t.Archived }) {
		fmt.Fprintln(a.Stderr, "pegasus: this restores the newest backup only. For later writes in the log archive, add --at latest")
	}
	set, err := f.settingsOf(ctx, a, c, m)
	if err != nil {
		return err
	}
	refused := checkPlans(ctx, a, c, f.from, m.ID, names) // without a dry run, each job reports its own refusal
	if *f.dryRun {
		err := a.Change(true, fmt.Sprintf("restore %s of %s%s", cmp.Or(strings.Join(names, ", "), "no table"), m.ID, set.said), nil)
		return errors.Join(err, refused, f.checkSettings(ctx, a, c, set), checkJobs(ctx, a, c, specs))
	}
	if err := f.restoreSettings(ctx, a, c, set); err != nil {
		return err
	}
	return f.start(ctx, a, c, specs, set)
}

// checkJobs is the dry run of start.
func checkJobs(ctx context.Context, a *app.App, c app.Cluster, specs []*restore.Spec) error {
	for _, spec := range specs {
		if err := a.CheckJob(ctx, c, restore.Kind, spec); err != nil {
			return fmt.Errorf("restore table %s: %w", spec.Table, err)
		}
	}
	return nil
}

// start creates one job per table, and protects the tables once they are restored.
func (f *clusterFlags) start(ctx context.Context, a *app.App, c app.Cluster, specs []*restore.Spec, set *settings) error {
	jobs := app.JobList{}
	for _, spec := range specs {
		j, err := c.CreateJob(ctx, "", restore.Kind, spec)
		if err != nil {
			return fmt.Errorf("restore table %s, after starting %s: %w", spec.Table, units.Plural(len(jobs), "other restore"), err)
		}
		jobs = append(jobs, j)
	}
	if err := followAll(ctx, a, c, jobs, f.wait); err != nil {
		return err
	}
	if err := set.protection.start(ctx, a, c); err != nil {
		return fmt.Errorf("the tables are restored, but not all are protected; fix this, and repeat the command with --missing: %w", err)
	}
	return nil
}

// checkPlans prints the warnings about restoring some tables, and returns why their jobs would fail, or nil.
func checkPlans(ctx context.Context, a *app.App, c app.Cluster, from string, backup manifest.ID, names []string) (all error) {
	for _, name := range names {
		switch o, err := askPlan(ctx, a, c, &restore.Spec{From: from, Backup: backup, Source: name, Table: name}); {
		case errors.Is(err, errNoPlan):
			fmt.Fprintf(a.Stderr, "pegasus: warning: table %s: %v\n", name, err)
		case err != nil:
			return errors.Join(all, err)
		case o.Refusal != "":
			all = errors.Join(all, app.Preconditionf("table %s cannot be restored: %s", name, o.Refusal))
		default:
			for _, w := range o.Warnings {
				fmt.Fprintf(a.Stderr, "pegasus: warning: table %s: %s\n", name, w)
			}
		}
	}
	return all
}

// tablesToRestore are those of a backup. The cluster must have none of them, unless only missing ones are wanted.
func (f *clusterFlags) tablesToRestore(ctx context.Context, a *app.App, c app.Cluster) (m *manifest.Manifest, names []string, err error) {
	there, err := app.TableNames(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	has := map[string]bool{}
	for _, name := range there {
		has[name] = true
	}
	err = a.WithBackups(ctx, f.from, func(s *store.Store) error {
		m, err = app.FindBackup(ctx, s, cmp.Or(f.backup, "latest"))
		if err != nil {
			return err
		}
		if f.backup == "" {
			if err := lacksNothing(ctx, s, m); err != nil {
				return err
			}
		}
		for _, t := range m.Tables {
			switch {
			case !has[t.Name]:
				names = append(names, t.Name)
			case !f.missing:
				return alreadyHas(t.Name)
			default:
				noteSkipped(a, t.Name)
			}
		}
		warnOfOtherMirrors(ctx, a, s, m)
		return f.addLaterRevocations(ctx, a, s, m)
	})
	return m, names, err
}

func alreadyHas(table string) error {
	return app.Preconditionf("the cluster already has table %s: drop or rename it, or add --missing to restore only the others", table)
}

func noteSkipped(a *app.App, table string) {
	fmt.Fprintf(a.Stderr, "pegasus: table %s is skipped, because the cluster has one of that name; its rows are not compared\n", table)
}

// lacksNothing refuses the newest backup if older ones have more tables: whoever has lost a cluster would take what it has for all.
func lacksNothing(ctx context.Context, s *store.Store, newest *manifest.Manifest) error {
	ids, err := s.Backups(ctx)
	if err != nil {
		return err
	}
	last := map[string]manifest.ID{} // tables that it lacks -> newest backup that has them
	for _, id := range ids {
		m, err := s.Manifest(ctx, id)
		if errors.Is(err, store.ErrNoBackup) || errors.Is(err, manifest.ErrInvalid) {
			continue
		}
		if err != nil {
			return err
		}
		for _, t := range m.Tables {
			if newest.Table(t.Name) == nil {
				last[t.Name] = id
			}
		}
	}
	if len(last) == 0 {
		return nil
	}
	var lost []string
	for _, name := range slices.Sorted(maps.Keys(last)) {
		lost = append(lost, fmt.Sprintf("%s (last in %s)", name, last[name]))
	}
	return app.Preconditionf("the newest backup, %s, lacks tables that older ones have: %s. Choose a backup with --backup ID, then restore the other tables with --missing. "+
		"With log archives, --at latest restores all tables",
		newest.ID, strings.Join(lost, ", "))
}

// followAll waits for jobs if asked to, and prints how they are. One that did not end well is an error.
func followAll(ctx context.Context, a *app.App, c app.Cluster, jobs []admin.Job, wait bool) error {
	failed := 0
	for i := range jobs {
		if !wait {
			continue
		}
		j, err := a.FollowJob(ctx, c, jobs[i].ID)
		if err != nil {
			return err
		}
		jobs[i] = j
		if j.Phase != "done" {
			failed++
		}
	}
	if err := a.Out.Print(app.JobList(jobs)); err != nil {
		return err
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d tables were not restored: see pegasus job show JOB", failed, len(jobs))
	}
	return nil
}
