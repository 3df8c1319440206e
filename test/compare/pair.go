package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/retry"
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
	here, there    *client.Client // of source and target
	from, to       *client.Table
	near, far      string   // processors of the source and its load, and of the others, as taskset takes them
	hashKeys       [][]byte // one of each partition
	sent           atomic.Int64
	began          cpuUse
}

const (
	linkedTable  = "linked" // the link has its name
	otherTable   = "other"  // of the source, with no link
	pairReplicas = 3
	pairTimeout  = 4 * time.Minute
)

const linksFile = `clusters:
  - {name: source, id: 1, meta: ["%s"]}
  - {name: target, id: 2, meta: ["%s"]}
kafka:
  - {name: here, brokers: ["%s"]}
links:
  - {name: linked, table: linked, from: source, to: target, kafka: here, direction: %s, replication_factor: 1, min_in_sync: 1}
`

// onPair makes a row of what is measured on two linked clusters of its own.
func onPair(direction string, measure func(*pair) ([]Figure, error)) func(*runner, *row) (*Special, error) {
	return func(r *runner, w *row) (_ *Special, err error) {
		load := load1()
		p, err := r.openPair(direction)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, p.close()) }()
		figures, err := measure(p)
		if err != nil {
			return nil, err
		}
		now, err := usedWith(p.pids())
		if err != nil {
			return nil, err
		}
		command := fmt.Sprintf(`make bench ROWS=%s PAIRS=%d COMPARE="--link-hold %s --link-backlog %s"`, w.name, r.pairs, r.links.hold, r.links.backlog)
		return &Special{Command: command, Load1: load, OthersPercent: now.othersPercent(p.began), Figures: figures}, nil
	}
}

// openPair starts the clusters and Kafka, and links a table. It returns once rows of every partition arrive. The caller closes it.
func (r *runner) openPair(direction string) (_ *pair, err error) {
	dir := filepath.Join(r.dir, "pair")
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	p := &pair{
		runner: r, dir: dir,
		source: pegasusServers(r.options, "source", 1, filepath.Join(dir, "source"), pairReplicas, r.port+portPegasus),
		target: pegasusServers(r.options, "target", 2, filepath.Join(dir, "target"), pairReplicas, r.port+portPegasusOne),
	}
	p.near, p.far = halves(runtime.NumCPU())
	p.source.keepTo(p.near)
	p.target.keepTo(p.far)
	defer func() {
		if err != nil {
			err = errors.Join(err, p.close())
		}
	}()
	ctx, cancel := context.WithTimeout(r.ctx, pairTimeout)
	defer cancel()
	var starts sync.WaitGroup
	var errs [3]error
	starts.Go(func() {
		if p.kafka, errs[0] = services.StartKafka(ctx, services.KafkaOptions{Dir: filepath.Join(dir, "kafka")}); errs[0] == nil {
			errs[0] = moveTo(p.far, p.kafka.Brokers[0].Pid())
		}
	})
	starts.Go(func() { p.here, p.from, errs[1] = startWithTable(ctx, p.source) })
	starts.Go(func() { p.there, p.to, errs[2] = startWithTable(ctx, p.target) })
	starts.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	for n := range int32(parts) {
		p.hashKeys = append(p.hashKeys, keysOf("arrival", n, parts, 1)...)
	}
	if err := p.link(ctx, direction); err != nil {
		return nil, err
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
func startWithTable(ctx context.Context, s *servers) (*client.Client, *client.Table, error) {
	if err := s.start(ctx); err != nil {
		return nil, nil, err
	}
	c, err := client.Open(ctx, client.Options{Metas: s.endpoints, RepeatUnknown: true})
	if err != nil {
		return nil, nil, err
	}
	t, err := c.CreateTable(ctx, linkedTable, client.TableSpec{Partitions: parts, Replicas: pairReplicas})
	return c, t, err
}

// link applies the file of links and waits until the link runs.
func (p *pair) link(ctx context.Context, direction string) error {
	file := filepath.Join(p.dir, "links.yaml")
	metas := func(s *servers) string { return strings.Join(s.endpoints, `", "`) }
	text := fmt.Sprintf(linksFile, metas(p.source), metas(p.target), strings.Join(p.kafka.Addresses, `", "`), direction)
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		return err
	}
	if _, err := p.verb(ctx, p.source, "link", "apply", "--all", "-f", file); err != nil {
		return err
	}
	for _, s := range []*servers{p.source, p.target} {
		if err := p.awaitLink(ctx, s); err != nil {
			return err
		}
	}
	for n := range p.hashKeys {
		if _, err := p.arrive(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// awaitLink waits until a cluster's side of the link runs: its status then ends with 0.
func (p *pair) awaitLink(ctx context.Context, s *servers) error {
	var last error
	for {
		_, err := p.verb(ctx, s, "link", "status")
		if err == nil {
			return nil
		}
		if ctx.Err() == nil { // else the command was cut off
			last = err
		}
		if retry.Sleep(ctx, 200*time.Millisecond) != nil {
			return fmt.Errorf("the link does not run at the %s: %w", s.system, last)
		}
	}
}

// verb runs a command of the program that is measured, and returns what it prints.
func (p *pair) verb(ctx context.Context, s *servers, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, p.pegasus, append(args, "--meta", strings.Join(s.endpoints, ","))...)
	var complaint strings.Builder
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("pegasus %s: %w: %s%s", strings.Join(args, " "), err, complaint.String(), out)
	}
	return out, err
}

// close ends all processes and deletes their data.
func (p *pair) close() error {
	var errs []error
	for _, c := range []*client.Client{p.here, p.there} {
		if c != nil {
			errs = append(errs, c.Close())
		}
	}
	for _, s := range []*servers{p.source, p.target} {
		for _, node := range s.procs {
			if node.stopped != nil {
				node.kill() // its data goes with it
			}
		}
	}
	if p.kafka != nil {
		errs = append(errs, p.kafka.Close())
	}
	return errors.Join(append(errs, os.RemoveAll(p.dir))...)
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
				if all = append(all, a); err != nil {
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

// load puts load on a table of the source, and counts what its nodes use.
func (p *pair) load(table string, o bench.Options) (*Measure, error) {
	defer p.profile(table, o.Duration)()
	before, err := p.cpu()
	if err != nil {
		return nil, err
	}
	m, err := runLoadProcess(p.ctx, &loadOrder{
		System: systemPegasus, Endpoints: p.source.endpoints, PIDs: p.source.pids(), Table: table, Parts: parts, Replicas: pairReplicas,
		Shape: Shape{Connections: 1}, Bench: o, CPUs: p.near,
	}, p.stderr)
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
			port := p.port + portPegasus + 7
			if s == p.target {
				port = p.port + portPegasusOne + 7
			}
			file := filepath.Join(p.links.profiles, fmt.Sprintf("%s-%s-%s.pprof", time.Now().Format("150405"), name, s.system))
			if err := fetchTo(p.ctx, file, fmt.Sprintf("http://127.0.0.1:%d/debug/pprof/profile?seconds=%.0f", port, seconds.Seconds())); err != nil {
				fmt.Fprintf(p.stderr, "  no profile: %v\n", err)
			}
		})
	}
	return all.Wait
}

func fetchTo(ctx context.Context, file, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", url, resp.Status)
	}
	return errors.Join(err, os.WriteFile(file, body, 0o644))
}

func (p *pair) pids() []int {
	return append(append(p.source.pids(), p.target.pids()...), p.kafka.Brokers[0].Pid())
}
