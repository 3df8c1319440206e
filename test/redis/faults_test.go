package redis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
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

func TestFaults(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, 3, "")
	table := c.CreateTable("cache", 2)
	var gateways []string
	var apis []api
	for range 3 {
		addr, rows := testenv.FreeAddr(t), testenv.FreeAddr(t)
		serve(t, c.Command(context.Background(), "redis", "--table", "cache", "--listen", addr, "--hashes", "--rows-listen", rows,
			"--timeout", testenv.Patience.String()), addr)
		gateways, apis = append(gateways, addr), append(apis, api{url: "http://" + rows + "/v1"})
	}
	t.Run("scripts and transactions", func(t *testing.T) { testLinearizable(t, c, gateways, apis) })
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

// appendOnce appends to the string of a key, or over HTTP to the same row.
func appendOnce(ctx context.Context, r *goredis.Client, rows api, id string) (before int, err error) {
	switch rand.N(4) {
	case 3:
		return appendOverHTTP(ctx, rows, id)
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

func appendOverHTTP(ctx context.Context, rows api, id string) (before int, _ error) {
	status, seen, etag, err := rows.do(ctx, "GET", "/row?hash_key=list", "")
	text := seen
	if status == http.StatusOK {
		status, text, _, err = rows.do(ctx, "PUT", "/row?hash_key=list", seen+words(id), "If-Match", etag)
	}
	switch status {
	case http.StatusNoContent:
		return len(seen) + 1 + len(id), nil
	case http.StatusPreconditionFailed:
		return 0, goredis.TxFailedErr
	case http.StatusFailedDependency:
		return 0, errors.New("OUTCOMEUNKNOWN")
	}
	return 0, fmt.Errorf("status %d: %s, %v", status, text, err)
}

// In a hash, each append is a field of its own, whose value is its place. So only a swap that notices new
// fields keeps the places apart. The script gives its field an expiry by that place, and the hash one between
// those of its fields. It returns an impossible place if an earlier expiry is wrong.
const appendFieldScript = `
	local base, at, last = 3000000000, 0, -1
	local all = redis.call('hgetall', KEYS[1])
	for i = 1, #all, 2 do
		local own = redis.call('hexpiretime', KEYS[1], 'fields', 1, all[i])[1]
		if own ~= -1 and own ~= base + all[i + 1] then return -1000 end
		at, last = at + 2 + 2 * #all[i], math.max(last, own - base)
	end
	if last >= 0 and redis.call('expiretime', KEYS[1]) ~= base + last / 2 then return -1000 end
	redis.call('hsetex', KEYS[1], 'exat', base + at, 'fields', 1, ARGV[1], at)
	redis.call('expireat', KEYS[1], base + at / 2)
	return at`

func appendField(ctx context.Context, r *goredis.Client, _ api, id string) (before int, err error) {
	if rand.N(2) == 0 {
		before, err = r.Eval(ctx, appendFieldScript, []string{"fields"}, id).Int()
		return before + 1 + len(id), err
	}
	err = r.Watch(ctx, func(tx *goredis.Tx) error {
		ids, err := tx.HKeys(ctx, "fields").Result()
		if before = 2 * (len(ids) + len(strings.Join(ids, ""))); err == nil {
			_, err = tx.TxPipelined(ctx, func(p goredis.Pipeliner) error { return p.HSetNX(ctx, "fields", id, before).Err() })
		}
		return err
	}, "fields")
	return before + 1 + len(id), err
}

// listOf returns the list that the fields of a hash stand for.
func listOf(fields map[string]string) (list string) {
	place := func(id string) int { n, _ := strconv.Atoi(fields[id]); return n }
	for _, id := range slices.SortedFunc(maps.Keys(fields), func(a, b string) int { return place(a) - place(b) }) {
		list += words(id)
	}
	return list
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

func testLinearizable(t *testing.T, c *rig.Cluster, gateways []string, apis []api) {
	ctx, began := t.Context(), time.Now()
	first := goRedis(t, goredis.Options{Addr: gateways[0]})
	testenv.Must(t, first.Set(ctx, "list", "", 0).Err())
	var mu sync.Mutex
	var appends [2][]appended // to the string, and to the hash
	appenders := [2]func(context.Context, *goredis.Client, api, string) (int, error){appendOnce, appendField}
	var ids atomic.Int64
	var stopped atomic.Bool
	var clients sync.WaitGroup
	done := make([]atomic.Int64, 12)
	// Without this limit, the same clients keep winning conflicts. The values then grow, and the losers get even slower.
	isFarAhead := func(i int) bool {
		for rival := range done {
			if done[i].Load() > done[rival].Load()+10 {
				return true
			}
		}
		return false
	}
	for i := range done {
		r := goRedis(t, goredis.Options{Addr: gateways[i%len(gateways)]})
		clients.Go(func() {
			for ; !stopped.Load(); time.Sleep(rand.N(20 * time.Millisecond)) {
				if isFarAhead(i) {
					continue
				}
				a := appended{id: strconv.FormatInt(ids.Add(1), 36) + ".", client: i, began: time.Since(began)}
				before, err := appenders[i%2](ctx, r, apis[i%len(apis)], a.id)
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
				appends[i%2] = append(appends[i%2], a)
				mu.Unlock()
			}
		})
	}
	stop := func() { stopped.Store(true); clients.Wait() }
	defer stop()
	progress := func() {
		from := make([]int64, len(done))
		for i := range done {
			from[i] = done[i].Load()
		}
		for i := range done {
			testenv.Await(t, fmt.Sprintf("client %d gets on", i), func() bool { return done[i].Load() >= from[i]+3 })
		}
	}
	kills := testenv.Soak(3, 30)
	for i := range kills {
		if progress(); i == 1 {
			split(t, c, 4)
		}
		killLeader(t, c, []string{"fields", "list"}[i%2], progress)
	}
	stop()
	last, err := first.Get(ctx, "list").Result()
	fields, other := first.HGetAll(ctx, "fields").Result()
	testenv.Must(t, errors.Join(err, other))
	judgeAppends(t, "a string", appends[0], last)
	judgeAppends(t, "a hash", appends[1], listOf(fields))
}

func split(t *testing.T, c *rig.Cluster, partitions int) {
	testenv.Eventually(t, "split", func(ctx context.Context) error { // it is refused while a follower catches up
		_, err := c.Try(ctx, "table", "split", "cache", "--partitions", strconv.Itoa(partitions), "--wait", "--yes")
		return err
	})
}

func judgeAppends(t *testing.T, what string, appends []appended, last string) {
	unknown := slices.DeleteFunc(slices.Clone(appends), func(a appended) bool { return !a.unknown })
	t.Logf("report: %d updates of %s, %d with an unknown outcome, through leader kills and a split", len(appends), what, len(unknown))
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
		rows = append(rows, client.Row{HashKey: fmt.Appendf(nil, "key:%d", i)}, client.Row{HashKey: []byte("wide"), SortKey: fmt.Append(nil, i)})
	}
	testenv.Eventually(t, "write", func(ctx context.Context) error { return table.BatchSet(ctx, rows) })
	var conns []*conn
	for _, addr := range gateways {
		conns = append(conns, dial(t, addr, "2"))
	}
	page, fields, cursor := 0, map[string]bool{}, "0"
	scanFields := func() {
		reply := conns[page%len(conns)].do([][]string{{"HSCAN", "wide", cursor, "NOVALUES"}})[0]
		cursor = strings.TrimPrefix(reply[1], `$"`)
		for _, field := range reply[3:] {
			fields[field] = true
		}
	}
	found := scanAll(conns, func() {
		if page++; page == 1 || cursor != "0" {
			scanFields()
		}
		switch page {
		case 10:
			split(t, c, 8)
		case 25:
			killLeader(t, c, "wide", func() {})
		}
	}, []string{"SCAN"}, "MATCH", "key:*")
	for cursor != "0" {
		scanFields()
	}
	if found = slices.Compact(slices.Sorted(slices.Values(found))); len(found) != len(rows)/2 || len(fields) != len(rows)/2 || page < 25 {
		t.Errorf("%d different keys in %d pages, and %d fields", len(found), page, len(fields))
	}
}
