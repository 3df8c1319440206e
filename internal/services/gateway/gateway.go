package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/gateway/script"
)

// Defaults of Options.
const (
	DefaultMaxConnections = 10_000
	DefaultPipeline       = 128
	// DefaultTimeout is below the 5 seconds after which redis-py sends a command again.
	DefaultTimeout = 4 * time.Second
)

// Options of Open. Table, and Cluster.Metas or Cluster.Sites, are required.
type Options struct {
	// Cluster says how the cluster is reached. Its Timeout bounds a stage. If it has TLS, clients must
	// authenticate with tokens of the cluster, and its own token and certificate are ignored (R5).
	Cluster client.Options
	// Table holds the keys of database 0, and the rows of the HTTP routes that name no table. Readiness is about it.
	Table string
	// Databases has the tables of the other databases, by their numbers.
	Databases map[int]string
	// AllTables lets HTTP clients name any table of the cluster. Otherwise they can name only those above.
	AllTables bool
	// GeoTable holds the index of the GEO commands, which are refused without it.
	GeoTable string
	// Password, if set, is what clients must give to AUTH. It is for a cluster without TLS.
	Password string
	// TLS, if set, is required of clients.
	TLS *tls.Config
	// MaxConnections bounds the open connections. Further ones are closed.
	MaxConnections int
	// Pipeline bounds the commands of a stage. With 1, all commands of a connection run in order.
	Pipeline int
	// AtomicPerKey accepts MSET, RENAME, and transactions without WATCH, on several keys. They are then atomic
	// for each key only.
	AtomicPerKey bool
	// Hashes serves the rows with a sort key as the fields of hashes. The members of geo sets are such rows, so it
	// excludes GeoTable.
	Hashes bool
	// AllowFlush accepts FLUSHDB and FLUSHALL. They leave geo sets, so it excludes GeoTable.
	AllowFlush bool
	// Version is reported by INFO.
	Version string
	// Logger receives failed logins, refused connections and outages. Default: none.
	Logger *slog.Logger
}

// Gateway serves Redis and HTTP clients.
type Gateway struct {
	opts    Options
	began   time.Time
	shared  *client.Client // of all connections; nil if they bring tokens
	logins  *logins        // nil if they do not
	workers *workers
	updates updates
	scripts scripts
	lua     *script.Pool
	monitor monitor
	warning rate.Sometimes
	hinter  hinter

	databases  map[int]*database
	geoOutages outages
	// otherOutages are those of the tables that only AllTables serves.
	otherOutages outages

	connections atomic.Int64 // open ones
	accepted    atomic.Int64
	rejected    atomic.Int64
	commands    atomic.Int64
	inboxBytes  atomic.Int64 // in all inboxes
	queuedBytes atomic.Int64 // in all transactions
}

// Open returns a gateway, which the caller closes. The tables need not exist yet.
func Open(ctx context.Context, opts Options) (_ *Gateway, err error) {
	opts.MaxConnections = cmp.Or(opts.MaxConnections, DefaultMaxConnections)
	opts.Pipeline = cmp.Or(opts.Pipeline, DefaultPipeline)
	opts.Cluster.Timeout = cmp.Or(opts.Cluster.Timeout, DefaultTimeout)
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	opts.Cluster.Logger, opts.Cluster.LeasedReads = opts.Logger, true
	opts.Cluster.OnMove = func(m client.Move) {
		opts.Logger.Warn("the table has moved to another site", "table", m.Table, "from", m.From, "to", m.To, "all_writes_kept", m.Complete)
	}
	g := &Gateway{opts: opts, began: time.Now(), workers: newWorkers(), lua: script.NewPool()}
	g.openMonitor()
	g.hinter.open()
	g.warning.First, g.warning.Interval = 10, time.Second
	g.databases = openDatabases(&opts)
	g.geoOutages.log = opts.Logger.With("table", opts.Table, "geo_table", opts.GeoTable)
	g.otherOutages.log = opts.Logger
	switch {
	case Secured(&opts.Cluster) && opts.Password != "":
		return nil, errors.New("a gateway of a secured cluster cannot have a password, because its clients present tokens: omit --password-file")
	case Secured(&opts.Cluster):
		g.logins = newLogins(opts.Cluster)
	default:
		if g.shared, err = client.Open(ctx, opts.Cluster); err != nil {
			return nil, err
		}
	}
	return g, nil
}

// Close closes the connections to the cluster. Call it once, after Serve and ServeRows have returned.
func (g *Gateway) Close() error {
	g.workers.close()
	g.lua.Close()
	if g.logins != nil {
		return g.logins.close()
	}
	return g.shared.Close()
}

// Serve accepts connections until ctx ends, and closes l. Commands that have begun then finish and
// are answered, and no others begin. All connections are closed when it returns.
func (g *Gateway) Serve(ctx context.Context, l net.Listener) error {
	var sessions sync.WaitGroup
	defer sessions.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g.monitor.serving.Store(true)
	context.AfterFunc(ctx, func() { g.monitor.serving.Store(false); _ = l.Close() })

	var backoff retry.Backoff
	for {
		conn, err := l.Accept()
		if err == nil {
			backoff.Reset()
			g.admit(ctx, conn, &sessions)
			continue
		}
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("accept at %s: %w", l.Addr(), err)
		}
		g.warn("cannot accept a connection", "error", err) // such as for lack of file descriptors
		_ = retry.Sleep(ctx, backoff.Next(5*time.Millisecond, time.Second))
	}
}

func (g *Gateway) admit(ctx context.Context, conn net.Conn, sessions *sync.WaitGroup) {
	if g.connections.Load() >= int64(g.opts.MaxConnections) {
		g.noteRejected(conn)
		if g.opts.TLS == nil {
			refuseConnection(conn, "ERR max number of clients reached")
		}
		_ = conn.Close()
		return
	}
	g.connections.Add(1)
	id := g.accepted.Add(1)
	sessions.Go(func() {
		defer g.connections.Add(-1)
		defer conn.Close()
		if stream, ok := g.handshake(ctx, conn); ok {
			newSession(g, id, stream).run(ctx)
		}
	})
}

func (g *Gateway) noteRejected(conn net.Conn) {
	g.rejected.Add(1)
	g.warn("refused a connection: raise --max-connections", "from", conn.RemoteAddr(), "limit", g.opts.MaxConnections)
}

// handshake starts TLS, if the gateway has it.
func (g *Gateway) handshake(ctx context.Context, conn net.Conn) (_ net.Conn, ok bool) {
	if g.opts.TLS == nil {
		return conn, true
	}
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	secure := tls.Server(conn, g.opts.TLS)
	err := secure.HandshakeContext(ctx)
	if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
		refuseConnection(conn, "ERR this gateway requires TLS: connect with rediss:// or redis-cli --tls")
	}
	return secure, err == nil
}

// refuseConnection says why a new connection is about to be closed. Its send buffer is empty, so the
// write does not block.
func refuseConnection(conn net.Conn, text string) {
	var r reply
	r.error(text)
	_, _ = conn.Write(r.buf)
}

// warn logs something that clients can cause at will, so it drops what exceeds a line a second.
func (g *Gateway) warn(message string, attrs ...any) {
	g.warning.Do(func() { g.opts.Logger.Warn(message, attrs...) })
}
