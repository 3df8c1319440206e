package engine

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// manyBlocks fills an engine with rows that take several blocks of one table, and closes it.
func manyBlocks(t *testing.T, mem vfs.FS) (m *model, table string) {
	t.Helper()
	e, err := Open(testDir, Options{FS: mem})
	must(t, err)
	m = newModel()
	b := e.NewBatch()
	defer b.Close()
	for i := range 1000 {
		key, v := row("h", fmt.Sprintf("%04d", i)), value(1, fmt.Sprint("value ", i))
		b.Put(key, v)
		m.rows[string(key)] = v
	}
	m.applied = at(1)
	b.SetApplied(m.applied)
	must(t, e.Commit(b))
	must(t, e.Flush())
	must(t, e.Close())
	return m, onlyTable(t, mem)
}

func onlyTable(t *testing.T, mem vfs.FS) string {
	t.Helper()
	names, err := mem.List(testDir)
	must(t, err)
	table := ""
	for _, name := range names {
		if strings.HasSuffix(name, tableSuffix) {
			if table != "" {
				t.Fatal("more than one table")
			}
			table = mem.PathJoin(testDir, name)
		}
	}
	return table
}

// waitFatal returns what OnFatal was told.
func waitFatal(t *testing.T, fatal <-chan error) error {
	t.Helper()
	select {
	case err := <-fatal:
		return err
	case <-time.After(time.Minute):
		t.Fatal("OnFatal was not called")
		return nil
	}
}

func TestCorruptBlockStopsReader(t *testing.T) {
	mem := vfs.NewMem()
	_, table := manyBlocks(t, mem)
	shared := NewShared(SharedOptions{})
	defer shared.Close()
	flip(t, mem, table, 100)
	fatal := make(chan error, 2)
	e := mustOpen(t, testDir, Options{FS: mem, Shared: shared, OnFatal: func(err error) { fatal <- err }})
	other := mustOpen(t, "data/other", Options{FS: mem, Shared: shared})
	_, _, err := e.Get(row("h", "0000"))
	if !errors.Is(err, ErrFailed) || !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), table) {
		t.Fatalf("the error names neither kind nor table: %v", err)
	}
	if told := waitFatal(t, fatal); told.Error() != errors.Unwrap(err).Error() {
		t.Fatalf("OnFatal was told %v", told)
	}
	put(t, other, 1, row("h", "s"), value(1, "v"))
	must(t, other.Flush())
}

// TestCorruptBlockSurvivesCompaction: a compaction must not drop what it cannot read.
//
//suite:norace
func TestCorruptBlockSurvivesCompaction(t *testing.T) {
	for _, offset := range []int{0, 100, 8000} { // first block, and one in the middle
		t.Run(fmt.Sprint("offset=", offset), func(t *testing.T) {
			mem := vfs.NewMem()
			m, table := manyBlocks(t, mem)
			flip(t, mem, table, offset)
			fatal := make(chan error, 2)
			e, err := Open(testDir, Options{FS: mem, DisableAutomaticCompactions: true, OnFatal: func(err error) { fatal <- err }})
			must(t, err)
			b := e.NewBatch()
			defer b.Close()
			b.Put(row("h", "0000"), value(2, "new"))
			b.SetApplied(at(1))
			must(t, e.Commit(b))
			must(t, e.Flush())
			_ = e.db.Compact(row("h", "0000"), row("h", "9999"), false) // may well say that all is fine
			if err := waitFatal(t, fatal); !errors.Is(err, ErrCorrupt) {
				t.Fatal(err)
			}
			must(t, e.Close())

			flip(t, mem, table, offset) // as it was
			e, err = Open(testDir, Options{FS: mem})
			must(t, err)
			defer e.Close()
			m.rows[string(row("h", "0000"))] = value(2, "new")
			m.check(t, e)
		})
	}
}

func TestLostTableIsAnOpenError(t *testing.T) {
	mem := vfs.NewMem()
	_, table := manyBlocks(t, mem)
	must(t, mem.Remove(table))
	if e, err := Open(testDir, Options{FS: mem}); err == nil {
		t.Error("opened without one of its tables", e.Close())
	}
}

func TestForeignChecksumsAreVerified(t *testing.T) {
	for name, checksum := range map[string]sstable.ChecksumType{
		"CRC32C": sstable.ChecksumTypeCRC32c, "xxHash64": sstable.ChecksumTypeXXHash64,
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMem()
			f, err := mem.Create("t.sst")
			must(t, err)
			w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), sstable.WriterOptions{
				TableFormat: sstable.TableFormatRocksDBv2, Checksum: checksum, MergerName: refuseMerge.Name,
			})
			must(t, errors.Join(w.Set(row("a", ""), mutation.AppendValue(nil, value(1, "v"))), w.Close()))
			e, err := Open(testDir, Options{FS: mem})
			must(t, err)
			must(t, e.Ingest([]string{"t.sst"}))
			if v, _, err := e.Get(row("a", "")); err != nil || string(v.Data) != "v" {
				t.Fatalf("%q %v", v.Data, err)
			}
			must(t, e.Close())
			flip(t, mem, onlyTable(t, mem), 3)
			e = mustOpen(t, testDir, Options{FS: mem})
			if _, _, err := e.Get(row("a", "")); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "checksum") {
				t.Fatal(err)
			}
		})
	}
}

// TestForeignRecordsStopTheReader: bytes with a right checksum that this package did not write.
func TestForeignRecordsStopTheReader(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	must(t, e.db.Set(row("a", ""), []byte("short"), nosync))
	if _, _, err := e.Get(row("a", "")); !errors.Is(err, ErrCorrupt) || !errors.Is(err, ErrFailed) {
		t.Fatal(err)
	}
	e = mustOpen(t, "data/merge", Options{})
	must(t, e.db.Merge(row("a", ""), make([]byte, 20), nosync))
	if _, _, err := e.Get(row("a", "")); !errors.Is(err, ErrCorrupt) {
		t.Fatal(err)
	}
	e = mustOpen(t, "data/iter", Options{})
	must(t, e.db.Set(row("a", ""), []byte("short"), nosync))
	it, err := e.NewIter(IterOptions{})
	must(t, err)
	defer it.Close()
	if _, err := it.Value(); !it.First() || err == nil {
		t.Fatal("no row, or a value before the first move")
	}
	if _, err := it.Value(); !errors.Is(err, ErrCorrupt) || it.Next() {
		t.Fatal(err)
	}
}

func TestOpenRefusesForeignAppliedRecord(t *testing.T) {
	good := appendApplied(nil, at(7))
	future := appendApplied(nil, at(7))
	future[0] = appliedVersion + 1
	for name, raw := range map[string][]byte{"empty": {}, "short": good[:10], "flipped": append([]byte{1, 9}, good[2:]...), "future": future} {
		mem := vfs.NewMem()
		e, err := Open(testDir, Options{FS: mem})
		must(t, err)
		must(t, e.db.Set(keys.Own(appliedName), raw, nosync))
		must(t, e.db.Flush())
		must(t, e.Close())
		if _, err := Open(testDir, Options{FS: mem}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDamagedDirectoryIsAnError(t *testing.T) {
	for _, prefix := range []string{"MANIFEST-", "CURRENT", "OPTIONS-"} {
		mem := vfs.NewMem()
		manyBlocks(t, mem)
		names, err := mem.List(testDir)
		must(t, err)
		for _, name := range names {
			if path := mem.PathJoin(testDir, name); strings.HasPrefix(name, prefix) {
				must(t, mem.Remove(path))
				writeFile(t, mem, path, []byte("\x00\x01\x02 not what it was"))
			}
		}
		e, err := Open(testDir, Options{FS: mem})
		if err == nil {
			t.Errorf("opened with a damaged %s", prefix)
			must(t, e.Close())
		}
	}
}

func FuzzParseApplied(f *testing.F) {
	f.Add(appendApplied(nil, at(7)))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, raw []byte) {
		a, err := parseApplied(raw)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) {
				t.Fatal(err)
			}
			return
		}
		if again := appendApplied(nil, a); string(again) != string(raw) {
			t.Fatalf("%x became %x", raw, again)
		}
	})
}

// FuzzReadTable: a table comes from elsewhere, so whatever is in it is an error and no panic.
func FuzzReadTable(f *testing.F) {
	mem := vfs.NewMem()
	writeTable(f, mem, "t.sst", map[string]mutation.Value{string(row("a", "")): value(1, "v"), string(row("b", "")): value(2, "w")})
	good := readFile(f, mem, "t.sst")
	f.Add(good, 0, byte(0))
	f.Add(good, len(good)-20, byte(0xFF))
	f.Fuzz(func(t *testing.T, data []byte, offset int, change byte) {
		data = bytes.Clone(data)
		if offset >= 0 && offset < len(data) {
			data[offset] ^= change
		}
		mem := vfs.NewMem()
		writeFile(t, mem, "t.sst", data)
		read := func(key []byte, v mutation.Value) error { return nil }
		if err := ReadTable(mem, "t.sst", read); err != nil && errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
		_ = checkTable(mem, "t.sst")
	})
}

// What panics in a caller's function is the caller's: it is not taken for a bad file.
func TestReadTablePassesPanicsOn(t *testing.T) {
	mem := vfs.NewMem()
	writeTable(t, mem, "t.sst", map[string]mutation.Value{string(row("a", "")): value(1, "v")})
	defer func() {
		if p := recover(); p != "mine" {
			t.Errorf("recovered %v", p)
		}
	}()
	err := ReadTable(mem, "t.sst", func([]byte, mutation.Value) error { panic("mine") })
	t.Errorf("returned %v", err)
}
