package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func UnsafeCommand(a *app.App) *cobra.Command {
	cmd := app.Group("unsafe", "Give up what is lost for good, so that the rest serves again", newUnsafeRecoverCmd(a), newUnsafeRebuildMetaCmd(a))
	cmd.Long = `Verbs for the day on which more was lost than the cluster can replace by itself. They break promises: acknowledged writes may be
gone, and what they give up must never come back to work. Each says with --dry-run what would be lost.`
	return cmd
}

// recoveryList is what `pegasus unsafe recover --dry-run` prints.
type recoveryList []admin.Recovery

func (l recoveryList) Table() render.Table {
	t := render.Table{
		Columns: []string{"TABLE", "PARTITION", "KEEPS", "UP TO", "KNOWN LOST", "GIVEN UP"},
		Right:   []int{4}, Empty: "no partition has lost its quorum",
	}
	for _, r := range l {
		keeps, upTo, known := "nothing: "+r.Why, "-", "-"
		if r.Member != 0 {
			keeps = fmt.Sprintf("node %d", r.Node)
			if r.OnHold {
				keeps += " (an old copy)"
			}
			upTo = fmt.Sprintf("%s (entry %d)", app.StampMillis(r.Newest), r.LastIndex)
			known = fmt.Sprintf("%d entries", r.MissingEntries)
		}
		var gone []string
		for _, g := range r.Lost {
			gone = append(gone, fmt.Sprintf("node %d: %s", g.Node, g.Why))
		}
		t.Rows = append(t.Rows, []string{r.Table, r.Partition, keeps, upTo, known, strings.Join(gone, "; ")})
	}
	return t
}

// recoverBatch is how many partitions are recovered with one call.
const recoverBatch = 100

func newUnsafeRecoverCmd(a *app.App) *cobra.Command {
	var dryRun, yes *bool
	cmd := &cobra.Command{
		Use:   "recover [TABLE]",
		Short: "Let partitions that have lost their quorum carry on with the best copy that is left",
		Long: `Let partitions (of a table, or all) whose majority of replicas is lost for good carry on with the best copy that is left, and
fill the others from it.

Kept is everything in the log of that copy. Lost is what was acknowledged later, on the replicas that are gone: UP TO says
from when on. KNOWN LOST counts entries that others were heard to have applied; more may be.

Make sure that the nodes that are given up are stopped, and stay so until this has ended: two halves of a partition
that both serve can not be joined again. When they come back afterwards, what they hold is removed.`,
		Example: "  pegasus unsafe recover --dry-run\n  pegasus unsafe recover users --yes",
		Args:    cobra.MaximumNArgs(1),
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		table := ""
		if len(args) > 0 {
			if table = args[0]; table == "" {
				return app.Usagef("the name of the table is empty: leave it out to recover those of all tables")
			}
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			list, err := c.Recoveries(ctx, table)
			if err != nil {
				return err
			}
			if *dryRun {
				return a.Out.Print(recoveryList(list))
			}
			return recoverPartitions(ctx, a, c, list, *yes)
		})
	}
	return cmd
}

func recoverPartitions(ctx context.Context, a *app.App, c app.Cluster, list []admin.Recovery, yes bool) error {
	all := len(list)
	possible := slices.DeleteFunc(slices.Clone(list), func(r admin.Recovery) bool { return r.Member == 0 })
	switch {
	case all == 0:
		return app.Preconditionf("no partition has lost its quorum: nothing was done")
	case len(possible) == 0:
		return app.Preconditionf("none of the %d partitions without a quorum has a copy that can be used: nothing was done", all)
	}
	if err := recoveryList(list).Table().Write(a.Stderr); err != nil {
		return err
	}
	info, err := c.Info(ctx)
	if err != nil {
		return err
	}
	question := fmt.Sprintf("recover %d of %d partitions of cluster %s, and lose what their copies do not have", len(possible), all, info.Name)
	if err := a.Confirm(ctx, yes, question, info.Name); err != nil {
		return err
	}
	done := 0
	for batch := range slices.Chunk(possible, recoverBatch) {
		if err := c.Recover(ctx, batch); err != nil {
			return fmt.Errorf("after %d partitions: %w", done, err)
		}
		done += len(batch)
	}
	err = a.Change(false, fmt.Sprintf("recover %d of %d partitions: they serve in a moment, and are filled up where nodes are left for that", done, all),
		func() error { return nil })
	if err == nil && done < all {
		return fmt.Errorf("%d partitions have no copy that can be used, and stay down: pegasus unsafe recover --dry-run", all-done)
	}
	return err
}

// rebuildView shows admin.Rebuild.
type rebuildView struct{ admin.Rebuild }

func (r rebuildView) Table() render.Table {
	if r.Refused != "" && r.UUID == "" { // nothing was looked for
		return render.Table{Rows: [][]string{{"not possible", r.Refused}}}
	}
	rows := [][]string{{"begins at", fmt.Sprintf("node %d (%s)", r.Node, r.Addr)}, {"cluster", r.UUID}}
	for _, n := range r.Nodes {
		rows = append(rows, []string{"node", fmt.Sprintf("%d (%s), %d replicas", n.ID, n.Addr, n.Replicas)})
	}
	for _, t := range r.Tables {
		rows = append(rows, []string{"table", fmt.Sprintf("%d %s (%s), replicas of %d of %d partitions", t.ID, t.Name, t.Status, t.Found, t.Partitions)})
	}
	for _, p := range r.Problems {
		rows = append(rows, []string{"problem", p})
	}
	if r.Refused != "" {
		rows = append(rows, []string{"not possible", r.Refused})
	}
	return render.Table{Rows: rows}
}

func newUnsafeRebuildMetaCmd(a *app.App) *cobra.Command {
	var dryRun, yes *bool
	cmd := &cobra.Command{
		Use:   "rebuild-meta",
		Short: "Rebuild the control plane from what the data nodes hold, when most of its members are lost for good",
		Long: `Rebuild the control plane from what the data nodes hold, when a majority of its members has lost its disks for good. Each
replica knows its table, its group and its members, so tables, partitions and nodes are found again. Lost are: settings
of the control plane that were changed, jobs, schedules of backups, links, drained nodes, and tables that no node has a replica of.
Apply the file of links again at once: until then tables with a strict fence take no writes.

Start all members of the control plane, with whatever disks they have, and all data nodes that can be started; after some
seconds --dry-run shows what was found. The member that hears most nodes begins alone, the others join it by themselves.
If a majority of the old members may still be alive somewhere, do not do this: bring those back.`,
		Example: "  pegasus unsafe rebuild-meta --dry-run\n  pegasus unsafe rebuild-meta --yes",
		Args:    cobra.NoArgs,
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			plan, err := c.RebuildPlan(ctx)
			if err != nil {
				return err
			}
			if *dryRun {
				return a.Out.Print(rebuildView{plan})
			}
			if err := (rebuildView{plan}).Table().Write(a.Stderr); err != nil {
				return err
			}
			if plan.Refused != "" {
				return app.Preconditionf("%s: nothing was done", plan.Refused)
			}
			question := fmt.Sprintf("rebuild the control plane at node %d (%s), with %d tables and %d nodes", plan.Node, plan.Addr, len(plan.Tables), len(plan.Nodes))
			if err := a.Confirm(ctx, *yes, question, "rebuild"); err != nil {
				return err
			}
			return a.Change(false, fmt.Sprintf("rebuild the control plane at node %d: the other members join it in a moment", plan.Node),
				func() error { return c.RebuildMeta(ctx, plan) })
		})
	}
	return cmd
}
