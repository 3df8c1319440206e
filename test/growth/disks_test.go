package growth

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A node has two disks in memory, one of which fills up with other data. Its followers there move to
// the other disk, and the rows survive on them.
func TestFollowersMoveToTheEmptierDisk(t *testing.T) {
	t.Parallel()
	const diskBytes, rows = 128 << 20, 400
	c := startCluster(t, 3, "balance: {sustain: 1s}")
	n, full, empty := c.Nodes[2], t.TempDir(), t.TempDir()
	n.Kill()
	mount := fmt.Sprintf("mount -t tmpfs -o size=%d tmpfs", diskBytes)
	n.Wrap = []string{"/bin/sh", "-c", fmt.Sprintf(`%s %q && %[1]s %[3]q && exec "$@"`, mount, full, empty), "sh"}
	must(t, n.Start("--node.data_dirs="+filepath.Join(full, "data")+","+filepath.Join(empty, "data")))
	must(t, n.AwaitReady(t.Context())) // it takes root, or user namespaces
	seen := func(path ...string) string {
		return filepath.Join(fmt.Sprintf("/proc/%d/root", n.Pid()), filepath.Join(path...))
	}
	replicas := func(disk string) int {
		names, _ := filepath.Glob(seen(disk, "data", "*.*.*")) // the pattern is valid
		return len(names)
	}

	table, value := c.CreateTable("t", 8), make([]byte, 4<<10)
	for i := range rows {
		_, _ = crand.Read(value) // it never fails
		must(t, table.Set(t.Context(), fmt.Append(nil, i), nil, value))
	}
	c.Pegasus("table", "compact", "t", "--wait") // sizes count only what is in files
	before := replicas(full)
	must(t, os.WriteFile(seen(full, "other data"), make([]byte, diskBytes*6/10), 0o600))
	eventually(t, "two replicas move", func(context.Context) error {
		if now := replicas(full); now > before-2 || now+replicas(empty) != 8 {
			return fmt.Errorf("%d of %d replicas are on the full disk, and %d on the other", now, before, replicas(empty))
		}
		return nil
	})

	c.Nodes[0].Kill() // writes now need the moved replicas
	for i := range rows {
		_, err := table.Get(t.Context(), fmt.Append(nil, i), nil)
		must(t, errors.Join(err, table.Set(t.Context(), fmt.Append(nil, i), nil, nil)))
	}
	if log, _ := os.ReadFile(n.Log); strings.Count(string(log), "replica made") != 8 {
		t.Errorf("replicas were rebuilt instead of moved")
	}
}
