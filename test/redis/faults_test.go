package redis

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/history"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

//suite:variant
func TestFaults(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, 3, "")
	table := c.CreateTable("cache", 2)
	var gateways []string
	for range 3 {
		addr := testenv.FreeAddr(t)
		serve(t, c.Command(context.Background(), "redis", "--table", "cache", "--listen", addr, "--timeout", testenv.Patience.String()), addr)
		gateways = append(gateways, addr)
	}
	t.Run("scripts and transactions", func(t *testing.T) { testLinearizable(t, c, gateways) })
	t.Run("scan", func(t *testing.T) { testScanAcrossASplit(t, c, table, gateways) })
}

// killLeader kills the leader of a key, waits for more progress, and starts it again.
func killLeader(t *testing.T, c *rig.Cluster, key string, progress func()) {
	testenv.Eventually(t, "kill the leader", func(ctx context.Context) error {
		partitions, err := c.Client.TablePartitions(ctx, "cache")
		if err != nil {
			return err
		}
		for _, n := range c.Nodes {
			if n.Data == partitions[keys.PartitionOf(keys.Hash([]byte(key)), int32(len(partitions)))].Leader {
				n.Kill()
				progress()
				testenv.Must(t, n.Start())
				testenv.Eventually(t, "it is ready", n.AwaitReady)
				return nil
			}
		}
		return errors.New("there is none")
	})
}

// The key is a list, to which each operation appends its own two words, and which it reads in between.
// The last value is then the order of all operations that took effect.
type appended struct {
	id      string
	before  int // bytes that it has read before its second word
	unknown bool

	client       int
	began, ended time.Duration
}

func words(id string) string { return "(" + id + id + ")" }

const appendScript = `
	redis.call('append', KEYS[1], '(' .. ARGV[1])
	local seen = redis.call('get', KEYS[1])
	redis.call('set', KEYS[1], seen .. ARGV[1] .. ')')
	return #seen`

func appendOnce(ctx context.Context, r *goredis.Client, id string) (before int, err error) {
	switch rand.N(3) {
	case 0:
		return r.Eval(ctx, appendScript, []string{"list"}, id).Int()
	case 1:
		replies, err := r.TxPipelined(ctx, func(p goredis.Pipeliner) error {
			p.Append(ctx, "list", "("+id)
			return p.Append(ctx, "list", id+")").Err()
		})
		if err != nil {
			return 0, err
		}
		return int(replies[0].(*goredis.IntCmd).Val()), nil
	}
	err = r.Watch(ctx, func(tx *goredis.Tx) error {
		seen, err := tx.Get(ctx, "list").Result()
		if before = len(seen) + 1 + len(id); err == nil {
			_, err = tx.TxPipelined(ctx, func(p goredis.Pipeliner) error { return p.Set(ctx, "list", seen+words(id), 0).Err() })
		}
		return err
	}, "list")
	return before, err
}

// checkAppends checks appends against the key's last value, which was read after them. The list's
// length is a register, and each append must have moved it from the start of its words to their end.
func checkAppends(appends []appended, last string) (problems []string) {
	ops := []history.Op{{Input: history.Input{Kind: history.Put, Key: "list", New: "0"}}}
	const read = time.Duration(math.MaxInt64)
	for _, a := range appends {
		at, found := strings.Index(last, words(a.id)), a.before-len("("+a.id)
		if a.unknown && at < 0 {
			continue
		} else if a.unknown {
			found, a.ended = at, read-1
		}
		ops = append(ops, history.Op{
			Client: a.client, Call: a.began, Return: a.ended,
			Input:  history.Input{Kind: history.CheckAndSet, Key: "list", Old: strconv.Itoa(at), New: strconv.Itoa(at + len(words(a.id)))},
			Output: history.Output{Passed: true, Value: strconv.Itoa(found)},
		})
	}
	return history.Check(append(ops, history.Op{
		Input: history.Input{Kind: history.Get, Key: "list"}, Output: history.Output{Value: strconv.Itoa(len(last))}, Call: read, Return: read,
	}), testenv.Patience)
}

func testLinearizable(t *testing.T, c *rig.Cluster, gateways []string) {
	ctx, began := t.Context(), time.Now()
	first := goRedis(t, goredis.Options{Addr: gateways[0]})
	testenv.Must(t, first.Set(ctx, "list", "", 0).Err())
	var mu sync.Mutex
	var appends []appended
	var ids atomic.Int64
	var stopped atomic.Bool
	var clients sync.WaitGroup
	done := make([]atomic.Int64, 9)
	for i := range done {
		r := goRedis(t, goredis.Options{Addr: gateways[i%len(gateways)]})
		clients.Go(func() {
			for ; !stopped.Load(); time.Sleep(rand.N(20 * time.Millisecond)) { // which keeps the value small
				a := appended{id: strconv.FormatInt(ids.Add(1), 36) + ".", client: i, began: time.Since(began)}
				before, err := appendOnce(ctx, r, a.id)
				a.before, a.unknown = before, err != nil && strings.HasPrefix(err.Error(), "OUTCOMEUNKNOWN")
				if err == nil {
					done[i].Add(1)
				} else if !a.unknown {
					if err != goredis.TxFailedErr {
						t.Errorf("%s: %v", a.id, err)
					}
					continue
				}
				a.ended = time.Since(began)
				mu.Lock()
				appends = append(appends, a)
				mu.Unlock()
			}
		})
	}
	stop := func() { stopped.Store(true); clients.Wait() }
	defer stop()
	progress := func() {
		for i := range done {
			from := done[i].Load()
			testenv.Await(t, fmt.Sprintf("client %d gets on", i), func() bool { return done[i].Load() >= from+3 })
		}
	}
	kills := testenv.Soak(3, 30)
	for range kills {
		progress()
		killLeader(t, c, "list", progress)
	}
	stop()
	last, err := first.Get(ctx, "list").Result()
	testenv.Must(t, err)
	unknown := slices.DeleteFunc(slices.Clone(appends), func(a appended) bool { return !a.unknown })
	t.Logf("report: %d scripts and transactions, %d with an unknown outcome, through %d leader kills", len(appends), len(unknown), kills)
	if problems := checkAppends(appends, last); problems != nil {
		t.Fatalf("%s\nthe list: %s\n%+v", problems[0], last, appends)
	}
	known := slices.IndexFunc(appends, func(a appended) bool { return !a.unknown })
	id := appends[known].id
	for fault, wrong := range map[string]string{
		"twice": last + words(id), "lost": strings.Replace(last, words(id), "", 1), "half": last + "(" + id,
		"late": strings.Replace(last, words(id), "", 1) + words(id),
	} {
		if checkAppends(appends, wrong) == nil {
			t.Errorf("not detected: %s", fault)
		}
	}
}

func testScanAcrossASplit(t *testing.T, c *rig.Cluster, table *client.Table, gateways []string) {
	var rows []client.Row
	for i := range 600 {
		rows = append(rows, client.Row{HashKey: fmt.Appendf(nil, "key:%d", i)})
	}
	testenv.Eventually(t, "write", func(ctx context.Context) error { return table.BatchSet(ctx, rows) })
	var conns []*conn
	for _, addr := range gateways {
		conns = append(conns, dial(t, addr, "2"))
	}
	page := 0
	found := scanAll(conns, func() {
		switch page++; page {
		case 10:
			testenv.Eventually(t, "split", func(ctx context.Context) error { // it is refused while a follower catches up
				_, err := c.Try(ctx, "table", "split", "cache", "--partitions", "4", "--wait", "--yes")
				return err
			})
		case 25:
			killLeader(t, c, "list", func() {})
		}
	}, "MATCH", "key:*")
	if found = slices.Compact(slices.Sorted(slices.Values(found))); len(found) != len(rows) || page < 25 {
		t.Errorf("%d different keys in %d pages", len(found), page)
	}
}
