package scenarios

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

// plantRow writes a row into a stopped node's replica of a table with two partitions.
func plantRow(t *testing.T, cfg config.Server, table int) {
	t.Helper()
	key := keys.Encode([]byte("planted"), []byte("row"))
	name := fmt.Sprintf("%d.%d.*", table, keys.PartitionOf(keys.RouteHash(key), 2))
	dirs, _ := filepath.Glob(filepath.Join(cfg.Node.DataDir, "replicas", name))
	if len(dirs) != 1 {
		t.Fatalf("replicas %s: %v", name, dirs)
	}
	current := testenv.ReadFile(t, filepath.Join(dirs[0], "CURRENT"))
	e, err := engine.Open(filepath.Join(dirs[0], strings.TrimSpace(current)), engine.Options{MustExist: true})
	testenv.Must(t, err)
	b := e.NewBatch()
	b.Put(key, mutation.Value{Data: fmt.Append(nil, cfg.Node.ID)})
	b.SetApplied(e.Applied())
	testenv.Must(t, e.Commit(b))
	b.Close()
	testenv.Must(t, errors.Join(e.Flush(), e.Close()))
}

func TestReplicasAreCompared(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cfgs := configure(t, "127.0.0.1", "127.0.0.1", "127.0.0.1")
	cfg, nodes := cfgs[0], make([]*inprocess.Node, len(cfgs))
	start := func(every time.Duration) {
		for i := range cfgs {
			cfgs[i].Meta.CompareEvery, cfgs[i].Meta.NodeTimeout = every, 30*time.Second // no node is to count as dead
			nodes[i] = inprocess.Start(t, cfgs[i])
		}
		operate(t, cfg, "cluster health --wait 1m")
	}
	check := func(line string, status int, text string) error {
		code, out := pegasus(t, append(strings.Fields(line), "--meta", cfg.Listen.Meta, "--timeout", "1m")...)
		if code != status {
			return fmt.Errorf("%s: exit status %d\n%s", line, code, out)
		}
		return contains(out, text)
	}
	compared := func(context.Context) error { return check("table describe one -o yaml", app.ExitOK, "\ncompared:") }
	start(time.Second)
	operate(t, cfg, "table create one -p 2 -r 3")
	operate(t, cfg, "table create two -p 2 -r 3")
	testenv.Eventually(t, "a regular comparison", compared)

	for _, n := range nodes {
		testenv.Must(t, n.Stop())
	}
	plantRow(t, cfgs[1], 1)
	plantRow(t, cfgs[0], 2)
	plantRow(t, cfgs[2], 2)
	start(0)
	testenv.Must(t, compared(t.Context()))

	testenv.Must(t, check("table verify two", app.ExitUnhealthy, "no majority"))
	testenv.Must(t, check("cluster health", app.ExitUnhealthy, "pegasus table verify two"))
	operate(t, cfg, "table replicas two 2") // the replica that leaves may be the right one
	testenv.Eventually(t, "a replica that is set aside", func(context.Context) error {
		return check("partition discard-aside two --yes", app.ExitPrecondition, "had other rows")
	})
	operate(t, cfg, "kv set two planted row right")
	testenv.Must(t, check("table verify two", app.ExitOK, "all replicas have the same rows"))

	testenv.Must(t, check("table verify one", app.ExitUnhealthy, "node 2 is set aside"))
	operate(t, cfg, "table verify one")
	operate(t, cfg, "cluster health --wait 1m")
}
