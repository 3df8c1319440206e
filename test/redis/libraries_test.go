package redis

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncgo "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredis "github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

func TestLibraries(t *testing.T) {
	t.Parallel()
	s := startSite(t, false)
	two := func(table string, flags ...string) []string {
		return []string{startGateway(t, s, table, flags...), startGateway(t, s, table, flags...)}
	}
	plain := two("cache")
	t.Run("python", func(t *testing.T) { runPython(t, "redis_py,django,fixed_window", plain...) })
	t.Run("python batches", func(t *testing.T) { runPython(t, "batches", two("batches", "--atomic-per-key", "--allow-flush")...) })
	t.Run("python hashes", func(t *testing.T) { runPython(t, "redis_dict,http_cache", two("hashes", "--hashes")...) })
	t.Run("django-redis in an outage", testDjangoInAnOutage)
	t.Run("node", func(t *testing.T) { testNode(t, plain) })
	t.Run("redsync", func(t *testing.T) { testRedsync(t, plain) })
}

func TestRedisOM(t *testing.T) {
	t.Parallel()
	gateway := startGateway(t, startSite(t, false), "models", "--hashes")
	wantOK(t, exec.CommandContext(t.Context(), pythonWith(t, "models"), "testdata/models.py", gateway))
}

func wantOK(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if got := output(t, cmd); got != "ok\n" {
		t.Errorf("%s printed %q", cmd, got)
	}
}

func runPython(t *testing.T, parts string, gateways ...string) {
	wantOK(t, exec.CommandContext(t.Context(), python(t), append([]string{"testdata/libraries.py", parts}, gateways...)...))
}

func testDjangoInAnOutage(t *testing.T) {
	cluster, err := clienttest.Start(clienttest.Options{})
	testenv.Must(t, err)
	t.Cleanup(cluster.Close)
	testenv.Must(t, cluster.CreateTable("t", 2))
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Name == wire.RPCSwap {
			return clienttest.CutAfter
		}
		return clienttest.Action{}
	})
	addr := testenv.FreeAddr(t)
	serve(t, exec.Command(rig.Binary(t), "redis", "--table", "t", "--listen", addr, "--meta", cluster.Metas()[0], "--timeout", "1m"), addr)
	runPython(t, "outage", addr)
}

func testNode(t *testing.T, gateways []string) {
	dir := installed(t, "node", "testdata/node/package-lock.json", "the npm registry, and Node.js 26", func(dir string) [][]string {
		return [][]string{
			{"install", "-D", "-t", dir, "testdata/node/package.json", "testdata/node/package-lock.json"},
			{"npm", "ci", "--prefix", dir, "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel", "error"},
		}
	})
	source := testenv.ReadFile(t, "testdata/node/libraries.js")
	cmd := exec.CommandContext(t.Context(), "node", append([]string{"--input-type=module", "-"}, gateways...)...)
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(source)
	wantOK(t, cmd)
}

func testRedsync(t *testing.T, gateways []string) {
	var holders, rounds atomic.Int32
	var all errgroup.Group
	for i := range 6 {
		c := goredis.NewClient(&goredis.Options{Addr: gateways[i%len(gateways)]})
		t.Cleanup(func() { _ = c.Close() })
		locks := redsync.New(redsyncgo.NewPool(c))
		// Its default timeout of a request is 400 ms, which a busy machine can exceed.
		all.Go(func() error {
			return testenv.Retry(t.Context(), testenv.Patience, func(ctx context.Context) error {
				m := locks.NewMutex("redsync")
				if err := m.LockContext(ctx); err != nil {
					return err
				}
				n := holders.Add(1)
				extended, err := m.ExtendContext(ctx)
				if holders.Add(-1); n != 1 && time.Now().Before(m.Until()) {
					t.Errorf("%d holders", n)
				}
				released, other := m.UnlockContext(ctx)
				if extended && released {
					rounds.Add(1)
				}
				return errors.Join(err, other)
			})
		})
	}
	if err := all.Wait(); err != nil || rounds.Load() != 6 {
		t.Errorf("%d locks were extended and released: %v", rounds.Load(), err)
	}
}
