package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Cluster is what the commands need of a running cluster. Tests fake it.
type Cluster interface {
	admin.Tables
	admin.Cluster
	admin.Links
	admin.Feeds
	admin.Failover
	admin.Jobs
	admin.Schedules
	admin.Streams
	admin.Splits
	admin.Unsafe
	admin.Copies
	admin.Security
	admin.Diagnostics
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
	err = body(cmd.Context(), c)
	if closed := c.Close(); err == nil {
		err = closed
	}
	if len(a.Sites) > 1 && errors.Is(err, admin.ErrUnreachable) {
		err = fmt.Errorf("%w\nthis command addresses only the context's first site, %s: for another, use --context %s", err, a.Sites[0].Name, a.Sites[1].Name)
	}
	return Classify(err)
}
