package cli_test

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/bulkload/ancestor/ancestortest"
	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// filesBelow lists the files in a folder and below it.
func filesBelow(t *testing.T, dir string) (files []string) {
	t.Helper()
	if err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files = append(files, path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return files
}

// A backup that RocksDB has written becomes a table by one command, and nothing else is left.
//
//suite:norace
func TestRestoreFromPegasus(t *testing.T) {
	testenv.Slow(t)
	made, via := t.TempDir(), t.TempDir()
	if _, err := services.RocksDB(t.Context(), "../../../bulkload/ancestor/testdata/MakeBackup.java", made); err != nil {
		t.Fatal(err)
	}
	folder := ancestortest.LayOut(t, made)
	pegasus, look := clitest.OnANode(t)
	start := "restore start --from-pegasus file://" + filepath.Dir(folder) + " --via file://" + via + " --table "
	pegasus(start+"back", app.ExitPrecondition, "--partitions 7")
	metadata := `{"partition_count":7,"max_replica_count":1,"envs":{"default_ttl":"86400","no.such.env":"1"}}`
	if err := os.WriteFile(filepath.Join(folder, "meta", "app_metadata"), []byte(metadata), 0o644); err != nil {
		t.Fatal(err)
	}
	start = strings.Replace(start, "--table", "--partitions 2 --table", 1)
	pegasus(start+"back --at 10m", app.ExitUsage, "--at")
	pegasus(start+"back --source orders", app.ExitPrecondition, "has table users, not orders")
	pegasus(start+"back --dry-run", app.ExitOK, "2 partitions and 1 env")
	pegasus(start+"back --wait", app.ExitOK, "no.such.env is skipped")
	pegasus(start+"back", app.ExitPrecondition, "another name")

	c, back := openRestored(t, look.Members, "back")
	defer c.Close()
	pegasus("table env get back", app.ExitOK, "86400")
	dump := testenv.ReadFile(t, filepath.Join(made, "1", "rows"))
	compared := 0
	for _, line := range strings.Split(dump, "\n")[1:300] {
		var key, value []byte
		if _, err := fmt.Sscanf(line, "%x %x", &key, &value); err != nil {
			t.Fatal(err)
		}
		if hex.EncodeToString(value[:4]) != "00000000" { // it expires
			continue
		}
		compared++
		if got, err := back.Get(t.Context(), key[2:len(key)-1], key[len(key)-1:]); err != nil || string(got) != string(value[12:]) {
			t.Fatalf("row %q differs: %v", key, err)
		}
	}

	if err := os.Truncate(filesBelow(t, filepath.Join(folder, "1"))[0], 1); err != nil {
		t.Fatal(err)
	}
	pegasus(start+"broken --wait", app.ExitPrecondition, "truncated or changed")
	if tables, left := pegasus("table ls", app.ExitOK, ""), filesBelow(t, via); strings.Contains(tables, "broken") || len(left) > 0 || compared == 0 {
		t.Errorf("%d rows were compared; left are %v and\n%s", compared, left, tables)
	}
}

func openRestored(t *testing.T, metas []string, name string) (c *client.Client, table *client.Table) {
	t.Helper()
	testenv.Eventually(t, "open the cluster", func(ctx context.Context) (err error) {
		c, err = client.Open(ctx, client.Options{Metas: metas, Timeout: testenv.Patience})
		return err
	})
	testenv.Eventually(t, "open the table", func(ctx context.Context) (err error) {
		table, err = c.Table(ctx, name)
		return err
	})
	return c, table
}

// The job needs nobody to clean up behind it, and removes no set but its own. Rows that have expired are no difference.
//
//suite:norace
func TestImportCleansUp(t *testing.T) {
	testenv.Slow(t)
	pegasus, look := clitest.OnANode(t)
	for _, row := range []struct {
		job, load string
		code      int
	}{{"whole", "whole", app.ExitOK}, {"damaged", "damaged", app.ExitFailed}, {"foreign", "other", app.ExitFailed}} {
		dir := t.TempDir()
		files, err := local.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		rows := rowList{{HashKey: []byte("live")}, {HashKey: []byte("expired"), ExpireTS: 5}}
		_, err = build.Build(t.Context(), &rows, files, build.Options{Set: set.Options{LoadID: row.load, Table: set.Table{Name: "users", PartitionCount: 2}}})
		if err == nil && row.job == "damaged" {
			err = os.Truncate(filesBelow(t, dir)[0], 10)
		}
		if err == nil {
			_, err = look.CreateJob(t.Context(), row.job, restore.ImportKind, restore.ImportSpec{From: "file://" + dir, Table: row.job, Partitions: 2})
		}
		if err != nil {
			t.Fatal(err)
		}
		said := pegasus("job watch "+row.job, row.code, "")
		tables, left := pegasus("table ls", app.ExitOK, ""), filesBelow(t, dir)
		if strings.Contains(tables, row.job) != (row.code == app.ExitOK) || (len(left) == 0) != (row.job == row.load) {
			t.Errorf("%s: left are %v and\n%s", said, left, tables)
		}
	}
}

// rowList is a build.Source.
type rowList []build.Row

func (l *rowList) Where(uint64) string { return "the list" }

func (l *rowList) Next() (row build.Row, err error) {
	if len(*l) == 0 {
		return row, io.EOF
	}
	row, *l = (*l)[0], (*l)[1:]
	return row, nil
}
