package engine

import (
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

func TestBatchMistakesAreCommitErrors(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	put(t, e, 5, row("h", "s"), value(1, "v"))
	for name, c := range map[string]struct {
		build func(*Batch)
		want  string
	}{
		"no position":        {func(b *Batch) { b.Put(row("a", ""), value(1, "")) }, "SetApplied was not called"},
		"own record as row":  {func(b *Batch) { b.Put(keys.Own("x"), value(1, "")); b.SetApplied(at(6)) }, "reserved"},
		"malformed key":      {func(b *Batch) { b.Delete([]byte{0, 9, 'x'}); b.SetApplied(at(6)) }, "malformed key"},
		"reserved name":      {func(b *Batch) { b.PutOwn("applied", nil); b.SetApplied(at(6)) }, "reserved"},
		"index runs back":    {func(b *Batch) { b.SetApplied(at(4)) }, "move backwards"},
		"term runs back":     {func(b *Batch) { a := at(6); a.Term = 0; b.SetApplied(a) }, "move backwards"},
		"HLC runs back":      {func(b *Batch) { a := at(6); a.HLC = 1; b.SetApplied(a) }, "move backwards"},
		"timetag runs back":  {func(b *Batch) { a := at(6); a.MaxTimetag = 1; b.SetApplied(a) }, "move backwards"},
		"use after the end":  {func(b *Batch) { b.Close(); b.Put(row("a", ""), value(1, "")) }, "committed or closed"},
		"first mistake wins": {func(b *Batch) { b.DeleteOwn("applied"); b.Delete(nil) }, "reserved"},
	} {
		t.Run(name, func(t *testing.T) {
			b := e.NewBatch()
			defer b.Close()
			c.build(b)
			if err := e.Commit(b); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, want %q", err, c.want)
			}
			if err := e.Commit(b); !errors.Is(err, errSpent) {
				t.Fatalf("second commit: %v", err)
			}
			if e.Applied() != at(5) {
				t.Fatalf("applied %+v", e.Applied())
			}
		})
	}
}

func TestBatchCopiesAndCounts(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	b := e.NewBatch()
	key, v, own := row("h", "s"), value(1, "v"), []byte("own")
	b.Put(key, v)
	b.PutOwn("o", own)
	b.Delete(row("h", "t"))
	b.SetApplied(at(1))
	if b.Len() != 3 || b.Bytes() == 0 {
		t.Fatalf("%d changes of %d bytes", b.Len(), b.Bytes())
	}
	key[3], v.Data[0], own[0] = 'X', 'X', 'X'
	must(t, e.Commit(b))
	if b.Len() != 0 || b.Bytes() != 0 {
		t.Fatal("a spent batch is empty")
	}
	b.Close()
	b.Close()
	if got, found, err := e.Get(row("h", "s")); err != nil || !found || string(got.Data) != "v" {
		t.Fatalf("%+v %v %v", got, found, err)
	}
	if val, _, _ := e.Own("o"); string(val) != "own" {
		t.Fatalf("%q", val)
	}
}

func TestReadsShowWhatIsStored(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	expired := mutation.Value{ExpireTS: 1, Timetag: hlc.NewTimetag(1, 1, false), Data: []byte("gone")}
	tombstone := mutation.Value{Timetag: hlc.NewTimetag(2, 1, true)}
	put(t, e, 1, row("h", "expired"), expired)
	put(t, e, 2, row("h", "deleted"), tombstone)
	for key, want := range map[string]mutation.Value{"expired": expired, "deleted": tombstone} {
		if v, found, err := e.Get(row("h", key)); err != nil || !found || !equal(v, want) || v.Live(5) {
			t.Fatalf("%s: %+v %v %v", key, v, found, err)
		}
	}
	if _, found, err := e.Get(row("h", "absent")); found || err != nil {
		t.Fatal(found, err)
	}
	if _, found, err := e.Own("absent"); found || err != nil {
		t.Fatal(found, err)
	}
}

func TestIterBounds(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	b := e.NewBatch()
	defer b.Close()
	for _, key := range []string{"a", "b", "c"} {
		b.Put(row(key, ""), value(1, key))
	}
	b.PutOwn("own", []byte("not a row"))
	b.SetApplied(at(1))
	must(t, e.Commit(b))
	for name, c := range map[string]struct {
		opts IterOptions
		want string
	}{
		"all":           {IterOptions{}, "abc"},
		"half open":     {IterOptions{Lower: row("a", "x"), Upper: row("c", "")}, "b"},
		"upper clipped": {IterOptions{Lower: row("c", ""), Upper: []byte{0xFF, 0xFF, 0xFF}}, "c"},
		"only own":      {IterOptions{Lower: keys.OwnPrefix}, ""},
		"empty":         {IterOptions{Lower: row("b", ""), Upper: row("b", "")}, ""},
		"inverted":      {IterOptions{Lower: row("c", ""), Upper: row("a", "")}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			it, err := e.NewIter(c.opts)
			must(t, err)
			got := ""
			for ok := it.First(); ok; ok = it.Next() {
				got += string(it.Key()[2:])
			}
			if got != c.want || it.Valid() || it.Error() != nil {
				t.Fatalf("got %q valid %v error %v, want %q", got, it.Valid(), it.Error(), c.want)
			}
			must(t, it.Close())
			must(t, it.Close())
		})
	}
}

func TestIterSeeks(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	put(t, e, 1, row("b", ""), value(1, ""))
	put(t, e, 2, row("d", ""), value(1, ""))
	it, err := e.NewIter(IterOptions{})
	must(t, err)
	defer it.Close()
	if !it.SeekGE(row("c", "")) || it.Key()[2] != 'd' || it.SeekGE(row("e", "")) {
		t.Fatal("SeekGE goes to the first row at or after")
	}
	if !it.SeekLT(row("d", "")) || it.Key()[2] != 'b' || it.SeekLT(row("b", "")) {
		t.Fatal("SeekLT goes to the last row before")
	}
	found := ""
	it.First()
	for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
		if it.Find(row(name, "")) {
			found += name
		}
	}
	if found != "bd" {
		t.Errorf("of a to f Find has found %q, want b and d", found)
	}
}

func TestOwnRangeStopsAtFirstError(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	b := e.NewBatch()
	defer b.Close()
	for _, name := range []string{"a/1", "a/2", "b"} {
		b.PutOwn(name, nil)
	}
	b.SetApplied(at(1))
	must(t, e.Commit(b))
	stop := errors.New("stop")
	var names []string
	collect := func(name string, _ []byte) error {
		names = append(names, name)
		if len(names) == 3 {
			return stop
		}
		return nil
	}
	must(t, e.OwnRange("a/", collect))
	if !slices.Equal(names, []string{"a/1", "a/2"}) {
		t.Fatal(names)
	}
	if err := e.OwnRange("", collect); err != stop || names[2] != "a/1" {
		t.Fatal(names, err)
	}
}

func TestSnapshotIsolatesAndOutlivesFlush(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	put(t, e, 1, row("h", "s"), value(1, "old"))
	s := e.NewSnapshot()
	put(t, e, 2, row("h", "s"), value(2, "new"))
	must(t, e.Flush())
	if v, _, err := s.Get(row("h", "s")); err != nil || string(v.Data) != "old" {
		t.Fatalf("%q %v", v.Data, err)
	}
	if applied, err := s.Applied(); err != nil || applied.Index != 1 {
		t.Fatalf("snapshot of index 1 stands at %d %v", applied.Index, err)
	}
	it, err := s.NewIter(IterOptions{})
	must(t, err)
	must(t, s.Close()) // the iterator goes on
	defer it.Close()
	if _, err := it.Value(); err == nil || it.Key() != nil {
		t.Fatal("a value before the first move")
	}
	if !it.First() {
		t.Fatal(it.Error())
	}
	if v, err := it.Value(); err != nil || string(v.Data) != "old" {
		t.Fatalf("%q %v", v.Data, err)
	}
	must(t, it.Close())
	must(t, s.Close())
	if _, _, err := s.Get(row("h", "s")); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
}

func TestSnapshotHasOwnRecords(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	put(t, e, 1, row("h", "s"), value(1, "old"))
	old := e.NewSnapshot()
	b := e.NewBatch()
	defer b.Close()
	b.PutOwn("a/1", []byte("new"))
	applied := e.Applied()
	applied.Index++
	b.SetApplied(applied)
	must(t, e.Commit(b))
	young := e.NewSnapshot()
	if _, found, err := old.Own("a/1"); err != nil || found {
		t.Errorf("an own record that is younger than the snapshot: %v %v", found, err)
	}
	if val, _, err := young.Own("a/1"); err != nil || string(val) != "new" {
		t.Errorf("%q %v", val, err)
	}
	var names []string
	must(t, young.OwnRange("a/", func(name string, val []byte) error { names = append(names, name+"="+string(val)); return nil }))
	if len(names) != 1 || names[0] != "a/1=new" {
		t.Error(names)
	}
	must(t, errors.Join(old.Close(), young.Close()))
	if err := young.OwnRange("a/", func(string, []byte) error { return nil }); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
}

func TestCloseEndsWhatIsOpen(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	put(t, e, 1, row("a", ""), value(1, ""))
	put(t, e, 2, row("b", ""), value(1, ""))
	s := e.NewSnapshot()
	it, err := s.NewIter(IterOptions{})
	must(t, err)
	if !it.First() {
		t.Fatal("no row")
	}
	closed := make(chan error)
	go func() { closed <- e.Close() }()
	for !e.users.shutting() {
		runtime.Gosched()
	}
	if it.Next() || !errors.Is(it.Error(), ErrClosed) {
		t.Fatalf("an iterator ends when its engine is closing: %v", it.Error())
	}
	select {
	case err := <-closed:
		t.Fatalf("closed under an open iterator: %v", err)
	default:
	}
	if err := it.Close(); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	must(t, <-closed)
	must(t, e.Close())
	b := e.NewBatch()
	defer b.Close()
	b.SetApplied(at(3))
	_, _, getErr := e.Get(row("a", ""))
	_, _, snapErr := s.Get(row("a", ""))
	_, iterErr := e.NewIter(IterOptions{})
	_, durableErr := e.DurableApplied()
	for _, err := range []error{e.Commit(b), getErr, snapErr, iterErr, durableErr, e.Flush(), e.Checkpoint("x"), e.Ingest(nil)} {
		if !errors.Is(err, ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
	}
	if e.Metrics() != (Metrics{}) || e.EstimateSize() != 0 {
		t.Error("metrics of a closed engine")
	}
}

func TestReadOnlyChangesNothing(t *testing.T) {
	fs := vfs.NewMem()
	e := mustOpen(t, testDir, Options{FS: fs})
	put(t, e, 1, row("a", ""), value(1, "v"))
	must(t, e.Checkpoint("data/copy"))
	before, err := fs.List("data/copy")
	must(t, err)
	r := mustOpen(t, "data/copy", Options{FS: fs, ReadOnly: true})
	again := mustOpen(t, "data/copy", Options{FS: fs, ReadOnly: true}) // no lock
	if v, _, err := r.Get(row("a", "")); err != nil || string(v.Data) != "v" || again.Applied() != at(1) {
		t.Fatal(v, err, again.Applied())
	}
	b := r.NewBatch()
	defer b.Close()
	b.SetApplied(at(2))
	for _, err := range []error{r.Commit(b), r.Checkpoint("data/other"), r.Ingest(nil)} {
		if !errors.Is(err, ErrReadOnly) {
			t.Errorf("got %v, want ErrReadOnly", err)
		}
	}
	must(t, r.Flush())
	if d, err := r.DurableApplied(); err != nil || d != at(1) {
		t.Fatal(d, err)
	}
	after, err := fs.List("data/copy")
	must(t, err)
	slices.Sort(before)
	slices.Sort(after)
	if !slices.Equal(before, after) {
		t.Fatalf("before %q, after %q", before, after)
	}
	if _, err := Open("data/absent", Options{FS: fs, ReadOnly: true}); err == nil {
		t.Fatal("opened an absent directory read-only")
	}
}

func TestOpenRefuses(t *testing.T) {
	fs := vfs.NewMem()
	must(t, fs.MkdirAll(testDir, 0o755))
	f, err := fs.Create(testDir + "/000004.log")
	must(t, err)
	_, err = f.Write([]byte("x"))
	must(t, errors.Join(err, f.Close()))
	if _, err := Open(testDir, Options{FS: fs}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a write-ahead log with content: %v", err)
	}
	if _, err := Open("other", Options{FS: fs, MemTableBytes: 1}); err == nil {
		t.Error("a memtable of one byte")
	}
	mustOpen(t, "third", Options{FS: fs})
	if _, err := Open("third", Options{FS: fs}); err == nil {
		t.Error("opened twice")
	}
}

func TestMetricsFollow(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	put(t, e, 1, row("a", ""), value(1, strings.Repeat("v", 1000)))
	if m := e.Metrics(); m.UnflushedBytes < 1000 || m.TableFiles != 0 || e.EstimateSize() < 1000 {
		t.Fatalf("%+v", m)
	}
	must(t, e.Flush())
	if m := e.Metrics(); m.UnflushedBytes != 0 || m.TableFiles != 1 || m.TableBytes == 0 || m.Flushes != 1 || m.FlushedBytes == 0 {
		t.Fatalf("%+v", m)
	}
	must(t, e.Flush())
	if m := e.Metrics(); m.Flushes != 1 {
		t.Fatal("flushed nothing once more")
	}
}

// TestEstimateSizeFollows: what is remembered of the tables' size is read anew after whatever changes it.
func TestEstimateSizeFollows(t *testing.T) {
	fs := vfs.NewMem()
	e := mustOpen(t, testDir, Options{FS: fs})
	var last uint64
	look := func(what string) {
		t.Helper()
		m, got := e.Metrics(), e.EstimateSize()
		if want := m.TableBytes + uint64(m.UnflushedBytes); got != want || got == last {
			t.Fatalf("%s: %d bytes, want %d, before %d", what, got, want, last)
		}
		last = got
	}
	put(t, e, 1, row("a", ""), value(1, strings.Repeat("v", 1000)))
	look("a put")
	must(t, e.Flush())
	look("a flush")
	writeTable(t, fs, "t.sst", map[string]mutation.Value{string(row("b", "")): value(2, strings.Repeat("w", 3000))})
	must(t, e.Ingest([]string{"t.sst"}))
	look("an ingest")
	put(t, e, 2, row("a", ""), value(3, "v"))
	must(t, e.Flush())
	must(t, e.db.Compact([]byte{0}, []byte{0xff}, false))
	look("a compaction")
}
