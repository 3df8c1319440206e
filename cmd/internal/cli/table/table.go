// Package table implements `pegasus table`.
package table

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/server/envs"
)

// Command returns `pegasus table`.
func Command(a *app.App) *cobra.Command {
	return app.Group("table", "Create, list, change, drop and recall tables",
		newTableLsCmd(a), newTableCreateCmd(a), newTableDescribeCmd(a), newTableDropCmd(a), newTableRecallCmd(a),
		newTableRenameCmd(a), newTableSwapCmd(a), newTableReplicasCmd(a), newTableEnvCmd(a), newTableHotspotsCmd(a),
		newTableSplitCmd(a), newTableCompactCmd(a), newTableVerifyCmd(a))
}

// tableList is what `pegasus table ls` prints.
type tableList []admin.Table

func (l tableList) Table() render.Table {
	t := render.Table{
		Columns: []string{"ID", "NAME", "STATUS", "PARTITIONS", "REPLICAS", "ENVS", "CREATED", "EXPIRES"},
		Right:   []int{0, 3, 4, 5}, Empty: "no tables: pegasus table create NAME",
	}
	for _, one := range l {
		t.Rows = append(t.Rows, []string{
			strconv.Itoa(int(one.ID)), one.Name, one.Status, strconv.Itoa(one.Partitions), strconv.Itoa(one.Replicas),
			strconv.Itoa(len(one.Envs)), app.Stamp(one.Created), stampOf(one.Expires),
		})
	}
	return t
}

func stampOf(t *time.Time) string {
	if t == nil {
		return "-"
	}
	return app.Stamp(*t)
}

func newTableLsCmd(a *app.App) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List tables",
		Example: "  pegasus table ls\n  pegasus table ls --all -o json      # including dropped tables that can be recalled",
		Args:    cobra.NoArgs,
		RunE: a.Show(func(ctx context.Context, c app.Cluster, _ []string) (render.Tabler, error) {
			tables, err := c.Tables(ctx, all)
			return append(tableList{}, tables...), err
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "include dropped tables whose data is still retained")
	return cmd
}

func newTableCreateCmd(a *app.App) *cobra.Command {
	var spec admin.Create
	var envs []string
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a table and wait until it is available",
		Long: `Create a table and wait until all its partitions serve requests. The partition count
is a power of two; choose one that gives each node four to eight. NAME has 1 to 256
ASCII letters, digits, underscores, dots and colons.`,
		Example: `  pegasus table create users --partitions 16
  pegasus table create sessions --partitions 8 --env default_ttl=3600
  pegasus table create users --partitions 16 --if-not-exists   # for scripts`,
		Args: cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		spec.Name = args[0]
		var err error
		if spec.Envs, err = app.ParseEnvs(envs); err == nil {
			err = app.CheckCreate(spec)
		}
		if err != nil {
			return err
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error { return createTable(ctx, a, c, spec, wait, *dryRun) })
	}
	cmd.Flags().IntVarP(&spec.Partitions, "partitions", "p", 8, "number of partitions, a power of two")
	cmd.Flags().IntVarP(&spec.Replicas, "replicas", "r", 0, "replicas per partition; 0 = the cluster's default")
	cmd.Flags().StringArrayVarP(&envs, "env", "e", nil, "table setting, `NAME=VALUE`; repeatable")
	cmd.Flags().DurationVar(&wait, "wait", 30*time.Second, "wait up to this long for all partitions to serve; 0s = do not wait")
	cmd.Flags().BoolVar(&spec.IfNotExists, "if-not-exists", false, "succeed if an identical table already exists")
	return cmd
}

func createTable(ctx context.Context, a *app.App, c app.Cluster, spec admin.Create, wait time.Duration, dryRun bool) error {
	envs.WarnNoEffect(a.Stderr, spec.Envs)
	if dryRun {
		if err := a.NameIsFree(ctx, c, spec.Name); err != nil && !spec.IfNotExists {
			return err
		}
		what := fmt.Sprintf("create table %s with %s", spec.Name, units.Plural(spec.Partitions, "partition"))
		return a.Request(ctx, c, true, what, func(ctx context.Context) error { return admin.CreateTableRoute.Do(ctx, c, spec) })
	}
	table, err := admin.CreateTableRoute.Call(ctx, c, spec)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("table %s has id %d, %s, %s", table.Name, table.ID, units.Plural(table.Partitions, "partition"), units.Plural(table.Replicas, "replica"))
	if err := a.Out.Print(app.Done{What: what, Made: table}); err != nil {
		return err
	}
	a.NoteArchives(ctx, c, table.Name)
	return awaitServing(ctx, a, c, *table, wait)
}

// awaitServing waits until every partition of a table has a leader and the table is available.
func awaitServing(ctx context.Context, a *app.App, c app.Cluster, table admin.Table, wait time.Duration) error {
	if wait <= 0 {
		return nil
	}
	defer a.Waiting("waiting for leaders")()
	return a.Await(ctx, a.Poll/4, wait, func() (string, error) {
		serving, available, err := servingOf(ctx, c, table)
		if err != nil || available && serving == table.Partitions {
			return "", err
		}
		return fmt.Sprintf("creation of table %s continues, with %d of %d partitions serving; "+
			"follow it with: pegasus partition ls %[1]s", table.Name, serving, table.Partitions), nil
	})
}

// servingOf counts the partitions of a table that serve, and says whether it is beyond being created.
func servingOf(ctx context.Context, c app.Cluster, table admin.Table) (serving int, available bool, err error) {
	partitions, err := c.Partitions(ctx, table.Name)
	if err != nil {
		return 0, false, err
	}
	for _, p := range partitions {
		if p.Serving {
			serving++
		}
	}
	tables, err := c.Tables(ctx, false)
	creating := slices.ContainsFunc(tables, func(t admin.Table) bool { return t.ID == table.ID && t.Status == "creating" })
	return serving, !creating, err
}

// tableFields lends its fields to tableDetail, under a name that leaves the method Table free.
type tableFields = admin.Table

// tableDetail is what `pegasus table describe` prints.
type tableDetail struct {
	tableFields
	States    map[string]int    `json:"partition_states"`
	SizeBytes uint64            `json:"size_bytes"`
	List      []admin.Partition `json:"partition_list"`
	Compared  time.Time         `json:"compared,omitzero"`
}

func (d tableDetail) Table() render.Table {
	rows := [][]string{
		{"name", d.Name}, {"id", strconv.Itoa(int(d.ID))}, {"status", d.Status},
		{"partitions", strconv.Itoa(d.Partitions)}, {"replicas", strconv.Itoa(d.Replicas)},
		{"created", app.Stamp(d.Created)}, {"size", units.Bytes(d.SizeBytes)},
	}
	for _, state := range []string{admin.Healthy, admin.Degraded, admin.Unavailable} {
		rows = append(rows, []string{state + " partitions", strconv.Itoa(d.States[state])})
	}
	if d.Replicas > 1 {
		rows = append(rows, []string{"replicas compared", d.comparison()})
	}
	if d.Linked {
		rows = append(rows, []string{"linked", "deletes leave tombstones: pegasus link status"})
	}
	if d.Split != "" {
		rows = append(rows, []string{"split", d.Split + ": pegasus job ls"})
	}
	if d.ReadOnly != "" {
		rows = append(rows, []string{"read only", d.ReadOnly})
	}
	for _, name := range slices.Sorted(maps.Keys(d.Envs)) {
		rows = append(rows, []string{"env " + name, d.Envs[name]})
	}
	return render.Table{Rows: rows}
}

func newTableDescribeCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:     "describe NAME",
		Aliases: []string{"info"},
		Short:   "Show a table's settings, size and partition health",
		Example: "  pegasus table describe users",
		Args:    cobra.ExactArgs(1),
		RunE: a.Show(func(ctx context.Context, c app.Cluster, args []string) (render.Tabler, error) {
			table, err := app.FindTable(ctx, c, args[0])
			if err != nil {
				return nil, err
			}
			partitions, err := c.Partitions(ctx, table.Name)
			return describe(table, partitions), err
		}),
	}
}

func describe(table admin.Table, partitions []admin.Partition) tableDetail {
	d := tableDetail{tableFields: table, States: map[string]int{}, List: partitions, Compared: admin.LastCompared(partitions)}
	for _, p := range partitions {
		d.States[p.State()]++
		d.SizeBytes += p.SizeBytes
	}
	return d
}

func newTableDropCmd(a *app.App) *cobra.Command {
	var hold time.Duration
	cmd := &cobra.Command{
		Use:        "drop NAME",
		SuggestFor: []string{"delete", "del", "rm", "remove"},
		Short:      "Drop a table; it can be recalled until its retention period ends",
		Example:    "  pegasus table drop users\n  pegasus table drop scratch --hold 1h --yes",
		Args:       cobra.ExactArgs(1),
	}
	dryRun, yes := app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.Flags().DurationVar(&hold, "hold", 0, "how long to retain the data before deleting it; 0s = meta.drop_hold")
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		table, err := findUnlinked(ctx, c, args[0])
		if err != nil {
			return err
		}
		info, err := c.Info(ctx)
		if err != nil {
			return err
		}
		what := fmt.Sprintf("drop table %s (id %d, %s) of cluster %s", table.Name, table.ID, units.Plural(table.Partitions, "partition"), info.Name)
		if !*dryRun {
			if err := a.Confirm(ctx, *yes, what, table.Name); err != nil {
				return err
			}
		}
		return a.Request(ctx, c, *dryRun, what, func(ctx context.Context) error {
			drop := admin.DropTableRoute.At(table.Name)
			if hold > 0 {
				drop = drop.With("hold_seconds", int64((hold+time.Second-1)/time.Second))
			}
			if err := drop.Do(ctx, c, nil); err != nil {
				return err
			}
			a.AwaitDrained(ctx, c, table.ID)
			return nil
		})
	})
	return cmd
}

func newTableRecallCmd(a *app.App) *cobra.Command {
	var as string
	cmd := &cobra.Command{
		Use:   "recall ID|NAME",
		Short: "Recall a dropped table with its data",
		Long: `Recall a dropped table with its data. If several dropped tables have the name, give
the ID. A log archive of the table resumes after a gap: points in time after the drop need a backup
made after the recall.`,
		Example: "  pegasus table ls --all                     # shows the ids\n  pegasus table recall users\n  pegasus table recall 7 --as users_old",
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.Flags().StringVar(&as, "as", "", "new name of the table (default: its old name)")
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		dropped, err := findDropped(ctx, c, args[0])
		if err != nil {
			return err
		}
		if other := dropped.OtherWriter; dropped.Dropped != nil && other.Affects(*dropped.Dropped) {
			a.Warn(fmt.Sprintf("%s may have been the writer of table %s until the drop, so this copy may lack writes. "+
				"If that cluster still has the dropped table, recall it there instead", other.Who(), dropped.Name))
		}
		name := cmp.Or(as, dropped.Name)
		return a.Request(ctx, c, *dryRun, fmt.Sprintf("recall table %d as %s", dropped.ID, name), func(ctx context.Context) error {
			return admin.RecallTableRoute.Do(ctx, c, admin.Recall{ID: dropped.ID, Name: as})
		})
	})
	return cmd
}

// findUnlinked returns a table that may lose its name. The control plane refuses others as well, but only after a dry run has passed, or somebody was
// asked to confirm.
func findUnlinked(ctx context.Context, c app.Cluster, name string) (admin.Table, error) {
	table, err := app.FindTable(ctx, c, name)
	if err != nil {
		return table, err
	}
	links, err := c.Links(ctx)
	for i := range links {
		if k := &links[i]; k.TableID == table.ID && k.Pair == "" {
			return table, app.Preconditionf("table %s is duplicated by link %s, and other clusters know it by this name: run pegasus link rm first", name, k.Name)
		}
	}
	if err != nil {
		return table, err
	}
	feeds, err := c.Feeds(ctx)
	for _, f := range feeds {
		if f.TableID == table.ID {
			return table, app.Preconditionf("table %s has the change feed %s: run pegasus link rm %[2]s first", name, f.Name)
		}
	}
	return table, err
}

// findDropped returns the dropped table of an id, or else the only one of a name.
func findDropped(ctx context.Context, c app.Cluster, which string) (admin.Table, error) {
	tables, err := c.Tables(ctx, true)
	if err != nil {
		return admin.Table{}, err
	}
	var named []admin.Table
	for _, t := range tables {
		switch dropped := t.Status == "dropped"; {
		case strconv.Itoa(int(t.ID)) == which && !dropped:
			return t, app.Preconditionf("table %d (%s) is not dropped, it is %s", t.ID, t.Name, t.Status)
		case strconv.Itoa(int(t.ID)) == which:
			return t, nil
		case t.Name == which && dropped:
			named = append(named, t)
		}
	}
	switch len(named) {
	case 0:
		return admin.Table{}, app.Preconditionf("there is no retained dropped table %s: see pegasus table ls --all", which)
	case 1:
		return named[0], nil
	}
	return admin.Table{}, app.Preconditionf("%d dropped tables are named %s; give the ID of one: see pegasus table ls --all", len(named), which)
}

func newTableRenameCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rename OLD NEW",
		Short: "Rename a table",
		Long: `Rename a table. Clients that open the old name afterwards get an error. Clients that already have
the table open keep reading and writing it until they next look up its name, such as after a change
of leader, even if a new table has taken that name. Restart them. Redis gateways follow the name
within two seconds.

To move running clients to another table, use pegasus table swap.`,
		Example: "  pegasus table rename users people",
		Args:    cobra.ExactArgs(2),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		if _, err := findUnlinked(ctx, c, args[0]); err != nil {
			return err
		}
		if err := a.NameIsFree(ctx, c, args[1]); err != nil {
			return err
		}
		return a.Request(ctx, c, *dryRun, fmt.Sprintf("rename table %s to %s", args[0], args[1]), func(ctx context.Context) error {
			if err := admin.RenameTableRoute.At(args[0]).Do(ctx, c, admin.Rename{Name: args[1]}); err != nil {
				return err
			}
			a.NoteArchives(ctx, c, args[1])
			return nil
		})
	})
	return cmd
}

func newTableSwapCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "swap NAME BY",
		Short: "Replace a table with another, such as a restored copy",
		Long: `Replace the table NAME with the table BY, atomically: clients of NAME then see the
rows of BY. The old table is dropped under the name BY, and pegasus table recall restores it while
its data is retained.

Nodes learn of the swap with their next heartbeat, within a second. Until then, clients that already
had NAME open still read and write the old table, and those writes are missing from the new one.
Stop writers first if that matters.

A log archive continues with the new table, and the command waits for that. Point-in-time recovery
then needs a new backup.`,
		Example: "  pegasus table swap users users_restored",
		Args:    cobra.ExactArgs(2),
	}
	dryRun, yes := app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if args[0] == args[1] {
			return app.Usagef("table %s cannot be swapped with itself", args[0])
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			return swapTable(ctx, a, c, args[0], args[1], *dryRun, *yes)
		})
	}
	return cmd
}

func swapTable(ctx context.Context, a *app.App, c app.Cluster, name, by string, dryRun, yes bool) error {
	old, err := findUnlinked(ctx, c, name)
	if err != nil {
		return err
	}
	if _, err := findUnlinked(ctx, c, by); err != nil {
		return err
	}
	archived, err := app.Archives(ctx, c, name)
	if err != nil {
		return err
	}
	archived = slices.DeleteFunc(archived, func(s admin.Stream) bool { return !s.Live() })
	what := fmt.Sprintf("put table %s in the place of %s, and drop the old table (id %d) with all its rows", by, name, old.ID)
	if pair, _ := admin.PairOf(ctx, c); pair != nil && pair.Covers(name) && // without an answer, only this warning is missing
		!slices.ContainsFunc(pair.Tables, func(t admin.PairTable) bool { return t.Name == by && t.Unprotected == "" }) {
		what += fmt.Sprintf("; %s then CANNOT FAIL OVER until the copy of %s at %s is current", name, by, pair.Remote)
	}
	if len(archived) > 0 {
		what += "; its log archive continues with the new table, and needs a new backup for point-in-time recovery"
	}
	if !dryRun {
		if err := a.Confirm(ctx, yes, what, name); err != nil {
			return err
		}
	}
	return a.Request(ctx, c, dryRun, what, func(ctx context.Context) error {
		if err := admin.SwapTableRoute.At(name).Do(ctx, c, admin.Swap{By: by}); err != nil {
			return err
		}
		a.AwaitDrained(ctx, c, old.ID)
		for i := range archived {
			if err := a.AwaitArchive(ctx, c, name, archived[i].Name); err != nil {
				return fmt.Errorf("table %s was swapped in, but its log archive is not confirmed: %w", by, err)
			}
		}
		return nil
	})
}

func newTableReplicasCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "replicas NAME COUNT",
		Short:   "Change the number of replicas per partition",
		Example: "  pegasus table replicas users 5 --dry-run",
		Args:    cobra.ExactArgs(2),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		count, err := strconv.Atoi(args[1])
		if err != nil || count < 1 || count > 5 {
			return app.Usagef("%q is not a number of replicas from 1 to 5", args[1])
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			table, err := app.FindTable(ctx, c, args[0])
			if err != nil {
				return err
			}
			what := fmt.Sprintf("change table %s from %d to %s", table.Name, table.Replicas, units.Plural(count, "replica"))
			return a.Request(ctx, c, *dryRun, what, func(ctx context.Context) error {
				return admin.SetReplicasRoute.At(table.Name).Do(ctx, c, admin.SetReplicas{Replicas: count})
			})
		})
	}
	return cmd
}
