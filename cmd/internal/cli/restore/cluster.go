package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/security/access"
	"github.com/pegasuskv/pegasus/internal/storage/remote"
	"github.com/pegasuskv/pegasus/internal/text/units"
	"github.com/pegasuskv/pegasus/internal/text/yamltext"
)

// clusterFlags are those of `pegasus restore cluster`.
type clusterFlags struct {
	from, backup, linksFile                    string
	at                                         moment
	missing, schedules, grants, wait, skipLost bool
	replicas                                   int32
	dryRun                                     *bool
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

Without --at, writes made after the backup are not restored. If the newest backup lacks tables that
older ones have, because it is partial or they were dropped, the command lists them and requires
--backup.

A backup made with --cluster also contains links, schedules and grants, which are restored only on
request; with --at, those of the last such backup. --links writes the links to a file: review it, and
run pegasus link apply once the tables are restored. --schedules creates the schedules, paused.
--grants adds the roles as they were, even if revoked since; --dry-run lists them. Tokens are not
backed up: see pegasus security token add.`,
		Example: `  pegasus restore cluster --from hdfs://namenode:8020/backups/east --at latest --dry-run
  pegasus restore cluster --from hdfs://namenode:8020/backups/east --at 2026-12-01T10:14:59Z --wait
  pegasus restore cluster --from hdfs://namenode:8020/backups/east --links links.yaml --schedules --wait`,
	}
	f.dryRun = app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := remote.Check(f.from); err != nil {
			return app.Usagef("--from: %v", err)
		}
		if err := app.CheckReplicas(int(f.replicas)); err != nil {
			return err
		}
		var when restore.Spec
		switch err := f.at.set(&when); {
		case err != nil:
			return err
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
	cmd.Flags().Int32Var(&f.replicas, "replicas", 0, "replica count `N` for every table (default: as it was)")
	cmd.Flags().BoolVar(&f.missing, "missing", false, "skip tables that the cluster already has")
	cmd.Flags().StringVar(&f.linksFile, "links", "", "write the backed-up links to this new `FILE`")
	cmd.Flags().BoolVar(&f.schedules, "schedules", false, "create the backed-up schedules, paused")
	cmd.Flags().BoolVar(&f.grants, "grants", false, "add the backed-up grants to those of the cluster")
	cmd.Flags().BoolVar(&f.wait, "wait", false, "wait until all tables are restored")
	return cmd
}

func (f *clusterFlags) wantsSettings() bool { return f.linksFile != "" || f.schedules || f.grants }

// fromBackup restores the tables of one backup.
func (f *clusterFlags) fromBackup(ctx context.Context, a *app.App, c app.Cluster) error {
	m, names, err := tablesToRestore(ctx, a, c, f.from, f.backup, f.missing)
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
	roles, rest, err := f.settingsOf(m)
	if err != nil {
		return err
	}
	if *f.dryRun {
		err := a.Change(true, fmt.Sprintf("restore %s of %s%s", cmp.Or(strings.Join(names, ", "), "no table"), m.ID, rest), nil)
		return errors.Join(err, refusals(ctx, a, c, f.from, m.ID, names), f.checkSettings(ctx, a, c, m, roles), checkJobs(ctx, a, c, specs))
	}
	if err := f.restoreSettings(ctx, a, c, m, roles, rest); err != nil {
		return err
	}
	return f.start(ctx, a, c, specs)
}

// settingsOf returns the roles to restore, and says what becomes of all that a backup has beside tables.
func (f *clusterFlags) settingsOf(m *manifest.Manifest) (roles access.Change, said string, err error) {
	roles, said, err = policyOf(m, f.grants, *f.dryRun)
	return roles, restOf(m, f.linksFile, f.schedules) + said, err
}

func (f *clusterFlags) restoreSettings(
	ctx context.Context, a *app.App, c app.Cluster, m *manifest.Manifest, roles access.Change, said string,
) error {
	if err := restoreLinks(a, m, f.linksFile); err != nil {
		return err
	}
	if len(roles.Grant)+len(roles.RevokeCertificates) > 0 {
		if err := a.ChangePolicy(ctx, c, roles); err != nil {
			return fmt.Errorf("restore the grants: %w", err)
		}
	}
	if f.schedules {
		if err := restoreSchedules(ctx, c, m); err != nil {
			return err
		}
	}
	if said != "" {
		fmt.Fprintf(a.Stderr, "backup %s%s\n", m.ID, said)
	}
	return nil
}

// checkSettings is the dry run of restoreSettings.
func (f *clusterFlags) checkSettings(ctx context.Context, a *app.App, c app.Cluster, m *manifest.Manifest, roles access.Change) error {
	if f.linksFile != "" && len(m.Links) > 0 {
		if err := app.CheckNewFile(f.linksFile); err != nil {
			return app.Preconditionf("--links: %v", err)
		}
	}
	return a.CheckRequest(ctx, c, func(ctx context.Context) error {
		return (&clusterFlags{schedules: f.schedules}).restoreSettings(ctx, a, c, m, roles, "")
	})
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

// start creates one job per table.
func (f *clusterFlags) start(ctx context.Context, a *app.App, c app.Cluster, specs []*restore.Spec) error {
	jobs := app.JobList{}
	for _, spec := range specs {
		j, err := c.CreateJob(ctx, "", restore.Kind, spec)
		if err != nil {
			return fmt.Errorf("restore table %s, after starting %s: %w", spec.Table, units.Plural(len(jobs), "other restore"), err)
		}
		jobs = append(jobs, j)
	}
	return followAll(ctx, a, c, jobs, f.wait)
}

// refusals returns why the jobs of some tables would fail, or nil.
func refusals(ctx context.Context, a *app.App, c app.Cluster, from string, backup manifest.ID, names []string) (all error) {
	for _, name := range names {
		switch o, err := askPlan(ctx, a, c, &restore.Spec{From: from, Backup: backup, Source: name, Table: name}); {
		case errors.Is(err, errNoPlan):
			fmt.Fprintf(a.Stderr, "pegasus: warning: table %s: %v\n", name, err)
		case err != nil:
			return errors.Join(all, err)
		case o.Refusal != "":
			all = errors.Join(all, app.Preconditionf("table %s cannot be restored: %s", name, o.Refusal))
		}
	}
	return all
}

// restOf says what becomes of that which a backup has beside tables, "" if it has nothing.
func restOf(m *manifest.Manifest, linksFile string, schedules bool) (text string) {
	switch {
	case len(m.Links) > 0 && linksFile != "":
		text += fmt.Sprintf("; its links are written to %s: correct the addresses, then run pegasus link apply -f %s", linksFile, linksFile)
	case len(m.Links) > 0:
		text += "; it also has links, which --links FILE writes to a file"
	}
	switch n := len(m.Schedules); {
	case n > 0 && schedules:
		text += fmt.Sprintf("; its schedules (%d) are created, paused", n)
	case n > 0:
		text += fmt.Sprintf("; it also has %s, which --schedules creates", units.Plural(n, "schedule"))
	}
	return text
}

// policyOf is grantsOf with the revoked certificates, which the grants would otherwise revive.
func policyOf(m *manifest.Manifest, wanted, list bool) (c access.Change, text string, err error) {
	if c.Grant, text, err = grantsOf(m, wanted, list); err != nil || !wanted || len(m.RevokedCertificates) == 0 {
		return c, text, err
	}
	if err := json.Unmarshal(m.RevokedCertificates, &c.RevokeCertificates); err != nil {
		return c, "", fmt.Errorf("revoked certificates of backup %s: %w", m.ID, err)
	}
	return c, fmt.Sprintf("%s; its revocations of certificates (%d) are restored", text, len(c.RevokeCertificates)), nil
}

// grantsOf returns the grants to restore, and continues the text of restOf.
func grantsOf(m *manifest.Manifest, wanted, list bool) (grants []access.Grant, text string, _ error) {
	if len(m.Grants) > 0 {
		if err := json.Unmarshal(m.Grants, &grants); err != nil {
			return nil, "", fmt.Errorf("grants of backup %s: %w", m.ID, err)
		}
	}
	switch {
	case len(grants) == 0 && wanted:
		return nil, "; it has no grants, which only backups made with --cluster contain", nil
	case len(grants) == 0:
		return nil, "", nil
	case !wanted:
		return nil, fmt.Sprintf("; it also has %s, which --grants restores", units.Plural(len(grants), "grant")), nil
	}
	text = fmt.Sprintf("; its grants (%d) are restored, but no tokens (pegasus security token add)", len(grants))
	for _, g := range grants {
		if err := g.Check(); err != nil {
			return nil, "", fmt.Errorf("grants of backup %s: %w", m.ID, err)
		} else if list {
			text += "; " + g.String()
		}
	}
	return grants, text, nil
}

// restoreLinks writes the links of a backup to a file, and leaves one alone that is there.
func restoreLinks(a *app.App, m *manifest.Manifest, file string) error {
	if file == "" || len(m.Links) == 0 {
		return nil
	}
	text, err := yamltext.FromJSON(m.Links)
	if err != nil {
		return fmt.Errorf("links of backup %s: %w", m.ID, err)
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return app.Preconditionf("--links: %v", err)
	}
	_, err = fmt.Fprintf(f, "# Links of cluster %s as of %s. The lost cluster is listed first: set its new addresses, and its token if others need one.\n%s",
		m.Cluster.Name, app.Stamp(m.ID.Time()), text)
	return errors.Join(err, f.Close())
}

// restoreSchedules makes those that the cluster lacks. They are paused: what they name is the lost cluster's, its folder of backups above all, which takes
// no backups of another one.
func restoreSchedules(ctx context.Context, c app.Cluster, m *manifest.Manifest) error {
	there, err := c.Schedules(ctx)
	if err != nil {
		return err
	}
	for _, s := range m.Schedules {
		if slices.ContainsFunc(there, func(o admin.Schedule) bool { return o.Name == s.Name }) {
			continue
		}
		if err := c.PutSchedule(ctx, s.Name, s.Kind, s.Cron, s.Spec); err != nil {
			return fmt.Errorf("schedule %s: %w", s.Name, err)
		}
		why := cmp.Or(s.Paused, fmt.Sprintf("restored from %s: set it again with a folder for this cluster, and resume it", m.ID))
		if err := c.PauseSchedule(ctx, s.Name, why); err != nil {
			return fmt.Errorf("pause schedule %s: %w", s.Name, err)
		}
	}
	return nil
}

// tablesToRestore are those of a backup. The cluster must have none of them, unless only missing ones are wanted.
func tablesToRestore(ctx context.Context, a *app.App, c app.Cluster, from, backup string, missing bool) (m *manifest.Manifest, names []string, err error) {
	there, err := app.TableNames(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	has := map[string]bool{}
	for _, name := range there {
		has[name] = true
	}
	err = a.WithBackups(ctx, from, func(s *store.Store) error {
		m, err = app.FindBackup(ctx, s, cmp.Or(backup, "latest"))
		if err != nil {
			return err
		}
		if backup == "" {
			if err := lacksNothing(ctx, s, m); err != nil {
				return err
			}
		}
		for _, t := range m.Tables {
			switch {
			case !has[t.Name]:
				names = append(names, t.Name)
			case !missing:
				return alreadyHas(t.Name)
			default:
				noteSkipped(a, t.Name)
			}
		}
		return nil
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
		if jobs[i] = j; j.Phase != "done" {
			failed++
		}
	}
	if err := a.Out.Print(app.JobList(jobs)); err != nil {
		return err
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d tables were not restored: see pegasus restore status JOB", failed, len(jobs))
	}
	return nil
}
