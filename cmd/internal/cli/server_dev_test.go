package cli_test

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// expect runs a command line, which must exit with code and print want.
func expect(t *testing.T, line string, code int, want string) {
	t.Helper()
	var out, errs bytes.Buffer
	got := cli.New(strings.NewReader(""), &out, &errs).Run(t.Context(), strings.Fields(line))
	if said := strings.Join(strings.Fields(out.String()+errs.String()), " "); got != code || !strings.Contains(said, want) {
		t.Fatalf("%s: status %d, want %d with %q:\n%s%s", line, got, code, want, &out, &errs)
	}
}

// startDev runs `server --dev` on free ports, and does what its greeting says to reach it.
func startDev(t *testing.T) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	greeting, stdout := io.Pipe()
	status := make(chan int, 1)
	go func() {
		defer stdout.Close()
		status <- cli.New(strings.NewReader(""), stdout, t.Output()).Run(ctx, []string{
			"server", "--dev", "--listen.meta", testenv.FreeAddr(t), "--listen.data", testenv.FreeAddr(t), "--listen.peer", testenv.FreeAddr(t),
		})
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		if code := <-status; code != app.ExitOK {
			t.Errorf("the node exited with %d", code)
		}
	})
	t.Cleanup(stop)
	for lines := bufio.NewScanner(greeting); lines.Scan(); {
		if addr, ok := strings.CutPrefix(lines.Text(), "  export PEGASUS_CLIENT_META="); ok {
			t.Setenv("PEGASUS_CLIENT_META", addr)
			go io.Copy(io.Discard, greeting)
			return stop
		}
	}
	t.Fatal("the node did not print its address")
	return nil
}

//suite:norace
func TestDevServesAndKeepsItsData(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	t.Chdir(dir)
	folder := "file://" + dir + "/backups"
	stop := startDev(t)
	for _, step := range [][2]string{
		{"table create users", "1 replica"},
		{"kv set users alice name Alice", ""},
		{"cluster health", "verdict healthy"},
		{"bench --duration 200ms --warm-up 0s --partitions 2", "write"},
		{"archive start users --to " + folder, ""},
		{"backup create --tables users --wait --to " + folder, "has 1 row in 1 table,"},
		{"restore start --table copy --source users --wait --from " + folder, "done"},
		{"table split copy --partitions 16 --wait --yes", "done"},
		{"table compact copy --wait", "done"},
	} {
		expect(t, step[0], app.ExitOK, step[1])
	}
	expect(t, "server --dev --listen.meta "+os.Getenv("PEGASUS_CLIENT_META"), app.ExitPrecondition, "already running")
	expect(t, "node drain 1", app.ExitOK, "")
	expect(t, "table create users --if-not-exists", app.ExitOK, "has id 1")
	expect(t, "table create late", app.ExitPrecondition, "pegasus node undrain")
	stop()
	if _, err := os.Stat("pegasus-data/LOCK"); err != nil {
		t.Fatal(err)
	}
	startDev(t) // on other ports
	expect(t, "kv get copy alice name", app.ExitOK, "Alice")
}

func TestDevConfiguration(t *testing.T) {
	expect(t, "config print --dev", app.ExitOK, "meta.replicas 1 --dev")
	expect(t, "server --dev --dry-run --log.level debug", app.ExitOK, "log.level debug flag --log.level")
	expect(t, "server --dev --config node.yaml", app.ExitUsage, "names node.yaml: remove one of the two")
	expect(t, "server --dev --meta.members 1@a:1/a:2", app.ExitUsage, "--dev runs a cluster of one node")
	expect(t, "server --dev --listen.meta 0.0.0.0:1", app.ExitUsage, "advertise.meta: is not set")
	expect(t, "server", app.ExitUsage, "add --dev")
}
