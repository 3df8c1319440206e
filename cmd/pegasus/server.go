package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/config"
	"github.com/pegasuskv/pegasus/cmd/internal/server"
)

func newServerCmd(a *app) *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run a node: a member of the control plane, a data server, or both",
		Long: `Run a node until it is told to stop. On the first interrupt or SIGTERM it stops accepting, hands its leaderships to other
nodes and closes; a second one ends it at once, which the cluster takes like any crash.

Every key of docs/config.md is also a flag, such as --log.level=debug.`,
		Example: `  pegasus server --config deploy/local/node1.yaml
  pegasus server --config /etc/pegasus/node.yaml --dry-run     # only look at the configuration`,
		Args: cobra.NoArgs,
		// A node reads nothing of the client's configuration: a mistake there must not keep it from starting.
		PersistentPreRunE: func(*cobra.Command, []string) error { a.began = true; return nil },
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, origins, err := loadServer(cmd)
			if err == nil {
				err = cfg.Validate()
			}
			if err != nil {
				return usagef("configuration%s:\n%w", withoutFile(cmd), err)
			}
			if dryRun {
				return settingsOf(cfg, origins).Table().Write(a.stdout)
			}
			return serve(cmd.Context(), cfg, newLogger(a.stderr, cfg.Log))
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "read and check the configuration, print it, and start nothing")
	addServerFlags(cmd)
	return cmd
}

// withoutFile says so when no file of configuration was named, which is why most of it is missing.
func withoutFile(cmd *cobra.Command) string {
	if cmd.Flag("config").Value.String() != "" {
		return ""
	}
	return ", without a --config FILE"
}

// newLogger returns the logger of a node. The configuration is valid.
func newLogger(out io.Writer, cfg config.Log) *slog.Logger {
	var level slog.Level
	_ = level.UnmarshalText([]byte(strings.ToUpper(cfg.Level))) // Validate accepted it
	opts := &slog.HandlerOptions{Level: level}
	if cfg.Format == "json" {
		return slog.New(slog.NewJSONHandler(out, opts))
	}
	return slog.New(slog.NewTextHandler(out, opts))
}

// serve runs a node until ctx ends.
func serve(ctx context.Context, cfg config.Server, log *slog.Logger) error {
	log.Info("starting", "cluster", cfg.Cluster.Name, "node", cfg.Node.ID, "roles", cfg.Node.Roles, "version", version())
	srv, err := server.Open(ctx, cfg, log, server.Build{Version: version(), Commit: currentVersion().Revision})
	if err != nil {
		return err
	}
	watching, stop := context.WithCancel(context.WithoutCancel(ctx)) // a node that is stopping waits for its disks too
	defer stop()
	go func() {
		if err := srv.WatchDisks(watching); err != nil {
			crash(log, err)
		}
	}()
	err = srv.Run(ctx)
	log.Info("stopping")
	return errors.Join(err, srv.Close())
}

// crash ends the process and closes nothing.
func crash(log *slog.Logger, why error) {
	time.AfterFunc(time.Second, func() { os.Exit(exitFailed) }) // the log may be on a disk that hangs
	log.Error("stopping at once", "error", why)
	os.Exit(exitFailed)
}
