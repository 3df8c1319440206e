package gateway

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/internal/admin"
)

const (
	// provenFor is how long a command that the cluster has answered proves that the gateway is ready.
	provenFor = 5 * time.Second
	// readyWithin is below the default timeout of a Kubernetes probe.
	readyWithin = 800 * time.Millisecond
	// probeKeys are read at once. One answer is enough: a gateway without one partition is still of use.
	probeKeys = 4
)

// monitor holds what the gateway shows over HTTP.
type monitor struct {
	registry *prometheus.Registry
	calls    map[*command]prometheus.Counter // never changed after openMonitor
	errors   *prometheus.CounterVec
	requests *prometheus.CounterVec // over HTTP
	stages   prometheus.Histogram
	answered atomic.Int64 // when the cluster last answered a command, since Gateway.began
	serving  atomic.Bool
	reader   atomic.Pointer[client.Client] // of the last read that succeeded
	opener   atomic.Pointer[client.Client] // of the last other command that succeeded, or missed the table or its writer
}

func (g *Gateway) openMonitor() {
	m, registry := &g.monitor, prometheus.NewRegistry()
	calls := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "pegasus_redis_commands_total", Help: "Commands that the Redis gateway has run.",
	}, []string{"command"})
	m.errors = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "pegasus_redis_errors_total", Help: "Commands of the Redis gateway that failed, by the first word of the reply.",
	}, []string{"code"})
	m.requests = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "pegasus_redis_http_requests_total", Help: "Requests for rows over HTTP, by the code of their error, or ok.",
	}, []string{"operation", "code"})
	m.stages = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "pegasus_redis_duration_seconds", Help: "Time that the Redis gateway took for a command, or for the pipelined commands that ran together.",
		Buckets: prometheus.ExponentialBuckets(125e-6, 2, 16),
	})
	m.calls = map[*command]prometheus.Counter{}
	for name, c := range commands {
		m.calls[c] = calls.WithLabelValues(name)
	}
	value := func(n *atomic.Int64) func() float64 { return func() float64 { return float64(n.Load()) } }
	registry.MustRegister(calls, m.errors, m.requests, m.stages, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "pegasus_redis_connections", Help: "Open client connections of the Redis gateway.",
		}, value(&g.connections)),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "pegasus_redis_refused_connections_total", Help: "Connections that the Redis gateway refused at --max-connections.",
		}, value(&g.rejected)))
	m.registry = registry
}

// observe counts a stage that has run.
func (g *Gateway) observe(stage []call, began time.Time) {
	m, now := &g.monitor, time.Now()
	m.stages.Observe(now.Sub(began).Seconds())
	var succeeded, read, opened, refused bool
	for i := range stage {
		c := &stage[i]
		g.count(c)
		switch {
		case c.local || c.session.database.number != 0:
		case c.err == nil && c.command.writes:
			succeeded, opened = true, true
		case c.err == nil:
			succeeded, read = true, true
		case errors.Is(c.err, client.ErrTableNotFound):
			opened = true
		case withoutWriter(c.err):
			refused, opened = true, true
		}
	}
	// All connections share these words, so a pipeline writes each of them once.
	if refused { // the next probe finds out whether reads fail too
		m.answered.Store(0)
	} else if succeeded {
		m.answered.Store(int64(now.Sub(g.began)))
	}
	if read {
		m.reader.Store(stage[0].session.cluster)
	}
	if opened {
		m.opener.Store(stage[0].session.cluster)
	}
}

// withoutWriter reports whether a command has failed because its site is not the table's writer.
func withoutWriter(err error) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && (failed.Code == client.CodeNoWriter || errors.Is(err, client.ErrDisabled))
}

func (g *Gateway) count(c *call) {
	if counter := g.monitor.calls[c.command]; counter != nil {
		counter.Inc()
	}
	if c.err != nil {
		code, _, _ := strings.Cut(errorText(c.err), " ")
		g.monitor.errors.WithLabelValues(code).Inc()
		g.hint(c)
	}
}

// Monitor returns the handler of /metrics, /healthz and /readyz.
func (g *Gateway) Monitor() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(g.monitor.registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		if err := g.ready(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	return mux
}

// ready says why commands would fail now.
func (g *Gateway) ready(ctx context.Context) (err error) {
	if !g.monitor.serving.Load() {
		return errors.New("the gateway is starting or stopping")
	}
	if at := time.Duration(g.monitor.answered.Load()); at > 0 && time.Since(g.began)-at < provenFor {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	// On a secured cluster the gateway has no credentials (R5), so it borrows those of a reader.
	if reader := cmp.Or(g.shared, g.monitor.reader.Load()); reader != nil {
		err = firstAnswer(probeKeys, func(int) error { return g.probeTable(ctx, reader) })
		if g.shared != nil || !unusable(err) {
			return ExplainMissingTable(err)
		}
		g.monitor.reader.CompareAndSwap(reader, nil)
	}
	if opener := g.monitor.opener.Load(); opener != nil { // it may lack the role read
		if err = g.probeRoutes(ctx, opener); !unusable(err) {
			return ExplainMissingTable(err)
		}
		g.monitor.opener.CompareAndSwap(opener, nil)
	}
	sites := sitesOf(new(g.logins.members.options()))
	return firstAnswer(len(sites), func(s int) error {
		return firstAnswer(len(sites[s].Metas), func(i int) error { return probeMember(ctx, &sites[s], i, g.opts.Table) })
	})
}

// unusable reports whether a borrowed login was revoked or evicted.
func unusable(err error) bool {
	return errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrClosed)
}

// firstAnswer runs n probes at once, and returns nil as soon as one succeeds.
func firstAnswer(n int, probe func(i int) error) (err error) {
	results := make(chan error, n)
	for i := range n {
		go func() { results <- probe(i) }()
	}
	for range n {
		if err = <-results; err == nil {
			break
		}
	}
	return err
}

func (g *Gateway) probeTable(ctx context.Context, reader *client.Client) error {
	table, err := reader.Table(ctx, g.opts.Table)
	if err == nil {
		err = table.FollowName(ctx)
	}
	if err == nil {
		_, err = table.Exists(ctx, []byte(rand.Text()), nil)
	}
	return err
}

// probeRoutes asks the control plane whether any partition has a live leader and a majority.
func (g *Gateway) probeRoutes(ctx context.Context, c *client.Client) error {
	if err := g.probeSite(ctx, c); err != nil || len(g.opts.Cluster.Sites) > 0 {
		return err
	}
	table, err := c.TableInfo(ctx, g.opts.Table)
	if err != nil {
		return err
	}
	partitions, err := c.TablePartitions(ctx, g.opts.Table)
	if err != nil {
		return err
	}
	nodes, err := c.Nodes(ctx)
	if err == nil && !slices.ContainsFunc(partitions, func(p client.PartitionInfo) bool {
		return 2*(1+len(p.Followers)) > table.Replicas && slices.Contains(nodes, client.NodeInfo{Addr: p.Leader, Alive: true})
	}) {
		err = fmt.Errorf("no partition of table %s has a live leader and a majority", g.opts.Table)
	}
	return err
}

// probeSite asks the table's site whether it may still write and, if it is one of several, whether all
// partitions have a leader.
func (g *Gateway) probeSite(ctx context.Context, c *client.Client) error {
	table, err := c.Table(ctx, g.opts.Table)
	if err != nil {
		return err
	}
	at, err := table.Locate(ctx)
	if at.Paused {
		return errPaused(at.Site, g.opts.Table)
	}
	if err == nil && len(g.opts.Cluster.Sites) > 0 && (!at.Serving || time.Since(at.Time) > provenFor) {
		err = fmt.Errorf("site %s does not confirm that it serves table %s", at.Site, g.opts.Table)
	}
	return err
}

func errPaused(site, table string) error {
	return fmt.Errorf("site %s has no write lease for table %s, or is handing it over: see pegasus site status", site, table)
}

// probeMember asks without credentials whether the control plane has a leader, and the table its write lease.
func probeMember(ctx context.Context, site *client.Site, i int, table string) error {
	addr, anonymous := site.Metas[i], admin.HTTP{Credentials: rpc.Credentials{TLS: site.TLS}}
	switch body, err := anonymous.Fetch(ctx, addr, "/readyz?quorum=true&table="+url.QueryEscape(table)); {
	case admin.Refused(err, http.StatusConflict):
		return errPaused(cmp.Or(site.Name, addr), table)
	case admin.Refused(err, http.StatusServiceUnavailable):
		return fmt.Errorf("the control plane has no leader, or its member at %s is starting", addr)
	case err != nil:
		return fmt.Errorf("the control plane's member at %s: %w", addr, err)
	case strings.TrimSpace(string(body)) != admin.HasLeader:
		return fmt.Errorf("unknown until a client has logged in: the member at %s is too old to say whether it has a leader", addr)
	}
	return nil
}
