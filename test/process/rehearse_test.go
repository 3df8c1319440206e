package process

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The newest backups of two tables are rehearsed while the node is killed that leads it. Both can be restored, the age of that is a metric, and no
// scratch table is left.
func TestRehearsalWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	nodes, metas := processes(t)
	folder := "file://" + filepath.Join(t.TempDir(), "backups")
	for _, name := range []string{"orders", "users"} {
		c, table := openTable(t, metas, name, 4)
		defer c.Close()
		for n := range 300 {
			if err := table.Set(t.Context(), fmt.Appendf(nil, "%s%04d", name, n), []byte("s"), bytes.Repeat([]byte{byte(n)}, 2000)); err != nil {
				t.Fatal(err)
			}
		}
	}
	pegasus := func(line string, args ...string) string {
		t.Helper()
		var out bytes.Buffer
		if code := run(t.Context(), slices.Concat([]string{"--meta", strings.Join(metas, ",")}, strings.Fields(line), args), &out, &out); code != exitOK {
			t.Fatalf("%s: code %d\n%s", line, code, &out)
		}
		return out.String()
	}
	pegasus("backup schedule set proof --rehearse --cluster --to "+folder, "--cron", "0 6 * * 0")
	pegasus("backup create --cluster --wait --to " + folder)
	if out := pegasus("restore cluster --missing --schedules --dry-run --from " + folder); !strings.Contains(out, "its schedules (1) are created, paused") {
		t.Errorf("the backup lacks the schedule: %s", out)
	}
	pegasus("backup rehearse --from " + folder)
	killLeader(t, nodes, metas)
	look := &admin.HTTP{Members: metas, Timeout: patience}
	testenv.Eventually(t, "the end of the rehearsal", func(ctx context.Context) error {
		jobs, err := look.Jobs(ctx)
		if err != nil {
			return err
		}
		if !jobs[0].Ended() {
			return fmt.Errorf("%+v", jobs[0])
		}
		if j := jobs[0]; j.Phase != "done" || !strings.HasSuffix(j.Why, "orders, users") {
			t.Fatalf("%+v", j)
		}
		return nil
	})
	tables, err := look.Tables(t.Context(), false)
	if err != nil || len(tables) != 2 {
		t.Errorf("%+v %v", tables, err)
	}
	testenv.Eventually(t, "the metric at the leader", func(ctx context.Context) error {
		var all strings.Builder
		for _, p := range nodes {
			r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.Data+"/metrics", nil)
			if err != nil {
				return err
			}
			answer, err := http.DefaultClient.Do(r)
			if err != nil {
				return err
			}
			text, err := io.ReadAll(answer.Body)
			answer.Body.Close()
			if err != nil {
				return err
			}
			all.Write(text)
		}
		for _, name := range []string{"orders", "users"} {
			if strings.Count(all.String(), fmt.Sprintf("pegasus_last_proven_restore_seconds{table=%q}", name)) != 1 {
				return fmt.Errorf("table %s is not there once", name)
			}
		}
		return nil
	})
}
