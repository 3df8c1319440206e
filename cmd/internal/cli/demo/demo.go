// Package demo implements `pegasus demo`, a guided tour on temporary clusters.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/progress"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/server"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// Command returns `pegasus demo`.
func Command(a *app.App) *cobra.Command {
	rows, keep := 20000, false
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a guided demo on two temporary clusters in one process",
		Long: `Run a guided demo in this process, on free loopback ports and in a temporary
directory.

It starts a three-node cluster, writes, reads and scans rows, and kills a leader under load to
measure the downtime. It backs up the table, deletes rows, and recovers them with a point-in-time
restore. Then it starts a second cluster and an embedded Kafka, sets up active-active duplication,
writes conflicting rows, interrupts Kafka, splits both tables under load, bulk-loads a CSV file and
compares both clusters. It switches over to the second cluster under a client that only knows the
first. Finally it starts a witness and kills the whole first cluster, and an application keeps writing.

Everything is stopped and removed at the end. With --keep, both clusters run on until you press
Ctrl-C, and the addresses of their web consoles are printed.`,
		Example:           "  pegasus demo\n  pegasus demo --rows 100000\n  pegasus demo --keep",
		Args:              cobra.NoArgs,
		PersistentPreRunE: a.BeginWithoutClient,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if rows < 1 {
				return app.Usagef("--rows: %d is not a valid row count", rows)
			}
			d := newDemo(a, rows)
			d.keep = keep
			return d.run(cmd.Context())
		},
	}
	cmd.Flags().IntVar(&rows, "rows", rows, "number of rows to load")
	cmd.Flags().BoolVar(&keep, "keep", false, "leave the clusters running until interrupted, and print the URL of the web console")
	cmd.AddCommand(newDemoSparkCmd(a))
	return cmd
}

// demo is one run of the demonstration.
type demo struct {
	out          io.Writer
	terminal     bool // out is one, on which a bar may have been drawn over the line
	progress     func(what string, total int64) *progress.Bar
	rows         int
	keep         bool // the clusters run on after the last step
	dir          string
	*demoCluster // the first one: what is not about links happens there
	second       *demoCluster
	kafka        *embedded.Kafka
	stopWitness  func() error // nil unless it was started
	seen         []demoResult
}

// demoCluster is a cluster of three nodes with one table.
type demoCluster struct {
	root       func(*app.App) *cobra.Command // builds the commands that the demo runs
	name       string
	id         int
	partitions int
	metas      []string
	nodes      []*demoNode
	client     *client.Client
	table      *client.Table
}

type demoResult struct{ what, result string }

// demoStep is one thing that is shown. It returns what was seen.
type demoStep struct {
	what string
	do   func(context.Context) (string, error)
}

// demoNode is a node that runs in this process. Killing it means that it stops without telling anybody.
type demoNode struct {
	cfg  config.Server
	stop context.CancelFunc
	done chan error
	srv  *server.Server
}

const demoNodes = 3

func newDemo(a *app.App, rows int) *demo {
	return &demo{
		out: render.Raw(a.Stdout), progress: a.Progress, terminal: app.IsTerminal(a.Stdout), rows: rows,
		demoCluster: &demoCluster{root: a.Root, name: "paris", id: 1, partitions: 8}, second: &demoCluster{root: a.Root, name: "rome", id: 2, partitions: 4},
	}
}

func (d *demo) run(ctx context.Context) error {
	steps := []demoStep{
		{fmt.Sprintf("start cluster paris with %d nodes", demoNodes), d.start},
		{"create table demo, 8 partitions of 3 replicas", d.create},
		{fmt.Sprintf("load %d rows of 100 bytes", d.rows), d.load},
		{"read 2000 rows, one by one", d.read},
		{"scan the whole table", d.scan},
		{"check-and-set: 10 clients compete for a lock", d.checkAndSet},
		{"increment a counter to 100 from 10 clients", d.count},
		{"kill the leader of partition 0 under load", d.killLeader},
		{"restart the node, read back every acknowledged write", d.verify},
		{"pegasus backup create, under load", d.backup},
		{"delete rows by mistake, point-in-time restore, table swap", d.restoreLost},
		{"start Kafka and cluster rome, whose table has 4 partitions", d.startSecond},
		{"pegasus link apply: active-active, with an initial sync", d.link},
		{"replication lag: write in one cluster, read in the other", d.measureLag},
		{"conflicting writes on both sides: last-write-wins", d.conflicts},
		{"stop Kafka, write on both sides, restart Kafka", d.cutOff},
		{"pegasus table split: double both linked tables under load", d.split},
		{"pegasus bulkload build and start: load a CSV file", d.bulkload},
		{"pegasus site switch: switchover to rome under a client", d.switchOver},
		{"pegasus witness: automatic failover for a second table", d.startWitness},
		{"kill all of paris under an application that knows both sites", d.loseSite},
		{"restart paris, pegasus site failback", d.failBack},
	}
	if d.keep {
		steps = append(steps, demoStep{"archive, back up and test a restore, for the web console", d.protect})
	}
	return d.show(ctx, steps)
}

// show takes the steps, says what each has come to, and removes everything.
func (d *demo) show(ctx context.Context, steps []demoStep) (err error) {
	if d.dir, err = os.MkdirTemp("", "pegasus-demo-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.cleanUp()) }()
	for _, step := range steps {
		fmt.Fprintf(d.out, "%-66s", step.what+" ...")
		result, err := step.do(ctx)
		if d.terminal {
			fmt.Fprintf(d.out, "\r%-66s", step.what+" ...")
		}
		if err != nil {
			fmt.Fprintln(d.out, "failed")
			return fmt.Errorf("%s: %w", step.what, err)
		}
		fmt.Fprintln(d.out, result)
		d.seen = append(d.seen, demoResult{step.what, result})
	}
	if err := d.report(); err != nil || !d.keep {
		return err
	}
	d.linger(ctx)
	return nil
}

func (d *demo) report() error {
	fmt.Fprintln(d.out, "\nSummary:")
	w := tabwriter.NewWriter(d.out, 0, 4, 2, ' ', 0)
	for _, r := range d.seen {
		fmt.Fprintf(w, "  %s\t%s\n", r.what, r.result)
	}
	return w.Flush()
}

func (d *demo) cleanUp() error {
	errs := []error{d.demoCluster.end(), d.second.end()}
	if d.kafka != nil {
		errs = append(errs, d.kafka.Close())
	}
	if d.stopWitness != nil {
		errs = append(errs, d.stopWitness())
	}
	return errors.Join(append(errs, os.RemoveAll(d.dir))...)
}

func (c *demoCluster) end() error {
	var errs []error
	if c.client != nil {
		errs = append(errs, c.client.Close())
	}
	for _, n := range c.nodes {
		errs = append(errs, n.end())
	}
	return errors.Join(errs...)
}

func (n *demoNode) start(ctx context.Context) error {
	srv, err := server.Open(ctx, n.cfg, slog.New(slog.DiscardHandler), server.Build{Version: app.Version()})
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx)) // cleanUp ends it
	n.srv = srv
	n.stop = stop
	n.done = make(chan error, 1)
	go func() { n.done <- srv.Run(running) }()
	return nil
}

// end stops the node and waits for it; an ended one stays ended.
func (n *demoNode) end() error {
	if n.srv == nil {
		return nil
	}
	n.stop()
	err := errors.Join(<-n.done, n.srv.Close())
	n.srv = nil
	return err
}

func (d *demo) start(ctx context.Context) (string, error) { return d.demoCluster.start(ctx, d.dir) }

// start starts a cluster with its data below dir.
func (c *demoCluster) start(ctx context.Context, dir string) (string, error) {
	addrs, err := app.FreeAddrs(3 * demoNodes)
	if err != nil {
		return "", err
	}
	var members []config.Member
	for i := range demoNodes {
		members = append(members, config.Member{ID: uint32(i + 1), Client: addrs[i], Peer: addrs[2*demoNodes+i]})
		c.metas = append(c.metas, addrs[i])
	}
	began := time.Now()
	for i := range demoNodes {
		cfg := config.DefaultServer()
		cfg.Cluster.Name, cfg.Cluster.ID = c.name, c.id
		cfg.Node.ID = uint32(i + 1)
		cfg.Node.DataDir = filepath.Join(dir, fmt.Sprintf("%s%d", c.name, i+1))
		cfg.Listen = config.Listen{Meta: addrs[i], Data: addrs[demoNodes+i], Peer: addrs[2*demoNodes+i]}
		cfg.Meta.Members = members
		cfg.Storage.CacheBytes, cfg.Storage.MemtableBytes = 32<<20, 32<<20
		n := &demoNode{cfg: cfg}
		if err := n.start(ctx); err != nil {
			return "", err
		}
		c.nodes = append(c.nodes, n)
	}
	err = keepTrying(ctx, func(ctx context.Context) (err error) {
		if c.client == nil {
			if c.client, err = client.Open(ctx, client.Options{Metas: c.metas, Timeout: demoLimit}); err != nil {
				return err
			}
		}
		nodes, err := c.client.Nodes(ctx)
		if err == nil && len(nodes) < demoNodes {
			err = fmt.Errorf("%d of %d nodes have joined", len(nodes), demoNodes)
		}
		return err
	})
	return "ready after " + time.Since(began).Round(time.Millisecond).String(), err
}

// keepTrying repeats try until it succeeds or demoLimit has passed.
func keepTrying(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, demoLimit)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return err
		}
	}
}

func (c *demoCluster) create(ctx context.Context) (string, error) {
	began := time.Now()
	err := keepTrying(ctx, func(ctx context.Context) (err error) {
		c.table, err = c.client.CreateTable(ctx, "demo", client.TableSpec{Partitions: c.partitions, Replicas: 3, IfNotExists: true})
		return err
	})
	return "available after " + time.Since(began).Round(time.Millisecond).String(), err
}

func demoKey(i int) []byte { return fmt.Appendf(nil, "user%07d", i) }

func demoValue(i int) []byte { return fmt.Appendf(nil, "%0100d", i) }

// spread calls do for 0 to n-1 from several clients.
func spread(ctx context.Context, clients, n int, do func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() {
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				if err := do(ctx, i); err != nil {
					cancel(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

func (d *demo) load(ctx context.Context) (string, error) {
	bar := d.progress("loading", int64(d.rows))
	defer bar.Done()
	began := time.Now()
	err := spread(ctx, 128, d.rows, func(ctx context.Context, i int) error {
		defer bar.Add(1)
		return d.table.Set(ctx, demoKey(i), []byte("name"), demoValue(i))
	})
	return fmt.Sprintf("%.0f writes/s, each synced on two of three nodes", float64(d.rows)/time.Since(began).Seconds()), err
}

func (d *demo) read(ctx context.Context) (string, error) {
	const reads = 2000
	began := time.Now()
	err := spread(ctx, 16, reads, func(ctx context.Context, i int) error { return d.expect(ctx, i%d.rows) })
	return fmt.Sprintf("%.0f linearizable reads/s", reads/time.Since(began).Seconds()), err
}

// expect reads a loaded row and compares it.
func (d *demo) expect(ctx context.Context, i int) error {
	v, err := d.table.Get(ctx, demoKey(i), []byte("name"))
	if err == nil && string(v) != string(demoValue(i)) {
		err = fmt.Errorf("row %s holds %q", demoKey(i), v)
	}
	return err
}

func (d *demo) scan(ctx context.Context) (string, error) {
	began, n := time.Now(), 0
	for _, err := range d.table.ScanAll(ctx, client.ScanOptions{}) {
		if err != nil {
			return "", err
		}
		n++
	}
	if n != d.rows {
		return "", fmt.Errorf("%d rows seen, %d loaded", n, d.rows)
	}
	return fmt.Sprintf("%d rows in %s", n, time.Since(began).Round(time.Millisecond)), nil
}

func (d *demo) checkAndSet(ctx context.Context) (string, error) {
	var won atomic.Int64
	err := spread(ctx, 10, 10, func(ctx context.Context, i int) error {
		check := client.Check{SortKey: []byte("holder"), Type: client.CheckAbsent}
		_, err := d.table.CheckAndSet(ctx, []byte("lock"), check, []byte("holder"), fmt.Appendf(nil, "client %d", i))
		if err == nil {
			won.Add(1)
		}
		if errors.Is(err, client.ErrConditionFailed) {
			return nil
		}
		return err
	})
	if err == nil && won.Load() != 1 {
		err = fmt.Errorf("%d of 10 clients got the lock", won.Load())
	}
	return "1 of 10 clients got the lock", err
}

func (d *demo) count(ctx context.Context) (string, error) {
	err := spread(ctx, 10, 100, func(ctx context.Context, _ int) error {
		_, err := d.table.Incr(ctx, []byte("counter"), []byte("n"), 1)
		return err
	})
	if err != nil {
		return "", err
	}
	v, err := d.table.Get(ctx, []byte("counter"), []byte("n"))
	if err == nil && string(v) != "100" {
		err = fmt.Errorf("the counter is %s", v)
	}
	return "the counter is 100", err
}

// killLeader stops the node that leads partition 0 while clients write to it, and measures the longest pause between two acknowledged writes.
func (d *demo) killLeader(ctx context.Context) (string, error) {
	victim, err := d.leaderOf(ctx, 0)
	if err != nil {
		return "", err
	}
	var acked atomic.Int64
	var longest time.Duration
	last := time.Now()
	var mu sync.Mutex // guards longest and last
	loadCtx, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for i := w; loadCtx.Err() == nil; i += 8 {
				opCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
				err := d.table.Set(opCtx, demoKey(i%d.rows), []byte("name"), demoValue(i%d.rows))
				cancel()
				if err != nil {
					continue
				}
				acked.Add(1)
				mu.Lock()
				longest = max(longest, time.Since(last))
				last = time.Now()
				mu.Unlock()
			}
		})
	}
	_ = retry.Sleep(ctx, time.Second)
	victim.srv.Kill()
	err = victim.end()
	_ = retry.Sleep(ctx, 4*time.Second)
	stopLoad()
	wg.Wait()
	mu.Lock()
	defer mu.Unlock()
	return fmt.Sprintf("unavailable for %s; %d writes acknowledged meanwhile", longest.Round(time.Millisecond), acked.Load()), err
}

func (d *demo) leaderOf(ctx context.Context, partition int) (*demoNode, error) {
	parts, err := d.client.TablePartitions(ctx, "demo")
	if err != nil {
		return nil, err
	}
	for _, p := range parts {
		for _, n := range d.nodes {
			if p.Index == partition && p.Leader == n.cfg.Listen.Data {
				return n, nil
			}
		}
	}
	return nil, fmt.Errorf("partition %d has no leader", partition)
}

// restart starts the nodes that have ended.
func (c *demoCluster) restart(ctx context.Context) error {
	for _, n := range c.nodes {
		if n.srv == nil {
			if err := n.start(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *demo) verify(ctx context.Context) (string, error) {
	if err := d.restart(ctx); err != nil {
		return "", err
	}
	err := spread(ctx, 32, d.rows, d.expect)
	return fmt.Sprintf("all %d rows are present", d.rows), err
}
