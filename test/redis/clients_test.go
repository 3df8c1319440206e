package redis

import (
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// sameTranscript runs a client against both servers. It must print the same, including want.
func (s servers) sameTranscript(t *testing.T, want string, client func(addr string) string) {
	t.Helper()
	if gateway, redis := client(s.gateway), client(s.redis); gateway != redis || !strings.Contains(gateway, want) {
		t.Errorf("want %q in equal transcripts; with the gateway:\n%s\nwith Redis:\n%s", want, gateway, redis)
	}
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := harness.Output(cmd)
	testenv.Must(t, err)
	return string(out)
}

func redisCLI(t *testing.T, addr, input string, flags ...string) string {
	t.Helper()
	host, port, _ := net.SplitHostPort(addr)
	cmd := exec.CommandContext(t.Context(), tool(t, "redis-cli"), append([]string{"-h", host, "-p", port}, flags...)...)
	cmd.Stdin = strings.NewReader(input)
	return output(t, cmd)
}

func (s servers) testRedisCLI(t *testing.T) {
	const typed = "set cli \"a b\\x00\" ex 100\nget cli\nmget cli none\nincr cli\n" +
		"expire cli 500\ndel cli none\nttl cli\n"
	s.sameTranscript(t, `"a b\x00"`, func(addr string) string { return redisCLI(t, addr, typed, "--no-raw") })
	s.sameTranscript(t, "2) (nil)", func(addr string) string { return redisCLI(t, addr, typed, "--no-raw", "-3") })
	var many strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&many, "INCR pipe%d\r\n", i%500)
	}
	s.sameTranscript(t, "errors: 0, replies: 2000\n4\n", func(addr string) string {
		return redisCLI(t, addr, many.String(), "--pipe") + redisCLI(t, addr, "", "get", "pipe499")
	})
}

func goRedis(tb testing.TB, opts goredis.Options) *goredis.Client {
	opts.ReadTimeout, opts.DialTimeout, opts.MaxRetries = testenv.Patience, testenv.Patience, -1
	c := goredis.NewClient(&opts)
	tb.Cleanup(func() { c.Close() })
	return c
}

func (s servers) testGoRedis(t *testing.T) {
	ctx := t.Context()
	for _, protocol := range []int{2, 3} {
		s.sameTranscript(t, "incrby go:n 41: 42", func(addr string) string {
			c := goRedis(t, goredis.Options{Addr: addr, Protocol: protocol, ClientName: "shop"})
			pipelined, _ := c.Pipelined(ctx, func(p goredis.Pipeliner) error { // the errors are in the commands
				p.Incr(ctx, "go:n")
				p.Get(ctx, "go:none")
				p.IncrBy(ctx, "go:n", 41)
				return nil
			})
			get := c.Command(ctx).Val()["get"]
			return fmt.Sprintln(pipelined, c.Ping(ctx), c.ClientGetName(ctx), c.Set(ctx, "go:a", "1", time.Hour),
				c.SetNX(ctx, "go:a", "2", 1500*time.Millisecond), c.SetXX(ctx, "go:a", "x", 0), c.Incr(ctx, "go:a"),
				c.TTL(ctx, "go:a"), c.Expire(ctx, "go:a", 24*time.Hour), c.PTTL(ctx, "go:a").Val().Round(time.Hour),
				c.MGet(ctx, "go:a", "go:none"), c.Del(ctx, "go:a", "go:n", "go:none"),
				c.InfoMap(ctx).Item("Replication", "role"), get.Arity, get.FirstKeyPos, get.ReadOnly)
		})
	}
	c := goRedis(t, goredis.Options{Addr: s.gateway})
	_, err := c.TxPipelined(ctx, func(p goredis.Pipeliner) error { return p.Set(ctx, "go:tx", "1", 0).Err() })
	if err != nil || c.Get(ctx, "go:tx").Val() != "1" {
		t.Errorf("a transaction: %v, and then %v", err, c.Get(ctx, "go:tx"))
	}
}

// python returns an interpreter that has the libraries. The first run installs it below .cache.
func python(t *testing.T) string { return pythonWith(t, "requirements") }

// pythonWith returns a Python that has the packages of a list in testdata.
func pythonWith(t *testing.T, name string) string { return pythonFor(t, "testdata/"+name+".txt") }

// pythonFor returns a Python that has the packages of a requirements file.
func pythonFor(t *testing.T, list string) string {
	dir := installed(t, "python", list, "PyPI, and Python with venv: sudo apt-get install python3-venv", func(dir string) [][]string {
		return [][]string{
			{"python3", "-m", "venv", "--clear", dir},
			{dir + "/bin/python3", "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", "-r", list},
		}
	})
	return dir + "/bin/python3"
}

// installed returns a folder below .cache in which commands have run, once for each content of a list.
func installed(t *testing.T, name, list, needs string, commands func(dir string) [][]string) string {
	content, err := os.ReadFile(list)
	testenv.Must(t, err)
	dir, err := filepath.Abs(fmt.Sprintf("../../.cache/redis-%s-%08x", name, crc32.ChecksumIEEE(content)))
	testenv.Must(t, err)
	testenv.Must(t, os.MkdirAll(filepath.Dir(dir), 0o755))
	lock, err := os.Create(dir + ".lock")
	testenv.Must(t, err)
	defer lock.Close()
	testenv.Must(t, unix.Flock(int(lock.Fd()), unix.LOCK_EX))
	complete := filepath.Join(dir, "complete")
	if _, err := os.Stat(complete); err == nil {
		return dir
	}
	for _, command := range commands(dir) {
		if _, err := harness.Output(exec.CommandContext(t.Context(), command[0], command[1:]...)); err != nil {
			t.Fatalf("%v\nthe tests need %s", err, needs)
		}
	}
	testenv.Must(t, os.WriteFile(complete, nil, 0o644))
	return dir
}

func (s servers) testRedisPy(t *testing.T) {
	python := python(t)
	run := func(addr, part string) string {
		return output(t, exec.CommandContext(t.Context(), python, "testdata/client.py", addr, part))
	}
	s.sameTranscript(t, "[1, None, 42]", func(addr string) string { return run(addr, "strings") })
	s.sameTranscript(t, "166.27", func(addr string) string { return run(addr, "geo") })
}

// Clients of two gateways increment one counter and change its expiry. No increment is lost.
func testConcurrentCounters(t *testing.T, gateways ...string) {
	const clients, rounds = 8, 20
	var g errgroup.Group
	for i := range clients {
		c := goRedis(t, goredis.Options{Addr: gateways[i%len(gateways)]})
		g.Go(func() (err error) {
			for round := 0; round < rounds && err == nil; round++ {
				_, err = c.Pipelined(t.Context(), func(p goredis.Pipeliner) error {
					p.Incr(t.Context(), "hits")
					p.Expire(t.Context(), "hits", time.Hour)
					return nil
				})
			}
			return err
		})
	}
	testenv.Must(t, g.Wait())
	c := goRedis(t, goredis.Options{Addr: gateways[0]})
	if n, err := c.Get(t.Context(), "hits").Int(); n != clients*rounds || c.TTL(t.Context(), "hits").Val() <= 0 {
		t.Errorf("%d hits, want %d: %v, %v", n, clients*rounds, err, c.TTL(t.Context(), "hits"))
	}
}
