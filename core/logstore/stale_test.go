package logstore

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// TestLostWritesOfTheWriteAheadLog leaves pieces of the write-ahead log, as a disk writes them, as they were before: empty, or with what an
// older file of the log had there. Whatever that is, it is found, or nobody was told of what is missing, or the sequence is behind.
//
//suite:norace
func TestLostWritesOfTheWriteAheadLog(t *testing.T) {
	fs, logs := threeFiles(t)
	_, was, err := openLast(t, cloneFS(t, fs))
	must(t, err)
	older := readFile(t, fs, logs[0])
	outcomes := map[string]int{}
	for _, name := range logs[1:] {
		good := readFile(t, fs, name)
		for _, size := range []int{512, 4096, walBlockBytes} {
			for _, before := range [][]byte{older, make([]byte, len(good))} {
				for at := 0; at < len(good); at += max(size, len(good)/40/size*size) {
					data := bytes.Clone(good)
					end := min(at+size, len(data), len(before))
					if copy(data[min(at, end):end], before[min(at, end):]); bytes.Equal(data, good) {
						continue
					}
					image := cloneFS(t, fs)
					writeFile(t, image, name, data)
					switch last, now, err := openLast(t, image); {
					case errors.Is(err, ErrCorrupt):
						outcomes["found"]++
					case err == nil && now < was:
						outcomes["the sequence tells"]++
					default:
						t.Fatalf("%d bytes at %d of %s are those of before: last %d, sequence %d, was %d, %v", size, at, name, last, now, was, err)
					}
				}
			}
		}
	}
	if outcomes["found"] == 0 || outcomes["the sequence tells"] == 0 {
		t.Errorf("not all happened: %v", outcomes)
	}
	t.Log(outcomes)
}

// TestScrubFindsStaleBlocks: a block of an older table of the same log, where a newer one belongs.
//
//suite:norace
func TestScrubFindsStaleBlocks(t *testing.T) {
	mem := vfs.NewMem()
	s := mustOpen(t, Options{FS: mem, DisableAutomaticCompactions: true})
	l := s.Log(replica(0))
	for term := range uint64(3) { // the second leader's entries take the places of the first one's
		rng := rand.New(rand.NewPCG(term, 0))
		var entries []*raftpb.Entry
		for i := range uint64(600) {
			data := make([]byte, 3000) // that no compression makes shorter
			for j := range data {
				data[j] = byte(rng.Uint32())
			}
			entries = append(entries, entry(i+1, term+1, string(data)))
		}
		must(t, write(s, Write{Log: l, Entries: entries, Sync: true}))
		must(t, s.db.Flush())
	}
	mustClose(t, s)
	tables := filesOf(t, mem, ".sst")
	older, table := tables[len(tables)-2], tables[len(tables)-1]
	old, good := readFile(t, mem, older), readFile(t, mem, table)
	places, before := dataBlocks(t, mem, table), dataBlocks(t, mem, older)
	tried := 0
	for i, at := range places {
		if i >= len(before) || before[i] != at || bytes.Equal(good[at[0]:at[1]], old[at[0]:at[1]]) {
			continue
		}
		tried++
		data := bytes.Clone(good)
		copy(data[at[0]:at[1]], old[at[0]:at[1]])
		writeFile(t, mem, table, data)
		if err := scrubbed(t, mem); !errors.Is(err, ErrCorrupt) {
			t.Errorf("block %d of %d: %v", i, len(places), err)
		}
	}
	if tried < 30 {
		t.Errorf("%d of %d blocks were tried", tried, len(places))
	}
}

// scrubbed opens a store, and is what it says of its files: all of it, its logs, or its scrub.
func scrubbed(t *testing.T, fs vfs.FS) error {
	t.Helper()
	s, err := Open("log", Options{FS: fs, DisableAutomaticCompactions: true, EntryCacheBytes: -1})
	if err != nil {
		return err
	}
	defer s.Close()
	return errors.Join(s.Log(replica(0)).Check(), s.Scrub(func(int) error { return nil }), s.Log(replica(0)).Check())
}

// dataBlocks are where the data blocks of a table begin and end, with their checksums.
func dataBlocks(t *testing.T, fs vfs.FS, table string) (blocks [][2]uint64) {
	t.Helper()
	f, err := fs.Open(table)
	must(t, err)
	readable, err := sstable.NewSimpleReadable(f)
	must(t, err)
	r, err := sstable.NewReader(readable, sstable.ReaderOptions{Comparer: pebble.DefaultComparer, MergerName: pebbleMerger})
	must(t, err)
	defer r.Close()
	layout, err := r.Layout()
	must(t, err)
	for _, b := range layout.Data {
		blocks = append(blocks, [2]uint64{b.Offset, b.Offset + b.Length + 5})
	}
	return blocks
}
