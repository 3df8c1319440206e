package threesites

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/wan"
)

const sampleTime = 5 * time.Second

// latencies times requests from paris to the table that is at home there.
func (c *cluster) latencies(ctx context.Context, out io.Writer) (rows []row, err error) {
	table, value := c.tables[paris][paris], make([]byte, 100)
	write := func(key []byte) error { return table.Set(ctx, key, nil, value) }
	read := func(key []byte) error { _, err := table.Exists(ctx, key, nil); return err }
	connect := func([]byte) error { return connectFrom(ctx, c.applicationsAt(paris), c.Members[rome].Data) }
	via := func(site int) time.Duration { return roundTrip(paris, site) * 12 / 10 }
	slow := func(site int) map[int]wan.Path { return map[int]wan.Path{site: {Delay: 150 * time.Millisecond}} }
	lossy := func(site int) map[int]wan.Path {
		return map[int]wan.Path{site: {Delay: roundTrip(paris, site) / 2, Loss: 0.1}}
	}
	failed := 0
	for _, m := range []struct {
		name    string
		request func(key []byte) error
		clients int
		target  time.Duration
		paths   map[int]wan.Path // to and from paris
	}{
		{"TCP handshake from paris to rome", connect, 1, via(rome), nil},
		{"write at paris, 1 client", write, 1, via(rome), nil},
		{"write at paris, 32 clients", write, 32, via(rome), nil},
		{"read at paris", read, 1, roundTrip(paris, rome) / 6, nil},
		{"write, 32 clients, 300 ms to oslo", write, 32, via(rome), slow(oslo)},
		{"write, 32 clients, 10 % loss to oslo", write, 32, via(rome), lossy(oslo)},
		{"write, 32 clients, 300 ms to rome", write, 32, via(oslo), slow(rome)},
		{"write, 32 clients, 10 % loss to rome", write, 32, via(oslo), lossy(rome)},
	} {
		for site, path := range m.paths {
			c.setPath(paris, site, path)
			c.setPath(site, paris, path)
		}
		times, errs := sample(m.clients, m.request)
		c.connect()
		if err := c.awaitHome(ctx); err != nil {
			return nil, fmt.Errorf("after %s: %w", m.name, err)
		}
		failed += len(errs)
		if len(errs) > 0 {
			fmt.Fprintf(out, "%s: %v\n", m.name, errs[0])
		}
		rows = append(rows, timeRow(m.name, times, median, m.target))
	}
	return append(rows, errorRow("errors of those requests", failed)), nil
}

// sample lets each client send one request after the other for sampleTime, or until one fails.
func sample(clients int, request func(key []byte) error) (times []time.Duration, errs []error) {
	var mu sync.Mutex // guards the results
	var running sync.WaitGroup
	end := time.Now().Add(sampleTime)
	for id := range clients {
		running.Go(func() {
			var err error
			for n := 0; err == nil && time.Now().Before(end); n++ {
				began := time.Now()
				err = request(fmt.Appendf(nil, "%d.%d", id, n%64))
				mu.Lock()
				times = append(times, time.Since(began))
				if err != nil {
					errs = append(errs, err)
				}
				mu.Unlock()
			}
		})
	}
	running.Wait()
	return times, errs
}
