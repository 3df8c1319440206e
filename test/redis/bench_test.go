package redis

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

const (
	benchKeys  = 10_000
	benchSlice = 500 * time.Millisecond
)

// BenchmarkThroughput compares go-redis through a gateway with the SDK, on a cluster of three nodes.
// The SDK has a goroutine for each operation that the gateway's connections have in flight. An iteration
// runs each for half a second, so that other load on the machine affects both.
func BenchmarkThroughput(b *testing.B) {
	cluster := rig.Start(b, 3, "")
	table, addr := cluster.CreateTable("bench", 8), testenv.FreeAddr(b)
	gateway := exec.Command(cluster.Binary, "redis", "--table", "bench", "--listen", addr, "--meta", cluster.Metas()[0])
	serve(b, gateway, addr)
	toGateway := goRedis(b, goredis.Options{Addr: addr, PoolSize: 64})
	toRedis := goRedis(b, goredis.Options{Addr: startRedis(b), PoolSize: 64})
	ctx, value := context.Background(), []byte(strings.Repeat("v", 100))
	key := func(n int64) string { return "key" + strconv.FormatInt(n%benchKeys, 10) }
	rows := make([]client.Row, benchKeys)
	for i := range rows {
		rows[i] = client.Row{HashKey: []byte(key(int64(i))), Value: value}
		testenv.Must(b, toRedis.Set(ctx, key(int64(i)), value, 0).Err())
	}
	testenv.Must(b, table.BatchSet(ctx, rows))

	for _, op := range []struct {
		name  string
		sdk   func(key []byte) error
		redis func(c goredis.Cmdable, key string) error
	}{
		{
			"set", func(key []byte) error { return table.Set(ctx, key, nil, value) },
			func(c goredis.Cmdable, key string) error { return c.Set(ctx, key, value, 0).Err() },
		},
		{
			"get", func(key []byte) error { _, err := table.Get(ctx, key, nil); return err },
			func(c goredis.Cmdable, key string) error { return c.Get(ctx, key).Err() },
		},
	} {
		for _, load := range [][2]int64{{64, 1}, {4, 16}, {16, 16}, {4, 128}} {
			connections, depth := load[0], load[1]
			viaSDK := func(n int64) error { return op.sdk([]byte(key(n))) }
			via := func(c *goredis.Client) func(n int64) error {
				return func(n int64) error {
					if depth == 1 {
						return op.redis(c, key(n))
					}
					p := c.Pipeline()
					for i := range depth {
						_ = op.redis(p, key(n+i)) // Exec returns the errors
					}
					_, err := p.Exec(ctx)
					return err
				}
			}
			b.Run(fmt.Sprintf("%s/connections=%d/pipeline=%d", op.name, connections, depth), func(b *testing.B) {
				var sdk, gateway, redis float64
				for b.Loop() {
					sdk += rate(b, connections*depth, 1, viaSDK)
					gateway += rate(b, connections, depth, via(toGateway))
					if op.name == "get" && depth == 1 { // what the client and the sockets allow
						redis += rate(b, connections, depth, via(toRedis))
					}
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(sdk/float64(b.N), "sdk-ops/s")
				b.ReportMetric(gateway/float64(b.N), "gateway-ops/s")
				b.ReportMetric(gateway/sdk, "gateway/sdk")
				if redis > 0 {
					b.ReportMetric(redis/sdk, "redis/sdk")
				}
			})
		}
	}
}

// rate returns the operations per second of callers whose calls each do the depth operations from n on.
func rate(b *testing.B, callers, depth int64, call func(n int64) error) float64 {
	var done atomic.Int64
	var workers errgroup.Group
	began := time.Now()
	for range callers {
		workers.Go(func() (err error) {
			for err == nil && time.Since(began) < benchSlice {
				err = call(done.Add(depth))
			}
			return err
		})
	}
	testenv.Must(b, workers.Wait())
	return float64(done.Load()) / time.Since(began).Seconds()
}
