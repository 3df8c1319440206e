package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/retry"
)

const (
	idleParts   = 1024
	idleSettle  = 15 * time.Second // after the rows were written: flushes and the last elections
	idleSeconds = 20 * time.Second
)

// measureIdle: what 1,024 partitions of three replicas cost when nothing happens, and how long a node takes to serve them again.
func measureIdle(r *runner, w *row) (*Special, error) {
	if err := r.only(systemPegasus); err != nil {
		return nil, err
	}
	defer r.only()
	s := r.running[systemPegasus]
	fill := row{name: w.name, us: systemPegasus, parts: idleParts, bench: bench.Options{
		Workload: string(bench.Read), Clients: 64, ValueBytes: valueBytes, KeySpace: manyKeys}}
	if _, err := r.load(&fill, systemPegasus, s.shapes[0], time.Second, 0, true); err != nil {
		return nil, err
	}
	if err := retry.Sleep(r.ctx, idleSettle); err != nil {
		return nil, err
	}
	got := &Special{Command: "make bench ROWS=" + w.name, Load1: load1()}
	if err := got.idle(r.ctx, s.pids()); err != nil {
		return nil, err
	}
	p := s.procs[1]
	p.stop()
	if err := got.restart(r.ctx, p, "node restart until serving, after a stop"); err != nil {
		return nil, err
	}
	p.kill()
	return got, got.restart(r.ctx, p, "node restart until serving, after kill -9")
}

func (s *Special) idle(ctx context.Context, pids []int) error {
	before, err := takeSample(pids)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := retry.Sleep(ctx, idleSeconds); err != nil {
		return err
	}
	after, err := takeSample(pids)
	if err != nil {
		return err
	}
	memory, err := memoryBytes(pids)
	if err != nil {
		return err
	}
	seconds := time.Since(began).Seconds()
	var m Measure
	m.Seconds = seconds
	m.between(before, after)
	s.OthersPercent = m.OthersPercent + m.StolenPercent
	s.Figures = append(s.Figures,
		Figure{Key: "cpu", What: "CPU of all three processes", Value: 100 * m.ServerCPU / seconds, Unit: "% of one core"},
		Figure{What: "memory of all three processes", Value: float64(memory) / (1 << 30), Unit: "GiB"})
	return nil
}

func (s *Special) restart(ctx context.Context, p *process, what string) error {
	began := time.Now()
	if err := p.start(); err != nil {
		return err
	}
	if err := p.await(ctx); err != nil {
		return err
	}
	s.Figures = append(s.Figures, Figure{What: what, Value: time.Since(began).Seconds(), Unit: "s"})
	return nil
}

const (
	failoverWriters = 64
	failoverTimeout = 20 * time.Second // by then a partition must serve again
	failoverCalm    = 500 * time.Millisecond
)

// measureFailover kills the node that leads most partitions, again and again under load, and measures for each partition that it led the
// time from the kill to the first write that was acknowledged afterwards.
func measureFailover(r *runner, w *row) (*Special, error) {
	if err := r.only(systemPegasus); err != nil {
		return nil, err
	}
	defer r.only()
	s := r.running[systemPegasus]
	f := &failover{runner: r, servers: s, table: "compare_failover"}
	if err := f.open(); err != nil {
		return nil, err
	}
	defer f.close()
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	f.write(ctx)
	got := &Special{Command: fmt.Sprintf("make bench ROWS=%s FAILOVERS=%d", w.name, r.failovers), Load1: load1()}
	machine, err := machineNow()
	if err != nil {
		return nil, err
	}
	began := time.Now()
	var worst []*Measure // of each kill: the partition that was away longest
	for n := range r.failovers {
		gap, err := f.once(ctx)
		if err != nil {
			return nil, fmt.Errorf("kill %d: %w", n+1, err)
		}
		worst = append(worst, &Measure{Max: gap.Seconds()})
		fmt.Fprintf(r.stderr, "  kill %d: %.0f ms\n", n+1, gap.Seconds()*1000)
	}
	cancel()
	f.writers.Wait()
	after, err := machineNow()
	if err != nil {
		return nil, err
	}
	// Servers come and go here, so that their share can't be told from that of others; what the host took can.
	got.OthersPercent = 100 * (after.stolen - machine.stolen) / (time.Since(began).Seconds() * float64(runtime.NumCPU()))
	all := values(worst, func(m *Measure) float64 { return m.Max })
	got.Figures = []Figure{
		{What: fmt.Sprintf("unavailability, p50 of %d kills", len(all)), Value: quantile(all, 0.5), Unit: "s"},
		{What: fmt.Sprintf("unavailability, p99 of %d kills", len(all)), Value: quantile(all, 0.99), Unit: "s"},
		{What: "unavailability, worst", Value: all[len(all)-1], Unit: "s"},
	}
	return got, nil
}

// quantile of values in ascending order: the smallest that at least the share q does not exceed.
func quantile(all []float64, q float64) float64 {
	i := int(q*float64(len(all))+0.999999) - 1
	return all[min(max(i, 0), len(all)-1)]
}

type failover struct {
	*runner
	servers *servers
	table   string
	c       *client.Client
	t       *client.Table
	keys    [][][]byte // some hash keys of each partition
	writers sync.WaitGroup

	mu    sync.Mutex  // guards acked
	acked []time.Time // when the newest answer of each partition came
}

func (f *failover) open() (err error) {
	ctx, cancel := context.WithTimeout(f.ctx, tableTimeout)
	defer cancel()
	if f.c, err = client.Open(ctx, client.Options{Metas: f.servers.endpoints, RepeatUnknown: true}); err != nil {
		return err
	}
	f.t, err = f.c.CreateTable(ctx, f.table, client.TableSpec{Partitions: parts, IfNotExists: true})
	if err != nil {
		return errors.Join(err, f.c.Close())
	}
	f.keys, f.acked = make([][][]byte, parts), make([]time.Time, parts)
	for p := range f.keys {
		f.keys[p] = keysOf("failover", int32(p), parts, failoverWriters/parts)
	}
	return nil
}

func (f *failover) close() { f.c.Close() }

// write keeps load on every partition until ctx ends. Writes are idempotent, so the client repeats them by itself.
func (f *failover) write(ctx context.Context) {
	value := make([]byte, valueBytes)
	for p, hashKeys := range f.keys {
		for _, key := range hashKeys {
			f.writers.Go(func() {
				for ctx.Err() == nil {
					if f.t.Set(ctx, key, []byte("s"), value) != nil {
						continue
					}
					f.mu.Lock()
					f.acked[p] = time.Now()
					f.mu.Unlock()
				}
			})
		}
	}
}

// once kills the node that leads most partitions and returns how long the slowest of these took; then it makes the cluster whole again.
func (f *failover) once(ctx context.Context) (time.Duration, error) {
	victim, led, err := f.leader(ctx)
	if err != nil {
		return 0, err
	}
	killed := time.Now()
	victim.kill()
	gap, err := f.awaitAcks(ctx, led, killed)
	if err != nil {
		return 0, err
	}
	if err := victim.start(); err != nil {
		return 0, err
	}
	if err := victim.await(ctx); err != nil {
		return 0, err
	}
	return gap, retry.Sleep(ctx, failoverCalm)
}

// leader finds the node that leads most partitions, and which.
func (f *failover) leader(ctx context.Context) (victim *process, led []int, err error) {
	infos, err := f.c.TablePartitions(ctx, f.table)
	if err != nil {
		return nil, nil, err
	}
	byAddr := map[string][]int{}
	for _, p := range infos {
		byAddr[p.Leader] = append(byAddr[p.Leader], p.Index)
	}
	for n, p := range f.servers.procs {
		addr := fmt.Sprintf("127.0.0.1:%d", f.port+portPegasus+7+n)
		if len(byAddr[addr]) > len(led) {
			victim, led = p, byAddr[addr]
		}
	}
	if victim == nil {
		return nil, nil, fmt.Errorf("no node leads a partition: %v", byAddr)
	}
	return victim, led, nil
}

// lastWords is how long after its end answers of a dead process may still be read out of the sockets.
const lastWords = 20 * time.Millisecond

// awaitAcks waits until each of the partitions has acknowledged a write again.
func (f *failover) awaitAcks(ctx context.Context, led []int, killed time.Time) (time.Duration, error) {
	deadline, dead := killed.Add(failoverTimeout), time.Now().Add(lastWords)
	for time.Now().Before(deadline) {
		missing := 0
		f.mu.Lock()
		for _, p := range led {
			if !f.acked[p].After(dead) {
				missing++
			}
		}
		f.mu.Unlock()
		if missing == 0 {
			return time.Since(killed), nil
		}
		if err := retry.Sleep(ctx, time.Millisecond); err != nil {
			return 0, err
		}
	}
	return 0, fmt.Errorf("after %s some of the partitions %v still take no writes", failoverTimeout, led)
}
