package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

// linkOptions are those of the rows about links.
type linkOptions struct {
	hold     time.Duration
	backlog  time.Duration
	profiles string
}

// pair is two linked clusters of three nodes each, and a Kafka of one broker between them.
type pair struct {
	*runner
	dir            string
	source, target *servers
	kafka          *services.Kafka
	from, to       *client.Table
	near, far      string   // processors of the source and its load, and of the others, as taskset takes them
	hashKeys       [][]byte // one of each partition
	sent           atomic.Int64
	began          cpuUse
}

const (
	linkedTable  = "linked" // the link has its name
	otherTable   = "other"  // of the source, with no link
	unlinked     = ""       // as a direction, leaves linking to the row
	pairReplicas = 3
	pairTimeout  = 4 * time.Minute
)

// onPair makes a row of what is measured on two linked clusters of its own.
func onPair(direction string, measure func(*pair) ([]Figure, error)) func(*runner, *row) (*Special, error) {
	return func(r *runner, w *row) (_ *Special, err error) {
		load := load1()
		p, err := r.openPair(direction, pairShape{nodes: [2]int{pairReplicas, pairReplicas}, parts: [2]int{parts, parts}})
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, p.close()) }()
		figures, err := measure(p)
		if err != nil {
			return nil, err
		}
		others, err := othersSince(p.began, p.pids())
		command := fmt.Sprintf(`make bench ROWS=%s PAIRS=%d COMPARE="--link-hold %s --link-backlog %s"`, w.name, r.pairs, r.links.hold, r.links.backlog)
		return &Special{Command: command, Load1: load, OthersPercent: others, Figures: figures}, err
	}
}

// pairShape has the figures of the source, and then of the target. Each node has a replica of each partition.
type pairShape struct {
	nodes, parts [2]int
	settings     string // of the target's nodes
	// sent, if not nil, carries what the source's nodes answer on their data listeners, and asked their requests.
	sent, asked *tcpproxy.Path
}

// proxyData puts a proxy before the data listener of each node.
func (s *servers) proxyData(asked, sent *tcpproxy.Path) error {
	for i, n := range s.Nodes {
		n.DataProxy = loopback(s.peers[i] + proxyOffset)
		proxy, err := tcpproxy.Listen(n.DataProxy, n.Data, tcpproxy.Via(asked, sent))
		if err != nil {
			return err
		}
		s.proxies = append(s.proxies, proxy)
		if err := s.Configure(n); err != nil {
			return err
		}
	}
	return nil
}

// openPair starts the clusters and Kafka, and links a table. It returns once rows of every partition arrive. The caller closes it.
func (r *runner) openPair(direction string, shape pairShape) (_ *pair, err error) {
	dir := filepath.Join(r.dir, "pair")
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	p := &pair{runner: r, dir: dir}
	if p.source, err = pegasusServers(r.options, "source", 1, filepath.Join(dir, "source"), shape.nodes[0], r.port+portPegasus, ""); err != nil {
		return nil, err
	}
	if p.target, err = pegasusServers(r.options, "target", 2, filepath.Join(dir, "target"), shape.nodes[1], r.port+portPegasusOne, shape.settings); err != nil {
		return nil, err
	}
	p.near, p.far = halves(runtime.NumCPU())
	p.source.keepTo(p.near)
	p.target.keepTo(p.far)
	defer func() {
		if err != nil {
			err = errors.Join(err, p.close())
		}
	}()
	if shape.sent != nil {
		if err := p.source.proxyData(shape.asked, shape.sent); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(r.ctx, pairTimeout)
	defer cancel()
	var starts sync.WaitGroup
	var errs [3]error
	starts.Go(func() {
		if p.kafka, errs[0] = services.StartKafka(ctx, services.KafkaOptions{Dir: filepath.Join(dir, "kafka")}); errs[0] == nil {
			errs[0] = moveTo(p.far, p.kafka.Brokers[0].Pid())
		}
	})
	starts.Go(func() { p.from, errs[1] = startWithTable(ctx, p.source, shape.parts[0]) })
	starts.Go(func() { p.to, errs[2] = startWithTable(ctx, p.target, shape.parts[1]) })
	starts.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	for n := range int32(parts) {
		p.hashKeys = append(p.hashKeys, harness.KeysOf("arrival", n, parts, 1)...)
	}
	if direction != unlinked {
		if err := p.link(ctx, direction); err != nil {
			return nil, err
		}
	}
	p.began, err = usedWith(p.pids())
	return p, err
}

// halves splits the processors: a datacentre does not compute on those of another. A single one is shared.
func halves(processors int) (near, far string) {
	if processors < 2 {
		return "0", "0"
	}
	return fmt.Sprintf("0-%d", processors/2-1), fmt.Sprintf("%d-%d", processors/2, processors-1)
}

// moveTo has a process that runs, with all its threads, use these processors alone.
func moveTo(cpus string, pid int) error {
	if out, err := exec.Command("taskset", "-a", "-c", "-p", cpus, strconv.Itoa(pid)).CombinedOutput(); err != nil {
		return fmt.Errorf("taskset (package util-linux): %w: %s", err, out)
	}
	return nil
}

// startWithTable starts a cluster, and makes the table that is linked.
func startWithTable(ctx context.Context, s *servers, partitions int) (*client.Table, error) {
	if err := serve(ctx, s.procs...); err != nil {
		return nil, err
	}
	return s.createTableOf(ctx, linkedTable, partitions)
}

// link is apply, and then waits for a new row of each partition.
func (p *pair) link(ctx context.Context, direction string) error {
	err := p.apply(ctx, direction)
	for n := 0; err == nil && n < len(p.hashKeys); n++ {
		_, err = p.arrive(ctx, n)
	}
	return err
}

// apply applies the file of links and waits until the link runs.
func (p *pair) apply(ctx context.Context, direction string) error {
	file := filepath.Join(p.dir, "links.yaml")
	link := linksfile.Link{Table: linkedTable, Direction: direction, Keys: "min_in_sync: 1"}
	if err := linksfile.New(p.kafka.Addresses[0], p.source.Entry(), p.target.Entry()).Link(link).Write(file); err != nil {
		return err
	}
	if _, err := p.source.verb(ctx, "link", "apply", "--all", "-f", file); err != nil {
		return err
	}
	for _, s := range []*servers{p.source, p.target} {
		err := harness.Poll(ctx, 200*time.Millisecond, func() error {
			_, err := s.verb(ctx, "link", "status") // it exits with 0 once this side runs
			return err
		})
		if err != nil {
			return fmt.Errorf("the link does not run at the %s: %w", s.system, err)
		}
	}
	return nil
}

// close ends all processes and deletes their data.
func (p *pair) close() error {
	err := errors.Join(p.source.stop(), p.target.stop())
	if p.kafka != nil {
		err = errors.Join(err, p.kafka.Close())
	}
	return errors.Join(err, os.RemoveAll(p.dir))
}

// arrival is a row of the source that could be read at the target.
type arrival struct {
	partition int
	sent      time.Time     // when the source had answered the write
	took      time.Duration // from then on
}

const (
	arrivalTimeout = 5 * time.Minute
	arrivalStep    = 2 * time.Millisecond // between two looks at the target, more where it takes long
)

// arrive writes a row to a partition of the source and waits until it can be read at the target.
func (p *pair) arrive(ctx context.Context, partition int) (arrival, error) {
	hashKey, sortKey := p.hashKeys[partition], fmt.Appendf(nil, "%012d", p.sent.Add(1))
	if err := p.from.Set(ctx, hashKey, sortKey, hashKey); err != nil {
		return arrival{}, fmt.Errorf("write to partition %d of the source: %w", partition, err)
	}
	a := arrival{partition: partition, sent: time.Now()}
	for {
		_, err := p.to.Get(ctx, hashKey, sortKey)
		a.took = time.Since(a.sent)
		switch {
		case err == nil:
			return a, nil
		case !errors.Is(err, client.ErrNotFound):
			return a, fmt.Errorf("read partition %d of the target: %w", partition, err)
		case a.took > arrivalTimeout:
			return a, fmt.Errorf("a row of partition %d did not arrive within %s", partition, arrivalTimeout)
		}
		if err := retry.Sleep(ctx, max(arrivalStep, a.took/10)); err != nil {
			return a, err
		}
	}
}

// watch sends a row to every partition once in each interval, whether or not the last ones have arrived. stop ends that, waits for what is
// under way, and returns all arrivals.
func (p *pair) watch(every time.Duration) (stop func() ([]arrival, error)) {
	var mu sync.Mutex // guards all and errs
	var all []arrival
	var errs []error
	ended := make(chan struct{})
	var rows sync.WaitGroup
	rows.Go(func() {
		tick := time.NewTicker(every / time.Duration(len(p.hashKeys)))
		defer tick.Stop()
		for n := 0; ; n++ {
			select {
			case <-ended:
				return
			case <-tick.C:
			}
			rows.Go(func() {
				a, err := p.arrive(p.ctx, n%len(p.hashKeys))
				mu.Lock()
				defer mu.Unlock()
				all = append(all, a)
				if err != nil {
					errs = append(errs, err)
				}
			})
		}
	})
	return func() ([]arrival, error) {
		close(ended)
		rows.Wait()
		return all, errors.Join(errs...)
	}
}

// lag is how long rows took that were sent between two moments: the quickest of each partition, and of these the slowest. So a stall that
// passes does not count, and a partition that falls behind does.
func lag(all []arrival, from, to time.Time) time.Duration {
	least := map[int]time.Duration{}
	for _, a := range all {
		if a.sent.Before(from) || a.sent.After(to) {
			continue
		}
		if old, ok := least[a.partition]; !ok || a.took < old {
			least[a.partition] = a.took
		}
	}
	var worst time.Duration
	for _, took := range least {
		worst = max(worst, took)
	}
	return worst
}

// order is that of a load process beside the source.
func (p *pair) order(table string, o bench.Options) *loadOrder {
	return &loadOrder{
		System: systemPegasus, Endpoints: p.source.endpoints, PIDs: p.source.pids(), Table: table, Parts: parts, Replicas: pairReplicas,
		Shape: Shape{Connections: 1}, Bench: o, CPUs: p.near,
	}
}

// load puts load on a table of the source, and counts what its nodes use.
func (p *pair) load(table string, o bench.Options) (*Measure, error) {
	defer p.profile(table, o.Duration)()
	before, err := p.cpu()
	if err != nil {
		return nil, err
	}
	m, err := runLoadProcess(p.ctx, p.order(table, o), p.stderr)
	if err != nil {
		return nil, err
	}
	after, err := p.cpu()
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(p.stderr, "  %-7s %7.0f rows/s  p50 %6.2f ms  p99 %6.2f ms  errors %d  source %5.1f CPU s per million; seconds in all: source %.1f  target %.1f  Kafka %.1f  load %.1f\n",
		table, m.perSecond(true), m.P50, m.P99, m.Errors, quotient(m.ServerCPU*1e6, float64(m.Rows)), after[0]-before[0], after[1]-before[1], after[2]-before[2], m.LoadCPU)
	return m, nil
}

// cpu are the seconds that source, target and Kafka have used; 0 for a Kafka that is dead.
func (p *pair) cpu() (used [3]float64, err error) {
	if used[0], err = cpuSeconds(p.source.pids()); err != nil {
		return used, err
	}
	if used[1], err = cpuSeconds(p.target.pids()); err != nil {
		return used, err
	}
	if broker := p.kafka.Brokers[0]; broker.Running() {
		used[2], err = cpuSeconds([]int{broker.Pid()})
	}
	return used, err
}

// profile takes CPU profiles of the first node of each cluster during a load, if they are wanted. The result waits for them.
func (p *pair) profile(name string, seconds time.Duration) (done func()) {
	if p.links.profiles == "" || seconds < time.Second {
		return func() {}
	}
	var all sync.WaitGroup
	for _, s := range []*servers{p.source, p.target} {
		all.Go(func() {
			file := filepath.Join(p.links.profiles, fmt.Sprintf("%s-%s-%s.pprof", time.Now().Format("150405"), name, s.system))
			profile, err := harness.Get(p.ctx, fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%.0f", s.Nodes[0].Data, seconds.Seconds()))
			if err == nil {
				err = os.WriteFile(file, profile, 0o644)
			}
			if err != nil {
				fmt.Fprintf(p.stderr, "  no profile: %v\n", err)
			}
		})
	}
	return all.Wait
}

func (p *pair) pids() []int {
	return append(append(p.source.pids(), p.target.pids()...), p.kafka.Brokers[0].Pid())
}
