package apache

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/jars"
)

// made runs testdata/Apache.java, and returns its folder.
func made(t *testing.T, command string, args ...string) string {
	t.Helper()
	dir := t.TempDir()
	_, err := jars.ApacheRocksDB.Run(t.Context(), "testdata/Apache.java", append([]string{command, dir}, args...)...)
	must(t, err)
	return dir
}

// compareWithModel holds a dataset to the model in a folder of Apache.java.
func compareWithModel(t *testing.T, dir string, dataset blob.Store, m *set.Manifest) {
	t.Helper()
	must(t, set.Verify(t.Context(), dataset, m, set.VerifyOptions{}))
	var got []string
	for _, p := range m.Partitions {
		for _, f := range p.Files {
			path := filepath.Join(strings.TrimPrefix(dataset.String(), "file://"), f.Name)
			must(t, m.ReadRows(nil, path, p.Index, f, func(key []byte, v mutation.Value) error {
				got = append(got, fmt.Sprintf("%x %08x %x\n", key, v.ExpireTS, v.Data))
				return nil
			}))
		}
	}
	slices.Sort(got)
	want := slices.Sorted(strings.Lines(testenv.ReadFile(t, filepath.Join(dir, "model"))))
	if !slices.Equal(got, want) || len(want) < 1000 {
		t.Errorf("the dataset has %d rows that differ from the model's %d", len(got), len(want))
	}
}

// compareAllWays converts a table at once, with interruptions, and by a sort into other partitions.
func compareAllWays(t *testing.T, dir string, table *Table) Summary {
	t.Helper()
	must(t, table.CheckFiles(t.Context()))
	to := open(t, t.TempDir())
	m, whole, err := convert(t, table, to, set.Options{})
	must(t, err)
	compareWithModel(t, dir, to, m)

	to = open(t, t.TempDir())
	var summary Summary
	runs := 0
	for err = errStopped; errors.Is(err, errStopped) && runs < 200; runs++ {
		m, summary, err = convert(t, table, stopAfter(to, 25, true), set.Options{TableBytes: 8 << 10})
	}
	if err != nil || runs < 2 || summary.Resumed == 0 || summary.LeftOut != whole.LeftOut {
		t.Fatalf("after %d runs: %+v, %v; want %+v", runs, summary, err, whole)
	}
	compareWithModel(t, dir, to, m)

	to = open(t, t.TempDir())
	rows := table.Rows(t.Context(), t.TempDir(), nil)
	defer rows.Close()
	report, err := build.Build(t.Context(), rows, to, build.Options{Duplicates: build.Fail, Set: set.Options{Table: set.Table{Name: "users", PartitionCount: 2}}})
	must(t, err)
	compareWithModel(t, dir, to, report.Manifest)
	return whole
}

//suite:norace
func TestDataOfRocksDB6(t *testing.T) {
	testenv.Slow(t)
	for version := range 2 {
		dir := made(t, "backup", fmt.Sprint(version), "30000", "100")
		if summary := compareAllWays(t, dir, find(t, dir)); summary.LeftOut < 1000 || summary.Unconfirmed != 0 {
			t.Errorf("version %d: the splits left only %d copies", version, summary.LeftOut)
		}

		dir = made(t, "load", fmt.Sprint(version))
		table := find(t, dir)
		table.DataVersion = version
		if summary := compareAllWays(t, dir, table); summary != (Summary{}) {
			t.Errorf("version %d: %+v", version, summary)
		}
		table.DataVersion = 1 - version
		_, summary, err := convert(t, table, open(t, t.TempDir()), set.Options{})
		if version == 0 && (err == nil || !strings.Contains(err.Error(), "--data-version 0")) || version == 1 && !summary.Tagged {
			t.Errorf("version %d, read as the other: %+v, %v", version, summary, err)
		}
	}
}

// The halves of a split have each other's keys, so only the order of their writes shows which folder is whose.
//
//suite:norace
func TestFoldersInTheWrongPlace(t *testing.T) {
	testenv.Slow(t)
	folder := filepath.Join(made(t, "backup", "1", "6000", "10"), "users_2")
	refused := func(what string) {
		if _, _, err := readAll(t, folder, ""); err == nil || !strings.Contains(err.Error(), "original numbers") {
			t.Errorf("%s: %v", what, err)
		}
	}
	for a := range 8 {
		for b := range a {
			swap(t, folder, fmt.Sprint(a), fmt.Sprint(b))
			refused(fmt.Sprintf("%d swapped with %d", a, b))
			swap(t, folder, fmt.Sprint(a), fmt.Sprint(b))
		}
	}
	small := filepath.Join(made(t, "backup", "1", "400", "10"), "users_2")
	swap(t, small, "1", "5")
	if _, summary, err := convert(t, find(t, small), open(t, t.TempDir()), set.Options{}); err == nil && summary.Unconfirmed != 2 {
		t.Errorf("a swap after few writes is neither refused nor reported: %+v", summary)
	}
	child := filepath.Join(folder, "5")
	must(t, errors.Join(os.RemoveAll(child), os.CopyFS(child, os.DirFS(filepath.Join(folder, "1")))))
	refused("the parent's folder copied over its child's")
}

// A dataset cannot delete the rows that its table already has.
func TestDeletionInALoadIsRefused(t *testing.T) {
	table := find(t, loadFolder(t))
	p := &partition{table: table, tally: new(tally), scratch: t.TempDir(), read: func(int64) {}}
	must(t, p.open(t.Context(), nil))
	defer p.rows.Close()
	_, _, err := p.next()
	must(t, err)
	p.rows.Deleted(keys.Encode([]byte("gone"), nil))
	if _, _, err := p.next(); err == nil || !strings.Contains(err.Error(), "gone") {
		t.Errorf("got %v, want a refusal that names the key", err)
	}
}
