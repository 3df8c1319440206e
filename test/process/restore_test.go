package process

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A table is backed up, a range of it is deleted, and all comes back: as a new table of another shape, while the node is killed that leads the
// restore, and as rows written back into the old one, whose place the new one takes then.
func TestRestoreWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	nodes, metas := processes(t)
	from := "file://" + filepath.Join(t.TempDir(), "backups")
	c, users := openTable(t, metas, "users", 4)
	defer c.Close()
	const rows = 1500
	value := make([]byte, 8<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	for n := range rows {
		if err := users.Set(t.Context(), fmt.Appendf(nil, "user%04d", n), []byte("s"), append(fmt.Append(nil, n, " "), value...)); err != nil {
			t.Fatal(err)
		}
	}
	pegasus := func(want int, line string) string {
		t.Helper()
		var stdout, stderr bytes.Buffer
		args := append([]string{"--meta", strings.Join(metas, ",")}, strings.Fields(line)...)
		if code := run(t.Context(), args, &stdout, &stderr); code != want {
			t.Fatalf("%s: code %d\n%s%s", line, code, &stdout, &stderr)
		}
		return stdout.String()
	}
	pegasus(exitOK, "backup create --tables users --wait --to "+from)
	for n := range 100 {
		if err := users.Delete(t.Context(), fmt.Appendf(nil, "user%04d", n), []byte("s")); err != nil {
			t.Fatal(err)
		}
	}
	t.Log("report:\n" + pegasus(exitOK, "restore start --table back --source users --partitions 8 --dry-run --from "+from))
	pegasus(exitOK, "restore start --table back --source users --partitions 8 --from "+from)
	began := time.Now()
	killLeader(t, nodes, metas)
	look := &admin.HTTP{Members: metas, Timeout: patience}
	testenv.Eventually(t, "the end of the restore", func(ctx context.Context) error {
		jobs, err := look.Jobs(ctx)
		if err != nil {
			return err
		}
		if !jobs[0].Ended() {
			return fmt.Errorf("%+v", jobs[0])
		}
		if jobs[0].Phase != "done" {
			t.Fatalf("%+v", jobs[0])
		}
		return nil
	})
	t.Logf("report: restored after %v", time.Since(began).Round(time.Second))
	checkRows(t, c, "back", rows, value)
	t.Log("report: " + pegasus(exitOK, "restore rows --prefix user00 --into users --from "+from))
	checkRows(t, c, "users", rows, value)

	// The restored table takes the place of the old one, under a client that has it open.
	back, err := c.Table(t.Context(), "back")
	if err != nil {
		t.Fatal(err)
	}
	if err := back.Set(t.Context(), []byte("only"), []byte("here"), nil); err != nil {
		t.Fatal(err)
	}
	pegasus(exitOK, "table swap users back --yes")
	testenv.Eventually(t, "the open client to get there", func(ctx context.Context) error {
		_, err := users.Get(ctx, []byte("only"), []byte("here"))
		return err
	})
}

// killLeader kills the node that leads the control plane, and starts it again.
func killLeader(t *testing.T, nodes []*proc, metas []string) {
	t.Helper()
	info, err := (&admin.HTTP{Members: metas, Timeout: patience}).Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for i, addr := range metas {
		if addr == info.Leader {
			nodes[i].Kill()
			nodes[i].start()
			return
		}
	}
	t.Fatalf("nobody is %s", info.Leader)
}

func checkRows(t *testing.T, c *client.Client, name string, rows int, value []byte) {
	t.Helper()
	var table *client.Table
	testenv.Eventually(t, "table "+name, func(ctx context.Context) (err error) {
		table, err = c.Table(ctx, name)
		return err
	})
	for n := range rows {
		got, err := table.Get(t.Context(), fmt.Appendf(nil, "user%04d", n), []byte("s"))
		if want := append(fmt.Append(nil, n, " "), value...); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("table %s, row %d: %v, %d bytes", name, n, err, len(got))
		}
	}
}
