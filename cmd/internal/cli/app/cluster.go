package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/shared/health"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Cluster is what the commands need of a running cluster. A command calls any route with the Cluster as
// the routes.Sender, so a new route needs no method here. admin.HTTP documents the methods.
type Cluster interface {
	routes.Sender
	admin.Observed
	admin.Upgrades
	health.Verifier

	// Calls that decode a view, or allow for an older or a missing leader.
	Job(ctx context.Context, id string) (admin.Job, error)
	CreateJob(ctx context.Context, id, kind string, spec any) (admin.Job, error)
	Schedules(ctx context.Context) ([]admin.Schedule, error)
	PutSchedule(ctx context.Context, name, kind, cron string, spec any) error
	PutPausedSchedule(ctx context.Context, name, kind, cron string, spec any, reason string) error
	ApplyLinks(ctx context.Context, set admin.LinkSet) ([]admin.LinkChange, error)
	ResolveLink(ctx context.Context, name string, q admin.Resolve) error
	ChangePolicy(ctx context.Context, c access.Change) (int64, error)
	Protection(ctx context.Context) (admin.Protection, error)
	RebuildPlan(ctx context.Context) (admin.Rebuild, error)
	RebuildMeta(ctx context.Context, plan admin.Rebuild) error

	// Calls in the interfaces of the packages to which commands pass the Cluster.
	handover.Control
	RemovedLinks(ctx context.Context) ([]admin.RemovedLink, error)
	PutStream(ctx context.Context, table string, s admin.LinkStream) error
	Policy(ctx context.Context) (access.Policy, error)
	WhoAmI(ctx context.Context) (admin.Caller, error)

	// Calls of a single node, outside the admin API.
	CheckLinks(ctx context.Context, addr string, q admin.LinkCheck) ([]admin.LinkProblem, error)
	Hotspots(ctx context.Context, addr string, table int32) (admin.NodeHotspots, error)
	Readable(ctx context.Context, addr string, q *salvage.Query) (*salvage.Answer, error)

	// DryRun runs steps until the leader has checked their first change, which it does not make.
	DryRun(ctx context.Context, steps func(context.Context) error) error
	// Open opens a table for reading and writing rows.
	Open(ctx context.Context, table string) (*client.Table, error)
	Close() error
}

// OnCluster returns the RunE of a command whose whole body needs a cluster.
func (a *App) OnCluster(body func(ctx context.Context, c Cluster, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return a.WithCluster(cmd, func(ctx context.Context, c Cluster) error { return body(ctx, c, args) })
	}
}

// Show is OnCluster for a command that prints what it has read.
func (a *App) Show(read func(ctx context.Context, c Cluster, args []string) (render.Tabler, error)) func(*cobra.Command, []string) error {
	return a.OnCluster(func(ctx context.Context, c Cluster, args []string) error {
		result, err := read(ctx, c, args)
		if err != nil {
			return err
		}
		return a.Out.Print(result)
	})
}

// WithCluster runs a command's body with a connection that is closed behind it.
func (a *App) WithCluster(cmd *cobra.Command, body func(ctx context.Context, c Cluster) error) error {
	if a.unchosen {
		a.Warn(fmt.Sprintf("no context is current, so this addresses the default cluster at %s: choose one of %v with --context or pegasus context use",
			a.Client.Meta[0], a.Contexts.Names()))
	}
	site := a.addressOwner(cmd)
	c, err := a.Connect(a.Client)
	if err != nil {
		return err
	}
	if l, ok := c.(*live); ok && len(a.Sites) > 0 && cmd.Parent().Annotations[FollowsSites] != "" {
		if err := a.CheckSites(); err != nil {
			return err
		}
		l.options = a.Rows(a.Client.Timeout, nil)
	}
	err = ExplainUnopened(cmd.Context(), c, body(cmd.Context(), c))
	if closed := c.Close(); err == nil {
		err = closed
	}
	if len(a.Sites) > 1 && errors.Is(err, admin.ErrUnreachable) {
		err = fmt.Errorf("%w\nthis command addresses only the context's %s site, %s: for another, use --context %s",
			err, []string{"first", "second"}[site], a.Sites[site].Name, a.Sites[1-site].Name)
	}
	return Classify(err)
}
