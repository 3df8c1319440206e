package redis

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }

// tool returns the path of a program of Redis.
func tool(tb testing.TB, name string) string {
	tb.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		tb.Fatalf("%s is missing, and the tests need it: sudo apt-get install redis-server redis-tools", name)
	}
	return path
}

// serve runs a server until the test ends, and returns once it listens at addr. It must then exit
// with status 0 at SIGTERM.
func serve(tb testing.TB, cmd *exec.Cmd, addr string) {
	tb.Helper()
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &output, &output, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	running, exited := context.WithCancel(context.Background())
	var exit error
	go func() {
		runtime.LockOSThread() // Pdeathsig fires when the starting thread ends
		defer runtime.UnlockOSThread()
		defer exited()
		started <- cmd.Start()
		exit = cmd.Wait()
	}()
	testenv.Must(tb, <-started)
	tb.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if <-running.Done(); exit != nil || bytes.Contains(output.Bytes(), []byte("pgt_")) {
			tb.Errorf("%s failed or logged a token: %v\n%s", cmd, exit, &output)
		}
	})
	testenv.Must(tb, testenv.Retry(running, testenv.Patience, func(context.Context) error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	}))
}

// startRedis returns the address of a new, empty Redis.
func startRedis(tb testing.TB) string {
	addr := testenv.FreeAddr(tb)
	host, port, _ := net.SplitHostPort(addr)
	cmd := exec.Command(tool(tb, "redis-server"), "--bind", host, "--port", port, "--save", "", "--dir", tb.TempDir())
	serve(tb, cmd, addr)
	return addr
}

// startSite starts a cluster of one node.
func startSite(tb testing.TB, secured bool) *harness.Cluster {
	testenv.Slow(tb)
	dir := tb.TempDir()
	s, err := harness.OneNode(rig.Binary(tb), dir, "redis", 1)
	testenv.Must(tb, err)
	if secured {
		s.Settings = fmt.Sprintf("security: {audit_file: %q}", filepath.Join(dir, "audit.jsonl"))
		s.CommandEnv = []string{"PEGASUS_CLIENT_CONTEXTS_FILE=" + filepath.Join(dir, "contexts.yaml")}
		testenv.Must(tb, s.Secure(tb.Context(), filepath.Join(dir, "secure"), "file://"+tb.TempDir()))
	}
	tb.Cleanup(s.Kill)
	testenv.Must(tb, s.Start(tb.Context()))
	return s
}

func pegasus(tb testing.TB, s *harness.Cluster, args ...string) {
	tb.Helper()
	testenv.Must(tb, s.Run(tb.Context(), nil, args...))
}

// startGateway creates a table, and returns the address of a gateway that serves it.
func startGateway(tb testing.TB, s *harness.Cluster, table string, flags ...string) string {
	pegasus(tb, s, "table", "create", table, "--partitions", "4", "--if-not-exists")
	addr := testenv.FreeAddr(tb)
	args := append([]string{"redis", "--table", table, "--listen", addr, "--timeout", testenv.Patience.String()}, flags...)
	serve(tb, s.Command(context.Background(), args...), addr)
	return addr
}
