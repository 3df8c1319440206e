package export_test

import (
	"encoding/hex"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/export"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var must = testenv.Must

func folder(t *testing.T) (blob.Store, string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "files")
	files, err := local.Open(dir)
	must(t, err)
	return files, dir
}

// backup is one of a table with 300 rows and one that has expired.
func backup(t *testing.T) (*store.Store, *manifest.Table, map[string]mutation.Value) {
	t.Helper()
	files, _ := folder(t)
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	must(t, err)
	rows := backuptest.Rows(1, 300, 500)
	for key, v := range rows {
		v.ExpireTS = 4_000_000_000
		rows[key] = v
		break
	}
	stored := maps.Clone(rows)
	stored[string(keys.Encode([]byte("expired"), nil))] = mutation.Value{ExpireTS: 5}
	m := backuptest.Make(t, s, backuptest.Table{Name: "shop:users", Partitions: 2, Rows: stored})
	return s, &m.Tables[0], rows
}

// RocksDB's own tool opens what is exported, and sees every row.
func TestRocksDB(t *testing.T) {
	testenv.Slow(t)
	ldb, err := exec.LookPath("ldb")
	if err != nil {
		t.Fatal("RocksDB's ldb is missing, install it with: apt-get install rocksdb-tools")
	}
	s, table, want := backup(t)
	to, dir := folder(t)
	must(t, export.RocksDB(t.Context(), s, table, to, export.Options{}))
	seen := 0
	for _, partition := range []string{"0", "1"} {
		db := filepath.Join(dir, "shop%3Ausers", partition)
		out, err := exec.Command(ldb, "--db="+db, "--try_load_options=false", "scan", "--hex").CombinedOutput()
		if err != nil {
			t.Fatalf("ldb: %v\n%s", err, out)
		}
		for line := range strings.Lines(string(out)) {
			key, value, ok := strings.Cut(strings.TrimSpace(line), " : ")
			if !ok {
				continue
			}
			k, err := hex.DecodeString(strings.TrimPrefix(key, "0x"))
			must(t, err)
			if v, ok := want[string(k)]; ok {
				seen++
				if got := strings.ToLower(strings.TrimPrefix(value, "0x")); got != hex.EncodeToString(mutation.AppendValue(nil, v)) {
					t.Fatalf("row %x differs", k)
				}
			}
		}
	}
	if seen != len(want) {
		t.Errorf("ldb shows %d rows, want %d", seen, len(want))
	}
}

func TestParquet(t *testing.T) {
	s, table, want := backup(t)
	to, dir := folder(t)
	work := t.TempDir()
	must(t, export.Parquet(t.Context(), s, table, to, export.Options{Work: work}))
	got := map[string]mutation.Value{}
	for _, part := range []string{"part-00000.parquet", "part-00001.parquet"} {
		rows, err := parquet.ReadFile[export.Row](filepath.Join(dir, "shop%3Ausers", part))
		must(t, err)
		for _, r := range rows {
			v := mutation.Value{Data: r.Value, Timetag: hlc.NewTimetag(hlc.Timestamp(r.WrittenAt), uint8(r.Cluster), false)}
			if r.ExpiresAt != nil {
				v.ExpireTS = uint32(*r.ExpiresAt/1000 - keys.EpochUnixSeconds)
			}
			got[string(keys.Encode(r.HashKey, r.SortKey))] = v
		}
	}
	equal := func(a, b mutation.Value) bool {
		return string(a.Data) == string(b.Data) && a.ExpireTS == b.ExpireTS && a.Timetag == b.Timetag
	}
	if !maps.EqualFunc(got, want, equal) {
		t.Errorf("%d rows came back, want %d", len(got), len(want))
	}
	if left, _ := os.ReadDir(work); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if err := export.Parquet(t.Context(), s, table, to, export.Options{}); err == nil || !strings.Contains(err.Error(), "export to an empty folder") {
		t.Errorf("into a folder that is taken: %v", err)
	}
}
