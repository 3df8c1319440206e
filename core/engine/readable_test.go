package engine

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// layered writes an engine with an ingested table of so many rows, compacted and flushed ones, and a range
// deletion. It returns the stored values by key.
func layered(t *testing.T, fs FS, ingested int) map[string][]byte {
	e, m, rnd := mustOpen(t, "db", Options{FS: fs, DisableAutomaticCompactions: true}), newModel(), rand.New(rand.NewPCG(1, 2))
	for round := range 4 {
		for range 15 {
			m.commit(t, rnd, e)
		}
		switch must(t, e.Flush()); round {
		case 0:
			must(t, e.db.Compact(nil, keys.Own("\xff"), false))
		case 1:
			w, err := NewTableWriter(fs, "loaded.sst")
			must(t, err)
			for i := range ingested {
				key := row("h3", strings.TrimSuffix(fmt.Sprintf("s1%06d", i), "000000"))
				m.rows[string(key)] = value(1, strings.Repeat("v", 1000))
				must(t, w.Add(key, m.rows[string(key)]))
			}
			must(t, w.Close())
			must(t, e.Ingest([]string{"loaded.sst"}))
		case 2:
			b := e.NewBatch()
			b.DeleteOwnRange("own-")
			b.SetApplied(m.applied)
			must(t, e.Commit(b))
			b.Close()
			clear(m.own)
		}
	}
	must(t, e.Close())
	want := map[string][]byte{string(appliedKey): appendApplied(nil, m.applied)}
	for key, v := range m.rows {
		want[key] = mutation.AppendValue(nil, v)
	}
	for name, v := range m.own {
		want[string(keys.Own(name))] = []byte(v)
	}
	return want
}

// unreadable counts the wanted keys that ReadPage is not sure of. What it is sure of must be right.
func unreadable(t *testing.T, fs FS, want map[string][]byte, what string) (unsure int) {
	got, holes := map[string]salvage.Row{}, salvage.Ranges{}
	for rest := (salvage.Range{To: keys.Own("\xff")}); !rest.Empty(); {
		page, err := damage.ReadPage(fs, "db", rest)
		must(t, err)
		for _, r := range page.Rows {
			if got[string(r.Key)] = r; !r.Unsure && !bytes.Equal(r.Value, want[string(r.Key)]) || r.Unsure && !page.Holes.Contain(r.Key) {
				t.Fatalf("%s: key %q is wrong", what, r.Key)
			}
		}
		holes, rest.From = append(holes, page.Holes...), page.To
	}
	for key := range want {
		if r, found := got[key]; !found && !holes.Contain([]byte(key)) {
			t.Fatalf("%s: key %q is missing, and in no hole", what, key)
		} else if !found || r.Unsure {
			unsure++
		}
	}
	return unsure
}

func TestReadPageIsRightOutsideItsHoles(t *testing.T) {
	fs := vfs.NewMem()
	want := layered(t, fs, 20)
	if n := unreadable(t, fs, want, "no damage"); n != 0 {
		t.Fatalf("%d keys of an intact engine are unreadable", n)
	}
	names, _ := fs.List("db")
	for _, name := range names {
		path := "db/" + name
		intact, err := damage.ReadUncached(fs, path)
		must(t, err)
		try := func(what string, data []byte) {
			must(t, WriteFile(fs, path, bytes.NewReader(data)))
			unreadable(t, fs, want, name+what)
		}
		for at := 0; at < len(intact); at += 1 + (len(intact)-at)/40 { // densest in the indexes and the footer
			data := bytes.Clone(intact)
			data[at] ^= 1 << (at % 8)
			try(fmt.Sprint(" flipped at ", at), data)
		}
		try(" truncated", intact[:len(intact)/2])
		must(t, fs.Remove(path))
		unreadable(t, fs, want, name+" removed")
		try(" restored", intact)
	}
}

// The table has an index of two levels, and several pages.
func TestOneBadBlockCostsOnlyItsRows(t *testing.T) {
	fs := vfs.NewMem()
	want := layered(t, fs, 5000)
	f, err := fs.OpenReadWrite("loaded.sst") // the engine's file is a link to it
	must(t, err)
	defer f.Close()
	for _, at := range []int64{50_000, 150_000} {
		_, err = f.WriteAt([]byte("rot"), at)
		must(t, err)
	}
	if n := unreadable(t, fs, want, "two bad blocks"); n == 0 || n > 16 {
		t.Errorf("%d rows are unreadable", n)
	}
}

// beforeTable calls a function before it opens a table.
type beforeTable struct {
	vfs.FS
	call func()
}

func (b beforeTable) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if damage.IsTable(name) {
		b.call()
	}
	return b.FS.Open(name, opts...)
}

func TestReadPageTakesNoCompactionForDamage(t *testing.T) {
	fs := vfs.NewMem()
	want := layered(t, fs, 20)
	compact := sync.OnceFunc(func() {
		e := mustOpen(t, "db", Options{FS: fs})
		must(t, e.db.Compact(nil, keys.Own("\xff"), false))
		must(t, e.Close())
	})
	if n := unreadable(t, beforeTable{fs, compact}, want, "compacted"); n != 0 {
		t.Errorf("%d keys are unreadable", n)
	}
}
