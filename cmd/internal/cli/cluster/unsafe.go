package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// UnsafeCommand returns `pegasus unsafe`.
func UnsafeCommand(a *app.App) *cobra.Command {
	cmd := app.Group("unsafe", "Recover from a permanent loss of quorum, at the risk of losing data", newUnsafeRecoverCmd(a), newUnsafeRebuildMetaCmd(a))
	cmd.Long = `Commands for failures that the cluster cannot repair by itself. They can LOSE
ACKNOWLEDGED WRITES, and the nodes that they exclude must stay stopped. Run each with --dry-run
first to see what would be lost. See docs/runbooks/quorum-lost.md.`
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
		keeps := "nothing: " + r.Why
		upTo := "-"
		known := "-"
		if r.Member != 0 {
			keeps = fmt.Sprintf("node %d", r.Node)
			switch {
			case len(r.Merged) > 0:
				keeps = fmt.Sprintf("the readable parts on nodes %v", r.Merged)
				if len(r.FilesMissing) > 0 {
					keeps += fmt.Sprintf(" (FILES MISSING on %v: only the log)", r.FilesMissing)
				}
			case r.OnHold:
				keeps += " (an old copy)"
			case r.Lossless:
				keeps += " (every write)"
			}
			upTo = fmt.Sprintf("entry %d", r.LastIndex)
			if !r.Newest.IsZero() {
				upTo = fmt.Sprintf("%s (%s)", app.StampMillis(r.Newest), upTo)
			}
			known = fmt.Sprintf("%d entries", r.MissingEntries)
			if r.MissingEntries == 1 {
				known = "1 entry"
			}
			if r.LogsDamaged { // such a log reports only the entries before its damage
				upTo, known = "unknown", "unknown"
				if !r.Newest.IsZero() {
					upTo = app.StampMillis(r.Newest)
				}
			}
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
		Short: "Restart partitions that have lost their quorum from the best surviving replica",
		Long: `Restart partitions that have permanently lost a majority of their replicas (default:
in all tables). Each continues from its best surviving replica, and its other replicas are rebuilt
from that one. If damaged replicas may have more, their readable parts are merged instead. The
command waits for that, and exits with status 10 if it lists key ranges that no replica could read.

Everything in the log of that replica is kept. Writes that were acknowledged later are LOST: UP TO
shows the log's last entry and its time. KNOWN LOST counts the entries that
other replicas had reported as applied; more may be lost.

Make sure that the nodes under GIVEN UP are stopped until this command has ended: if two halves of a
partition both serve, they cannot be merged. When those nodes return afterwards, their old replicas
are deleted, or set aside if they have lost writes.`,
		Example: "  pegasus unsafe recover --dry-run\n  pegasus unsafe recover users --yes",
		Args:    cobra.MaximumNArgs(1),
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		table := ""
		if len(args) > 0 {
			if table = args[0]; table == "" {
				return app.Usagef("the table name is empty: omit it to recover the partitions of all tables")
			}
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			list, err := settledPlans(ctx, a, c, table)
			if err != nil {
				return err
			}
			if len(list) > 0 && admin.LeaderPredates(ctx, c, metaapi.Version4) {
				a.Warn("the control plane's leader runs release 0.3.0 or earlier, which merges no damaged replicas and sets none aside: " +
					"it DELETES those under GIVEN UP even if they have more writes, so first copy the data directories of their nodes")
			}
			if slices.ContainsFunc(list, func(r admin.Recovery) bool { return r.LogsDamaged }) {
				a.Warn("raft logs are damaged or missing, so writes after UP TO may be LOST without a trace, and no key range is listed for them: " +
					"if clients have written later, see \"A damaged raft log\" in docs/reference/failures.md")
			}
			if slices.ContainsFunc(list, func(r admin.Recovery) bool { return len(r.FilesMissing) > 0 }) {
				a.Warn("nodes with FILES MISSING give only their raft logs, so rows that are intact on their disks may be LOST: " +
					"if those disks still exist, first mount them and restart the nodes; pegasus cluster health names the directories")
			}
			if *dryRun {
				possible, refused := withReplica(list)
				return cmp.Or(a.Out.Print(recoveryList(list)), refused, staysDown(len(list)-len(possible)))
			}
			return recoverPartitions(ctx, a, c, list, *yes)
		})
	}
	return cmd
}

// reportsWithin is how long a new leader of the control plane may take to hear every node, or to find it dead.
const reportsWithin = 30 * time.Second

func settledPlans(ctx context.Context, a *app.App, c app.Cluster, table string) (list []admin.Recovery, err error) {
	_ = a.Await(ctx, a.Poll, reportsWithin, func() (string, error) { // the last plans are the result, even after a timeout
		var plans admin.PartitionList[admin.Recovery]
		plans, err = admin.RecoveriesRoute.With("table", table).Call(ctx, c, nil)
		if list = plans.Partitions; slices.ContainsFunc(list, func(r admin.Recovery) bool { return r.Pending }) {
			return "a node has yet to report", nil
		}
		return "", nil
	})
	return list, err
}

func recoverPartitions(ctx context.Context, a *app.App, c app.Cluster, list []admin.Recovery, yes bool) error {
	all := len(list)
	possible, err := withReplica(list)
	if err != nil {
		return err
	}
	if err := recoveryList(list).Table().Write(a.Stderr); err != nil {
		return err
	}
	info, err := c.Info(ctx)
	if err != nil {
		return err
	}
	question := fmt.Sprintf("recover %d of %d partitions of cluster %s, and permanently LOSE acknowledged writes that the surviving replicas do not have", len(possible), all, info.Name)
	if err := a.Confirm(ctx, yes, question, info.Name); err != nil {
		return err
	}
	done := 0
	for batch := range slices.Chunk(possible, recoverBatch) {
		var q admin.Recover
		for _, r := range batch {
			q.Partitions = append(q.Partitions, admin.Survivor{Partition: r.Partition, Member: r.Member})
		}
		if err := admin.RecoverRoute.Do(ctx, c, q); err != nil {
			return fmt.Errorf("stopped after recovering %s: %w", units.Plural(done, "partition"), err)
		}
		done += len(batch)
	}
	err = a.Change(false, fmt.Sprintf("recover %d of %d partitions: they will serve shortly, and get new replicas where nodes are available", done, all),
		func() error { return nil })
	return cmp.Or(err, errors.Join(awaitMerges(ctx, a, c, possible), staysDown(all-done)))
}

// withReplica returns the partitions that have a usable replica, or an error if none has.
func withReplica(list []admin.Recovery) ([]admin.Recovery, error) {
	possible := slices.DeleteFunc(slices.Clone(list), func(r admin.Recovery) bool { return r.Member == 0 })
	switch {
	case len(list) == 0:
		return nil, app.Preconditionf("no partition has lost its quorum: nothing was changed")
	case len(possible) == 0:
		return nil, app.Preconditionf("no partition without a quorum has a usable replica: nothing was changed")
	}
	return possible, nil
}

func staysDown(partitions int) error {
	if partitions == 0 {
		return nil
	}
	return fmt.Errorf("%s without a usable replica will stay down: see pegasus unsafe recover --dry-run", units.Plural(partitions, "partition"))
}

// rebuildView shows admin.Rebuild.
type rebuildView struct{ admin.Rebuild }

func (r rebuildView) Table() render.Table {
	if r.Refused != "" && r.UUID == "" { // nothing was looked for
		return render.Table{Rows: [][]string{{"not possible", r.Refused}}}
	}
	rows := [][]string{{"starts at", fmt.Sprintf("node %d (%s)", r.Node, r.Addr)}, {"cluster", r.UUID}}
	for _, n := range r.Nodes {
		rows = append(rows, []string{"node", fmt.Sprintf("%d (%s), %s", n.ID, n.Addr, units.Plural(n.Replicas, "replica"))})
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
		Short: "Rebuild the control plane from the data nodes after losing most of its members",
		Long: `Rebuild the control plane from the data nodes, after a majority of its members has
permanently lost its disks. Tables, partitions and nodes are reconstructed from the replicas. Do not
run this if a majority of the old members may still be alive: bring those back instead.

The following are LOST: changed control plane settings, jobs, backup schedules, links, the drained
state of nodes, and tables of which no node has a replica. Apply the links file again at once: until
then, tables with fence: strict reject writes.

First start all control plane members, with whatever disks they have, and every data node that can
be started. After a few seconds --dry-run shows what was found. The member that reaches the most
nodes starts alone, and the others join it automatically.`,
		Example: "  pegasus unsafe rebuild-meta --dry-run\n  pegasus unsafe rebuild-meta --yes",
		Args:    cobra.NoArgs,
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, _ []string) error {
		plan, err := c.RebuildPlan(ctx)
		if err != nil {
			return err
		}
		var refused error
		if plan.Refused != "" {
			refused = app.Preconditionf("%s: nothing was changed", plan.Refused)
		}
		if *dryRun {
			return cmp.Or(a.Out.Print(rebuildView{plan}), refused)
		}
		if err := (rebuildView{plan}).Table().Write(a.Stderr); err != nil {
			return err
		}
		if refused != nil {
			return refused
		}
		question := fmt.Sprintf("rebuild the control plane at node %d (%s), with %s and %s; jobs, schedules, links and all other tables are LOST", plan.Node, plan.Addr, units.Plural(len(plan.Tables), "table"), units.Plural(len(plan.Nodes), "node"))
		if err := a.Confirm(ctx, *yes, question, "rebuild"); err != nil {
			return err
		}
		return a.Change(false, fmt.Sprintf("rebuild the control plane at node %d: the other members will join it shortly", plan.Node),
			func() error { return c.RebuildMeta(ctx, plan) })
	})
	return cmd
}
