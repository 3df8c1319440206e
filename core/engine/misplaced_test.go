package engine

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// sameShape writes a table whose blocks have the same length and the same place, whatever is in them, and closes the engine. compacted
// takes away the sequence numbers of its rows.
func sameShape(t *testing.T, content hlc.Timestamp, compacted bool) (mem *vfs.MemFS, table string) {
	t.Helper()
	mem = vfs.NewMem()
	e, err := Open(testDir, Options{FS: mem, DisableAutomaticCompactions: true})
	must(t, err)
	for range content * 1000 { // what came before takes sequence numbers
		put(t, e, 1, row("0", "s"), value(1, "of another table"))
	}
	must(t, e.Flush())
	b := e.NewBatch()
	defer b.Close()
	rng := rand.New(rand.NewPCG(uint64(content), 0))
	for i := range 400 {
		data := make([]byte, 200) // that no compression makes shorter
		for j := range data {
			data[j] = byte(rng.Uint32())
		}
		b.Put(row("h", fmt.Sprintf("%04d", i)), value(content, string(data)))
	}
	b.SetApplied(at(uint64(content)))
	must(t, e.Commit(b))
	must(t, e.Flush())
	if compacted {
		must(t, e.db.Compact([]byte{0}, []byte{0xFF, 0xFF, 0xFF}, false))
	}
	most := 0
	for name := range e.tables() {
		if n := len(readFile(t, mem, name)); n > most {
			most, table = n, name
		}
	}
	must(t, e.Close())
	return mem, table
}

// blocksOf are the data blocks of a table, each with its checksum.
func blocksOf(t *testing.T, mem vfs.FS, table string) (blocks [][2]uint64) {
	t.Helper()
	f, err := mem.Open(table)
	must(t, err)
	readable, err := sstable.NewSimpleReadable(f)
	must(t, err)
	r, err := sstable.NewReader(readable, sstable.ReaderOptions{Comparer: pebble.DefaultComparer, MergerName: refuseMerge.Name})
	must(t, err)
	defer r.Close()
	l, err := r.Layout()
	must(t, err)
	for _, b := range l.Data {
		blocks = append(blocks, [2]uint64{b.Offset, b.Offset + b.Length + 5})
	}
	return blocks
}

// scrubOf opens the engine over files and scrubs it.
func scrubOf(t *testing.T, mem vfs.FS) error {
	t.Helper()
	e, err := Open(testDir, Options{FS: mem, DisableAutomaticCompactions: true})
	if err != nil {
		return err
	}
	defer e.Close()
	return e.Scrub(func(int) error { return nil })
}

// TestScrubFindsMisplacedBlocks: blocks that are right, each by itself, at a place that is not theirs.
//
//suite:norace
func TestScrubFindsMisplacedBlocks(t *testing.T) {
	mem, table := sameShape(t, 2, false)
	older, other := sameShape(t, 1, false)
	blocks, good, old := blocksOf(t, mem, table), readFile(t, mem, table), readFile(t, older, other)
	if same := blocksOf(t, older, other); fmt.Sprint(same) != fmt.Sprint(blocks) || len(blocks) < 20 || len(old) != len(good) {
		t.Fatalf("%d and %d blocks, which do not have the same places", len(blocks), len(same))
	}
	must(t, scrubOf(t, mem))
	for name, damage := range map[string]func(data []byte, at [2]uint64, i int){
		"a block of its neighbour": func(data []byte, at [2]uint64, i int) {
			next := blocks[(i+1)%len(blocks)]
			if next[1]-next[0] == at[1]-at[0] {
				copy(data[at[0]:at[1]], good[next[0]:next[1]])
			}
		},
		"two blocks for each other": func(data []byte, at [2]uint64, i int) {
			next := blocks[(i+1)%len(blocks)]
			if next[1]-next[0] == at[1]-at[0] {
				copy(data[at[0]:at[1]], good[next[0]:next[1]])
				copy(data[next[0]:next[1]], good[at[0]:at[1]])
			}
		},
		"a block of an older table": func(data []byte, at [2]uint64, _ int) { copy(data[at[0]:at[1]], old[at[0]:at[1]]) },
		"an older table":            func(data []byte, _ [2]uint64, _ int) { copy(data, old) },
	} {
		found := 0
		for i, at := range blocks {
			data := bytes.Clone(good)
			if damage(data, at, i); bytes.Equal(data, good) {
				continue
			}
			writeFile(t, mem, table, data)
			err := scrubOf(t, mem)
			if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), table) {
				t.Errorf("%s, block %d: %v", name, i, err)
			}
			found++
		}
		if found < len(blocks)/3 {
			t.Errorf("%s: %d of %d blocks were tried", name, found, len(blocks))
		}
	}
}

// TestScrubFindsLostWrites: pieces of a table as the disk writes them, which still are what was there before.
//
//suite:norace
func TestScrubFindsLostWrites(t *testing.T) {
	mem, table := sameShape(t, 2, false)
	older, other := sameShape(t, 1, false)
	good, old := readFile(t, mem, table), readFile(t, older, other)
	for _, size := range []int{512, 4096} {
		for _, before := range [][]byte{old, make([]byte, len(good))} {
			for at := 0; at < len(good)-newFooterBytes; at += size {
				data := bytes.Clone(good)
				end := min(at+size, len(data))
				if copy(data[at:end], before[at:end]); bytes.Equal(data, good) {
					continue
				}
				writeFile(t, mem, table, data)
				if err := scrubOf(t, mem); err == nil {
					t.Errorf("%d bytes at %d are those of before, and nothing was found", size, at)
				}
			}
		}
	}
}

// TestWhatAScrubCannotSee is a limit that docs/reference/failures.md names: a whole block of an older table with the same rows, once a compaction has
// taken away the sequence numbers. If it fails, tables have learnt to tell.
func TestWhatAScrubCannotSee(t *testing.T) {
	mem, table := sameShape(t, 2, true)
	older, other := sameShape(t, 1, true)
	blocks, data, old := blocksOf(t, mem, table), readFile(t, mem, table), readFile(t, older, other)
	at := blocks[len(blocks)/2]
	copy(data[at[0]:at[1]], old[at[0]:at[1]])
	writeFile(t, mem, table, data)
	if err := scrubOf(t, mem); err != nil {
		t.Fatalf("it was found: %v", err)
	}
}
