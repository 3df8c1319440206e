// Package redis implements `pegasus redis`, the gateway for Redis clients.
package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"runtime"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/tcp"
	"github.com/pegasuskv/pegasus/internal/basics/logqueue"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/server/descriptors"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/gateway"
)

// maxPipeline bounds --pipeline.
const maxPipeline = 1024

var errSameTable = app.Usagef("--geo-table must differ from --table: create a second table for the index")

// plan is what `pegasus redis` was asked to do.
type plan struct {
	gateway.Options
	databases      []string
	replacedTables []string
	listen         string
	rowsListen     string
	httpListen     string
	passwordFile   string
	certificate    pki.Files
	insecure       bool
}

// Command returns `pegasus redis`.
func Command(a *app.App) *cobra.Command {
	var p plan
	cmd := &cobra.Command{
		Use:   "redis",
		Short: "Serve tables to Redis and HTTP clients",
		Long: `Serve a table to Redis clients, until SIGINT or SIGTERM. A Redis key is the hash key of a row
with an empty sort key. With --hashes, its other rows are the fields of a hash. The gateway keeps no
data, so any number of them can serve one table.

If the cluster is secured, each Redis client gives one of the cluster's tokens as its password, and
has that token's roles. The gateway never lends clients its own credentials. docs/guides/redis.md
lists the commands and the differences from Redis.

With --rows-listen it also serves all rows over HTTP, with the same TLS and credentials: see
docs/guides/http.md.

--table is database 0. --database adds others, which Redis clients SELECT. HTTP clients name any of
those tables in the path, or with --all-tables any table of the cluster, also one that is created later.

With a context of several sites, the gateway follows the table's writable site.

Here --timeout defaults to 4s, so that the gateway answers before clients send a command again.`,
		Example: `  pegasus redis --table cache                     # then: redis-cli set greeting hello
  pegasus redis --table cache --database 1=sessions --rows-listen 127.0.0.1:8080 --all-tables
  pegasus redis --table places --geo-table places_index
  pegasus redis --table cache --listen :6379 --tls-cert gateway.crt --tls-key gateway.key --context east`,
		Args: app.NoSuchCommand,
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		p.Logger = slog.New(slog.NewTextHandler(a.Stderr, nil))
		if err := p.complete(a, timeout(a, cmd)); err != nil {
			return err
		}
		if err := p.checkTables(cmd.Context(), a); err != nil {
			return app.Classify(err)
		}
		if *dryRun {
			if err := app.CheckListen("--listen", p.listen); err != nil {
				return err
			}
			for flag, addr := range map[string]string{"--http-listen": p.httpListen, "--rows-listen": p.rowsListen} {
				if addr == "" {
					continue
				}
				if err := app.CheckListen(flag, addr); err != nil {
					return err
				}
			}
			what := fmt.Sprintf("serve %s to Redis clients at %s, with a timeout of %s",
				p.served(false), p.listen, p.Cluster.Timeout)
			return a.Out.Print(app.Done{DryRun: true, What: what})
		}
		log, queue := logqueue.Logger(a.Stderr, func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, nil) })
		defer queue.Close()
		p.Logger, a.Stderr = log, queue
		return app.Classify(p.serve(cmd.Context()))
	}
	flags := cmd.Flags()
	flags.Var(&lastTable{name: &p.Table, replaced: &p.replacedTables}, "table", "table to serve, as database 0 (required)")
	flags.StringArrayVar(&p.databases, "database", nil, "serve another table as a Redis database, `NUMBER=TABLE`; repeatable")
	flags.BoolVar(&p.AllTables, "all-tables", false, "with --rows-listen: serve every table of the cluster by its name")
	flags.StringVar(&p.GeoTable, "geo-table", "", "table for the index of the GEO commands, which need one")
	flags.StringVar(&p.listen, "listen", "127.0.0.1:6379", "address to listen on, `HOST:PORT`")
	flags.StringVar(&p.rowsListen, "rows-listen", "", "also serve rows over HTTP at `HOST:PORT`, with the TLS and credentials of --listen")
	flags.StringVar(&p.httpListen, "http-listen", "", "serve /metrics, /healthz and /readyz at `HOST:PORT`, without TLS or authentication")
	flags.StringVar(&p.passwordFile, "password-file", "",
		"`FILE` with the password for AUTH, if the cluster is not secured")
	flags.StringVar(&p.certificate.CertFile, "tls-cert", "",
		"`FILE` with the listener's certificate (PEM); clients must then use TLS")
	flags.StringVar(&p.certificate.KeyFile, "tls-key", "", "`FILE` with the private key of --tls-cert (PEM)")
	flags.BoolVar(&p.insecure, "insecure", false, "listen beyond loopback without TLS or without authentication")
	flags.IntVar(&p.MaxConnections, "max-connections", gateway.DefaultMaxConnections,
		"most client connections at a time")
	flags.IntVar(&p.Pipeline, "pipeline", gateway.DefaultPipeline,
		"most pipelined commands of a connection that run at a time; 1 keeps their order across keys too")
	flags.BoolVar(&p.AtomicPerKey, "atomic-per-key", false,
		"accept MSET and MULTI on several keys as batches, which are atomic for each key only")
	flags.BoolVar(&p.Hashes, "hashes", false,
		"serve rows with a sort key as the fields of hashes; DEL, EXPIRE and FLUSHDB then change those rows too")
	flags.BoolVar(&p.AllowFlush, "allow-flush", false, "accept FLUSHDB and FLUSHALL, which delete all keys of the table")
	cmd.AddCommand(reindexCommand(a))
	return cmd
}

// timeout returns the timeout that the user has set, or the gateway's default.
func timeout(a *app.App, cmd *cobra.Command) time.Duration {
	if cmd.Flags().Changed("timeout") || os.Getenv("PEGASUS_CLIENT_TIMEOUT") != "" ||
		a.Client.Timeout != config.DefaultClient().Client.Timeout {
		return a.Client.Timeout
	}
	return gateway.DefaultTimeout
}

// complete checks the flags and reads the files that they name.
func (p *plan) complete(a *app.App, timeout time.Duration) (err error) {
	secured := a.Client.Secured()
	if err := cmp.Or(p.checkFlags(secured), p.parseDatabases()); err != nil {
		return err
	}
	if _, _, err := net.SplitHostPort(p.httpListen); err != nil && p.httpListen != "" {
		return app.Usagef("--http-listen %s: want HOST:PORT", p.httpListen)
	}
	if err = p.checkExposure("--listen", p.listen, secured); err == nil && p.rowsListen != "" {
		err = p.checkExposure("--rows-listen", p.rowsListen, secured)
	}
	if err != nil {
		return err
	}
	if p.passwordFile != "" {
		if p.Password, err = app.ReadPassword(p.passwordFile); err != nil {
			return app.Preconditionf("--password-file: %w", err)
		}
	}
	if p.certificate.CertFile != "" {
		keyring, err := pki.Open(p.certificate)
		if err != nil {
			return app.Preconditionf("--tls-cert: %w", err)
		}
		if err := checkCertificate(p.certificate, a.Client.CAFile); err != nil {
			return app.Preconditionf("--tls-cert: %w; docs/guides/redis.md shows how to make one for a gateway", err)
		}
		p.TLS = keyring.ServerConfig()
	}
	p.Version = app.Version()
	if p.insecure {
		p.Logger.Warn("--insecure lets the gateway listen on a network without TLS or without authentication",
			"listen", p.listen, "tls", p.TLS != nil, "auth", secured || p.Password != "")
	}
	// A quarter of the descriptors stays free for the connections to the cluster.
	if limit := descriptors.Limit(); p.MaxConnections > limit-limit/4 {
		p.MaxConnections = limit - limit/4
		p.Logger.Warn("the limit of open files lowers --max-connections: raise it with ulimit -n", "limit", limit, "max_connections", p.MaxConnections)
	}
	for _, s := range a.Sites {
		if s.Secured() != secured {
			return app.Preconditionf("only one of the sites %s and %s has TLS: a gateway needs it at all sites or at none", a.Sites[0].Name, s.Name)
		}
	}
	p.Cluster = a.Rows(timeout, func(k *config.ClientKeys) { // its files may be removed while the gateway runs
		k.TLS = secured
		k.CertFile = ""
		k.KeyFile = ""
		k.TokenFile = ""
	})
	return a.CheckSites()
}

func (p *plan) checkFlags(secured bool) error {
	switch {
	case p.Table == "":
		return app.Usagef("--table is required: name the table to serve")
	case p.GeoTable == p.Table:
		return errSameTable
	case p.AllowFlush && p.GeoTable != "":
		return app.Usagef("--allow-flush excludes --geo-table, because FLUSHDB would leave the geo sets: serve those from another table")
	case p.Hashes && p.GeoTable != "":
		return app.Usagef("--hashes excludes --geo-table, because the members of geo sets would look like hashes: serve those from another table")
	case p.AllTables && p.rowsListen == "":
		return app.Usagef("--all-tables needs --rows-listen: Redis clients reach other tables with --database")
	case p.MaxConnections < 1:
		return app.Usagef("--max-connections %d: want at least 1", p.MaxConnections)
	case p.Pipeline < 1 || p.Pipeline > maxPipeline:
		return app.Usagef("--pipeline %d: want 1 to %d", p.Pipeline, maxPipeline)
	case (p.certificate.CertFile == "") != (p.certificate.KeyFile == ""):
		return app.Usagef("give both --tls-cert and --tls-key, or neither")
	case secured && p.passwordFile != "":
		return app.Usagef("--password-file would bypass the roles of a secured cluster: " +
			"give each client a token as its password, from pegasus security token create")
	}
	return nil
}

// checkExposure refuses to put the table or the clients' passwords on a network by accident.
func (p *plan) checkExposure(flag, listen string, secured bool) error {
	addr, err := net.ResolveTCPAddr("tcp", listen)
	switch {
	case err != nil:
		return app.Usagef("%s %s: want HOST:PORT, such as 127.0.0.1:6379: %w", flag, listen, err)
	case addr.IP.IsLoopback() || p.insecure:
		return nil
	case !secured && p.passwordFile == "":
		return app.Usagef("%s %s lets anyone on the network read and write %s: "+
			"add --password-file, --tls-cert and --tls-key, or accept that with --insecure", flag, listen, p.served(flag == "--rows-listen"))
	case p.certificate.CertFile == "":
		return app.Usagef("%s %s has clients send their passwords unencrypted: "+
			"add --tls-cert and --tls-key, or accept that with --insecure", flag, listen)
	}
	return nil
}

// Bounds of the listener of --http-listen.
const (
	webTimeout     = 10 * time.Second
	webConnections = 64
)

// ballastBytes are allocated and never touched. The gateway's own heap is so small that the garbage
// collector would otherwise run every few thousand commands. A higher GOGC would multiply its peaks too.
const ballastBytes = 32 << 20

func (p *plan) serve(ctx context.Context) (err error) {
	defer runtime.KeepAlive(make([]byte, ballastBytes))
	g, err := gateway.Open(ctx, p.Options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	if p.httpListen != "" {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", p.httpListen)
		if err != nil {
			return app.Preconditionf("%w: choose another address with --http-listen", err)
		}
		web := &http.Server{Handler: g.Monitor(), ReadTimeout: webTimeout, WriteTimeout: webTimeout, IdleTimeout: webTimeout}
		go web.Serve(netutil.LimitListener(l, webConnections))
		defer web.Close()
	}
	// The Redis port opens last, so that a probe of that port finds the others open too.
	clients := net.ListenConfig{KeepAliveConfig: tcp.KeepAlive}
	var rows net.Listener
	if p.rowsListen != "" {
		if rows, err = clients.Listen(ctx, "tcp", p.rowsListen); err != nil {
			return app.Preconditionf("%w: choose another address with --rows-listen", err)
		}
		defer rows.Close()
	}
	l, err := clients.Listen(ctx, "tcp", p.listen)
	if err != nil {
		return app.Preconditionf("%w: choose another address with --listen", err)
	}
	serving, ctx := errgroup.WithContext(ctx)
	if rows != nil {
		p.Logger.Info("serving rows over HTTP", "listen", rows.Addr(), "table", p.Table, "all_tables", p.AllTables)
		serving.Go(func() error { return g.ServeRows(ctx, rows) })
	}
	p.Logger.Info("serving Redis clients", "listen", l.Addr(), "table", p.Table, "databases", p.databases,
		"tls", p.TLS != nil, "auth", p.authentication(), "timeout", p.Cluster.Timeout)
	serving.Go(func() error { return g.Serve(ctx, l) })
	if err := serving.Wait(); err != nil {
		return err
	}
	p.Logger.Info("stopped")
	return nil
}

// authentication names what clients give to AUTH.
func (p *plan) authentication() string {
	switch {
	case gateway.Secured(&p.Cluster):
		return "token"
	case p.Password != "":
		return "password"
	}
	return "none"
}
