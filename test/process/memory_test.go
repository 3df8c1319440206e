package process

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// limitedGroup makes a memory cgroup below this process's own, and returns the file that takes its
// members. It returns "" where the system does not allow that.
func limitedGroup(t *testing.T, bytes int) string {
	own, _ := os.ReadFile("/proc/self/cgroup")
	for _, v := range []struct{ line, root, limit string }{
		{`(?m)^\d+:memory:(.*)$`, "/sys/fs/cgroup/memory", "memory.limit_in_bytes"},
		{`(?m)^0::(.*)$`, "/sys/fs/cgroup", "memory.max"},
	} {
		found := regexp.MustCompile(v.line).FindSubmatch(own)
		if found == nil {
			continue
		}
		parent := filepath.Join(v.root, string(found[1]))
		if _, err := os.Stat(filepath.Join(parent, v.limit)); err != nil {
			continue
		}
		dir, err := os.MkdirTemp(parent, "pegasus-test-")
		if err != nil {
			continue
		}
		t.Cleanup(func() {
			testenv.Eventually(t, "the cgroup is empty", func(context.Context) error { return os.Remove(dir) })
		})
		if os.WriteFile(filepath.Join(dir, v.limit), fmt.Append(nil, bytes), 0o600) == nil {
			return filepath.Join(dir, "cgroup.procs")
		}
	}
	return ""
}

// The table is larger than the block cache, and the last clients send half of the budget at once.
// The peak may be a tenth over, because other tests can keep the node from running.
func TestNodeKeepsItsMemoryBudget(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const budgetMiB = 320
	members := limitedGroup(t, budgetMiB*5/4<<20) // with room for dirty pages
	f := &fleet{t: t, nodes: map[int]*proc{}, cluster: newCluster(t, "fleet")}
	f.cluster.Settings += fmt.Sprintf("\nstorage: {memory_bytes: %dMiB}", budgetMiB)
	p := addNode(t, f.cluster)
	f.nodes[1], f.meta = p, map[int]string{1: p.Meta}
	if members == "" {
		t.Log("no memory cgroup can be made here, so only the peak is checked")
	} else {
		p.Wrap = []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, members}
	}
	f.configure(1, 1).start()
	f.await("table create t --partitions 8 --replicas 1", exitOK, "")
	var tables []*client.Table
	for range 16 { // a connection's queue is bounded too
		c, err := client.Open(t.Context(), client.Options{Metas: f.metas(), Timeout: patience})
		testenv.Must(t, err)
		defer c.Close()
		table, err := c.Table(t.Context(), "t")
		testenv.Must(t, err)
		tables = append(tables, table)
	}
	driver := bench.Pegasus(tables...)
	resident := func(field string) int64 { return harness.ProcValue(p.Pid(), "status", field) >> 10 }

	reads := bench.Options{Workload: string(bench.Read), Clients: 64, ValueBytes: 16 << 10, KeySpace: 12_000, Timeout: patience}
	_, err := bench.Fill(t.Context(), driver, reads)
	testenv.Must(t, err)
	for _, load := range []bench.Options{reads, {Workload: string(bench.Write), Clients: 384, ValueBytes: 400 << 10, KeySpace: 100}} {
		load.Duration, load.Timeout = 3*time.Second, patience
		result, err := bench.Run(t.Context(), driver, load)
		testenv.Must(t, err)
		if peak := resident("VmHWM"); !p.Alive() || peak > budgetMiB*11/10 || len(result.Total.Errors) > 0 {
			t.Fatalf("%s: alive %t, a peak of %d MiB, errors %v", load.Workload, p.Alive(), peak, result.Total.Errors)
		}
		t.Logf("%s: a peak of %d MiB", load.Workload, resident("VmHWM"))
	}
	testenv.Eventually(t, "the idle node returns memory", func(context.Context) error {
		if now, peak := resident("VmRSS"), resident("VmHWM"); now > peak-32 {
			return fmt.Errorf("it has %d MiB, after a peak of %d", now, peak)
		}
		return nil
	})
}
