package process

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The log of a table is archived while a node dies, rows are loaded, others deleted by mistake, and the table comes back as it was in the moment before: as
// a new one, and in place.
func TestArchiveWithProcesses(t *testing.T) {
	t.Parallel()
	nodes, metas := processes(t)
	folder := "file://" + filepath.Join(t.TempDir(), "backups")
	c, users := openTable(t, metas, "users", 4)
	defer c.Close()
	pegasus := func(want int, line string) string {
		t.Helper()
		var stdout, stderr bytes.Buffer
		args := append([]string{"--meta", strings.Join(metas, ",")}, strings.Fields(line)...)
		if code := run(t.Context(), args, &stdout, &stderr); code != want {
			t.Fatalf("%s: code %d\n%s%s", line, code, &stdout, &stderr)
		}
		return stdout.String() + stderr.String()
	}
	write := func(from, to int, value string) {
		t.Helper()
		for n := from; n < to; n++ {
			key := fmt.Appendf(nil, "user%04d", n)
			testenv.Eventually(t, "a write", func(ctx context.Context) error {
				if value == "" {
					return users.Delete(ctx, key, []byte("s"))
				}
				return users.Set(ctx, key, []byte("s"), fmt.Append(nil, value, n))
			})
		}
	}
	pegasus(exitOK, "archive start users --cut-every 200ms --to "+folder)
	pegasus(exitUnhealthy, "archive status") // there is no backup yet
	typo := filepath.Join(t.TempDir(), "typo")
	pegasus(exitFailed, "restore start --table back --wait --from file://"+typo)
	if _, err := os.Stat(typo); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a restore has created the folder that it reads: %v", err)
	}
	write(0, 200, "old")
	pegasus(exitOK, "backup create --tables users --wait --to "+folder)
	write(100, 300, "new")
	nodes[0].Kill()
	write(300, 400, "new")
	nodes[0].start()
	set := filepath.Join(t.TempDir(), "set")
	csv := "hash_key,sort_key,value\n"
	for n := 350; n < 450; n++ {
		csv += fmt.Sprintf("user%04d,s,loaded%d\n", n, n)
	}
	testenv.WriteFile(t, set+".csv", csv)
	pegasus(exitOK, "bulkload build --table users --input "+set+".csv --to file://"+set)
	pegasus(exitOK, "bulkload start file://"+set+" --table users --wait")
	nodes[1].Kill() // while leaders write the load's files into the archive
	nodes[1].start()
	written := time.Now() // the clocks of the nodes are those of one machine
	at := ""
	testenv.Eventually(t, "a cut behind the last write to get into the archive", func(context.Context) error {
		var stdout, stderr bytes.Buffer
		at = time.Now().Add(-3 * time.Second).UTC().Format(time.RFC3339Nano)
		line := "--meta " + strings.Join(metas, ",") + " restore start --table back --source users --dry-run -o json --from " + folder + " --at " + at
		if code := run(t.Context(), strings.Fields(line), &stdout, &stderr); code != exitOK {
			return errors.New(stderr.String())
		}
		var plan struct{ At time.Time }
		if err := json.Unmarshal(stdout.Bytes(), &plan); err != nil || plan.At.Before(written) {
			return fmt.Errorf("the newest cut is of %s, the last write of %s: %v", plan.At, written, err)
		}
		t.Log("report:\n" + stdout.String())
		return nil
	})
	for _, flag := range []string{"--at", "--exact"} {
		var plan struct{ At time.Time }
		text := pegasus(exitOK, "restore start --table back --source users --dry-run -o json --from "+folder+" "+flag+" latest")
		if err := json.Unmarshal([]byte(text), &plan); err != nil || plan.At.Before(written) {
			t.Errorf("%s latest is before the last write at %s: %s, %v", flag, written, text, err)
		}
	}
	write(0, 150, "")
	write(150, 450, "wrong")
	began := time.Now()
	pegasus(exitOK, "restore start --table back --source users --partitions 8 --wait --from "+folder+" --at "+at)
	t.Logf("report: restored after %v", time.Since(began))
	check := func(name string) {
		t.Helper()
		var table *client.Table
		testenv.Eventually(t, "table "+name, func(ctx context.Context) (err error) {
			table, err = c.Table(ctx, name)
			return err
		})
		for n := range 450 {
			want := fmt.Sprint("new", n)
			switch {
			case n < 100:
				want = fmt.Sprint("old", n)
			case n >= 350:
				want = fmt.Sprint("loaded", n)
			}
			if got, err := table.Get(t.Context(), fmt.Appendf(nil, "user%04d", n), []byte("s")); err != nil || string(got) != want {
				t.Fatalf("table %s, row %d: %q, %v, want %s", name, n, got, err, want)
			}
		}
	}
	check("back")
	pegasus(exitOK, "restore rows --yes --prefix user --overwrite --into users --from "+folder+" --exact "+at)
	check("users")
	pegasus(exitOK, "backup gc "+folder)
	pegasus(exitOK, "backup verify "+folder)
	if text := pegasus(exitFailed, "restore start --table back2 --source users --wait --from "+folder+" --at 2100-01-01T00:00:00Z"); !strings.Contains(text, "the log archive ends at") {
		t.Error(text)
	}
	testenv.Eventually(t, "the archive to run everywhere", func(context.Context) error {
		var stdout, stderr bytes.Buffer
		if code := run(t.Context(), []string{"--meta", strings.Join(metas, ","), "archive", "status"}, &stdout, &stderr); code != exitOK {
			return errors.New(stdout.String() + stderr.String())
		}
		t.Log("report:\n" + stdout.String())
		return nil
	})
	testenv.Eventually(t, "periodic consistent cuts", func(ctx context.Context) error {
		for _, p := range nodes { // one of them leads the control plane
			if n := metric(ctx, p.Data, `pegasus_cuts_total\{counted="true",table="\d+"\}`); n != "" && n != "0" {
				t.Logf("report: %s cuts counted since the control plane has its leader, writes have waited %s s for them", n, metric(ctx, p.Data, `pegasus_cut_pause_seconds_total\{table="\d+"\}`))
				return nil
			}
		}
		return errors.New("none has counted")
	})
	pegasus(exitOK, "archive stop users")
}
