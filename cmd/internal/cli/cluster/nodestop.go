package cluster

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/server/config"
)

// stopView shows admin.StopVerdict.
type stopView struct{ admin.StopVerdict }

func (v stopView) Table() render.Table {
	verdict := "safe to stop"
	if !v.Safe {
		verdict = "not safe to stop"
	}
	rows := [][]string{{"verdict", verdict}}
	for _, problem := range v.Problems {
		rows = append(rows, []string{"problem", problem})
	}
	return render.Table{Rows: rows}
}

func newNodeSafeToStopCmd(a *app.App) *cobra.Command {
	var q stopQuestion
	cmd := &cobra.Command{
		Use:   "safe-to-stop NODE...",
		Short: "Check that the cluster stays available without these nodes",
		Long: `Probe every node, and check that the control plane and each partition keep a majority
of caught-up voters if the given nodes stop together. Exits with status 10 if not. The check
reserves nothing: run one restart at a time.

With --for-good, check instead that the nodes are drained.

The NODE self stands for the id in the variable ` + nodeIDVariable + `, for a hook that runs in a
node's container. In the Helm chart's pods, its --wait starts over while a majority needs the node.`,
		Example: "  pegasus node safe-to-stop 3 --wait 10m",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			nodes := make([]uint32, len(args))
			for i, arg := range args {
				if nodes[i], err = nodeOrSelf(arg); err != nil {
					return err
				}
			}
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
				return holdingPod(ctx, a, c, args, q.wait, func(wait time.Duration) error {
					q.wait = wait
					return safeToStop(ctx, a, c, nodes, q)
				})
			})
		},
	}
	cmd.Flags().DurationVar(&q.wait, "wait", 0, "wait up to this long for it to become safe")
	cmd.Flags().BoolVar(&q.forGood, "for-good", false, "the nodes will not return, so they must hold no replica")
	cmd.Flags().BoolVar(&q.ignoreMissing, "ignore-missing", false, "accept nodes that were removed, or have never joined")
	return cmd
}

// nodeIDVariable is the environment variable of the key node.id.
const nodeIDVariable = config.EnvPrefix + "NODE_ID"

func nodeOrSelf(arg string) (uint32, error) {
	if arg != "self" {
		return parseNodeID(arg)
	}
	if id := os.Getenv(nodeIDVariable); id != "" {
		return parseNodeID(id)
	}
	return 0, app.Usagef("self needs the variable %s: set it, or give the node's id", nodeIDVariable)
}

type stopQuestion struct {
	wait                   time.Duration
	forGood, ignoreMissing bool
}

func safeToStop(ctx context.Context, a *app.App, c app.Cluster, nodes []uint32, q stopQuestion) error {
	judge := (*admin.Survey).SafeToStop
	if q.forGood {
		judge = (*admin.Survey).Drained
	}
	survey, err := surveyUntil(ctx, a, c, q.wait, func(s *admin.Survey) bool { return judge(s, nodes).Safe })
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(nodes, func(node uint32) bool { return !survey.Has(node) }); i >= 0 && !q.ignoreMissing {
		return app.Preconditionf("there is no node %d: see pegasus node ls", nodes[i])
	}
	verdict := judge(survey, nodes)
	if err := a.Out.Print(stopView{verdict}); err != nil || verdict.Safe {
		return err
	}
	return app.ErrUnhealthy
}
