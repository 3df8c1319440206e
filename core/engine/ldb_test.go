package engine

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// ldb runs RocksDB's own tool on a directory.
func ldb(t *testing.T, dir string, args ...string) string {
	t.Helper()
	testenv.Slow(t)
	path, err := exec.LookPath("ldb")
	if err != nil {
		t.Fatal("RocksDB's ldb is missing, install it with: apt-get update && apt-get install -y rocksdb-tools")
	}
	cmd := exec.Command(path, append([]string{"--db=" + dir, "--try_load_options=false"}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// TestCheckpointOpensInRocksDB holds the directory to E6: RocksDB's tool sees every row and every own record as the engine does, after
// flushes, compactions, overwrites, deletes and ingests.
func TestCheckpointOpensInRocksDB(t *testing.T) {
	base := t.TempDir()
	e := mustOpen(t, filepath.Join(base, "engine"), Options{FS: vfs.Default, MemTableBytes: minMemTableBytes})
	m := newModel()
	rnd := rand.New(rand.NewPCG(1, 0))
	for i := range 300 {
		m.commit(t, rnd, e)
		if i%100 == 50 {
			table := filepath.Join(base, fmt.Sprint(i, ".sst"))
			key, v := row("ingested", fmt.Sprint(i)), value(1, "from elsewhere")
			writeTable(t, vfs.Default, table, map[string]mutation.Value{string(key): v})
			must(t, e.Ingest([]string{table}))
			m.rows[string(key)] = v
		}
	}
	must(t, e.db.Compact([]byte{0}, []byte{0xFF, 0xFF, 0xFF}, false))
	m.commit(t, rnd, e)
	dir := filepath.Join(base, "checkpoint")
	must(t, e.Checkpoint(dir))

	want := map[string]string{string(appliedKey): string(appendApplied(nil, m.applied))}
	for key, v := range m.rows {
		want[key] = string(mutation.AppendValue(nil, v))
	}
	for name, val := range m.own {
		want[string(keys.Own(name))] = val
	}
	compareScan(t, ldb(t, dir, "scan", "--hex"), want)
	if out := ldb(t, dir, "checkconsistency"); !strings.Contains(out, "OK") {
		t.Errorf("checkconsistency: %s", out)
	}
	if applied, err := ReadApplied(vfs.Default, dir); err != nil || applied != m.applied {
		t.Errorf("after RocksDB has read it: %+v %v", applied, err)
	}
}

func compareScan(t *testing.T, out string, want map[string]string) {
	t.Helper()
	seen := 0
	for line := range strings.Lines(out) {
		key, val, ok := strings.Cut(strings.TrimSpace(line), " : ")
		if !ok {
			continue
		}
		k, v := unhex(t, key), unhex(t, val)
		if w, known := want[string(k)]; !known || !bytes.Equal(v, []byte(w)) {
			t.Fatalf("ldb shows %x = %x, want %x (known %v)", k, v, w, known)
		}
		seen++
	}
	if seen != len(want) {
		t.Fatalf("ldb shows %d keys, want %d", seen, len(want))
	}
}

func unhex(t *testing.T, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.TrimPrefix(s, "0x"))
	if err != nil {
		t.Fatalf("%q: %v", s, err)
	}
	return b
}
