package apache

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// splits unpacks the backup that testdata/MakeSplits.java describes, and returns the folder of a table.
func splits(t *testing.T, table string) string {
	t.Helper()
	archive, err := zip.OpenReader("testdata/splits.zip")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := errors.Join(os.CopyFS(dir, archive), archive.Close()); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, table)
}

func swap(t *testing.T, folder, a, b string) {
	t.Helper()
	a, b, aside := filepath.Join(folder, a), filepath.Join(folder, b), filepath.Join(folder, "aside")
	if err := errors.Join(os.Rename(a, aside), os.Rename(b, a), os.Rename(aside, b)); err != nil {
		t.Fatal(err)
	}
}

// readAll returns the values of each key, and the number of rows that were left out.
func readAll(t *testing.T, folder, onMisplaced string) (map[string]string, int64, error) {
	t.Helper()
	table, err := Find(t.Context(), open(t, folder), "")
	if err != nil {
		return nil, 0, err
	}
	table.OnMisplaced = onMisplaced
	rows, values := table.Rows(t.Context(), t.TempDir(), nil), map[string]string{}
	defer rows.Close()
	for {
		row, err := rows.Next()
		if err == io.EOF {
			return values, rows.Summary().LeftOut, nil
		} else if err != nil {
			return nil, 0, err
		}
		values[string(row.HashKey)+"/"+string(row.SortKey)] += string(row.Value)
	}
}

// wantRows gives row i the value values[i%3], where "" is no row.
func wantRows(values ...string) map[string]string {
	want := map[string]string{}
	for i := range 60 {
		key := fmt.Sprintf("k%d/s", i)
		if i >= 40 {
			key = fmt.Sprintf("/k%d", i)
		}
		if values[i%3] != "" {
			want[key] = values[i%3]
		}
	}
	return want
}

func TestRowsComeFromThePartitionThatOwnsThem(t *testing.T) {
	plain, users := wantRows("old", "old", "old"), wantRows("old", "new", "")
	const initially, refused = `,"init_partition_count":`, -1
	for _, c := range []struct {
		name, table string
		metadata    string // after partition_count; "" keeps the file
		swap        []string
		onMisplaced string
		want        map[string]string
		leftOut     int64
	}{
		{name: "never split", table: "plain_1", want: plain},
		{name: "split twice", table: "users_3", want: users, leftOut: 180},
		{name: "split, then emptied", table: "emptied_2", want: wantRows("", "", ""), leftOut: 60},
		{name: "initial count unknown", table: "users_3", metadata: "12", want: users, leftOut: 180},
		{name: "said to be never split", table: "users_3", metadata: "12" + initially + "12", leftOut: refused},
		{name: "older than splits", table: "users_3", metadata: "12" + initially + "-1", leftOut: refused},
		{name: "copy of a split table", table: "users_3", metadata: "12" + initially + "12", onMisplaced: "skip", want: users, leftOut: 180},
		{name: "renumbered", table: "plain_1", swap: []string{"0", "1"}, leftOut: refused},
		{name: "renumbered, initial count unknown", table: "plain_1", metadata: "2", swap: []string{"0", "1"}, leftOut: refused},
		{name: "renumbered after a split", table: "users_3", swap: []string{"0", "1"}, leftOut: refused},
		{name: "renumbered and kept", table: "plain_1", swap: []string{"0", "1"}, onMisplaced: "keep", want: plain},
	} {
		t.Run(c.name, func(t *testing.T) {
			folder := splits(t, c.table)
			if c.metadata != "" {
				testenv.WriteFile(t, filepath.Join(folder, "meta/app_metadata"), `{"partition_count":`+c.metadata+"}")
			}
			if c.swap != nil {
				swap(t, folder, c.swap[0], c.swap[1])
			}
			got, leftOut, err := readAll(t, folder, c.onMisplaced)
			if c.onMisplaced != "keep" {
				table := find(t, folder)
				table.OnMisplaced = c.onMisplaced
				_, summary, convertErr := convert(t, table, open(t, t.TempDir()), set.Options{})
				if (convertErr == nil) != (err == nil) || summary.LeftOut != leftOut && err == nil {
					t.Errorf("Convert left out %d rows with %v, and Rows %d with %v", summary.LeftOut, convertErr, leftOut, err)
				}
			}
			if c.leftOut == refused {
				if !errors.Is(err, ErrBackup) || !strings.Contains(err.Error(), "--on-misplaced") {
					t.Errorf("got %d rows and %v, want a refusal with its remedy", len(got), err)
				}
			} else if err != nil || leftOut != c.leftOut || !maps.Equal(got, c.want) {
				t.Errorf("got %v, %d left out, %v\nwant %v, %d left out", got, leftOut, err, c.want, c.leftOut)
			}
		})
	}
}

// Apache Pegasus doubles the count when a split starts, and can back up a child only once it is done.
func TestPartitionFoldersMustMatchTheCount(t *testing.T) {
	for count, want := range map[int]string{24: "no split is running", 6: "has partition 11, but its partition_count is 6"} {
		folder := splits(t, "users_3")
		testenv.WriteFile(t, filepath.Join(folder, "meta/app_metadata"), fmt.Sprintf(`{"partition_count":%d,"init_partition_count":3}`, count))
		if _, err := Find(t.Context(), open(t, folder), ""); !errors.Is(err, ErrBackup) || !strings.Contains(err.Error(), want) {
			t.Errorf("%d partitions: got %v, want %q", count, err, want)
		}
	}
}
