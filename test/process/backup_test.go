package process

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	backuprows "github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// writer writes numbered rows, one after the other, and remembers how far it is.
type writer struct {
	table *client.Table
	name  string
	pace  <-chan time.Time // a row for each tick, nil = as fast as it goes
	begun atomic.Int64
	acked atomic.Int64
}

// rowValue is incompressible, also next to other rows. 300 of them make the files of four partitions
// larger than manifest.InlineBytes; smaller files would be stored in the manifest, in no block of their own.
func rowValue(n int64) []byte {
	value := make([]byte, 3000)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)}).Read(value)
	return value
}

func (w *writer) run(ctx context.Context, t *testing.T) {
	for n := int64(1); ctx.Err() == nil; n++ {
		if w.pace != nil {
			<-w.pace
		}
		w.begun.Store(n)
		for ctx.Err() == nil {
			if err := w.table.Set(ctx, fmt.Appendf(nil, "%s-%d", w.name, n), []byte("s"), rowValue(n)); err == nil {
				w.acked.Store(n)
				break
			} else if ctx.Err() == nil {
				t.Logf("write again: %v", err)
			}
		}
	}
}

// pauseMidBlock stops the DataNode while a block is being written to it. Blocks that are open already may have been given up, and do not count.
func pauseMidBlock(t *testing.T, h *services.HDFS) {
	t.Helper()
	open := func() []string {
		names, err := filepath.Glob(filepath.Join(h.DataDirs[0], "current", "BP-*", "current", "rbw", "blk_*"))
		succeed(t, err)
		return names
	}
	old := open()
	writing := func() bool {
		return slices.ContainsFunc(open(), func(name string) bool { return !slices.Contains(old, name) })
	}
	for began := time.Now(); time.Since(began) < patience; time.Sleep(2 * time.Millisecond) {
		if !writing() {
			continue
		}
		if succeed(t, h.DataNodes[0].Pause()); writing() {
			return
		}
		succeed(t, h.DataNodes[0].Resume())
	}
	t.Fatal("no block is written to the DataNode")
}

// A backup of two tables under load to a real HDFS. The DataNode, the node that coordinates it and the NameNode are killed while the files are on their way:
// it verifies, what was acknowledged before it began is in it, and nothing that was written after the cut.
func TestBackupWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	hdfs := services.RunHDFS(t, services.HDFSOptions{})
	nodes, metas := processes(t)
	to := "hdfs://" + hdfs.Address + "/backups"
	var writers []*writer
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for _, table := range []string{"orders", "users"} {
		c, tbl := openTable(t, metas, table, 4)
		defer c.Close()
		w := &writer{table: tbl, name: table, pace: time.Tick(10 * time.Millisecond)}
		writers = append(writers, w)
		wg.Go(func() { w.run(ctx, t) })
	}
	testenv.Eventually(t, "some rows", func(context.Context) error {
		if a, b := writers[0].acked.Load(), writers[1].acked.Load(); min(a, b) < 300 {
			return fmt.Errorf("%d and %d", a, b)
		}
		return nil
	})
	before := []int64{writers[0].acked.Load(), writers[1].acked.Load()}
	backup := func(args ...string) (code int, out string) {
		var stdout, stderr bytes.Buffer
		args = append([]string{"--meta", strings.Join(metas, ","), "backup", "create", "--to", to}, args...)
		code = run(t.Context(), args, &stdout, &stderr)
		return code, stdout.String() + stderr.String()
	}
	code, out := backup("--tables", "users,orders", "--rate", "96KiB", "-o", "json") // some seconds, on any machine
	if code != exitOK {
		t.Fatalf("code %d: %s", code, out)
	}
	look := &admin.HTTP{Members: metas, Timeout: patience}
	var j admin.Job
	at := func(done func() bool) func(context.Context) error {
		return func(ctx context.Context) error {
			jobs, err := look.Jobs(ctx)
			if err != nil {
				return err
			}
			if j = jobs[0]; !done() && !j.Ended() {
				return fmt.Errorf("%+v", j)
			}
			return nil
		}
	}
	testenv.Eventually(t, "the cut", at(func() bool { return j.State == "storing" && j.Completed > 0 }))
	after := []int64{writers[0].begun.Load(), writers[1].begun.Load()}
	pauseMidBlock(t, hdfs)
	succeed(t, hdfs.DataNodes[0].Kill())
	info, err := look.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	killed := nodes[0]
	for i, addr := range metas {
		if addr == info.Leader {
			killed = nodes[i]
		}
	}
	killed.Kill()
	t.Logf("node %d, which led the control plane, is killed at %d of %d bytes", killed.ID, j.Completed, j.Total)
	stop() // the daemons need the processors to start
	succeed(t, hdfs.DataNodes[0].Start())
	pauseMidBlock(t, hdfs)
	succeed(t, hdfs.NameNode.Kill())
	succeed(t, hdfs.DataNodes[0].Resume())
	if testenv.Eventually(t, "the job", at(func() bool { return true })); j.Ended() {
		t.Fatalf("ended before the NameNode was killed: %+v", j)
	}
	t.Logf("the NameNode is killed at %d of %d bytes", j.Completed, j.Total)
	succeed(t, hdfs.NameNode.Start())
	testenv.Eventually(t, "the end of the backup", at(func() bool { return false }))
	if j.Phase != "done" {
		t.Fatalf("%+v", j)
	}
	killed.start()
	var said bytes.Buffer
	if code := run(t.Context(), []string{"backup", "verify", to, "latest"}, &said, &said); code != exitOK {
		t.Errorf("verify: code %d: %s", code, &said)
	}
	files, err := remote.Default().Open(t.Context(), to, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	s, err := store.Open(t.Context(), files)
	if err != nil {
		t.Fatal(err)
	}
	ids, err := s.Backups(t.Context())
	if err != nil || len(ids) != 1 {
		t.Fatalf("backups %v: %v", ids, err)
	}
	m, err := s.Manifest(t.Context(), ids[0])
	if err != nil {
		t.Fatal(err)
	}
	for i, w := range writers {
		last := rowsOf(t, s, m.Table(w.name))
		if last < before[i] || last > after[i] {
			t.Errorf("table %s: %d rows are in the backup; %d were acknowledged before it, %d begun after the cut", w.name, last, before[i], after[i])
		}
		t.Logf("report: table %s: %d rows in the backup, %d were acknowledged before it was asked for, %d begun when the cut was seen", w.name, last, before[i], after[i])
	}
	t.Logf("report: %s", j.Why)
}

// rowsOf reads a table of a backup: rows 1 to the number that is returned, each once, and no other; the digests must agree.
func rowsOf(t *testing.T, s *store.Store, table *manifest.Table) (last int64) {
	t.Helper()
	seen := map[int64]bool{}
	for i := range table.Partitions {
		p := &table.Partitions[i]
		dir := filepath.Join(t.TempDir(), strconv.Itoa(i))
		if err := s.Fetch(t.Context(), p.Files, dir, store.FetchOptions{}); err != nil {
			t.Fatal(err)
		}
		r, err := backuprows.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if d, err := r.Digest(t.Context(), p.Digest.AtSeconds); err != nil || d != p.Digest && !p.Digest.Unknown {
			t.Errorf("partition %d has digest %+v, the manifest says %+v, error %v", i, d, p.Digest, err)
		}
		for row, err := range r.Rows(t.Context(), backuprows.Range{AtSeconds: p.Digest.AtSeconds}) {
			if err != nil {
				t.Fatal(err)
			}
			hashKey, _, err := keys.Split(row.Key)
			if err != nil {
				t.Fatal(err)
			}
			n, err := strconv.ParseInt(strings.TrimPrefix(string(hashKey), table.Name+"-"), 10, 64)
			if err != nil || seen[n] || !bytes.Equal(row.Value.Data, rowValue(n)) {
				t.Fatalf("row %q: %v", hashKey, err)
			}
			seen[n], last = true, max(last, n)
		}
	}
	for n := int64(1); n <= last; n++ {
		if !seen[n] {
			t.Errorf("table %s: row %d is missing, row %d is there", table.Name, n, last)
		}
	}
	return last
}
