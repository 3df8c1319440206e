package link

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/duplication/handover"
)

// SwitchView is what `pegasus link switch` prints.
type SwitchView handover.SwitchoverReport

// Table implements render.Tabler.
func (v SwitchView) Table() render.Table {
	round := func(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
	loss := func(none string) string {
		if v.Filtered {
			return fmt.Sprintf("Rows outside hash_key_prefixes stay at %s, and are MISSING at %s", v.From, v.To)
		}
		return none
	}
	if v.DryRun {
		return render.Table{Rows: [][]string{
			{fmt.Sprintf("dry run, would: switch the writes of link %s from %s to %s. %s", v.Link, v.From, v.To, loss("No write would be lost"))},
			{fmt.Sprintf("%s lags by %s and %s by %s: writes would pause for about that long", v.To, round(v.Behind), v.From, round(v.BackBehind))},
		}}
	}
	rows := [][]string{{fmt.Sprintf("link %s: %s accepts the writes now, and %s redirects its clients there", v.Link, v.To, v.From)}}
	if v.Gap > 0 {
		rows = append(rows, []string{fmt.Sprintf("write gap: %s, including %s for %s to catch up. %s",
			round(v.Gap), round(v.Drained), v.To, loss("No write was lost"))})
	} else if v.Filtered {
		rows = append(rows, []string{loss("")})
	}
	return render.Table{Rows: rows}
}

func newLinkSwitchCmd(a *app.App) *cobra.Command {
	j := &handover.Job{Kind: handover.KindSwitchover}
	cmd := &cobra.Command{
		Use:         "switch LINK",
		Annotations: map[string]string{app.Waits: "job"},
		Aliases:     []string{"switchover"},
		Short:       "Move a table's writes to the other cluster, without data loss",
		Example:     "  pegasus link switch users-to-rome --dry-run\n  pegasus link switch users-to-rome --to rome --reason \"network maintenance in paris\"",
		Args:        cobra.ExactArgs(1),
	}
	dryRun, access := app.DryRunFlag(cmd), accessFlags(cmd, bothClusters)
	cmd.Flags().StringVar(&j.To, "to", "", "the `CLUSTER` that accepts the writes afterwards, or both (default: the read-only one)")
	cmd.Flags().StringVar(&j.Why, "why", "", "the reason, shown by link status")
	cmd.Flags().BoolVar(&j.Force, "force", false, "switch a link with hash_key_prefixes, although the other rows stay behind")
	within := cmd.Flags().Duration("within", 10*time.Second, "how long writes may be rejected before the switchover is undone")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		j.Link, j.WithinMS = args[0], (*within + time.Millisecond - 1).Milliseconds()
		return withHandover(a, cmd, j, access, func(ctx context.Context, h handoverCmd) error { return h.switchLink(ctx, *dryRun) })
	}
	return cmd
}

// switchLink is the switchover of h.Link alone.
func (h handoverCmd) switchLink(ctx context.Context, dryRun bool) error {
	plan, err := h.PlanSwitchover(ctx)
	switch {
	case err != nil:
		return err
	case h.To == handover.Both:
		return h.a.Change(dryRun, "let both clusters of link "+h.Link+" accept writes", func() error { return h.run(ctx) })
	case plan.Unneeded:
		return h.a.Out.Print(app.Done{DryRun: dryRun, What: "nothing: " + plan.To + " already accepts the writes of link " + h.Link})
	case dryRun:
		plan.DryRun = true
		return h.a.Out.Print(SwitchView(*plan))
	}
	h.To = plan.To
	if err := h.runSwitchover(ctx, plan.AtTarget); err != nil {
		return err
	}
	return h.a.Out.Print(SwitchView(*h.State.Switchover))
}
