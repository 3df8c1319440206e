package process

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// storageOperator runs commands against a cluster of processes.
type storageOperator struct {
	t     *testing.T
	metas []string
}

// try runs a command, which must exit with code and print want.
func (o storageOperator) try(code int, want, line string) error {
	var stdout, stderr bytes.Buffer
	got := run(o.t.Context(), append([]string{"--meta", strings.Join(o.metas, ",")}, strings.Fields(line)...), &stdout, &stderr)
	if text := stdout.String() + stderr.String(); got != code || !strings.Contains(text, want) {
		return fmt.Errorf("%s: exit code %d, want %d and %q:\n%s", line, got, code, want, text)
	}
	return nil
}

func (o storageOperator) must(code int, want, line string) {
	o.t.Helper()
	succeed(o.t, o.try(code, want, line))
}

func (o storageOperator) await(code int, want, line string) {
	o.t.Helper()
	testenv.Eventually(o.t, line, func(context.Context) error { return o.try(code, want, line) })
}

// A table is dropped just after a write, and comes back from a real HDFS that accepts no writes.
func TestRestoreFromUnwritableHDFS(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	hdfs := services.RunHDFS(t, services.HDFSOptions{})
	hadoop := func(class, args string) {
		t.Helper()
		_, err := hdfs.Java(t.Context(), "org.apache.hadoop."+class, strings.Fields(args)...)
		succeed(t, err)
	}
	const dfsadmin, shell = "hdfs.tools.DFSAdmin", "fs.FsShell"
	_, metas := processes(t)
	c, _ := openTable(t, metas, "users", 2)
	defer c.Close()
	o := storageOperator{t, metas}
	folder, asReader := "hdfs://"+hdfs.Address+"/b", "hdfs://reader@"+hdfs.Address+"/b"

	o.must(exitFailed, "permission denied to user reader. The archive was not started", "archive start users --to "+asReader)
	o.must(exitOK, "no table is archived", "archive status")
	o.must(exitOK, "", "archive start users --to "+folder)
	o.must(exitOK, "", "backup create --tables users --wait --to "+folder)
	o.await(exitOK, "", "kv set users k s last-write")
	at := time.Now().UTC().Format(time.RFC3339Nano)
	o.must(exitOK, "", "table drop users --yes --hold 1s")
	o.await(exitOK, "no table", "archive status")
	o.await(exitOK, "", "restore start --dry-run --table users --exact "+at+" --from "+folder)
	o.must(exitPrecondition, "use --at ", "restore start --dry-run --table users --at 0s --from "+folder)

	restoreFrom := func(url, table string) {
		t.Helper()
		o.must(exitOK, "", "restore start --wait --source users --table "+table+" --exact "+at+" --from "+url)
		o.await(exitOK, "last-write", "kv get "+table+" k s")
		o.must(exitOK, "wrote 1 row into", "restore rows --all --overwrite --yes --source users --into "+table+" --exact "+at+" --from "+url)
		o.must(exitOK, "", "backup copy "+url+" latest file://"+t.TempDir())
		o.must(exitOK, "", "backup verify "+url)
	}
	hadoop(dfsadmin, "-allowSnapshot /b")
	hadoop(shell, "-createSnapshot /b s")
	restoreFrom(folder+"/.snapshot/s", "users")
	o.must(exitFailed, "does not exist", "restore start --wait --table typo --from "+folder+"/.snapshot/typo")
	o.await(exitUnhealthy, "running, needs backup", "archive status users") // it has followed the name
	o.await(exitUnhealthy, "was ingested; run pegasus backup create", "archive status users")
	o.must(exitOK, "", "backup create --tables users --wait --to "+folder)
	o.await(exitOK, `"base_backup": "present"`, "archive status users -o json")
	restoreFrom(asReader, "as_reader")
	o.must(exitOK, "", "backup rehearse --wait --from "+asReader)

	hadoop(dfsadmin, "-safemode enter")
	o.must(exitOK, "", "backup create --tables users --to "+folder+"2")
	restoreFrom(folder, "in_safe_mode")
	o.await(exitUnhealthy, "HDFS is in safe mode", "archive status")
	o.await(exitOK, "HDFS is in safe mode", "job ls -o json")
	hadoop(dfsadmin, "-safemode leave")
	o.await(exitOK, "running", "archive status")
	// The list of tables that the new log names has its own retries, which must end before the quota begins.
	o.await(exitOK, "", "restore start --dry-run --source users --table probe --exact "+time.Now().UTC().Format(time.RFC3339Nano)+" --from "+folder)
	o.await(exitOK, "", "backup verify "+folder)

	files, err := remote.Default().Open(t.Context(), "hdfs://"+hdfs.Address+"/q", nil)
	succeed(t, err)
	defer files.Close()
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	succeed(t, err)
	var ids []string
	for seed := range uint64(3) {
		m := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(seed, 200, 1000)})
		ids = append(ids, string(m.ID))
	}
	for i, quota := range []string{"-setSpaceQuota", "-setQuota"} { // of bytes, and then of names too
		hadoop(dfsadmin, quota+" 1 /b /q")
		o.must(exitOK, "", "backup rm --yes "+s.String()+" "+ids[i])
		o.must(exitOK, "", "backup gc "+s.String())
		if left, err := s.WithOrphans().Sweep(t.Context(), true); err != nil || left.Removed > 0 {
			t.Errorf("after %s, garbage is left: %+v, %v", quota, left, err)
		}
		o.must(exitOK, "", "backup copy "+s.String()+" latest file://"+t.TempDir())
	}
	restoreFrom(folder, "over_quota")
	o.await(exitUnhealthy, "quota", "archive status")
	o.must(exitPrecondition, "--force", "archive stop users")
}

// A bulk-loaded row that exceeds the limit of a write does not keep the other rows from coming back.
func TestRestoreRowsOverTheWriteLimit(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, metas := processes(t)
	c, _ := openTable(t, metas, "users", 2)
	defer c.Close()
	rows := map[string]mutation.Value{}
	for key, size := range map[string]int{"a": 2 << 20, "fits": 1<<20 - 64} {
		rows[string(keys.Encode([]byte(key), []byte("sort-key-of-some-size")))] = mutation.Value{Data: make([]byte, size)}
	}
	for i := range 200 {
		rows[string(keys.Encode(fmt.Append(nil, "small", i), nil))] = mutation.Value{Data: []byte("v")}
	}
	files, err := local.Open(t.TempDir())
	succeed(t, err)
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	succeed(t, err)
	backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 1, Rows: rows})

	o := storageOperator{t, metas}
	o.must(exitFailed, `sort key) "a" "sort-key-of-some-size". All other rows`, "restore rows --all --timeout 1m --into users --from "+s.String())
	o.await(exitOK, "201", "kv count users")
}
