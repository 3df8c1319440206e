package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

// syncCase is one way to fill a site.
type syncCase struct {
	value func(*rand.Rand) []byte
	share int64 // it has this part of --data
	fewer int   // the target has one node, and this part of the source's partitions; 0 = three nodes, and as many as the source
	line  tcpproxy.Faults
}

var syncRows = []row{
	syncCase{value: noise(datasetValueBytes), share: 1}.row("initial-sync", "initial sync"),
	syncCase{value: noise(smallValueBytes), share: 8}.row("sync-small", "initial sync, rows of 31 bytes"),
	syncCase{value: jsonValue, share: 2}.row("sync-json", "initial sync, JSON rows"),
	syncCase{value: noise(datasetValueBytes), share: 1, line: tcpproxy.Faults{Delay: 40 * time.Millisecond, BytesPerSecond: 100e6 / 8}}.
		row("sync-line", "initial sync at 100 Mbit/s and a round trip of 80 ms"),
	syncCase{value: noise(datasetValueBytes), share: 2, fewer: 16}.row("sync-fewer", "sync into a sixteenth of the partitions"),
}

const (
	rowsPerHashKey  = 16
	syncKeyBytes    = len("user") + 16 + len("s00")
	smallValueBytes = 31 - syncKeyBytes
)

func noise(bytes int) func(*rand.Rand) []byte {
	return func(r *rand.Rand) []byte {
		value := make([]byte, bytes)
		for i := range value {
			value[i] = byte(r.Uint32())
		}
		return value
	}
}

// jsonValue is an order of about 500 bytes.
func jsonValue(r *rand.Rand) []byte {
	pick := func(words ...string) string { return words[r.IntN(len(words))] }
	value := fmt.Appendf(nil, `{"order":"%016x","created":%d,"status":%q,"customer":{"id":%d,"country":%q,"newsletter":%t},"items":[`,
		r.Uint64(), 1_790_000_000+r.IntN(1e7), pick("open", "paid", "shipped", "returned"), r.IntN(1e7), pick("DE", "FR", "US", "JP", "BR"), r.IntN(2) == 0)
	for range 4 {
		value = fmt.Appendf(value, `{"sku":"P-%06d","colour":%q,"quantity":%d,"price":%.2f,"warehouse":%q},`,
			r.IntN(1e6), pick("black", "white", "red", "green", "blue"), 1+r.IntN(5), 200*r.Float64(), pick("north", "south", "east", "west"))
	}
	return append(value[:len(value)-1], "]}"...)
}

func (c syncCase) row(name, what string) row {
	return row{name: name, what: what, group: movingGroup, special: func(r *runner, w *row) (_ *Special, err error) {
		shape := pairShape{nodes: [2]int{1, pairReplicas}, parts: [2]int{parts, parts}, sent: tcpproxy.NewPath(0), asked: tcpproxy.NewPath(0)}
		shape.sent.ChunksAhead = 1024
		if c.fewer > 0 { // a window of 4 MiB, as Linux has by default
			shape.nodes[1], shape.parts = 1, [2]int{2 * c.fewer, 2}
			shape.settings = "storage: {memory_bytes: 256MiB}" // or the block cache would hide the reads
		}
		got := &Special{Command: r.lakeCommand(w), Load1: load1()}
		p, err := r.openPair(unlinked, shape)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, p.close()) }()
		if got.Figures, err = c.measure(p, shape); err == nil {
			got.OthersPercent, err = othersSince(p.began, p.pids())
		}
		return got, err
	}}
}

// write fills the source, and returns the number of rows and the bytes of their keys and values.
func (c syncCase) write(p *pair) (rows, bytes int64, _ error) {
	g, ctx := errgroup.WithContext(p.ctx)
	g.SetLimit(fillClients)
	random := rand.New(rand.NewPCG(1, 1))
	for n := uint64(0); bytes < int64(p.lake.data)/c.share && ctx.Err() == nil; n++ {
		list := make([]client.KeyValue, rowsPerHashKey)
		for i := range list {
			list[i] = client.KeyValue{SortKey: fmt.Appendf(nil, "s%02d", i), Value: c.value(random)}
			rows, bytes = rows+1, bytes+int64(syncKeyBytes+len(list[i].Value))
		}
		g.Go(func() error { return p.from.MultiSet(ctx, datasetKey(n), list) })
	}
	if err := g.Wait(); err != nil {
		return 0, 0, err
	}
	_, err := p.source.verb(p.ctx, "table", "compact", linkedTable, "--wait")
	return rows, bytes, err
}

// syncCost is what a step has used. The times are in seconds.
type syncCost struct {
	took, sourceCPU, targetCPU float64
	written, read, sent        float64 // by the target, and to it
}

func (p *pair) costOf(shape pairShape, step func() error) (syncCost, error) {
	now := func() (syncCost, error) {
		cpu, errCPU := p.cpu()
		written, errWritten := writtenBytes(p.target.pids()...)
		read, errRead := readBytes(p.target.pids()...)
		sent := float64(tcpproxy.Total(shape.sent).Bytes)
		return syncCost{0, cpu[0], cpu[1], float64(written), float64(read), sent}, errors.Join(errCPU, errWritten, errRead)
	}
	a, errBefore := now()
	began := time.Now()
	err := step()
	took := time.Since(began).Seconds()
	_, errSettle := settle(p.ctx, p.target.pids()...)
	b, errAfter := now()
	return syncCost{took, b.sourceCPU - a.sourceCPU, b.targetCPU - a.targetCPU, b.written - a.written, b.read - a.read, b.sent - a.sent},
		errors.Join(errBefore, err, errSettle, errAfter)
}

func (c syncCase) measure(p *pair, shape pairShape) ([]Figure, error) {
	rows, bytes, err := c.write(p)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(p.ctx, movingTimeout)
	defer cancel()
	shape.sent.Set(c.line)
	shape.asked.Set(c.line)
	cost, err := p.costOf(shape, func() error { return p.apply(ctx, "standby") })
	if err != nil {
		return nil, err
	}
	if arrived, err := p.to.Count(ctx, client.ScanOptions{}); err != nil || arrived != rows {
		return nil, errors.Join(fmt.Errorf("the target has %d rows after the initial sync, want %d", arrived, rows), err)
	}
	size := float64(bytes)
	switch {
	case c.line.BytesPerSecond > 0:
		return []Figure{{Key: "use", What: "use of the line", Value: 100 * cost.sent / cost.took / c.line.BytesPerSecond, Unit: "%"}}, nil
	case c.fewer > 0:
		again, err := p.costOf(shape, func() error { return p.resync(ctx) })
		return []Figure{
			{What: "bytes read by the initial sync", Value: cost.read / size, Unit: "x"},
			{What: "bytes read by a resync", Value: again.read / size, Unit: "x"},
		}, err
	}
	return []Figure{
		{Key: "speed", What: "speed", Value: size / mebibyte / cost.took, Unit: "MiB/s"},
		{Key: "cpu", What: "CPU per GiB, both sites", Value: (cost.sourceCPU + cost.targetCPU) / size * gibibyte, Unit: "s"},
		{What: "of that, at the target", Value: cost.targetCPU / size * gibibyte, Unit: "s"},
		{Key: "read", What: "bytes read at the target", Value: cost.read / size, Unit: "x"},
		{Key: "written", What: "bytes written to disk", Value: cost.written / size, Unit: "x"},
		{What: "bytes sent", Value: cost.sent / size, Unit: "x"},
	}, nil
}

// resync returns once the link runs again.
func (p *pair) resync(ctx context.Context) error {
	if _, err := p.target.verb(ctx, "link", "resync", linkedTable, "--yes"); err != nil {
		return err
	}
	return harness.Poll(ctx, time.Second, func() error {
		_, err := p.target.verb(ctx, "link", "status")
		return err
	})
}
