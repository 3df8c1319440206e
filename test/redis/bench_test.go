package redis

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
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

// BenchmarkHashes compares HSET and HGET of one field with SET and GET, through one gateway.
func BenchmarkHashes(b *testing.B) {
	cluster := rig.Start(b, 3, "")
	table, addr := cluster.CreateTable("bench", 8), testenv.FreeAddr(b)
	serve(b, cluster.Command(context.Background(), "redis", "--table", "bench", "--listen", addr, "--hashes"), addr)
	r := goRedis(b, goredis.Options{Addr: addr, PoolSize: 64})
	ctx, value := context.Background(), strings.Repeat("v", 100)
	key := func(kind string, n int64) string { return kind + strconv.FormatInt(n%benchKeys, 10) }
	var made atomic.Int64
	fresh := func() string { return "new" + strconv.FormatInt(made.Add(1), 10) }
	var rows []client.Row
	for n := range int64(benchKeys) {
		rows = append(rows, client.Row{HashKey: []byte(key("s", n)), Value: []byte(value)})
		for _, field := range []string{"a", "b", "c", "d"} {
			rows = append(rows, client.Row{HashKey: []byte(key("h", n)), SortKey: []byte(field), Value: []byte(value)})
		}
	}
	testenv.Must(b, table.BatchSet(ctx, rows))
	for _, op := range []struct {
		name        string
		plain, hash func(n int64) []any
	}{
		{"hset", func(n int64) []any { return []any{"set", key("s", n), value} }, func(n int64) []any { return []any{"hset", key("h", n), "b", value} }},
		{"hget", func(n int64) []any { return []any{"get", key("s", n)} }, func(n int64) []any { return []any{"hget", key("h", n), "b"} }},
		{
			"hset-new", func(n int64) []any { return []any{"set", key("s", n) + fresh(), value} },
			func(n int64) []any { return []any{"hset", key("h", n), fresh(), value} },
		},
	} {
		for _, load := range [][2]int64{{64, 1}, {16, 16}} {
			send := func(command func(n int64) []any) func(n int64) error {
				return func(n int64) error {
					p := r.Pipeline()
					for i := range load[1] {
						p.Do(ctx, command(n+i)...)
					}
					_, err := p.Exec(ctx)
					return err
				}
			}
			b.Run(fmt.Sprintf("%s/connections=%d/pipeline=%d", op.name, load[0], load[1]), func(b *testing.B) {
				compareRates(b, load[0], load[1], send(op.hash), send(op.plain))
			})
		}
	}
}

// compareRates alternates between two calls.
func compareRates(b *testing.B, callers, depth int64, call, other func(n int64) error) {
	var ours, theirs float64
	for b.Loop() {
		ours, theirs = ours+rate(b, callers, depth, call), theirs+rate(b, callers, depth, other)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(ours/float64(b.N), "ops/s")
	b.ReportMetric(theirs/float64(b.N), "other-ops/s")
	b.ReportMetric(ours/theirs, "ratio")
}

// BenchmarkHTTP compares --rows-listen with etcd's HTTP gateway, with three members each and linearizable reads.
// The clients use etcd's leader, which is its best case. make compare builds that etcd.
func BenchmarkHTTP(b *testing.B) {
	cluster := rig.Start(b, 3, "")
	cluster.CreateTable("bench", 8)
	addr, ctx, value := testenv.FreeAddr(b), context.Background(), strings.Repeat("v", 100)
	serve(b, cluster.Command(ctx, "redis", "--table", "bench", "--listen", testenv.FreeAddr(b), "--rows-listen", addr), addr)
	etcd, rows := dialHTTP(b, startEtcd(b)), dialHTTP(b, addr)
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	key := func(n int64) string { return "key" + strconv.FormatInt(n%benchKeys, 10) }
	stored := encode(value)
	puts := []func(n int64) error{
		func(n int64) error { return rows.send("PUT /v1/row?hash_key="+key(n), value, "") },
		func(n int64) error {
			return etcd.send("POST /v3/kv/put", `{"key":"`+encode(key(n))+`","value":"`+stored+`"}`, "")
		},
	}
	var filling errgroup.Group
	filling.SetLimit(64)
	for n := range int64(2 * benchKeys) {
		filling.Go(func() error { return puts[n%2](n / 2) })
	}
	testenv.Must(b, filling.Wait())
	b.Run("put", func(b *testing.B) { compareRates(b, 64, 1, puts[0], puts[1]) })
	b.Run("get", func(b *testing.B) {
		compareRates(b, 64, 1, func(n int64) error { return rows.send("GET /v1/row?hash_key="+key(n), "", value) },
			func(n int64) error { return etcd.send("POST /v3/kv/range", `{"key":"`+encode(key(n))+`"}`, stored) })
	})
}

// connections are idle ones to an HTTP server. The clients of net/http would take much of the CPU of the
// server that they measure.
type connections chan *bufio.ReadWriter

func dialHTTP(b *testing.B, addr string) connections {
	idle := make(connections, 64)
	for range cap(idle) {
		conn, err := net.Dial("tcp", addr)
		testenv.Must(b, err)
		b.Cleanup(func() { conn.Close() })
		idle <- bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))
	}
	return idle
}

// send fails unless the response is a success whose body contains want.
func (idle connections) send(request, body, want string) error {
	conn := <-idle
	defer func() { idle <- conn }()
	fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", request, len(body), body)
	if err := conn.Flush(); err != nil {
		return err
	}
	line, err := conn.ReadSlice('\n')
	succeeded, length := bytes.HasPrefix(line, []byte("HTTP/1.1 2")), 0
	for ; err == nil && len(line) > len("\r\n"); line, err = conn.ReadSlice('\n') {
		if digits, is := bytes.CutPrefix(line, []byte("Content-Length: ")); is {
			length, _ = strconv.Atoi(string(bytes.TrimSpace(digits)))
		}
	}
	if err != nil {
		return err
	}
	text := make([]byte, length)
	if _, err = io.ReadFull(conn, text); err == nil && (!succeeded || !bytes.Contains(text, []byte(want))) {
		return fmt.Errorf("%s: %s", request, text)
	}
	return err
}

// startEtcd starts three members, and returns the address of their leader.
func startEtcd(b *testing.B) (leader string) {
	var clients, peers, members []string
	for i := range 3 {
		clients, peers = append(clients, testenv.FreeAddr(b)), append(peers, "http://"+testenv.FreeAddr(b))
		members = append(members, fmt.Sprint("m", i, "=", peers[i]))
	}
	for i := range 3 {
		member := new(harness.Process)
		testenv.Must(b, member.Exec("etcd, of make compare", filepath.Join(b.TempDir(), "log"), exec.Command("../../bin/compare", "etcd",
			"--name", fmt.Sprint("m", i), "--dir", b.TempDir(), "--client", "http://"+clients[i], "--peer", peers[i], "--cluster", strings.Join(members, ","))))
		b.Cleanup(member.Kill)
	}
	asked := 0
	testenv.Eventually(b, "find etcd's leader", func(ctx context.Context) error {
		asked++
		leader = clients[asked%3]
		_, text, _, err := api{url: "http://" + leader}.do(ctx, "POST", "/v3/maintenance/status", "{}")
		var status struct {
			Leader string
			Header struct {
				Member string `json:"member_id"`
			}
		}
		if err == nil && (json.Unmarshal([]byte(text), &status) != nil || status.Leader == "" || status.Leader != status.Header.Member) {
			err = errors.New(text)
		}
		return err
	})
	return leader
}
