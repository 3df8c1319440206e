package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client"
)

const (
	coldClients = 64
	// coldShare of uniform reads must reach the disk. At most a quarter of the table fits in memory.
	coldShare  = 0.7
	probeEvery = 10 * time.Millisecond
	// noScrub keeps the scrubber's reads from counting as those of the load.
	noScrub = "storage: {scrub_bytes_per_second: 0}\n"
)

// coldNode is one node under the memory limit, with a table beyond that limit.
type coldNode struct {
	*runner
	disk    string // a directory on the disk that is measured
	delay   time.Duration
	length  time.Duration // of a measurement
	cluster *servers
	table   *coldTable

	peakThreads, peakResidentBytes, peakUsedBytes int64
	cleanups
}

// openColdNode starts a node on a fresh copy of its table. The caller closes it.
func (r *runner) openColdNode(delay time.Duration, rowBytes int) (_ *coldNode, err error) {
	n := &coldNode{runner: r, delay: delay, length: r.seconds}
	defer n.closeOnError(&err)
	if err := r.env.open(r.dir, r.cold); err != nil {
		return nil, err
	}
	if n.disk, err = r.env.disk(r.ctx, delay > 0, rowBytes); err != nil {
		return nil, err
	}
	// Each program writes its own table, and the control plane stores its port.
	name, dir := fmt.Sprintf("pegasus-%08x-%d-%d", crc32.ChecksumIEEE([]byte(r.pegasus)), r.port, rowBytes), filepath.Join(n.disk, "node")
	n.onClose(func() error { return errors.Join(r.env.setDelay(0), os.RemoveAll(dir)) })
	if err := r.env.checkOut(name, dir, func(dir string) error { return r.writeColdTable(dir, rowBytes) }); err != nil {
		return nil, err
	}
	if err := n.launch(dir, noScrub, r.env.limit, rowBytes); err != nil {
		return nil, err
	}
	// A node that has run for a while has its index blocks cached. Loading them through the delay would take minutes.
	if err := operation(n.table.get).repeat(r.ctx, 16, max(n.table.rows()/32, 500)); err != nil {
		return nil, errors.Join(err, n.server().Ended())
	}
	return n, r.env.setDelay(delay)
}

// writeColdTable leaves a stopped node with a compacted table in dir.
func (r *runner) writeColdTable(dir string, rowBytes int) (err error) {
	began, n := time.Now(), &coldNode{runner: r}
	defer func() { err = errors.Join(err, n.close()) }()
	// A small budget keeps the raft log small, which each run copies.
	if err := n.launch(dir, "storage: {memory_bytes: 1GiB}\n"+unpaced, nil, rowBytes); err != nil {
		return err
	}
	if err := n.table.fill(r.ctx); err != nil {
		return err
	}
	if _, err := n.cluster.verb(r.ctx, "table", "compact", lakeTable, "--wait"); err != nil {
		return err
	}
	if !n.server().Terminate(stopTimeout) {
		return fmt.Errorf("the filled node did not stop within %s", stopTimeout)
	}
	fmt.Fprintf(r.stderr, "  wrote and compacted %d rows in %.0f s\n", n.table.rows(), time.Since(began).Seconds())
	return nil
}

// launch starts the node, in limit unless that is nil, and opens the table through one connection.
func (n *coldNode) launch(dir, settings string, limit *cgroup, rowBytes int) (err error) {
	if n.cluster, err = pegasusServers(n.options, systemPegasusOne, 1, dir, 1, n.port+portPegasusOne, settings); err != nil {
		return err
	}
	n.server().args = limit.command(n.server().args...)
	n.onClose(func() error { n.server().Kill(); return nil })
	if err := serve(n.ctx, n.server()); err != nil {
		return err
	}
	// A repeated attempt would find its row cached.
	c, err := client.Open(n.ctx, client.Options{Metas: n.cluster.endpoints, Timeout: time.Minute, AttemptTimeout: time.Minute})
	if err != nil {
		return err
	}
	n.onClose(c.Close)
	t, err := c.CreateTable(n.ctx, lakeTable, client.TableSpec{Partitions: parts, Replicas: 1, IfNotExists: true})
	n.table = newColdTable(t, dataPerMemory*n.env.memory, rowBytes)
	return err
}

func (n *coldNode) server() *process { return n.cluster.procs[0] }

// coldLoad is the load of one run.
type coldLoad struct {
	do      operation
	clients int
	reads   int64   // rows that one operation reads
	rate    float64 // 0 is a closed loop
	probed  bool    // cached gets share its connection
}

type coldResult struct {
	Measure
	diskBytes int64   // read from the disk
	cachedP50 float64 // ms
}

func (c *coldResult) rate() float64 { return c.perSecond(false) }

// run evicts the table, warms up and measures. It fails if an operation fails or the reads were not cold.
func (n *coldNode) run(l coldLoad) (*coldResult, error) {
	if err := n.env.evict(n.cluster.dir); err != nil {
		return nil, err
	}
	if n.warmUp > 0 {
		if _, err := n.measure(l, n.warmUp); err != nil {
			return nil, err
		}
	}
	before, beforeErr := n.delayedReads()
	got, err := n.measure(l, n.length)
	after, afterErr := n.delayedReads()
	if err := errors.Join(beforeErr, err, afterErr); err != nil {
		return nil, err
	}
	if n.delay > 0 {
		err = checkDelayed(after-before, got.Ops*l.reads)
	}
	return got, errors.Join(err, checkCold(got.diskBytes, got.Ops*l.reads, n.table.rowBytes, coldShare))
}

func (n *coldNode) delayedReads() (int64, error) {
	if n.delay == 0 {
		return 0, nil
	}
	return n.env.slow.reads()
}

// checkDelayed complements checkCold, which the few large reads of a background scan could satisfy.
func checkDelayed(diskReads, rows int64) error {
	if float64(diskReads) < coldShare*float64(rows) {
		return fmt.Errorf("the reads were not cold: %d rows took only %d reads of the slow disk", rows, diskReads)
	}
	return nil
}

func (n *coldNode) measure(l coldLoad, length time.Duration) (*coldResult, error) {
	before, err := usageOf(n.server().Pid())
	if err != nil {
		return nil, err
	}
	got := &coldResult{}
	ctx, cancel := context.WithTimeout(n.ctx, length)
	defer cancel()
	var watchers sync.WaitGroup
	var probeErr, peaksErr error
	watchers.Go(func() { peaksErr = n.watchPeaks(ctx) })
	if l.probed {
		watchers.Go(func() { got.cachedP50, probeErr = medianLatency(ctx, n.table.getCached) })
	}
	res, err := bench.Run(n.ctx, l.do, bench.Options{Clients: l.clients, Rate: l.rate, Duration: length})
	watchers.Wait()
	if err := errors.Join(err, n.server().Ended(), probeErr, peaksErr); err != nil {
		return nil, err
	}
	after, err := usageOf(n.server().Pid())
	got.take(res)
	resident, memoryErr := peakMemoryBytes(n.server().Pid())
	n.peakResidentBytes = resident
	got.ServerCPU, got.diskBytes = after.cpuSeconds-before.cpuSeconds, after.readBytes-before.readBytes
	return got, errors.Join(err, memoryErr, succeeded(n.ctx, res))
}

func (n *coldNode) watchPeaks(ctx context.Context) error {
	for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
		process, processErr := usageOf(n.server().Pid())
		used, err := n.env.limit.usedBytes()
		if err := errors.Join(processErr, err); err != nil {
			return err
		}
		n.peakThreads, n.peakUsedBytes = max(n.peakThreads, process.threads), max(n.peakUsedBytes, used)
	}
	return nil
}

// medianLatency starts do at even intervals until ctx ends, and returns its median in ms. It does
// not wait for one call before the next, so a stall counts for as long as it lasts.
func medianLatency(ctx context.Context, do operation) (_ float64, failure error) {
	var mu sync.Mutex // guards took and failure
	var took []float64
	var calls sync.WaitGroup
	for tick := time.Tick(probeEvery); ctx.Err() == nil; <-tick {
		calls.Go(func() {
			began := time.Now()
			err := do(context.WithoutCancel(ctx))
			mu.Lock()
			defer mu.Unlock()
			took = append(took, millis(time.Since(began).Microseconds()))
			if err != nil {
				failure = err
			}
		})
	}
	calls.Wait()
	return middle(took), failure
}
