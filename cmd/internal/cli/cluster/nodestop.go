package cluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/shared/health"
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
	for _, warning := range v.Warnings {
		rows = append(rows, []string{"warning", warning})
	}
	return render.Table{Rows: rows}
}

func newNodeSafeToStopCmd(a *app.App) *cobra.Command {
	var q stopQuestion
	var sites []string
	cmd := &cobra.Command{
		Use:   "safe-to-stop [NODE...]",
		Short: "Check that the cluster stays available without these nodes",
		Long: `Probe every node, and check that the control plane and each partition keep a majority
of caught-up voters if the given nodes stop together. Each partition must also keep a verified
copy, so the other nodes read those that they have not verified recently. Exits with status 10 if
it is not safe. The check reserves nothing: run one restart at a time.

With --site, the nodes of that site stop too, and so do all nodes without a site label.
With --for-good, check instead that the nodes are drained.

The NODE self stands for the id in the variable ` + nodeIDVariable + `, for a hook that runs in a
node's container. In the Helm chart's pods, its --wait starts over while a majority needs the node,
and a replica that is set aside is only a warning. So give the id before you empty a disk.`,
		Example: "  pegasus node safe-to-stop 3 --wait 10m\n  pegasus node safe-to-stop --site paris",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args)+len(sites) == 0 {
				return app.Usagef("name a NODE, or give --site")
			}
			nodes := make([]uint32, len(args))
			for i, arg := range args {
				if nodes[i], err = nodeOrSelf(arg); err != nil {
					return err
				}
			}
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
				if nodes, err = withSites(ctx, a, c, nodes, sites); err != nil {
					return err
				}
				if q.restart = isPodHook(a, args, q.wait); !q.restart {
					return safeToStop(ctx, a, c, nodes, q)
				}
				return newPodStop(c, nodes[0]).hold(ctx, q.wait, func(wait time.Duration) error {
					q.wait = wait
					return safeToStop(ctx, a, c, nodes, q)
				})
			})
		},
	}
	cmd.Flags().StringSliceVar(&sites, "site", nil, "stop all nodes whose site label is `NAME`; repeatable")
	cmd.Flags().DurationVar(&q.wait, "wait", 0, "wait up to this long for it to become safe")
	cmd.Flags().BoolVar(&q.forGood, "for-good", false, "the nodes will not return, so they must hold no replica")
	cmd.Flags().BoolVar(&q.ignoreMissing, "ignore-missing", false, "accept nodes that were removed, or have never joined")
	return cmd
}

// withSites adds the nodes of some sites, and those that may be there.
func withSites(ctx context.Context, a *app.App, c app.Cluster, nodes []uint32, sites []string) ([]uint32, error) {
	if len(sites) == 0 {
		return nodes, nil
	}
	survey, err := health.TakeSurvey(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, site := range sites {
		there := survey.NodesAt(site)
		if len(there) == 0 || site == "" {
			return nil, app.Preconditionf("no node is at site %q: see pegasus node ls", site)
		}
		nodes = append(nodes, there...)
	}
	unknown := survey.NodesAt("")
	if len(unknown) > 0 {
		a.Warn(fmt.Sprintf("the site of nodes %v is unknown, so they count as stopped too", unknown))
	}
	return slices.Compact(slices.Sorted(slices.Values(append(nodes, unknown...)))), nil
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
	restart                bool // see health.StopCheck
}

// A check waits so long for the other nodes to read their copies, even without --wait.
const verifyWithin, verifyPoll = 30 * time.Second, 200 * time.Millisecond

// judgeStop returns the verdict of the last survey.
func judgeStop(ctx context.Context, c app.Cluster, check *health.StopCheck, forGood bool) (*health.Survey, admin.StopVerdict, error) {
	for began := time.Now(); ; {
		survey, err := health.TakeSurvey(ctx, c)
		if err != nil {
			return nil, admin.StopVerdict{}, err
		}
		if forGood {
			return survey, survey.Drained(check.Nodes), nil
		}
		verdict, reading := check.Judge(ctx, survey, c)
		if waited := time.Since(began); !reading || waited >= verifyWithin || retry.Sleep(ctx, verifyPoll+waited/20) != nil {
			return survey, verdict, nil
		}
	}
}

func safeToStop(ctx context.Context, a *app.App, c app.Cluster, nodes []uint32, q stopQuestion) (err error) {
	var survey *health.Survey
	var verdict admin.StopVerdict
	check, done := &health.StopCheck{Nodes: nodes, Restart: q.restart}, a.Waiting("waiting for the cluster")
	_ = a.Await(ctx, a.Poll, q.wait, func() (string, error) { // the last verdict is the result, even after a timeout
		if survey, verdict, err = judgeStop(ctx, c, check, q.forGood); q.wait <= 0 || verdict.Safe {
			return "", nil
		}
		return "it is not safe to stop", nil
	})
	done()
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(nodes, func(node uint32) bool { return !survey.Has(node) }); i >= 0 && !q.ignoreMissing {
		return app.Preconditionf("there is no node %d: see pegasus node ls", nodes[i])
	}
	if err := a.Out.Print(stopView{verdict}); err != nil || verdict.Safe {
		return err
	}
	return app.ErrUnhealthy
}
