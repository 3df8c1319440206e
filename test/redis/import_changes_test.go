package redis

import (
	"fmt"
	"io"
	"net"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"github.com/pegasuskv/pegasus/bulkload/rowfile"
	"github.com/pegasuskv/pegasus/internal/services/storage/fromredis"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func openSource(t *testing.T, url string, bytesPerSecond int64) *fromredis.Source {
	t.Helper()
	address, err := fromredis.ParseAddress(url)
	testenv.Must(t, err)
	source, err := fromredis.Open(t.Context(), fromredis.Options{Addresses: []fromredis.Address{address}, BytesPerSecond: bytesPerSecond,
		WriteRequestBytes: 1 << 20, Bad: func(rowfile.BadRow) error { return nil }, Read: func(int64) {}})
	testenv.Must(t, err)
	t.Cleanup(source.Close)
	return source
}

func drain(source *fromredis.Source) (fromredis.Report, error) {
	for {
		if _, err := source.Next(); err == io.EOF {
			return source.Report(), nil
		} else if err != nil {
			return fromredis.Report{}, err
		}
	}
}

// scanWhile calls change after the first row. The scan is then at most one batch ahead, and waits.
func scanWhile(t *testing.T, url string, change func()) (fromredis.Report, error) {
	t.Helper()
	source := openSource(t, url, 0)
	_, err := source.Next()
	testenv.Must(t, err)
	change()
	return drain(source)
}

func (o origin) wantWritten(want, warning string, change func()) {
	o.t.Helper()
	report, err := scanWhile(o.t, o.url, change)
	if warnings := strings.Join(report.Warnings, "\n"); err != nil || report.Written != want || !strings.Contains(warnings, warning) {
		o.t.Errorf("got %q, %v, want %q and %q:\n%s", report.Written, err, want, warning, warnings)
	}
}

func (r release) testWrites(t *testing.T) {
	o := r.start(t)
	r.fill(t, o, 10)
	o.do("set", "brief", "v", "px", 1000)
	o.wantWritten("no", "", func() {
		o.await("expired_keys:1", "info", "stats")
		o.do("bgsave")
		o.await("rdb_changes_since_last_save:0", "info", "persistence")
		o.do("eval", "return redis.call('exists', 'a')", 0)
	})
	o.wantWritten("yes", "(1 SET, in any database)", func() {
		o.do("set", "a", 1)
		o.do("save")
	})
	o.wantWritten("yes", "stop the writers", func() { o.do("eval", "return redis.call('del', 'a')", 0) })
	o.wantWritten("unknown", "reset", func() {
		o.do("set", "a", 1)
		o.do("config", "resetstat")
	})
	// The manual stops the writers in this way.
	o.do("config", "set", "min-replicas-to-write", 99)
	o.wantWritten("no", "", func() { wantError(t, o.Set(t.Context(), "a", 2, 0).Err(), "NOREPLICAS") })
	o.wantWritten("yes", "evictions", func() {
		o.do("config", "set", "maxmemory-policy", "allkeys-lru", "maxmemory", 1)
		o.await("0", "dbsize")
	})
}

func (r release) testReplica(t *testing.T) {
	master := r.start(t, "--repl-diskless-sync-delay", "0")
	r.fill(t, master, 10)
	replica := r.start(t, "--replicaof", "127.0.0.1", master.port)
	replica.await("master_link_status:up", "info", "replication")
	dryRun(t, replica.url).want(t, 0, r.rowsField(10), `"written_during_scan": "no"`)
	replica.wantWritten("yes", "1 SET", func() {
		master.do("set", "a", 1)
		replica.await("1", "exists", "a")
	})
	replica.wantWritten("unknown", "may have been expiries", func() {
		master.do("del", "a")
		replica.await("0", "exists", "a")
	})
	_, err := scanWhile(t, replica.url, func() { replica.do("replicaof", "no", "one") })
	wantError(t, err, "failed over")
	master.stop()
	replica.do("replicaof", "127.0.0.1", master.port)
	dryRun(t, replica.url).want(t, 1, "is syncing or has lost its master")
}

func (r release) testInterruptions(t *testing.T) {
	o := r.start(t)
	o.do("set", "a", 1)
	o.do("save")
	_, err := scanWhile(t, o.url, func() {
		o.stop()
		o = r.startAt(t, o.addr, o.dir)
		o.await("1", "exists", "a")
	})
	wantError(t, err, "run_id changed")

	// A new connection could reach another server, for which the cursor means nothing.
	r.fill(t, o, 5000)
	_, err = scanWhile(t, o.url, func() { o.do("client", "kill", "type", "normal") })
	wantError(t, err, "repeat the command")

	const keysPerSecond = 10_000
	began := time.Now()
	_, err = drain(openSource(t, o.url, keysPerSecond*fromredis.KeyCostBytes))
	if took := time.Since(began); err != nil || took < 5000*time.Second/keysPerSecond {
		t.Errorf("a throttled scan took %s: %v", took, err)
	}
}

func (r release) testChangingKeys(t *testing.T) {
	o := r.start(t)
	for _, change := range []struct {
		command          []any
		leftOut, limited map[string]int64
	}{
		{[]any{"hset", "h", "new", 1}, nil, map[string]int64{"changed_hash": 1}},
		{[]any{"del", "h"}, nil, map[string]int64{"changed_hash": 1}},
		{[]any{"set", "h", 1}, map[string]int64{"changed_type": 1}, map[string]int64{"changed_hash": 1}},
	} {
		o.do("flushall")
		o.fillHash("h", 2000, 1)
		report, err := scanWhile(t, o.url, func() { o.do(change.command...) })
		testenv.Must(t, err)
		wantFindings(t, report.LeftOut, change.leftOut)
		wantFindings(t, report.Limited, change.limited)
	}

	// Each of these strings is a batch, so the last ones are read after the change.
	o.do("flushall")
	for i := range 4 {
		o.do("setrange", i, 3<<20, "v")
	}
	report, err := scanWhile(t, o.url, func() { o.do("flushall") })
	if err != nil || report.Vanished < 2 || report.Rows+report.Vanished != 4 {
		t.Errorf("got %+v, %v, want keys that have vanished", report, err)
	}
}

// Redis counts what it has sent, which bounds what the scan can have in memory.
func (r release) testBoundedReplies(t *testing.T) {
	o := r.start(t)
	sent := func() int {
		found := regexp.MustCompile(`total_net_output_bytes:(\d+)`).FindStringSubmatch(o.Info(t.Context(), "stats").Val())
		n, err := strconv.Atoi(found[1])
		testenv.Must(t, err)
		return n
	}
	const count, valueBytes = 200, 256 << 10
	for name, fill := range map[string]func(i int){
		"strings":      func(i int) { o.do("setrange", i, valueBytes, "v") },
		"small hashes": func(i int) { o.fillHash(fmt.Sprint(i), 1, valueBytes) },
		"one hash":     func(i int) { o.do("hset", "h", i, strings.Repeat("v", valueBytes)) },
	} {
		o.do("flushall")
		for i := range count {
			fill(i)
		}
		before := sent()
		source := openSource(t, o.url, 0)
		for row := range count {
			_, err := source.Next()
			testenv.Must(t, err)
			if ahead := sent() - before - row*valueBytes; ahead > 20<<20 {
				t.Fatalf("%s: the scan is %d bytes ahead of row %d", name, ahead, row)
			}
		}
	}
}

// Redis repeats a key only by chance, so this server does it always, and gives it another type.
func TestImportOfARepeatedKey(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	replies := map[string][]string{
		"scan":   {"*2\r\n$1\r\n7\r\n*1\r\n$1\r\nk", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nk"},
		"type":   {"+string", "+list"},
		"info":   {"$11\r\nrole:master"},
		"strlen": {":1"},
		"get":    {"$1\r\nv"},
		"pttl":   {":-1"},
		"time":   {"*2\r\n$10\r\n1800000000\r\n$1\r\n0"},
	}
	served := make(chan error)
	go func() {
		served <- redcon.Serve(listener, func(conn redcon.Conn, cmd redcon.Command) {
			name := string(cmd.Args[0])
			if len(replies[name]) == 0 {
				conn.WriteError("ERR unknown command")
				return
			}
			conn.WriteRaw([]byte(replies[name][0] + "\r\n"))
			if len(replies[name]) > 1 {
				replies[name] = replies[name][1:]
			}
		}, nil, nil)
	}()
	report, err := drain(openSource(t, "redis://"+listener.Addr().String(), 0))
	if err != nil || report.Rows != 1 || len(report.Types) != 1 || report.Written != "unknown" {
		t.Errorf("got %+v, %v, want only the string", report, err)
	}
	testenv.Must(t, listener.Close())
	<-served
}
