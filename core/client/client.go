package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// Options of Open. Only Metas is required.
type Options struct {
	// Metas are the meta servers of one cluster, as host:port. One that answers is enough; the leader among them is found.
	Metas []string
	// Timeout of an operation whose context has no deadline. Default 10 s.
	Timeout time.Duration
	// AttemptTimeout is how long the first attempt of an operation that may be repeated waits for an answer. Default 2 s. It should exceed
	// the time that the slowest legitimate request takes; later attempts get twice as long each time.
	AttemptTimeout time.Duration
	// DialTimeout of one connection. Default 3 s.
	DialTimeout time.Duration
	// RepeatUnknown allows to repeat Set, Delete, MultiSet and MultiDelete after an attempt of unknown outcome: fewer errors while a leader
	// is lost, at the price of (I2); see the package documentation. Default false.
	RepeatUnknown bool
	// BatchParallel bounds the requests that one call of BatchGet, BatchSet or BatchDelete has in flight. Default 64.
	BatchParallel int
	// Dial makes a connection; nil means TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// TLS returns the configuration of each new connection; see TLSFiles. An empty ServerName stands for
	// the host that is dialled, which for a data node is an IP address. nil means plaintext.
	TLS func() (*tls.Config, error)
	// Token returns the token for each new connection; see TokenFile. It needs TLS. When a token or
	// certificate expires or is revoked, the client reconnects with the current one.
	Token func() (string, error)
	// Logger hears of changed routes and lost metas at level Debug. Default: nobody.
	Logger *slog.Logger
}

// withDefaults returns o with defaults in place of zero fields.
func (o Options) withDefaults() Options {
	o.Timeout = cmp.Or(o.Timeout, 10*time.Second)
	o.AttemptTimeout = cmp.Or(o.AttemptTimeout, 2*time.Second)
	o.DialTimeout = cmp.Or(o.DialTimeout, 3*time.Second)
	o.BatchParallel = cmp.Or(o.BatchParallel, 64)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

func (o *Options) credentials() rpc.Credentials { return rpc.Credentials{TLS: o.TLS, Token: o.Token} }

func (o Options) validate() error {
	var errs []error
	if len(o.Metas) == 0 {
		errs = append(errs, errors.New("option Metas: at least one host:port is needed"))
	}
	for _, addr := range o.Metas {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			errs = append(errs, fmt.Errorf("option Metas: %w", err))
		}
	}
	for name, d := range map[string]time.Duration{
		"Timeout": o.Timeout, "AttemptTimeout": o.AttemptTimeout, "DialTimeout": o.DialTimeout,
	} {
		if d < 0 {
			errs = append(errs, fmt.Errorf("option %s: %s is negative", name, d))
		}
	}
	if err := o.credentials().Check(); err != nil {
		errs = append(errs, fmt.Errorf("option Token: %w", err))
	}
	if o.BatchParallel < 0 {
		errs = append(errs, fmt.Errorf("option BatchParallel: %d is negative", o.BatchParallel))
	}
	return errors.Join(errs...)
}

// Client talks to one cluster. It is safe for concurrent use; one per process and cluster is enough.
type Client struct {
	opts  Options
	pool  *pool
	metas *metas

	life   context.Context // ends with Close; the parent of the goroutines in work
	cancel context.CancelFunc

	mu     sync.Mutex // guards closed, tables and the Adds to work
	closed bool
	tables map[string]*Table
	work   sync.WaitGroup
}

// Open makes a client of the cluster with these meta servers. It fails when none of them leads to the cluster's leading meta server
// before ctx ends (or Options.Timeout has passed). The caller owns the client and must Close it.
func Open(ctx context.Context, opts Options) (*Client, error) {
	if err := opts.validate(); err != nil {
		return nil, &Error{Op: "open", Partition: -1, Outcome: ErrInvalid, Cause: err}
	}
	c := newClient(opts.withDefaults())
	ctx, cancel := context.WithDeadline(ctx, c.deadline(ctx))
	defer cancel()
	if _, err := c.metas.findLeader(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func newClient(opts Options) *Client {
	c := &Client{opts: opts, tables: map[string]*Table{}}
	c.life, c.cancel = context.WithCancel(context.Background())
	c.pool = newPool(func(addr string) conn { return dial(addr, &c.opts) })
	c.metas = &metas{pool: c.pool, addrs: opts.Metas, spawn: c.spawn, log: opts.Logger}
	return c
}

// Close ends all operations in flight with errors and closes all connections. A second call does nothing.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	err := c.pool.close()
	c.work.Wait()
	return err
}

// spawn runs f on a goroutine that Close cancels and waits for. It returns false, and runs nothing, once the client is closed.
func (c *Client) spawn(f func(ctx context.Context)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.work.Go(func() { f(c.life) })
	return true
}

// deadline of an operation under ctx.
func (c *Client) deadline(ctx context.Context) time.Time {
	if d, ok := ctx.Deadline(); ok {
		return d
	}
	return time.Now().Add(c.opts.Timeout)
}

// Table returns the handle of a table that must exist. The handle stays valid for the life of the client, and follows the table when
// its partitions move or it is dropped and made anew. For renames, see Table.FollowName.
func (c *Client) Table(ctx context.Context, name string) (*Table, error) {
	t := c.table(name)
	if t.router.current.Load() != nil {
		return t, nil
	}
	ctx, cancel := context.WithDeadline(ctx, c.deadline(ctx))
	defer cancel()
	if err := t.load(ctx); err != nil {
		c.forget(name, t)
		return nil, err
	}
	return t, nil
}

// table returns the one handle of this name, which may have no route yet.
func (c *Client) table(name string) *Table {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.tables[name]
	if t == nil {
		t = newTable(c, name)
		c.tables[name] = t
	}
	return t
}

// forget drops a handle that never got a route, so that names that do not exist do not pile up.
func (c *Client) forget(name string, t *Table) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tables[name] == t && t.router.current.Load() == nil {
		delete(c.tables, name)
	}
}

// queryRoute asks meta for the route of a table, and waits while the table is being made.
// It tells creating why it waits.
func (c *Client) queryRoute(ctx context.Context, name string, creating func(why error)) (*route, error) {
	for n := 1; ; n++ {
		resp, code, err := c.metas.queryTable(ctx, name)
		switch {
		case err != nil:
			return nil, err
		case code == "":
			r, err := newRoute(resp, c.pool.node)
			if err == nil {
				c.opts.Logger.Debug("route refreshed", "table", name, "table_id", r.table, "partitions", r.count())
				c.pool.prune(c.nodesInUse(r))
			}
			return r, err
		case code != Code(wire.ErrBusyCreating):
			return nil, metaError("open_table", name, c.metas.knownLeader(), code, "")
		}
		why := metaError("open_table", name, c.metas.knownLeader(), code, "")
		creating(why)
		if retry.Sleep(ctx, pause(n)) != nil {
			return nil, why
		}
	}
}

// nodesInUse are the nodes of next and of the routes of all tables.
func (c *Client) nodesInUse(next *route) map[*node]bool {
	used := map[*node]bool{}
	add := func(r *route) {
		if r == nil {
			return
		}
		for _, n := range r.leaders {
			used[n] = true
		}
	}
	add(next)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.tables {
		add(t.router.current.Load())
	}
	return used
}
