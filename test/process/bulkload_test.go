package process

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// writeUsers makes a set of rows user-0 to user-(n-1) with the sort key s.
func writeUsers(t *testing.T, partitions int32, n int) (url string) {
	t.Helper()
	url = "file://" + filepath.Join(t.TempDir(), "set")
	files, err := local.Open(url)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	rows := make([][][]byte, partitions)
	for i := range n {
		key := keys.Encode(fmt.Appendf(nil, "user-%d", i), []byte("s"))
		p := keys.PartitionOf(keys.RouteHash(key), partitions)
		rows[p] = append(rows[p], key)
	}
	_, err = set.Write(t.Context(), files, set.Options{Table: set.Table{Name: "users", PartitionCount: partitions}, Scratch: t.TempDir()},
		func(_ context.Context, w *set.Writer) (err error) {
			for p := range rows {
				slices.SortFunc(rows[p], bytes.Compare)
				part := w.Partition(int32(p))
				for _, key := range rows[p] {
					err = errors.Join(err, part.Add(key, 0, []byte("loaded")))
				}
				err = errors.Join(err, part.Close())
			}
			return err
		})
	if err != nil {
		t.Fatal(err)
	}
	return url
}

// A set is loaded by the verbs, while clients write, and the node that leads the control plane is killed: all rows are there, and all that was
// written meanwhile.
func TestBulkloadWithProcesses(t *testing.T) {
	t.Parallel()
	nodes, metas := processes(t)
	c, users := openTable(t, metas, "users", 4)
	defer c.Close()
	const rows = 40_000
	url := writeUsers(t, 4, rows)
	verb := func(want int, args ...string) string {
		t.Helper()
		var stdout, stderr bytes.Buffer
		if code := run(t.Context(), append([]string{"--meta", strings.Join(metas, ","), "bulkload"}, args...), &stdout, &stderr); code != want {
			t.Fatalf("bulkload %s: code %d, want %d: %s%s", strings.Join(args, " "), code, want, &stdout, &stderr)
		}
		return stdout.String()
	}
	t.Log("\n" + verb(exitOK, "check", url, "--table", "users"))
	ctx, stop := context.WithCancel(t.Context())
	w := &overwriter{table: users, written: map[int]string{}}
	var wg sync.WaitGroup
	wg.Go(func() { w.run(ctx) })
	verb(exitOK, "start", url, "--table", "users")
	look := &admin.HTTP{Members: metas, Timeout: patience}
	info, err := look.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	killed, began, started := nodes[max(0, slices.Index(metas, info.Leader))], time.Now(), int64(-1)
	killed.Kill()
	testenv.Eventually(t, "the end of the load", func(ctx context.Context) error {
		jobs, err := look.Jobs(ctx)
		if err != nil {
			return err
		}
		if started < 0 && !slices.Contains([]string{"starting", "checking", "starting load"}, jobs[0].State) {
			started = w.next.Load()
		}
		if !jobs[0].Ended() {
			return fmt.Errorf("%+v", jobs[0])
		}
		t.Logf("report: after %s: %s", time.Since(began), jobs[0].Why)
		return nil
	})
	stop()
	wg.Wait()
	killed.start()
	verb(exitOK, "watch")
	for i := 0; i < rows; i += 97 {
		want, touched := w.written[i]
		if !touched {
			want = "loaded"
		}
		got, err := users.Get(t.Context(), fmt.Appendf(nil, "user-%d", i), []byte("s"))
		if early := int64(i) <= started; err != nil || string(got) != want && (!early || string(got) != "loaded") {
			t.Errorf("row %d is %q, want %q, error %v", i, got, want, err)
		}
	}
	t.Logf("report: %d writes during the load, the slowest took %s", len(w.written), w.slowest)
}

// overwriter writes every 97th row once, as often as it takes to be acknowledged.
type overwriter struct {
	table   *client.Table
	next    atomic.Int64 // row that is being written
	written map[int]string
	slowest time.Duration
}

func (w *overwriter) run(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i += 97 {
		w.next.Store(int64(i))
		value := fmt.Sprint("during ", i)
		began := time.Now()
		for w.table.Set(context.WithoutCancel(ctx), fmt.Appendf(nil, "user-%d", i), []byte("s"), []byte(value)) != nil {
			time.Sleep(10 * time.Millisecond)
		}
		w.written[i], w.slowest = value, max(w.slowest, time.Since(began))
		time.Sleep(5 * time.Millisecond)
	}
}
