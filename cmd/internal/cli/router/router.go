// Package router implements `pegasus router`.
package router

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/tcp"
	"github.com/pegasuskv/pegasus/internal/basics/logqueue"
	"github.com/pegasuskv/pegasus/internal/services/router"
)

// Command returns `pegasus router`.
func Command(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "router",
		Short: "Send Apache Pegasus clients to each table's writable site",
		Long: `Answer the routing queries of Apache Pegasus clients with the routes of each table's writable
site, until SIGINT or SIGTERM. Give the clients the addresses of routers in place of those of meta
servers. A router keeps no data, and rows do not pass through it, so run one or more at each site.

It needs a context of several sites. It shows the addresses of nodes to anyone who can connect, and
serves no administrative requests. docs/reference/compatibility.md lists the clients that follow a
failover without a restart.`,
		Example: "  pegasus context set shop --sites east,west\n  pegasus router --context shop --listen :34600",
		Args:    cobra.NoArgs,
	}
	listen, dryRun := cmd.Flags().String("listen", "127.0.0.1:34600", "address to listen on, `HOST:PORT`"), app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if len(a.Sites) == 0 {
			return app.Usagef("a router needs a context of several sites: create one with pegasus context set NAME --sites A,B, and give it with --context")
		}
		if err := a.CheckSites(); err != nil {
			return err
		}
		if *dryRun {
			if err := app.CheckListen("--listen", *listen); err != nil {
				return err
			}
			return a.Out.Print(app.Done{DryRun: true, What: fmt.Sprintf("route clients at %s to %d sites", *listen, len(a.Sites))})
		}
		log, queue := logqueue.Logger(a.Stderr, func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, nil) })
		defer queue.Close()
		opts := a.Rows(a.Client.Timeout, nil)
		opts.Logger, opts.OnMove = log, func(m client.Move) { log.Warn(app.MoveText(m)) }
		sites, err := client.Open(cmd.Context(), opts)
		if err != nil {
			return app.Classify(err)
		}
		defer func() { err = errors.Join(err, sites.Close()) }()
		l, err := (&net.ListenConfig{KeepAliveConfig: tcp.KeepAlive}).Listen(cmd.Context(), "tcp", *listen)
		if err != nil {
			return app.Preconditionf("%w: choose another address with --listen", err)
		}
		log.Info("routing Apache Pegasus clients", "listen", l.Addr())
		return router.Serve(cmd.Context(), l, sites, log)
	}
	return cmd
}
