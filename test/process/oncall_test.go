package process

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// A node has 1,024 descriptors and a log that nobody reads, and a client leaks connections.
func TestNeighboursStopNoNode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := &fleet{t: t, nodes: map[int]*proc{}, cluster: newCluster(t, "fleet")}
	p := addNode(t, f.cluster)
	f.nodes[1], f.meta = p, map[int]string{1: p.Meta}
	pipe := filepath.Join(t.TempDir(), "stderr")
	testenv.Must(t, syscall.Mkfifo(pipe, 0o600))
	reader, err := os.OpenFile(pipe, os.O_RDWR, 0)
	testenv.Must(t, err)
	defer reader.Close()
	go reader.Write(make([]byte, 1<<20)) // fills the pipe; ends with Close
	p.Wrap = []string{"sh", "-c", `ulimit -n 1024; exec "$@" 2>"$0"`, pipe}
	f.configure(1, 1).start()
	f.await("cluster health", exitOK, "standard error is not being read")
	f.expect("table create t --partitions 2 --replicas 1", exitOK, "")
	c, err := client.Open(t.Context(), client.Options{Metas: f.metas(), Timeout: patience})
	testenv.Must(t, err)
	defer c.Close()
	table, err := c.Table(t.Context(), "t")
	testenv.Must(t, err)
	data := &rows{t: t, tbl: table}
	data.write(10)

	var leaked []net.Conn
	release := func() {
		for _, c := range leaked {
			c.Close()
		}
	}
	defer release()
	for range 1100 {
		c, err := net.Dial("tcp", p.Data)
		testenv.Must(t, err)
		leaked = append(leaked, c)
	}
	f.await("cluster health", exitUnhealthy, "refuses new client connections on its data listener")
	f.expect("table create more --partitions 8 --replicas 1", exitOK, "") // opens files
	f.expect("table create many --partitions 64 --replicas 1", exitPrecondition, "file descriptors")
	data.write(10)
	release()
	f.await("cluster health", exitOK, "")
	data.check()
}

func TestIncidentIsExplained(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := newFleet(t, 1, 2, 3)
	f.expect("table create single --partitions 4 --replicas 1", exitOK, "")
	f.expect("table create orders --partitions 2", exitOK, "")

	followed := filepath.Join(t.TempDir(), "events")
	out, err := os.Create(followed)
	testenv.Must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan int)
	go func() {
		ended <- run(ctx, []string{"events", "--follow", "--meta", strings.Join(f.metas(), ",")}, out, io.Discard)
	}()
	defer func() { stop(); <-ended; out.Close() }()

	// A write passes although it exceeds its partition's part of the throttle.
	f.expect("table env set orders replica.write_throttling_by_size=120K*reject*0", exitOK, "")
	f.await("top", exitOK, "")
	f.expect("kv set orders k s "+strings.Repeat("v", 100_000), exitOK, "")
	f.expect("top --table orders", exitOK, "sets replica.write_throttling_by_size")

	f.expect("table env set orders replica.deny_client_request=reconfig*write", exitOK, "")
	f.await("cluster health", exitOK, "pegasus table env unset orders replica.deny_client_request")

	f.nodes[3].Kill()
	f.await("cluster health", exitUnhealthy, "start node 3 again with its disk")
	if _, said := f.run("cluster health"); !strings.Contains(strings.SplitN(said, "\n", 2)[0], "table single is unavailable") {
		t.Errorf("health does not begin with the outage:\n%s", said)
	}
	testenv.Eventually(t, "events are followed", func(context.Context) error {
		text, _ := os.ReadFile(followed)
		for _, want := range []string{"table orders was created", "127.0.0.1  table orders: replica.deny_client_request was set", "node 3 is down"} {
			if n := strings.Count(string(text), want); n != 1 {
				return fmt.Errorf("%q is there %d times:\n%s", want, n, text)
			}
		}
		if n := strings.Count(string(text), " is down"); n != 1 {
			return fmt.Errorf("%d nodes were down:\n%s", n, text)
		}
		return nil
	})

	f.nodes[2].Kill()
	testenv.Eventually(t, "the last member knows that it has no quorum", func(ctx context.Context) error {
		if _, err := harness.Get(ctx, "http://"+f.meta[1]+"/readyz?quorum=true"); err == nil {
			return errors.New("it is ready")
		}
		return nil
	})
	bundle := filepath.Join(t.TempDir(), "bundle.zip")
	f.expect("debug bundle --cpu-profile 0s --timeout 2s "+bundle, exitOK, "nodes/2/")
	archive, err := zip.OpenReader(bundle)
	testenv.Must(t, err)
	defer archive.Close()
	for name, want := range map[string]string{"nodes/1/goroutines.txt": "replica", "nodes/1/log.txt": "level=", "missing.txt": "nodes/3/"} {
		if text, err := fs.ReadFile(archive, name); !strings.Contains(string(text), want) {
			t.Errorf("without a quorum, %s lacks %q: %v", name, want, err)
		}
	}
}
