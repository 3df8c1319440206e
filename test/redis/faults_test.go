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

	"github.com/anishathalye/porcupine"
	goredis "github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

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

// linearizable checks a history against the key's last value.
func linearizable(history []porcupine.Operation, last string) bool {
	size := 0
	var effective []porcupine.Operation
	for _, op := range history {
		a := op.Input.(appended)
		if a.unknown && !strings.Contains(last, words(a.id)) {
			continue
		} else if a.unknown {
			op.Return = math.MaxInt64
		}
		size, effective = size+len(words(a.id)), append(effective, op)
	}
	return size == len(last) && porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return 0 },
		Step: func(state, input, _ any) (bool, any) {
			at, a := state.(int), input.(appended)
			return strings.HasPrefix(last[at:], words(a.id)) && (a.unknown || a.before == at+1+len(a.id)), at + len(words(a.id))
		},
	}, effective)
}

func testLinearizable(t *testing.T, c *rig.Cluster, gateways []string) {
	ctx, began := t.Context(), time.Now()
	first := goRedis(t, goredis.Options{Addr: gateways[0]})
	testenv.Must(t, first.Set(ctx, "list", "", 0).Err())
	var mu sync.Mutex
	var history []porcupine.Operation
	var ids atomic.Int64
	var stopped atomic.Bool
	var clients sync.WaitGroup
	done := make([]atomic.Int64, 9)
	for i := range done {
		r := goRedis(t, goredis.Options{Addr: gateways[i%len(gateways)]})
		clients.Go(func() {
			for ; !stopped.Load(); time.Sleep(rand.N(20 * time.Millisecond)) { // which keeps the value small
				a, call := appended{id: strconv.FormatInt(ids.Add(1), 36) + "."}, time.Since(began)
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
				mu.Lock()
				history = append(history, porcupine.Operation{ClientId: i, Input: a, Call: int64(call), Return: int64(time.Since(began))})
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
	unknown := slices.DeleteFunc(slices.Clone(history), func(op porcupine.Operation) bool { return !op.Input.(appended).unknown })
	t.Logf("report: %d scripts and transactions, %d with an unknown outcome, through %d leader kills", len(history), len(unknown), kills)
	if !linearizable(history, last) {
		t.Fatalf("not linearizable: %s\n%+v", last, history)
	}
	known := slices.IndexFunc(history, func(op porcupine.Operation) bool { return !op.Input.(appended).unknown })
	id := history[known].Input.(appended).id
	for fault, wrong := range map[string]string{
		"twice": last + words(id), "lost": strings.Replace(last, words(id), "", 1), "half": last + "(" + id,
		"late": strings.Replace(last, words(id), "", 1) + words(id),
	} {
		if linearizable(history, wrong) {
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
