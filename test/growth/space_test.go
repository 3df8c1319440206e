package growth

import (
	"context"
	crand "crypto/rand"
	"flag"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client"
)

var (
	spaceTTL     = flag.Duration("space.ttl", time.Minute, "TTL of expiring rows")
	spaceWrite   = flag.Duration("space.write", 20*time.Minute, "how long BenchmarkTTLLevelsOff writes")
	spacePeak    = flag.Duration("space.peak", 30*time.Second, "how long it first measures the peak rate")
	spaceBatch   = flag.Int("space.batch", 1, "how many rows each of its writes has, of 1,000 bytes in all")
	spaceClients = flag.Int("space.clients", 64, "how many writes it may have in flight after the peak")
	spaceMiB     = flag.Int("space.mib", 1024, "size of the table that BenchmarkSpaceComesBack empties")
	spaceWait    = flag.Duration("space.wait", 10*time.Minute, "how long it waits for the space")
	spaceSample  = flag.Duration("space.sample", 10*time.Second, "pause between two measurements of disk use")
)

// diskUse is the allocated bytes in the data directories of all nodes.
type diskUse struct {
	replicas, log, wal int64 // wal: the raft log's write-ahead files
}

func (u diskUse) all() int64 { return u.replicas + u.log + u.wal }

func (u diskUse) String() string {
	return fmt.Sprintf("replicas %d MiB, raft log %d MiB, its write-ahead files %d MiB", u.replicas>>20, u.log>>20, u.wal>>20)
}

func (c *cluster) diskUse() (u diskUse) {
	for _, n := range c.Nodes {
		log := filepath.Join(n.DataDir, "log")
		_ = filepath.WalkDir(n.DataDir, func(path string, d fs.DirEntry, err error) error {
			var st syscall.Stat_t
			if err != nil || d.IsDir() || syscall.Stat(path, &st) != nil {
				return nil // files come and go
			}
			switch bytes := st.Blocks * 512; {
			case filepath.Dir(path) != log:
				u.replicas += bytes
			case strings.HasSuffix(path, ".log"):
				u.wal += bytes
			default:
				u.log += bytes
			}
			return nil
		})
	}
	return u
}

// watchDisks samples and prints the disk use until ctx ends or enough returns true.
func (c *cluster) watchDisks(ctx context.Context, enough func(diskUse) bool) (samples []diskUse) {
	tick := time.NewTicker(*spaceSample)
	defer tick.Stop()
	for start := time.Now(); ; {
		select {
		case <-ctx.Done():
			return samples
		case <-tick.C:
		}
		u := c.diskUse()
		fmt.Printf("%5.0f s  %s\n", time.Since(start).Seconds(), u) // the log of a benchmark is truncated
		if samples = append(samples, u); enough(u) {
			return samples
		}
	}
}

// BenchmarkTTLLevelsOff writes new keys with a TTL at half the peak rate. Disk use must level off:
// its maximum in the last third of the run is at most 1.2 times that in the middle one.
func BenchmarkTTLLevelsOff(b *testing.B) {
	c := startCluster(b, 3, "")
	load := bench.Options{Workload: string(bench.Write), KeySpace: 1 << 40, Duration: *spacePeak, WarmUp: *spacePeak / 4}
	if *spaceBatch > 1 {
		load.Workload, load.KeysPerOp, load.ValueBytes = string(bench.MultiPut), *spaceBatch, max(1, 1000 / *spaceBatch)
	}
	table := c.CreateTable("events", 8, fmt.Sprintf("default_ttl=%.0f", spaceTTL.Seconds()))
	peak, err := bench.Run(b.Context(), bench.Pegasus(table), load)
	must(b, err)

	load.Rate, load.Duration, load.WarmUp, load.Seed = peak.Total.OpsPerSecond/2, *spaceWrite, 0, 2
	load.Clients = *spaceClients
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	watched := make(chan []diskUse, 1)
	go func() { watched <- c.watchDisks(ctx, func(diskUse) bool { return false }) }()
	result, err := bench.Run(ctx, bench.Pegasus(table), load)
	must(b, err)
	stop()
	samples := <-watched
	n := len(samples)
	if n < 3 {
		b.Fatalf("%d samples: raise -space.write or lower -space.sample", n)
	}
	largest := func(part []diskUse, of func(diskUse) int64) float64 {
		return float64(of(slices.MaxFunc(part, func(x, y diskUse) int { return int(of(x) - of(y)) })))
	}
	replicas := func(u diskUse) int64 { return u.replicas }
	middle, last := samples[n/3:n*2/3], samples[n*2/3:]
	growth := largest(last, diskUse.all) / largest(middle, diskUse.all)
	b.ReportMetric(peak.Total.OpsPerSecond, "peak-writes/s")
	b.ReportMetric(result.Total.OpsPerSecond, "writes/s")
	b.ReportMetric(result.Total.RowsPerSecond, "rows/s")
	b.ReportMetric(float64(result.Total.Latency.P50)/1000, "p50-ms")
	b.ReportMetric(float64(result.Total.Latency.P99)/1000, "p99-ms")
	b.ReportMetric(float64(result.Total.Latency.Max)/1000, "max-ms")
	b.ReportMetric(3*float64(result.Total.ValueBytes)/(1<<20), "written-MiB")
	b.ReportMetric(largest(last, diskUse.all)/(1<<20), "disk-MiB")
	b.ReportMetric(largest(last, replicas)/(1<<20), "replicas-MiB")
	b.ReportMetric(growth, "growth")
	if growth > 1.2 || len(result.Total.Errors) > 0 {
		b.Errorf("disk use grew by a factor of %.2f in the last third; errors: %v", growth, result.Total.Errors)
	}
}

// BenchmarkSpaceComesBack empties a table and waits, without any command, until the data directories
// take less than a tenth of their former size. Each node keeps one write-ahead file of 70 MiB, so
// that needs a table of some hundred MiB.
func BenchmarkSpaceComesBack(b *testing.B) {
	for _, how := range []string{"deleted", "expired"} {
		b.Run(how, func(b *testing.B) {
			c := startCluster(b, 3, "")
			table, groups := c.CreateTable("events", 8), *spaceMiB<<20/(groupRows*valueBytes)
			var opts []client.WriteOption
			if how == "expired" {
				opts = append(opts, client.WithTTL(*spaceTTL))
			}
			fill(b, table, groups, opts...)
			full, empty := c.diskUse(), time.Now().Add(*spaceTTL)
			fmt.Println("full:", full)
			if how == "deleted" {
				deleteAll(b, table, groups)
				empty = time.Now()
			}
			ctx, cancel := context.WithDeadline(b.Context(), empty.Add(*spaceWait))
			defer cancel()
			c.watchDisks(ctx, func(u diskUse) bool { return u.all() < full.all()/10 })
			left := c.diskUse()
			b.ReportMetric(time.Since(empty).Seconds(), "s-after-last-row")
			b.ReportMetric(100*float64(left.all())/float64(full.all()), "%-left")
			b.ReportMetric(100*float64(left.replicas)/float64(full.replicas), "%-of-replicas-left")
			if left.all() >= full.all()/10 {
				b.Errorf("after %s: %s; before: %s", *spaceWait, left, full)
			}
		})
	}
}

// Tables are filled in groups of rows with one hash key.
const (
	groupRows  = 32
	valueBytes = 1024
)

func groupKey(i int) []byte { return fmt.Appendf(nil, "group-%08d", i) }

func eachGroup(tb testing.TB, groups int, do func(ctx context.Context, hashKey []byte) error) {
	tb.Helper()
	g, ctx := errgroup.WithContext(tb.Context())
	g.SetLimit(16)
	for i := 0; i < groups && ctx.Err() == nil; i++ {
		g.Go(func() error { return do(ctx, groupKey(i)) })
	}
	must(tb, g.Wait())
}

// fill writes rows that do not compress.
func fill(tb testing.TB, table *client.Table, groups int, opts ...client.WriteOption) {
	tb.Helper()
	eachGroup(tb, groups, func(ctx context.Context, hashKey []byte) error {
		rows, values := make([]client.KeyValue, groupRows), make([]byte, groupRows*valueBytes)
		_, _ = crand.Read(values) // never fails
		for i := range rows {
			rows[i] = client.KeyValue{SortKey: []byte{byte(i)}, Value: values[i*valueBytes:][:valueBytes]}
		}
		return table.MultiSet(ctx, hashKey, rows, opts...)
	})
}

func deleteAll(tb testing.TB, table *client.Table, groups int) {
	tb.Helper()
	sortKeys := make([][]byte, groupRows)
	for i := range sortKeys {
		sortKeys[i] = []byte{byte(i)}
	}
	eachGroup(tb, groups, func(ctx context.Context, hashKey []byte) error { return table.MultiDelete(ctx, hashKey, sortKeys) })
}
