package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/gateway/rest"
)

const (
	// httpHeaderBytes has room for the longest hash key, percent-encoded.
	httpHeaderBytes = 256 << 10
	// httpIdleTimeout exceeds that of common load balancers, which would otherwise send into a closing connection.
	httpIdleTimeout = 11 * time.Minute
)

// ServeRows is Serve for HTTP clients, which share its TLS, credentials and limit of connections.
func (g *Gateway) ServeRows(ctx context.Context, l net.Listener) error {
	timeout := g.opts.Cluster.Timeout
	server := &http.Server{
		Handler: rest.New(rest.Options{
			Table: g.tableFor, Anonymous: g.shared != nil && g.opts.Password == "", Timeout: timeout, Observe: g.observeHTTP,
		}),
		ReadHeaderTimeout: loginTimeout, ReadTimeout: stallTimeout, WriteTimeout: 2*stallTimeout + timeout, IdleTimeout: httpIdleTimeout,
		MaxHeaderBytes: httpHeaderBytes, ConnState: g.countHTTP, ErrorLog: log.New(warnings{g}, "", 0),
	}
	if g.opts.TLS != nil {
		l = tls.NewListener(l, g.opts.TLS)
	}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(l) }()
	select {
	case err := <-failed:
		return errors.Join(fmt.Errorf("accept at %s: %w", l.Addr(), err), server.Close())
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout+time.Second)
	defer cancel()
	_ = server.Shutdown(ctx) // only clients that do not send or read are left
	<-failed
	return server.Close()
}

// warnings passes the log of an http.Server to Gateway.warn.
type warnings struct{ *Gateway }

func (w warnings) Write(line []byte) (int, error) {
	if text := strings.TrimSpace(string(line)); !strings.HasSuffix(text, ": EOF") { // a load balancer's probe
		w.warn("an HTTP connection has failed", "error", text)
	}
	return len(line), nil
}

func (g *Gateway) countHTTP(conn net.Conn, state http.ConnState) {
	switch {
	case state == http.StateClosed:
		g.connections.Add(-1)
	case state == http.StateNew && g.connections.Add(1) > int64(g.opts.MaxConnections):
		g.noteRejected(conn)
		_ = conn.Close()
	}
}

// tableFor is rest.Options.Table. Nodes check a token in each request, so a known one needs no new login.
func (g *Gateway) tableFor(ctx context.Context, token, name string) (_ *client.Table, release func(), err error) {
	cluster, release := g.shared, func() {}
	if g.logins != nil {
		cluster, release, err = g.logins.login(ctx, token, false)
	} else if g.opts.Password != "" && !sameSecret(token, g.opts.Password) {
		err = errWrongPassword
	}
	if err != nil {
		return nil, nil, g.loginFailure(err)
	}
	if name = cmp.Or(name, g.opts.Table); g.databaseOf(name) == nil && !g.opts.AllTables {
		release()
		return nil, nil, fmt.Errorf("%w: the gateway does not serve table %.300q: start it with --all-tables or --database", client.ErrDenied, name)
	}
	table, err := tableOf(ctx, cluster, name)
	if err != nil {
		release()
		return nil, nil, ExplainMissingTable(err)
	}
	return table, release, nil
}

// loginFailure translates the error of a login for an HTTP client.
func (g *Gateway) loginFailure(err error) error {
	own, isOwn := errors.AsType[redisError](err)
	word, text, _ := strings.Cut(string(own), " ")
	switch {
	case isOwn && word != "WRONGPASS":
		return fmt.Errorf("%w: %s", client.ErrBusy, text)
	case !isOwn && !errors.Is(err, client.ErrDenied):
		return err
	}
	what := "a valid token of the cluster whose principal has a role"
	if g.logins == nil {
		what = "the gateway's password"
	}
	g.warn("authentication of an HTTP client failed")
	return fmt.Errorf("%w: send the header Authorization: Bearer, followed by %s", rest.ErrUnauthenticated, what)
}

func (g *Gateway) observeHTTP(table, operation, code string, err error) {
	g.monitor.requests.WithLabelValues(operation, code).Inc()
	if d := g.databaseOf(cmp.Or(table, g.opts.Table)); d != nil {
		d.outages.observe(err)
	} else if !errors.Is(err, client.ErrTableNotFound) { // that is the client's mistake
		g.otherOutages.observe(err)
	}
}
