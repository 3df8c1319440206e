package ancestor

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/bulkload/ancestor/ancestortest"
	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/bulkload/sst"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/hdfs"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const formats = ancestortest.Formats

func open(t *testing.T, dir string) blob.Store {
	t.Helper()
	s, err := local.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// What RocksDB finds in its databases is what is read of them, in every format: rows of several levels, overwritten, deleted and ingested.
//
//suite:norace
func TestBackup(t *testing.T) {
	testenv.Slow(t)
	made := t.TempDir()
	if _, err := services.RocksDB(t.Context(), "testdata/MakeBackup.java", made); err != nil {
		t.Fatal(err)
	}
	folder := ancestortest.LayOut(t, made)
	for _, root := range []string{filepath.Dir(folder), folder} { // the backup, and the table's part of it
		table, err := Find(t.Context(), open(t, root), "users")
		if err != nil || table.Name != "users" || table.Partitions != formats {
			t.Fatalf("%+v, %v", table, err)
		}
		compare(t, made, table)
	}
	buildSet(t, open(t, folder), open(t, t.TempDir()))
	onHDFS(t, folder)
	damage(t, folder)
}

// onHDFS builds the set from and to a real HDFS, where backups of Apache Pegasus usually are.
func onHDFS(t *testing.T, folder string) {
	t.Helper()
	root := "hdfs://" + services.RunHDFS(t, services.HDFSOptions{}).Address
	openHDFS := func(path string) blob.Store {
		s, err := hdfs.Open(t.Context(), hdfs.Options{URL: root + path})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	backup := openHDFS("/backup/1700000000000/users_2")
	for info, err := range open(t, folder).List(t.Context(), "") {
		if err == nil {
			_, err = backup.Create(t.Context(), info.Name, blob.File(filepath.Join(folder, info.Name)))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	buildSet(t, backup, openHDFS("/loads/users"))
}

func compare(t *testing.T, made string, table *Table) {
	t.Helper()
	scratch := t.TempDir()
	var copied int64
	rows := table.Rows(t.Context(), scratch, nil)
	got := make([]strings.Builder, formats)
	for {
		row, err := rows.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		copied++
		tag := ""
		if row.Origin%2 == 1 { // version 1
			tag = fmt.Sprintf("%016x", 1700000000000000<<8|1<<1)
		}
		fmt.Fprintf(&got[row.Origin], "%04x%x%x %08x%s%x\n", len(row.HashKey), row.HashKey, row.SortKey, row.ExpireTS, tag, row.Value)
	}
	for i := range got {
		want := testenv.ReadFile(t, filepath.Join(made, fmt.Sprint(i), "rows"))
		_, rest, _ := strings.Cut(want, "\n") // the first one has an empty key, and is no row
		if got[i].String() != rest || len(rest) < 100_000 {
			t.Errorf("partition %d: read %d bytes of rows, want %d", i, got[i].Len(), len(rest))
		}
	}
	if left, _ := os.ReadDir(scratch); len(left) > 0 || copied == 0 {
		t.Errorf("%d rows, left in the scratch folder: %v", copied, left)
	}
}

// buildSet loads every row once, into another number of partitions.
func buildSet(t *testing.T, backup, store blob.Store) {
	t.Helper()
	table, err := Find(t.Context(), backup, "users")
	if err != nil {
		t.Fatal(err)
	}
	rows := table.Rows(t.Context(), t.TempDir(), nil)
	report, err := build.Build(t.Context(), rows, store, build.Options{Set: set.Options{Table: set.Table{Name: "users", PartitionCount: 4}}})
	if err != nil || report.Manifest.Rows == 0 || report.Read != int64(report.Manifest.Rows) {
		t.Fatalf("%+v, %v", report, err)
	}
	if err := set.Verify(t.Context(), store, report.Manifest, set.VerifyOptions{}); err != nil {
		t.Error(err)
	}
}

// damage changes a table, and then takes the mark of a partition away.
func damage(t *testing.T, folder string) {
	t.Helper()
	tables, err := filepath.Glob(filepath.Join(folder, "3", "chkpt*", "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatal("no tables", err)
	}
	if err := os.Truncate(tables[0], 1000); err != nil {
		t.Fatal(err)
	}
	table, err := Find(t.Context(), open(t, folder), "users")
	if err != nil {
		t.Fatal(err)
	}
	rows := table.Rows(t.Context(), t.TempDir(), nil)
	for err == nil {
		_, err = rows.Next()
	}
	if !errors.Is(err, ErrBackup) || !strings.Contains(err.Error(), filepath.Base(tables[0])) {
		t.Errorf("a table that was cut short: %v", err)
	}
	if err := errors.Join(rows.Close(), os.Remove(filepath.Join(folder, "5", "current_checkpoint"))); err != nil {
		t.Fatal(err)
	}
	if _, err := Find(t.Context(), open(t, folder), "users"); !errors.Is(err, ErrBackup) || !strings.Contains(err.Error(), "5/current_checkpoint") {
		t.Errorf("a partition that is missing: %v", err)
	}
}

func TestFind(t *testing.T) {
	dir := t.TempDir()
	if _, err := Find(t.Context(), open(t, dir), "users"); !errors.Is(err, ErrBackup) || errors.Is(err, sst.ErrCorrupt) {
		t.Errorf("an empty folder: %v", err)
	}
	for _, folder := range []string{"1/users_2", "2/users_2", "2/user_names_3"} {
		testenv.WriteFile(t, filepath.Join(dir, folder, "meta/app_metadata"), `{"partition_count":1}`)
		testenv.WriteFile(t, filepath.Join(dir, folder, "0/current_checkpoint"), "chkpt_a_1")
		testenv.WriteFile(t, filepath.Join(dir, folder, "0/chkpt_a_1/backup_metadata"), `{"files":[{"name":"CURRENT","size":16,"md5":"aa"}]}`)
	}
	if _, err := Find(t.Context(), open(t, dir), "users"); err == nil || !strings.Contains(err.Error(), "several backups of users") {
		t.Errorf("two backups: %v", err)
	}
	if table, err := Find(t.Context(), open(t, dir), "user_names"); err != nil || table.Name != "user_names" || table.Bytes != 16 {
		t.Errorf("%+v, %v", table, err)
	}
	testenv.WriteFile(t, filepath.Join(dir, "2/user_names_3/0/current_checkpoint"), "../../../../etc")
	if _, err := Find(t.Context(), open(t, dir), "user_names"); !errors.Is(err, ErrBackup) {
		t.Errorf("a mark that leads outside: %v", err)
	}
}
