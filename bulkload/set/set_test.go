package set

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/sstable"
	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/mutation"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func openStore(t *testing.T) (blob.Store, string) {
	t.Helper()
	dir := t.TempDir()
	s, err := local.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s, dir
}

const rowsPerPartition = 400

// fill adds rows to both partitions of a table of two.
func fill(_ context.Context, w *Writer) error {
	for index := range int32(2) {
		p := w.Partition(index)
		for _, key := range partitionKeys[index][:rowsPerPartition] {
			if err := p.Add(key, 7, bytes.Repeat(key[len(key)-5:], 20)); err != nil {
				return errors.Join(err, p.Close())
			}
		}
		if err := p.Close(); err != nil {
			return err
		}
	}
	return nil
}

func testOptions(t *testing.T) Options {
	return Options{Table: Table{Name: "users", PartitionCount: 2}, CreatedBy: "test", TableBytes: 8 << 10, Scratch: t.TempDir()}
}

func TestWriteAndVerify(t *testing.T) {
	store, dir := openStore(t)
	opts := testOptions(t)
	wrote, err := Write(t.Context(), store, opts, fill)
	if err != nil {
		t.Fatal(err)
	}
	if wrote.Rows != 2*rowsPerPartition || wrote.Files() < 4 || len(wrote.LoadID) != 36 {
		t.Errorf("wrote %d rows in %d files, load id %q", wrote.Rows, wrote.Files(), wrote.LoadID)
	}
	m, err := Read(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	var read int64
	if err := Verify(t.Context(), store, m, VerifyOptions{Scratch: t.TempDir(), Parallel: 1, Progress: func(n int64) { read += n }}); err != nil {
		t.Error(err)
	}
	if read != m.FileBytes() {
		t.Errorf("progress came to %d of %d bytes", read, m.FileBytes())
	}
	if left, _ := os.ReadDir(opts.Scratch); len(left) > 0 {
		t.Errorf("left in the scratch folder: %v", left)
	}
	if _, err := Write(t.Context(), store, opts, fill); !errors.Is(err, fs.ErrExist) {
		t.Errorf("over a set that is there: %v", err)
	}
	opts.Replace = true
	if _, err := Write(t.Context(), store, opts, func(context.Context, *Writer) error { return nil }); err != nil {
		t.Error(err)
	}
	if m, err := Read(t.Context(), store); err != nil || m.Rows != 0 {
		t.Errorf("an empty set: %v", err)
	}
	if left := files(t, dir); len(left) != 1 {
		t.Errorf("left of the set that was replaced: %v", left)
	}
}

// Replace removes the files of a set, whole or not. Where there is another one among them it removes nothing.
func TestReplaceLeavesForeignFiles(t *testing.T) {
	for names, foreign := range map[string]bool{
		"data/users.csv":  true,
		"data/000001.sst": true,
		"set.json data/00000/000001.sst data/00001/notes": true,
		"users.csv data/00000/000001.sst":                 false,
	} {
		store, dir := openStore(t)
		for name := range strings.FieldsSeq(names) {
			if _, err := store.Create(t.Context(), name, blob.Bytes(nil)); err != nil {
				t.Fatal(err)
			}
		}
		before, opts := files(t, dir), testOptions(t)
		opts.Replace = true
		_, err := Write(t.Context(), store, opts, fill)
		if kept := slices.Equal(files(t, dir), before); kept != foreign || (err != nil) != foreign {
			t.Errorf("over %s: %v; the folder is as it was: %v", names, err, kept)
		}
	}
}

// files lists what people see in a folder.
func files(t *testing.T, dir string) (names []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// Whatever ends a build, it leaves no set and no files.
func TestFailedWriteLeavesNothing(t *testing.T) {
	broke := errors.New("broke")
	for name, after := range map[string]func(w *Writer, cancel func()) error{
		"source fails": func(*Writer, func()) error { return broke },
		"cancelled":    func(_ *Writer, cancel func()) error { cancel(); return nil },
		"order":        func(w *Writer, _ func()) error { return addTwice(w.Partition(0), keyOf(0, 1), keyOf(0, 0)) },
		"partition":    func(w *Writer, _ func()) error { return addTwice(w.Partition(0), keyOf(0, 1), keyOf(1, 9)) },
	} {
		store, dir := openStore(t)
		ctx, cancel := context.WithCancel(t.Context())
		_, err := Write(ctx, store, testOptions(t), func(ctx context.Context, w *Writer) error {
			return errors.Join(fill(ctx, w), after(w, cancel))
		})
		cancel()
		if err == nil {
			t.Errorf("%s: no error", name)
		}
		if left := files(t, dir); len(left) != 0 {
			t.Errorf("%s: left %v", name, left)
		}
	}
}

func addTwice(p *PartitionWriter, first, second Key) error {
	return errors.Join(p.Add(first, 0, nil), p.Add(second, 0, nil), p.Close())
}

// bad holds each way in which a file can differ from what the manifest promises; the manifest's hash and size are made right again where
// the case is about the rows. The victim is the second file of partition 0.
var bad = map[string]struct {
	spoil   func(t *testing.T, path string, f *File)
	forgive bool // adjust size and hash of the manifest
	want    string
}{
	"missing":   {spoil: func(t *testing.T, path string, _ *File) { remove(t, path) }, want: "missing"},
	"truncated": {spoil: func(t *testing.T, path string, f *File) { truncate(t, path, f.Bytes/2) }, want: "bytes, not"},
	"longer": {spoil: func(t *testing.T, path string, _ *File) {
		change(t, path, func(b []byte) []byte { return append(b, 0) })
	}, want: "more than"},
	"wrong hash":       {spoil: func(t *testing.T, path string, _ *File) { flip(t, path, 100) }, want: "SHA-256"},
	"rotten block":     {spoil: func(t *testing.T, path string, _ *File) { flip(t, path, 100) }, forgive: true, want: "checksum"},
	"not a table":      {spoil: func(t *testing.T, path string, _ *File) { truncate(t, path, 500) }, forgive: true, want: "rebuild the dataset"},
	"wrong order":      {spoil: rewrite(func(rows []Key) { rows[3], rows[4] = rows[4], rows[3] }), forgive: true, want: "not above"},
	"overlap":          {spoil: rewrite(func(rows []Key) { rows[0] = keyOf(0, 0) }), forgive: true, want: "first_key"},
	"beyond its range": {spoil: rewrite(func(rows []Key) { rows[len(rows)-1] = keyOf(0, 499) }), forgive: true, want: "last key"},
	"wrong partition":  {spoil: rewrite(func(rows []Key) { rows[3] = append(rows[3], 'x'); rows[3][5]++ }), forgive: true, want: "partition"},
	"a deletion":       {spoil: deletion, forgive: true, want: "puts only"},
	"fewer rows":       {spoil: func(_ *testing.T, _ string, f *File) { f.Rows++ }, want: "rows"},
	"more rows":        {spoil: func(_ *testing.T, _ string, f *File) { f.Rows-- }, want: "more than"},
}

func TestBadFiles(t *testing.T) {
	for name, c := range bad {
		t.Run(name, func(t *testing.T) {
			store, dir := openStore(t)
			m, err := Write(t.Context(), store, testOptions(t), fill)
			if err != nil {
				t.Fatal(err)
			}
			f := &m.Partitions[0].Files[1]
			path := filepath.Join(dir, f.Name)
			c.spoil(t, path, f)
			if c.forgive {
				data, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				sum := sha256.Sum256(data)
				f.Bytes, f.SHA256 = int64(len(data)), hex.EncodeToString(sum[:])
			}
			err = Verify(t.Context(), store, m, VerifyOptions{Scratch: t.TempDir()})
			if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), f.Name) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want ErrInvalid with %s and %q", err, f.Name, c.want)
			}
		})
	}
}

// What only the sum of all rows can tell: a row's data is another.
func TestChangedRows(t *testing.T) {
	store, _ := openStore(t)
	m, err := Write(t.Context(), store, testOptions(t), fill)
	if err != nil {
		t.Fatal(err)
	}
	m.ContentDigest = strings.Repeat("0", 32)
	if err := Verify(t.Context(), store, m, VerifyOptions{}); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), ManifestName) {
		t.Errorf("got %v", err)
	}
}

func TestRead(t *testing.T) {
	store, _ := openStore(t)
	if _, err := Read(t.Context(), store); !errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrInvalid) {
		t.Errorf("no set: %v", err)
	}
	m := validManifest()
	m.Format = 3
	data, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := store.Create(t.Context(), ManifestName, blob.Bytes(data)); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(t.Context(), store); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), store.String()) {
		t.Errorf("a newer format: %v", err)
	}
}

func remove(t *testing.T, path string) {
	t.Helper()
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
}

func truncate(t *testing.T, path string, size int64) {
	t.Helper()
	if err := os.Truncate(path, size); err != nil {
		t.Fatal(err)
	}
}

func change(t *testing.T, path string, with func([]byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, with(data), 0o644); err != nil {
		t.Fatal(err)
	}
}

func flip(t *testing.T, path string, offset int) {
	t.Helper()
	change(t, path, func(b []byte) []byte { b[offset] ^= 0xff; return b })
}

// rewrite writes the table anew with other keys, in whatever order, as a program with a mistake would.
func rewrite(other func([]Key)) func(t *testing.T, path string, f *File) {
	return func(t *testing.T, path string, _ *File) {
		t.Helper()
		var rows []Key
		err := engine.ReadTable(nil, path, func(key []byte, _ mutation.Value) error {
			rows = append(rows, bytes.Clone(key))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		other(rows)
		if err := os.WriteFile(path, rawTable(t, rows), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// rawTable writes rows in the order they come in, whatever it is: the comparer believes that it is right.
func rawTable(t *testing.T, rows []Key) []byte {
	t.Helper()
	believer := *pebble.DefaultComparer
	believer.Compare = func(_, _ []byte) int { return -1 }
	believer.Separator = func(dst, a, _ []byte) []byte { return append(dst, a...) }
	believer.Successor = func(dst, a []byte) []byte { return append(dst, a...) }
	var out memory
	w := sstable.NewWriter(&out, sstable.WriterOptions{Comparer: &believer, MergerName: "nullptr", TableFormat: sstable.TableFormatRocksDBv2})
	for _, key := range rows {
		if err := w.Set(key, mutation.AppendValue(nil, mutation.Value{})); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// deletion puts a table in place that deletes the first row.
func deletion(t *testing.T, path string, f *File) {
	t.Helper()
	var out memory
	w := sstable.NewWriter(&out, sstable.WriterOptions{MergerName: "nullptr", TableFormat: sstable.TableFormatRocksDBv2})
	if err := errors.Join(w.Delete(f.FirstKey), w.Close(), os.WriteFile(path, out.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
}

type memory struct{ bytes.Buffer }

func (m *memory) Write(p []byte) error { _, err := m.Buffer.Write(p); return err }
func (*memory) Finish() error          { return nil }
func (*memory) Abort()                 {}
