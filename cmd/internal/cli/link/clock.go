package link

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func newLinkAcceptClockCmd(a *app.App) *cobra.Command {
	j := &handover.Job{}
	cmd := &cobra.Command{
		Use:   "accept-clock LINK",
		Short: "Restart a link whose timestamps a fast clock has left in the future",
		Long: `Restart a link in state clock-skew. Correct the clock first. Timestamps never go back, so those of
a cluster whose clock was ahead stay ahead until real time has caught up, and its peers refuse them.

This tells both clusters, or the target alone if the source is lost, to accept the timestamps that
exist now. A clock that is still ahead blocks the link again after a few minutes.

No row is changed, and TTLs keep following the wall clocks. The target's own timestamps move ahead
too, so its later writes win over the rows that it has received. Until real time has caught up, both
clusters stamp backups, log archives and change feeds with that future time, and of two concurrent
writes to one key either may win.`,
		Example: "  pegasus link accept-clock users-to-rome --meta 10.2.0.1:34601",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, access := app.DryRunFlag(cmd), accessFlags(cmd, bothClusters)
	most := cmd.Flags().Duration("max-ahead", admin.DefaultMaxAhead, "refuse timestamps that are further ahead than this")
	cmd.Flags().StringVar(&j.Why, "why", "", "the reason, shown in the log")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		j.Link = args[0]
		if *most <= 0 {
			return app.Usagef("--max-ahead %s: want a positive duration", *most)
		}
		return withHandover(a, cmd, j, access, func(ctx context.Context, h handoverCmd) error {
			plan, err := j.PlanClock(ctx)
			if err != nil {
				return err
			}
			what := fmt.Sprintf("accept timestamps up to %s at %s", app.Stamp(plan.Seen), strings.Join(plan.Clusters, " and "))
			return a.Request(ctx, h.c, *dryRun, what, func(ctx context.Context) error { return plan.AcceptClock(ctx, *most) })
		})
	}
	return cmd
}
