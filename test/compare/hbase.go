package main

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

//go:embed HBaseLoad.java
var hbaseLoadSource string

// hbaseHeapPerCache leaves the collector ample room beside the block cache and the memstores.
const hbaseHeapPerCache = 16

// hbaseStore is a standalone HBase, and the process that generates its load with the Java client.
type hbaseStore struct {
	dir     string
	hbase   *services.HBase
	limited harness.Process // replaces its server under a memory limit
	load    *exec.Cmd
	orders  io.WriteCloser
	answers *json.Decoder
}

// openHBase starts an HBase and fills it. The caller closes it.
func (r *runner) openHBase(at ycsbSetUp) (_ ycsbStore, err error) {
	h := &hbaseStore{dir: at.dir}
	if err := os.RemoveAll(h.dir); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, h.close())
		}
	}()
	ctx, cancel := context.WithTimeout(r.ctx, lakeTimeout)
	defer cancel()
	// With a handler for each client, all waiting writes can share a sync.
	properties := map[string]string{"hbase.regionserver.handler.count": fmt.Sprint(r.ycsb.clients)}
	if at.limit == nil {
		share := float64(at.cache) / float64(at.heapBytes)
		properties["hfile.block.cache.size"] = fmt.Sprint(share)
		// As in Pegasus, flushes begin at the cache's size, and memstores may take four times as much.
		properties["hbase.regionserver.global.memstore.size"] = fmt.Sprint(4 * share)
		properties["hbase.regionserver.global.memstore.size.lower.limit"] = "0.25"
	} else { // the defaults of cache and memstores would leave only a fifth of a small heap
		properties["hbase.regionserver.global.memstore.size"] = "0.25"
		// By default, compacted files stay for over ten minutes, and would fill the disk.
		properties["hbase.hfile.compaction.discharger.interval"] = "10000"
		properties["hbase.master.hfilecleaner.ttl"] = "1000"
		properties["hbase.master.cleaner.interval"] = "10000"
	}
	h.hbase, err = services.StartHBase(ctx, services.HBaseOptions{Dir: h.dir, HeapBytes: at.heapBytes, Properties: properties})
	if err == nil && at.limit != nil {
		err = h.restartIn(ctx, at.limit)
	}
	if err != nil {
		return nil, err
	}
	if err := h.startLoad(r.ctx); err != nil {
		return nil, err
	}
	_, err = h.ask("fill", at.rows)
	return h, err
}

// restartIn replaces the server with an empty one that has the same command line, and runs in a cgroup from its start.
func (h *hbaseStore) restartIn(ctx context.Context, limit *cgroup) error {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", h.server()))
	if err := errors.Join(err, h.hbase.Close(), os.RemoveAll(filepath.Join(h.dir, "data")), os.RemoveAll(filepath.Join(h.dir, "tmp"))); err != nil {
		return err
	}
	args, log := limit.command(strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")...), filepath.Join(h.dir, "limited.log")
	if err := h.limited.Exec("HBase", log, exec.Command(args[0], args[1:]...)); err != nil {
		return err
	}
	return h.limited.Await(ctx, 200*time.Millisecond, func() error {
		if !strings.Contains(harness.Tail(log, 1<<20), "Master has completed initialization") {
			return errors.New("the master is not initialized")
		}
		return nil
	})
}

func (h *hbaseStore) logFile() string { return filepath.Join(h.dir, "load.log") }

func (h *hbaseStore) startLoad(ctx context.Context) error {
	// The young generation is large and nearly all garbage, so the client's own pauses are rare and short.
	cmd, err := h.hbase.Client(ctx, "HBaseLoad", hbaseLoadSource, "-Xms1g", "-Xmx1g", "-XX:+UseParallelGC")
	if err != nil {
		return err
	}
	log, err := os.Create(h.logFile())
	if err != nil {
		return err
	}
	defer log.Close()
	cmd.Stderr = log
	if h.orders, err = cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	h.load, h.answers = cmd, json.NewDecoder(out)
	return nil
}

// ask sends one order to HBaseLoad.
func (h *hbaseStore) ask(order ...any) (*Measure, error) {
	m := &Measure{}
	_, err := fmt.Fprintln(h.orders, order...)
	if err == nil {
		err = h.answers.Decode(m)
	}
	if err != nil {
		return nil, fmt.Errorf("HBase load %v: %w; the end of its log:\n%s", order, err, harness.Tail(h.logFile(), 3000))
	}
	return m, nil
}

func (h *hbaseStore) run(o bench.Options) (*Measure, error) {
	return h.ask("run", o.Clients, o.ReadPercent, o.Rate, o.Duration.Milliseconds(), o.Seed)
}

func (h *hbaseStore) server() int { return cmp.Or(h.limited.Pid(), h.hbase.Server.Pid()) }

func (h *hbaseStore) close() error {
	var err error
	if h.load != nil {
		h.load.Process.Kill()
		h.load.Wait() // reports the kill
	}
	h.limited.Kill()
	if h.hbase != nil {
		err = h.hbase.Close()
	}
	return errors.Join(err, os.RemoveAll(h.dir))
}
