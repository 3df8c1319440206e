// Package witness implements `pegasus witness`.
package witness

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/net/netutil"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/logqueue"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/witness"
)

// Bounds of the listener.
const (
	requestTimeout = 10 * time.Second
	maxConnections = 1024
)

type plan struct {
	dir, listen, advertise, tokenFile string
	files                             pki.Files
	insecure                          bool
}

// Command returns `pegasus witness`.
func Command(a *app.App) *cobra.Command {
	var p plan
	cmd := &cobra.Command{
		Use:   "witness",
		Short: "Run a witness, which makes site failovers automatic",
		Long: `Run a witness until SIGINT or SIGTERM. It belongs at a third site, and decides with a link's
standby whether the writer is lost. It also grants write leases, so that the loss of the standby does
not stop writes. It holds no rows, and one witness serves any number of links.

With --advertise, or beyond loopback without --tls-cert or --insecure, it makes its own key and
certificate. It prints a join string until a cluster has joined, and keeps it in the file join in its
data directory. Give that to pegasus site pair --witness, and keep it secret. With credentials of your
own, name the witness in the links file, and run pegasus link apply --all.

After the loss of its data directory, start it empty and repeat that command. Never restore that
directory from a backup, and never run two copies of it.

It serves /metrics and /healthz at the same address. See docs/guides/site-failover.md.`,
		Example: `  pegasus witness --data-dir /var/lib/pegasus-witness --listen :34900 --advertise witness.oslo:34900
  pegasus witness --data-dir /var/lib/pegasus-witness --listen :34900 \
    --tls-cert witness.crt --tls-key witness.key --token-file witness.token`,
		Args: cobra.NoArgs,
	}
	flags, dryRun := cmd.Flags(), app.DryRunFlag(cmd)
	flags.StringVar(&p.dir, "data-dir", "", "`DIR` for the witness's decisions, a few kilobytes (required)")
	flags.StringVar(&p.listen, "listen", "127.0.0.1:34900", "address to listen on, `HOST:PORT`")
	flags.StringVar(&p.advertise, "advertise", "", "`HOST:PORT` at which clusters reach it, for the join string (default: --listen, or this machine's name)")
	flags.StringVar(&p.files.CertFile, "tls-cert", "", "`FILE` with the listener's certificate (PEM); it is read again when it changes")
	flags.StringVar(&p.files.KeyFile, "tls-key", "", "`FILE` with the private key of --tls-cert (PEM)")
	flags.StringVar(&p.files.CAFile, "client-ca", "", "`FILE` with the CAs whose client certificates are accepted (PEM)")
	flags.StringVar(&p.tokenFile, "token-file", "", "`FILE` with a secret that clusters present in place of a certificate")
	flags.BoolVar(&p.insecure, "insecure", false, "listen beyond loopback without TLS or without authentication")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := p.check(); err != nil {
			return err
		}
		opts, config, err := p.credentials()
		if err != nil {
			return app.Preconditionf("%w", err)
		}
		if *dryRun {
			if err := app.CheckListen("--listen", p.listen); err != nil {
				return err
			}
			if _, err := os.ReadDir(p.dir); err != nil && !errors.Is(err, os.ErrNotExist) {
				return app.Preconditionf("--data-dir: %w", err)
			}
			if err := witness.CheckNesting(p.dir); err != nil {
				return app.Preconditionf("--data-dir: %w", err)
			}
			return a.Out.Print(app.Done{DryRun: true, What: "run a witness at " + p.listen + " in " + p.dir})
		}
		log, queue := logqueue.Logger(a.Stderr, func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, nil) })
		defer queue.Close()
		opts.Logger = log
		return p.serve(cmd.Context(), opts, config, a.Stdout)
	}
	return cmd
}

func (p *plan) check() error {
	addr, err := net.ResolveTCPAddr("tcp", p.listen)
	authenticates := p.tokenFile != "" || p.files.CAFile != ""
	switch {
	case p.dir == "":
		return app.Usagef("--data-dir is required: name a directory on a disk that lasts")
	case err != nil:
		return app.Usagef("--listen %s: want HOST:PORT, such as :34900: %w", p.listen, err)
	case (p.files.CertFile == "") != (p.files.KeyFile == ""):
		return app.Usagef("give both --tls-cert and --tls-key, or neither")
	case authenticates && p.files.CertFile == "":
		return app.Usagef("--token-file and --client-ca need TLS: add --tls-cert and --tls-key")
	case p.files.CertFile == "" && !p.insecure && (p.advertise != "" || !addr.IP.IsLoopback()):
		return p.chooseAddress(addr)
	case p.advertise != "":
		return app.Usagef("--advertise makes the witness create its own credentials: leave out --tls-cert and --insecure")
	case !authenticates && !addr.IP.IsLoopback() && !p.insecure:
		return app.Usagef("--listen %s lets anyone on the network fence off a site: add --token-file or --client-ca, "+
			"or leave out --tls-cert and --tls-key; or accept that with --insecure", p.listen)
	}
	return nil
}

// chooseAddress completes and checks the address in the join string.
func (p *plan) chooseAddress(listen *net.TCPAddr) error {
	if p.advertise == "" && (listen.IP == nil || listen.IP.IsUnspecified()) {
		name, _ := os.Hostname() // an empty one is refused below
		p.advertise = net.JoinHostPort(name, strconv.Itoa(listen.Port))
	}
	p.advertise = cmp.Or(p.advertise, p.listen)
	host, port, _ := net.SplitHostPort(p.advertise)
	ip := net.ParseIP(host)
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" || ip.IsUnspecified() {
		return app.Usagef("--advertise %s: want the HOST:PORT at which clusters reach the witness", p.advertise)
	}
	if listen.IP.IsLoopback() && !ip.IsLoopback() && host != "localhost" {
		return app.Usagef("--advertise %s cannot be reached with --listen %s: add --listen :%s", p.advertise, p.listen, port)
	}
	return nil
}

// credentials reads the files once, so that a mistake in them is no outage later.
func (p *plan) credentials() (opts witness.Options, config *tls.Config, err error) {
	opts = witness.Options{Dir: p.dir, Advertise: p.advertise, Certificates: p.files.CAFile != ""}
	if p.tokenFile != "" {
		opts.Token = client.TokenFile(p.tokenFile)
		if _, err := opts.Token(); err != nil {
			return opts, nil, err
		}
	}
	if p.files.CertFile == "" {
		return opts, nil, nil
	}
	keyring, err := pki.Open(p.files)
	if err != nil {
		return opts, nil, err
	}
	return opts, keyring.ServerConfig(), nil
}

func (p *plan) serve(ctx context.Context, opts witness.Options, config *tls.Config, stdout io.Writer) (err error) {
	w, err := witness.Open(opts)
	if err != nil {
		return app.Preconditionf("--data-dir: %w", err)
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", p.listen)
	if err != nil {
		return app.Preconditionf("%w: choose another address with --listen", err)
	}
	if w.TLS != nil {
		config = w.TLS
		opts.Logger.Info("give the join string to pegasus site pair --witness", "file", filepath.Join(p.dir, witness.JoinFile))
	}
	if w.Unused {
		fmt.Fprintln(stdout, w.Join.Text())
	}
	opts.Logger.Info("serving as a witness", "listen", l.Addr(), "id", w.ID, "tls", config != nil)
	l = netutil.LimitListener(l, maxConnections)
	if config != nil {
		l = tls.NewListener(l, config)
	}
	web := &http.Server{
		Handler: w, ReadTimeout: requestTimeout, WriteTimeout: requestTimeout, IdleTimeout: requestTimeout,
		ErrorLog: slog.NewLogLogger(opts.Logger.Handler(), slog.LevelWarn),
	}
	defer context.AfterFunc(ctx, func() { _ = web.Close() })()
	if err := web.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
