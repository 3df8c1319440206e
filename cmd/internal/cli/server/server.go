// Package server implements the commands for a node's own machine: `pegasus server`, `config` and
// `doctor`.
package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/basics/logqueue"
	"github.com/pegasuskv/pegasus/internal/server"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// Command returns `pegasus server`.
func Command(a *app.App) *cobra.Command {
	var dryRun bool
	var kafkaPort uint16
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run a node: a control plane member, a data server, or both",
		Long: `Run a node. On the first SIGINT or SIGTERM it stops accepting requests, transfers its
leaderships and shuts down. A second signal ends it at once, which the cluster handles like a crash.

On SIGHUP it reloads the log level, rates, certificates and security settings, and logs the changed
keys that need a restart.

With --dev it needs no configuration, and runs a one-node cluster for development. The node listens
on 127.0.0.1, keeps its data in ./pegasus-data, and logs only warnings. Change these with
--listen.meta, --listen.data, --listen.peer, --node.data_dir and --log.level. To try links and change
feeds without installing Kafka, add --dev-kafka PORT.

Every key in docs/reference/config.md is also a flag, such as --log.level=debug.`,
		Example: `  pegasus server --dev
  pegasus server --config deploy/local/node1.yaml
  pegasus server --config /etc/pegasus/node.yaml --dry-run     # only validate the configuration`,
		Args: cobra.NoArgs,
		// A node reads nothing of the client's configuration: a mistake there must not keep it from starting.
		PersistentPreRunE: a.BeginWithoutClient,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, origins, err := loadValid(cmd)
			if err != nil {
				return badConfiguration(cmd, err)
			}
			if kafkaPort != 0 && !isDev(cmd) {
				return app.Usagef("--dev-kafka needs --dev: the embedded broker is not for production")
			}
			if dryRun {
				return settingsOf(cfg, origins).Table().Write(a.Stdout)
			}
			if isDev(cmd) && isLocked(cfg.Node.DataDir) { // or the errors would suggest other ports
				return app.Preconditionf("a node is already running with the data in %s: use it, or stop it", cfg.Node.DataDir)
			}
			if kafkaPort != 0 {
				if err := server.CheckNesting(cfg); err != nil { // before the broker creates the directory
					return err
				}
				broker, err := startDevKafka(a, cfg, kafkaPort)
				if err != nil {
					return err
				}
				defer broker.Close()
			}
			return serve(cmd, cfg, a)
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "validate and print the configuration, without starting the node")
	cmd.Flags().Uint16Var(&kafkaPort, "dev-kafka", 0, "with --dev, also run an embedded Kafka broker on this loopback `PORT`; not for production")
	addServerFlags(cmd)
	return cmd
}

// loadValid returns the configuration of the node, or all its problems.
func loadValid(cmd *cobra.Command) (config.Server, config.Origins, error) {
	cfg, origins, err := loadServer(cmd)
	if err == nil {
		err = origins.Locate(cfg.Validate())
	}
	return cfg, origins, err
}

// badConfiguration says so when no file was named, which is why most of the configuration is missing.
func badConfiguration(cmd *cobra.Command, problems error) error {
	if cmd.Flag("config").Value.String() != "" || isDev(cmd) {
		return app.Usagef("configuration:\n%w", problems)
	}
	return app.Usagef("configuration, without a --config FILE:\n%w\nto try Pegasus without one, add --dev", problems)
}

// logLevel is the level of a valid configuration.
func logLevel(cfg config.Log) (level slog.Level) {
	_ = level.UnmarshalText([]byte(strings.ToUpper(cfg.Level))) // Validate accepted it
	return level
}

// newLogger returns the logger of a node.
func newLogger(out io.Writer, cfg config.Log, level slog.Leveler) (*slog.Logger, *logqueue.Queue) {
	opts := &slog.HandlerOptions{Level: level}
	return logqueue.Logger(out, func(w io.Writer) slog.Handler {
		if cfg.Format == "json" {
			return slog.NewJSONHandler(w, opts)
		}
		return slog.NewTextHandler(w, opts)
	})
}

// serve runs a node until the command's context ends.
func serve(cmd *cobra.Command, cfg config.Server, a *app.App) error {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // before the stores are opened, which can take long
	defer signal.Stop(hangups)
	level := new(slog.LevelVar)
	level.Set(logLevel(cfg.Log))
	log, queue := newLogger(a.Stderr, cfg.Log, level)
	defer queue.Close()
	ctx := cmd.Context()
	a.Stderr = queue // the error that ends the node must not wait for a stalled reader either
	log.Info("starting", "cluster", cfg.Cluster.Name, "node", cfg.Node.ID, "roles", cfg.Node.Roles, "version", app.Version())
	srv, err := server.Open(ctx, cfg, log, server.Build{Version: app.Version(), Commit: app.CurrentVersion().Revision})
	if err != nil {
		return err
	}
	srv.WatchLog(queue)
	srv.OwnProcess()
	watching, stop := context.WithCancel(context.WithoutCancel(ctx)) // a node that is stopping waits for its disks too
	defer stop()
	go func() {
		if err := srv.WatchDisks(watching); err != nil {
			crash(log, queue, err)
		}
	}()
	go func() {
		for {
			select {
			case <-watching.Done():
				return
			case <-hangups:
				reload(cmd, srv, level, log)
			}
		}
	}()
	if isDev(cmd) {
		go greet(watching, a.Stdout, cfg)
	}
	err = srv.Run(ctx)
	log.Info("stopping")
	return errors.Join(err, srv.Close())
}

// reload reads the configuration again. An invalid one changes nothing.
func reload(cmd *cobra.Command, srv *server.Server, level *slog.LevelVar, log *slog.Logger) {
	cfg, _, err := loadValid(cmd)
	if err != nil {
		log.Error("configuration not reloaded: the previous one stays in effect", "error", err)
		return
	}
	level.Set(min(level.Level(), slog.LevelInfo)) // the outcome is logged at every log.level
	srv.Reload(cfg)
	level.Set(logLevel(cfg.Log))
}

// crash ends the process and closes nothing.
func crash(log *slog.Logger, queue *logqueue.Queue, why error) {
	queue.Close()
	log.Error("exiting immediately", "error", why)
	os.Exit(app.ExitFailed)
}
