package redis

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/storage/fromredis"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// release is a Redis to import from.
type release struct {
	program     string
	fieldExpiry bool
}

func TestImportFromRedis(t *testing.T) {
	testenv.Slow(t)
	testImport(t, release{program: tool(t, "redis-server")})
}

func testImport(t *testing.T, r release) {
	t.Parallel()
	site := startSite(t, false)
	for name, test := range map[string]func(*testing.T){
		"every key":       func(t *testing.T) { r.testEveryKey(t, site) },
		"limits":          func(t *testing.T) { r.testLimitsOfHashes(t, site) },
		"cluster":         func(t *testing.T) { r.testCluster(t, site) },
		"TLS and ACL":     r.testSecured,
		"writes":          r.testWrites,
		"replica":         r.testReplica,
		"interruptions":   r.testInterruptions,
		"changing keys":   r.testChangingKeys,
		"not ready":       r.testNotReady,
		"bounded replies": r.testBoundedReplies,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
}

// origin is a running Redis.
type origin struct {
	*goredis.Client
	t         *testing.T
	addr, url string
	port, dir string
}

func (r release) start(t *testing.T, flags ...string) origin {
	return r.startAt(t, testenv.FreeAddr(t), t.TempDir(), flags...)
}

func (r release) startAt(t *testing.T, addr, dir string, flags ...string) origin {
	host, port, _ := net.SplitHostPort(addr)
	serve(t, exec.Command(r.program, append([]string{"--bind", host, "--port", port, "--save", "", "--dir", dir}, flags...)...), addr)
	return origin{Client: goRedis(t, goredis.Options{Addr: addr}), t: t, addr: addr, url: "redis://" + addr, port: port, dir: dir}
}

func (o origin) do(args ...any) any {
	o.t.Helper()
	reply, err := o.Do(o.t.Context(), args...).Result()
	testenv.Must(o.t, err)
	return reply
}

// await waits until the reply to a command contains a text.
func (o origin) await(text string, args ...any) {
	o.t.Helper()
	testenv.Eventually(o.t, text, func(ctx context.Context) error {
		reply, err := o.Do(ctx, args...).Result()
		if err == nil && !strings.Contains(fmt.Sprint(reply), text) {
			return fmt.Errorf("got %v", reply)
		}
		return err
	})
}

// stop returns once the address is free.
func (o origin) stop() {
	o.Do(o.t.Context(), "shutdown", "nosave") // the only reply is the end of the connection
	testenv.Await(o.t, "the end of Redis", func() bool {
		conn, err := net.Dial("tcp", o.addr)
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
}

// fill writes strings and small hashes, with and without expiries.
func (r release) fill(t *testing.T, c goredis.Cmdable, count int) {
	ctx := t.Context()
	pipe := c.Pipeline()
	for i := range count {
		key := fmt.Sprint("key:\x00\xff\r\n", i)
		if i%2 == 0 {
			pipe.Set(ctx, key, strings.Repeat("\x00v", i%50), 0)
		} else {
			pipe.HSet(ctx, key, "name", i, "\xfe\n", "", "later", "x")
		}
		if i%3 == 0 {
			pipe.PExpire(ctx, key, time.Hour+time.Duration(i)*37*time.Millisecond)
		}
		if r.fieldExpiry && i%10 == 1 {
			pipe.HPExpire(ctx, key, 30*time.Minute+time.Duration(i)*time.Millisecond, "name")
			pipe.HPExpire(ctx, key, 5*time.Hour, "later")
		}
	}
	_, err := pipe.Exec(ctx)
	testenv.Must(t, err)
}

// rows is how many rows fill gives. A hash whose fields expire has one more.
func (r release) rows(count int64) int64 {
	if r.fieldExpiry {
		return 2*count + count/10
	}
	return 2 * count
}

func (r release) rowsField(count int64) string { return fmt.Sprintf(`"rows": %d`, r.rows(count)) }

func (o origin) fillHash(key string, fields, valueBytes int) {
	args := []any{"hset", key}
	for i := range fields {
		args = append(args, fmt.Sprintf("f%09d", i), strings.Repeat("v", valueBytes))
	}
	o.do(args...)
}

// outcome is what bulkload build has printed.
type outcome struct {
	WouldSucceed bool             `json:"would_succeed"`
	BadRows      int64            `json:"bad_rows"`
	BadFile      string           `json:"bad_rows_file"`
	Redis        fromredis.Report `json:"redis"`

	status         int
	stdout, stderr string
	dir            string
}

// runBuild runs the command in an empty folder, without a cluster.
func runBuild(t *testing.T, args ...string) outcome {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), rig.Binary(t), append([]string{"bulkload", "build", "-o", "json"}, args...)...)
	cmd.Dir = t.TempDir()
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Fatal(err)
	}
	o := outcome{status: cmd.ProcessState.ExitCode(), stdout: stdout.String(), stderr: stderr.String(), dir: cmd.Dir}
	if strings.HasPrefix(o.stdout, "{") {
		testenv.Must(t, json.Unmarshal(stdout.Bytes(), &o))
	}
	return o
}

func dryRun(t *testing.T, url string, args ...string) outcome {
	t.Helper()
	return runBuild(t, append([]string{"--dry-run", "--from-redis", url}, args...)...)
}

func (o outcome) want(t *testing.T, status int, parts ...string) outcome {
	t.Helper()
	printed := o.stdout + o.stderr
	if o.status != status || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(printed, part) }) {
		t.Fatalf("got status %d, want %d and %q:\n%s", o.status, status, parts, printed)
	}
	return o
}

func wantFindings(t *testing.T, found []fromredis.Finding, want map[string]int64) {
	t.Helper()
	got := map[string]int64{}
	for _, f := range found {
		got[f.Code] = f.Count
	}
	if !maps.Equal(got, want) {
		t.Errorf("got the findings %+v, want %v", found, want)
	}
}

// move builds and loads a table, and returns a client of its gateway.
func move(t *testing.T, site *harness.Cluster, table string, args ...string) (*goredis.Client, outcome) {
	t.Helper()
	to := "file://" + t.TempDir()
	built := runBuild(t, append([]string{"--table", table, "--partitions", "4", "--to", to}, args...)...).want(t, 0)
	addr := startGateway(t, site, table, built.Redis.GatewayFlags...)
	pegasus(t, site, "bulkload", "start", to, "--table", table, "--wait")
	return goRedis(t, goredis.Options{Addr: addr}), built
}

// cell names a string or a field.
type cell struct{ key, kind, field string }

type content struct {
	value                string
	keyMillis, ownMillis int64 // the expiries of the key and of the field; negative for none
}

// dump reads all strings and fields, with the times at which they expire.
func dump(t *testing.T, c *goredis.Client, fieldExpiry bool) map[cell]content {
	ctx := t.Context()
	all := map[cell]content{}
	names := c.Scan(ctx, 0, "", 1000).Iterator()
	for key := range names.Vals(ctx) {
		pipe := c.Pipeline()
		kind := pipe.Type(ctx, key)
		expiry := pipe.Do(ctx, "pexpiretime", key)
		_, err := pipe.Exec(ctx)
		testenv.Must(t, err)
		expires := expiry.Val().(int64)
		switch kind.Val() {
		case "string":
			value, err := c.Get(ctx, key).Result()
			testenv.Must(t, err)
			all[cell{key, "string", ""}] = content{value, expires, -1}
		case "hash":
			values, err := c.HGetAll(ctx, key).Result()
			testenv.Must(t, err)
			fields := slices.Collect(maps.Keys(values))
			times := slices.Repeat([]int64{-1}, len(fields))
			if fieldExpiry {
				times, err = c.HPExpireTime(ctx, key, fields...).Result()
				testenv.Must(t, err)
			}
			for i, field := range fields {
				all[cell{key, "hash", field}] = content{values[field], expires, times[i]}
			}
		}
	}
	testenv.Must(t, names.Err())
	return all
}

// wantSame allows an expiry to be later by the rounding, and by the time of a pipeline on a busy machine.
func wantSame(t *testing.T, gateway *goredis.Client, want map[cell]content) {
	t.Helper()
	const laterMillis = 1000 + 4000
	got := dump(t, gateway, true)
	if len(got) != len(want) || len(want) == 0 {
		t.Errorf("the gateway has %d strings and fields, want %d", len(got), len(want))
	}
	for at, w := range want {
		g, found := got[at]
		near := func(got, want int64) bool { return got >= want && got-want <= laterMillis }
		if !found || g.value != w.value || !near(g.keyMillis, w.keyMillis) || !near(g.ownMillis, w.ownMillis) {
			t.Fatalf("%.50q: found %t with %.50v, want %.50v", at, found, g, w)
		}
	}
}

func (r release) testEveryKey(t *testing.T, site *harness.Cluster) {
	o := r.start(t)
	r.fill(t, o, 1500)
	o.fillHash("paged", 3000, 10)
	o.do("pexpire", "paged", 7_200_500)
	limited := map[string]int64{"large_value": 1, "hyperloglog": 1}
	expiryRows := 0
	if r.fieldExpiry {
		o.do("hpexpire", "paged", 3_600_500, "fields", 1, "f000000007")
		expiryRows = 151
	}
	const largestRow = 8<<20 - 2
	o.do("set", "large", strings.Repeat("v", largestRow-len("large")))
	o.do("set", strings.Repeat("k", 65_534), "longest key")
	o.do("pfadd", "visitors", "alice")
	o.do("hset", "partly", "good", 1)
	want := dump(t, o.Client, r.fieldExpiry)
	dryRun(t, o.url).want(t, 0, `"would_succeed": true`)

	o.do("hset", "partly", "", 2, "huge", strings.Repeat("v", largestRow))
	o.do("set", "huge", strings.Repeat("v", largestRow-len("huge")+1))
	o.do("set", "", "empty key")
	o.do("set", strings.Repeat("k", 65_535), "long key")
	o.do("set", "century", "v", "ex", int64(100*365*86400))
	o.do("rpush", "queue\n1", "job")
	o.do("rpush", "queue2", "job")
	o.do("sadd", "tags", "a")
	o.do("geoadd", "places", 10, 60, "Oslo")
	o.do("xadd", "events", "*", "a", 1)
	o.do("set", "elsewhere", "v")
	o.do("move", "elsewhere", 3)
	leftOut := map[string]int64{"type_list": 2, "type_set": 1, "type_zset": 1, "type_stream": 1,
		"key_length": 2, "empty_field": 1, "row_size": 2, "expiry": 1}

	dry := dryRun(t, o.url).want(t, 1, "the build would fail: found 11 bad rows", "database 3 (1 key)", `"would_succeed": false`)
	wantFindings(t, dry.Redis.LeftOut, leftOut)
	wantFindings(t, dry.Redis.Limited, limited)
	listed, err := os.ReadFile(filepath.Join(dry.dir, dry.BadFile))
	testenv.Must(t, err)
	lines, err := csv.NewReader(bytes.NewReader(listed)).ReadAll()
	if err != nil || len(lines) != 1+11 || !slices.ContainsFunc(lines, func(line []string) bool { return line[3] == `"queue\n1"` }) {
		t.Errorf("the bad rows are %q, %v", lines, err)
	}
	dryRun(t, o.url, "--max-bad-rows", "11", "-o", "table").want(t, 0, "gateway flags for the data: --hashes", "the gateway refuses: MOVE, PFADD, RPUSH, SADD, XADD", `1 bad row ("tags")`)
	other := dryRun(t, o.url+"/3").want(t, 0, "--database 3=TABLE")
	if want := []fromredis.Type{{Name: "string", Keys: 1, Bytes: 10, Served: true}}; !slices.Equal(other.Redis.Types, want) ||
		len(other.Redis.GatewayFlags) > 0 {
		t.Errorf("database 3 has %+v", other.Redis)
	}

	to := t.TempDir()
	runBuild(t, "--from-redis", o.url, "--table", "t", "-p", "4", "--to", "file://"+to, "--max-bad-rows", "10").want(t, 1, "found 11 bad rows")
	if _, err := os.Stat(filepath.Join(to, "set.json")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the failed build has left a dataset: %v", err)
	}
	gateway, built := move(t, site, "all", "--from-redis", o.url, "--max-bad-rows", "11")
	wantFindings(t, built.Redis.LeftOut, leftOut)
	wantSame(t, gateway, want)
	if built.Redis.Rows != int64(len(want)+expiryRows) || built.Redis.Written != "no" {
		t.Errorf("got %+v, want %d rows and no writes", built.Redis, len(want))
	}
}

// The report must name exactly those hashes that the gateway refuses, also close to its limits.
func (r release) testLimitsOfHashes(t *testing.T, site *harness.Cluster) {
	o := r.start(t)
	o.fillHash("below EXPIRE", 1000, 16_700)
	o.fillHash("above EXPIRE", 1000, 16_800)
	o.fillHash("below DEL", 65_536, 0)
	o.fillHash("many", 65_537, 0)
	o.do("expire", "many", 3600)
	gateway, built := move(t, site, "limits", "--from-redis", o.url)
	wantFindings(t, built.Redis.Limited, map[string]int64{"hash_expire": 2, "hash_delete": 1, "hash_read": 2})
	for _, command := range []struct {
		code, name string
		args       []any
	}{{"hash_read", "hgetall", nil}, {"hash_expire", "expire", []any{7200}}, {"hash_delete", "del", nil}} {
		for _, key := range []string{"below EXPIRE", "above EXPIRE", "below DEL", "many"} {
			named := slices.ContainsFunc(built.Redis.Limited, func(f fromredis.Finding) bool {
				return f.Code == command.code && slices.Contains(f.Examples, fmt.Sprintf("%q", key))
			})
			if err := gateway.Do(t.Context(), append([]any{command.name, key}, command.args...)...).Err(); named != (err != nil) {
				t.Errorf("%s %q: the report names it: %t, but the gateway says: %v", command.name, key, named, err)
			}
		}
	}
}

func (r release) testCluster(t *testing.T, site *harness.Cluster) {
	var masters []origin
	var buses []string
	for i, slots := range [][2]int{{0, 5000}, {5001, 11000}, {11001, 16382}} {
		_, bus, _ := net.SplitHostPort(testenv.FreeAddr(t))
		o := r.start(t, "--cluster-enabled", "yes", "--cluster-port", bus, "--cluster-require-full-coverage", "no")
		o.do("cluster", "set-config-epoch", i+1)
		o.do("cluster", "addslotsrange", slots[0], slots[1])
		for j, earlier := range masters {
			o.do("cluster", "meet", "127.0.0.1", earlier.port, buses[j])
		}
		masters = append(masters, o)
		buses = append(buses, bus)
	}
	a, b, c := masters[0], masters[1], masters[2]
	awaitSlots := func(count int) {
		for _, o := range masters {
			o.await(fmt.Sprintf("cluster_state:ok\r\ncluster_slots_assigned:%d", count), "cluster", "info")
		}
	}
	awaitSlots(16383)
	dryRun(t, a.url).want(t, 1, "slot 16383 has 0 masters")
	c.do("cluster", "addslots", 16383)
	awaitSlots(16384)

	cluster := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{a.addr}, ReadTimeout: testenv.Patience})
	defer cluster.Close()
	r.fill(t, cluster, 900)
	want := map[cell]content{}
	for _, o := range masters {
		maps.Copy(want, dump(t, o.Client, r.fieldExpiry))
	}
	gateway, built := move(t, site, "cluster", "--from-redis", b.url)
	wantSame(t, gateway, want)
	built.want(t, 0, a.url, b.url, c.url, "cluster mode off")
	if all := dryRun(t, a.url, "--from-redis", c.url, "--from-redis", a.url).want(t, 0); all.Redis.Rows != r.rows(900) {
		t.Errorf("several addresses gave %d rows", all.Redis.Rows)
	}
	dryRun(t, a.url, "--from-redis", r.start(t).url).want(t, 1, "not one database of one Redis Cluster")

	slot := 5001
	for b.do("cluster", "countkeysinslot", slot) != int64(0) {
		slot++
	}
	owner := c.do("cluster", "myid")
	b.do("cluster", "setslot", slot, "migrating", owner)
	dryRun(t, a.url).want(t, 1, fmt.Sprintf("slot %d is migrating", slot))
	b.do("cluster", "setslot", slot, "stable")
	_, err := scanWhile(t, a.url, func() {
		c.do("cluster", "setslot", slot, "node", owner)
		b.do("cluster", "setslot", slot, "node", owner)
	})
	wantError(t, err, "slots moved during the scan")
	c.stop()
	dryRun(t, a.url).want(t, 1, c.url, "a master of the cluster")
}

func (r release) testSecured(t *testing.T) {
	write := func(content []byte) string {
		file := filepath.Join(t.TempDir(), "file")
		testenv.Must(t, os.WriteFile(file, content, 0o600))
		return file
	}
	authority, err := pki.NewAuthority("CA of Redis", time.Hour)
	testenv.Must(t, err)
	pair, err := authority.Issue(pki.Request{CommonName: "redis", Hosts: []string{"127.0.0.1"}, Server: true, Client: true, Validity: time.Hour})
	testenv.Must(t, err)
	ca := write(authority.PEM().Cert)
	cert, key := write(pair.Cert), write(pair.Key)
	addr := testenv.FreeAddr(t)
	_, port, _ := net.SplitHostPort(addr)
	o := r.start(t, "--tls-port", port, "--tls-ca-cert-file", ca, "--tls-cert-file", cert, "--tls-key-file", key)
	r.fill(t, o, 20)
	// These are the rights that the error of a missing one names.
	o.do("acl", "setuser", "mover", "on", ">hunter2", "%R~*", "+@read", "+@connection", "+time", "+info", "+cluster|nodes")
	url := "rediss://mover@" + addr
	password := []string{"--redis-password-file", write([]byte("hunter2\n"))}
	certificates := []string{"--redis-ca", ca, "--redis-cert", cert, "--redis-key", key}
	all := slices.Concat(password, certificates)

	dryRun(t, url, all...).want(t, 0, r.rowsField(20), `"written_during_scan": "no"`)
	dryRun(t, url, password...).want(t, 1, "--redis-ca")
	dryRun(t, url, append(password, "--redis-ca", ca)...).want(t, 1, "--redis-cert")
	dryRun(t, url, certificates...).want(t, 2, "has a user but no password")
	dryRun(t, "redis://mover@"+addr, password...).want(t, 1, "rediss://")
	dryRun(t, o.url, all...).want(t, 2, "has no TLS")
	for _, inURL := range []outcome{
		dryRun(t, "rediss://mover:hunter2@"+addr, certificates...).want(t, 0, "can see a password"),
		dryRun(t, "rediss://mover:hunter3@"+addr, certificates...).want(t, 1, "WRONGPASS"),
		dryRun(t, "rediss://mover:hunter/3@"+addr).want(t, 2, "want redis://"),
		dryRun(t, o.url, "redis://:hunter2@"+addr).want(t, 2, "repeat --from-redis"),
	} {
		if printed := inURL.stdout + inURL.stderr; strings.Contains(printed, "hunter") {
			t.Errorf("the password is printed:\n%s", printed)
		}
	}

	o.do("acl", "setuser", "mover", "-command")
	dryRun(t, url, all...).want(t, 0, `"written_during_scan": "unknown"`)
	o.do("acl", "setuser", "mover", "-info", "-memory")
	dryRun(t, url, all...).want(t, 0, r.rowsField(20), `"written_during_scan": "unknown"`, "refuses INFO")
	needed := []string{"time", "pttl", "get", "hscan", "strlen", "type", "scan"}
	if r.fieldExpiry {
		needed = append(needed, "hpttl")
	}
	for _, command := range needed {
		o.do("acl", "setuser", "mover", "-"+command)
		dryRun(t, url, all...).want(t, 1, "NOPERM", "give the user these rights")
		o.do("acl", "setuser", "mover", "+"+command)
	}
	o.do("acl", "setuser", "mover", "resetkeys", "~key:*1")
	dryRun(t, url, all...).want(t, 1, "NOPERM")
}

// A Sentinel has no keys, and a server that is loading has only some.
func (r release) testNotReady(t *testing.T) {
	addr := testenv.FreeAddr(t)
	host, port, _ := net.SplitHostPort(addr)
	settings := filepath.Join(t.TempDir(), "sentinel.conf")
	testenv.Must(t, os.WriteFile(settings, fmt.Appendf(nil, "bind %s\nport %s\n", host, port), 0o600))
	serve(t, exec.Command(r.program, settings, "--sentinel"), addr)
	dryRun(t, "redis://"+addr).want(t, 1, "is a Sentinel")

	o := r.start(t)
	r.fill(t, o, 20_000)
	o.do("save")
	loading := r.startAt(t, testenv.FreeAddr(t), o.dir, "--key-load-delay", "2000", "--loading-process-events-interval-bytes", "1024")
	dryRun(t, loading.url).want(t, 1, "still loading")
}

func TestImportFlags(t *testing.T) {
	testenv.Slow(t)
	url := "redis://" + testenv.FreeAddr(t)
	dryRun(t, url).want(t, 1, url, "check that the server is running")
	dryRun(t, url, "--input", "rows.csv").want(t, 2, "cannot be combined with --input")
	dryRun(t, url, "--redis-rate", "fast").want(t, 2, "--redis-rate")
	dryRun(t, url, "--redis-password-file", "missing").want(t, 3, "--redis-password-file", "missing")
	runBuild(t, "--from-redis", url, "--table", "t").want(t, 2, "--to is required")
	runBuild(t, "--input", "rows.csv", "--preview", "--redis-rate", "0").want(t, 2, "needs --from-redis")
}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("got %v, want %q", err, part)
	}
}
