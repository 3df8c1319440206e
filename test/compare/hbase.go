package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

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
	load    *exec.Cmd
	orders  io.WriteCloser
	answers *json.Decoder
}

// openHBase starts an HBase and fills it. The caller closes it.
func (r *runner) openHBase() (_ ycsbStore, err error) {
	h := &hbaseStore{dir: filepath.Join(r.dir, "hbase")}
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
	h.hbase, err = services.StartHBase(ctx, services.HBaseOptions{
		Dir: h.dir, HeapBytes: hbaseHeapPerCache * int64(r.ycsb.cache),
		Properties: map[string]string{
			"hfile.block.cache.size": fmt.Sprint(1.0 / hbaseHeapPerCache),
			// As in Pegasus, flushes begin at the cache's size, and memstores may take four times as much.
			"hbase.regionserver.global.memstore.size":             fmt.Sprint(4.0 / hbaseHeapPerCache),
			"hbase.regionserver.global.memstore.size.lower.limit": "0.25",
			// With a handler for each client, all waiting writes can share a sync.
			"hbase.regionserver.handler.count": fmt.Sprint(r.ycsb.clients),
		},
	})
	if err != nil {
		return nil, err
	}
	if err := h.startLoad(r.ctx); err != nil {
		return nil, err
	}
	_, err = h.ask("fill", r.ycsb.rows())
	return h, err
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

func (h *hbaseStore) server() int { return h.hbase.Server.Pid() }

func (h *hbaseStore) close() error {
	var err error
	if h.load != nil {
		h.load.Process.Kill()
		h.load.Wait() // reports the kill
	}
	if h.hbase != nil {
		err = h.hbase.Close()
	}
	return errors.Join(err, os.RemoveAll(h.dir))
}
