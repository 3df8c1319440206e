package link

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

func newLinkResolveCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resolve LINK --keep|--discard",
		Short: "Restart a diverged link: keep or delete the rows that its source has lost",
		Long: `Restart a link in state diverged. Its source was rebuilt, rolled back or given another table, and
the target may hold the last copy of some rows. Run this at the target (--meta).

--keep keeps these rows. A standby link then copies them back to the source. A one-way link cannot:
to refill its source, first apply the link with direction: standby, mode: fresh and on_existing:
merge. With mode: consistent, the target has no writes from after its last consistent point.

--discard makes the target a copy of the source. It DELETES the rows that the source lacks and rolls
back newer ones. The nodes save them first; pegasus link undelete restores them.

The decision holds for one resync, and for the history that the source has now. If the source loses
history again, even during that resync, the link stops again.`,
		Example: "  pegasus link resolve users-to-rome --keep --meta 10.2.0.1:34601",
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	yes := app.YesFlag(cmd)
	access := accessFlags(cmd, "the source's nodes, if the file that the link names is not on this machine")
	keep := cmd.Flags().Bool("keep", false, "keep the rows that the source has lost")
	discard := cmd.Flags().Bool("discard", false, "delete the rows that the source does not have")
	why := cmd.Flags().String("why", "", "reason, shown in the log")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *keep == *discard {
			return app.Usagef("choose one of --keep and --discard")
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			k, err := onlyLink(ctx, c, args[0])
			if err != nil {
				return err
			}
			if err := checkResolvable(ctx, a, c, k, *discard); err != nil {
				return err
			}
			q := admin.Resolve{Resolution: metaapi.ResolveKeep, Because: admin.Because{By: operator(), Why: *why}}
			what := fmt.Sprintf("resync table %s and keep the rows that %s has lost", k.Table, k.Remote)
			if *discard {
				var loss string
				q.Resolution = metaapi.ResolveDiscard
				if q.DecidedFor, loss, err = showLoss(ctx, a, c, k, *access); err != nil {
					return err
				}
				what = fmt.Sprintf("resync table %s and DELETE every row here that %s does not have (%s; %s)", k.Table, k.Remote, loss, savedHint(k.Table))
				if admin.LeaderPredates(ctx, c, metaapi.Version3) {
					a.Warn("the control plane's leader runs an older release, which does not bind the decision to the source's present history: " +
						"rows that " + k.Remote + " loses before the resync has ended may be DELETED here too")
				}
			}
			return a.Request(ctx, c, *dryRun, what, func(ctx context.Context) error {
				if err := a.Confirm(ctx, *yes || *keep, what, k.Name); err != nil {
					return err
				}
				return c.ResolveLink(ctx, k.Name, q)
			})
		})
	}
	return cmd
}

// checkResolvable refuses a decision at the wrong end of a link, and one that would stay pending.
func checkResolvable(ctx context.Context, a *app.App, c app.Cluster, k admin.Link, discard bool) error {
	table, err := app.FindTable(ctx, c, k.Table)
	switch {
	case err != nil:
		return err
	case k.Inbound == nil || k.Stream != nil && table.ReadOnly == "":
		return app.Preconditionf("table %s accepts writes here and keeps its rows without a decision: "+
			"if link %s is diverged at %s, run this there (--meta). If a status asks for a decision here, first move the writes "+
			"away with pegasus site switch --link %[2]s --to %[3]s, and likewise for each other active-active link", k.Table, k.Name, k.Remote)
	case k.Paused != "":
		return app.Preconditionf("link %s is paused here: run pegasus link resume %s first", k.Name, k.Name)
	case discard && table.ReadOnly == "":
		return app.Preconditionf("table %s accepts writes here, so its rows cannot be discarded", k.Table)
	case !discard && !k.NeedsFailback():
		return nil
	}
	far, err := remoteOf(ctx, c, k.RemoteID)
	if err != nil {
		return err
	}
	switch there, err := linkAt(ctx, a, far, k.Name); {
	case err != nil:
		return app.Preconditionf("cluster %s must be up and have link %s for this decision: %w", k.Remote, k.Name, err)
	case k.NeedsFailback() && there.HasFencedPeer():
		selected := "--link " + k.Name
		if k.Pair != "" {
			selected = "--peer " + k.Remote
		}
		return app.Preconditionf("cluster %s has taken over: run pegasus site failback %s", k.Remote, selected)
	}
	return nil
}

// savedHint tells an operator that deleted rows can be restored.
func savedHint(table string) string {
	return "deleted rows are saved: pegasus link undelete " + table
}

// unsavedHint replaces savedHint for a cluster of release 0.1.0.
const unsavedHint = "deleted rows are LOST: release 0.1.0 does not save them"

func savesNoRows(ctx context.Context, c app.Cluster) bool {
	return admin.LeaderPredates(ctx, c, metaapi.Version2)
}

// printChoices follows the status of links with the commands for each diverged one.
func printChoices(a *app.App, list statusList) {
	if a.Out.Form != render.FormTable {
		return
	}
	for _, k := range list {
		switch {
		case k.In == nil:
		case k.In.States[metaapi.LinkDiverged] > 0:
			fmt.Fprintf(a.Stdout, "\n%s: %s\n", k.Name, linkverdict.DivergedChoices(k, linkverdict.MetaFlag(a.Client.Meta)))
		case k.In.States[admin.LinkPeerDiverged] > 0:
			fmt.Fprintf(a.Stdout, "\n%s: waits for a decision at %s. For the choices: pegasus link status %s\n", k.Name, k.Remote, k.Name)
		}
	}
}
