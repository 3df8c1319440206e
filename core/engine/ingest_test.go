package engine

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

func writeTable(t testing.TB, fs vfs.FS, path string, rows map[string]mutation.Value) {
	t.Helper()
	w, err := NewTableWriter(fs, path)
	must(t, err)
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		must(t, w.Add([]byte(key), rows[key]))
	}
	must(t, w.Close())
}

func TestTableRoundTrip(t *testing.T) {
	fs := vfs.NewMem()
	want := map[string]mutation.Value{string(row("a", "1")): value(1, "x"), string(row("b", "")): value(2, "")}
	writeTable(t, fs, "t.sst", want)
	got := map[string]mutation.Value{}
	must(t, ReadTable(fs, "t.sst", func(key []byte, v mutation.Value) error {
		got[string(key)] = mutation.Value{ExpireTS: v.ExpireTS, Timetag: v.Timetag, Data: slices.Clone(v.Data)}
		return nil
	}))
	if !maps.EqualFunc(got, want, equal) {
		t.Fatalf("got %v, want %v", got, want)
	}
	stop := errors.New("stop")
	if err := ReadTable(fs, "t.sst", func([]byte, mutation.Value) error { return stop }); !errors.Is(err, stop) {
		t.Fatal(err)
	}
}

func TestTableWriterRefuses(t *testing.T) {
	fs := vfs.NewMem()
	w, err := NewTableWriter(fs, "t.sst")
	must(t, err)
	must(t, w.Add(row("b", ""), value(1, "")))
	for name, key := range map[string][]byte{"same": row("b", ""), "below": row("a", ""), "own": keys.Own("x"), "malformed": {0}} {
		if err := w.Add(key, value(1, "")); err == nil {
			t.Errorf("%s key was added", name)
		}
	}
	must(t, w.Close())
}

func TestIngestLeavesFilesAndPosition(t *testing.T) {
	for name, withLog := range map[string]bool{"into nothing": false, "over unflushed rows": true} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			e := mustOpen(t, testDir, Options{FS: fs})
			if withLog {
				put(t, e, 1, row("a", ""), value(1, "old"))
			}
			before := e.Applied()
			writeTable(t, fs, "t.sst", map[string]mutation.Value{string(row("a", "")): value(2, "new")})
			must(t, e.Ingest([]string{"t.sst"}))
			if v, _, err := e.Get(row("a", "")); err != nil || string(v.Data) != "new" || e.Applied() != before {
				t.Fatalf("%q %v, applied %+v", v.Data, err, e.Applied())
			}
			if _, err := fs.Stat("t.sst"); err != nil {
				t.Fatal("the staged file is gone:", err)
			}
			names, err := fs.List(testDir)
			must(t, err)
			for _, name := range names {
				if strings.HasSuffix(name, ingestSuffix) {
					t.Error("left behind:", name)
				}
			}
			put(t, e, 2, row("a", ""), value(3, "newest"))
			if v, _, _ := e.Get(row("a", "")); string(v.Data) != "newest" {
				t.Fatalf("%q", v.Data)
			}
		})
	}
}

// Between its two halves an ingest shows nothing and holds up nobody; it comes above what was committed meanwhile.
func TestIngestInHalves(t *testing.T) {
	fs := vfs.NewMem()
	e := mustOpen(t, testDir, Options{FS: fs})
	put(t, e, 1, row("a", ""), value(1, "old"))
	writeTable(t, fs, "t.sst", map[string]mutation.Value{string(row("a", "")): value(2, "new")})
	i, err := e.BeginIngest([]string{"t.sst"})
	must(t, err)
	put(t, e, 2, row("a", ""), value(1, "meanwhile"))
	must(t, e.Flush())
	must(t, e.Checkpoint("checkpoint"))
	if v, _, err := e.Get(row("a", "")); err != nil || string(v.Data) != "meanwhile" {
		t.Errorf("before the second half: %q %v", v.Data, err)
	}
	must(t, i.Finish())
	if v, _, err := e.Get(row("a", "")); err != nil || string(v.Data) != "new" {
		t.Errorf("behind it: %q %v", v.Data, err)
	}
}

func TestIngestRefuses(t *testing.T) {
	fs := vfs.NewMem()
	e := mustOpen(t, testDir, Options{FS: fs})
	put(t, e, 1, row("a", ""), value(1, "v"))
	good := map[string]mutation.Value{string(row("a", "")): value(2, "new")}
	writeTable(t, fs, "good.sst", good)
	writeTable(t, fs, "overlap.sst", good)
	rawTable(t, fs, "own.sst", func(w *sstable.Writer) error { return w.Set(keys.Own("applied"), []byte("x")) })
	rawTable(t, fs, "deletion.sst", func(w *sstable.Writer) error { return w.Delete(row("a", "")) })
	rawTable(t, fs, "range.sst", func(w *sstable.Writer) error { return w.DeleteRange(row("a", ""), row("b", "")) })
	writeFile(t, fs, "garbage.sst", []byte(strings.Repeat("garbage", 100)))
	writeFile(t, fs, "short.sst", []byte("x"))
	for _, paths := range [][]string{
		{"own.sst"}, {"deletion.sst"}, {"range.sst"}, {"garbage.sst"}, {"short.sst"},
		{"absent.sst"}, {"good.sst", "absent.sst"}, {"good.sst", "overlap.sst"}, {"good.sst", "garbage.sst"},
	} {
		if err := e.Ingest(paths); err == nil {
			t.Errorf("%v were ingested", paths)
		} else if v, _, err := e.Get(row("a", "")); err != nil || string(v.Data) != "v" {
			t.Errorf("after %v: %q %v", paths, v.Data, err)
		}
	}
	if err := e.Ingest([]string{"garbage.sst"}); !errors.Is(err, ErrCorrupt) {
		t.Error(err)
	}
	if err := e.Ingest([]string{"absent.sst"}); !isNotExist(err) {
		t.Error(err)
	}
	must(t, e.Ingest(nil))
	must(t, e.Ingest([]string{"good.sst"}))
}

func TestOpenRemovesWhatAnIngestLeft(t *testing.T) {
	mem := vfs.NewMem()
	e, err := Open(testDir, Options{FS: mem})
	must(t, err)
	must(t, e.Close())
	left := mem.PathJoin(testDir, "000000"+ingestSuffix)
	writeFile(t, mem, left, nil)
	mustOpen(t, testDir, Options{FS: mem})
	if _, err := mem.Stat(left); !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
}

func TestReadTableRefusesForeignEntries(t *testing.T) {
	fs := vfs.NewMem()
	rawTable(t, fs, "own.sst", func(w *sstable.Writer) error { return w.Set(keys.Own("applied"), make([]byte, 20)) })
	rawTable(t, fs, "deletion.sst", func(w *sstable.Writer) error { return w.Delete(row("a", "")) })
	rawTable(t, fs, "merge.sst", func(w *sstable.Writer) error { return w.Merge(row("a", ""), make([]byte, 20)) })
	rawTable(t, fs, "value.sst", func(w *sstable.Writer) error { return w.Set(row("a", ""), []byte("short")) })
	writeTable(t, fs, "flipped.sst", map[string]mutation.Value{string(row("a", "")): value(1, "some data in a block")})
	flip(t, fs, "flipped.sst", 5)
	for _, path := range []string{"own.sst", "deletion.sst", "merge.sst", "value.sst", "flipped.sst"} {
		if err := ReadTable(fs, path, func([]byte, mutation.Value) error { return nil }); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func rawTable(t testing.TB, fs vfs.FS, path string, fill func(*sstable.Writer) error) {
	t.Helper()
	f, err := fs.Create(path)
	must(t, err)
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), sstable.WriterOptions{
		TableFormat: sstable.TableFormatRocksDBv2, MergerName: refuseMerge.Name,
	})
	must(t, errors.Join(fill(w), w.Close()))
}

func writeFile(t testing.TB, fs vfs.FS, path string, data []byte) {
	t.Helper()
	f, err := fs.Create(path)
	must(t, err)
	_, err = f.Write(data)
	must(t, errors.Join(err, f.Sync(), f.Close()))
}

func readFile(t testing.TB, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	must(t, err)
	defer f.Close()
	data, err := io.ReadAll(f)
	must(t, err)
	return data
}

// flip changes one bit of a file, in place of the old one.
func flip(t testing.TB, fs vfs.FS, path string, offset int) {
	t.Helper()
	data := readFile(t, fs, path)
	data[offset] ^= 0x10
	must(t, fs.Remove(path))
	writeFile(t, fs, path, data)
}
