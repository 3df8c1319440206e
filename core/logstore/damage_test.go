package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
)

// stopped runs a script on a store and leaves the files of a process that was killed: the write-ahead log is not closed.
func stopped(t *testing.T, seed uint64, changes int, opts Options) (*vfs.MemFS, *history) {
	t.Helper()
	mem := vfs.NewMem()
	opts.FS = mem
	s := mustOpen(t, opts)
	h := play(t, newScript(seed, 4), s, changes)
	fs := cloneFS(t, mem)
	mustClose(t, s)
	return fs, h
}

// TestFlippedBits flips bits anywhere in any file. Whatever that is, it is found: either the store does not open, or the log says
// that it is broken, or everything is there. The one exception is the newest synced batch: damage to that can't be told from a torn
// end, and then the sequence number is behind.
//
//suite:norace
func TestFlippedBits(t *testing.T) {
	outcomes := map[string]int{}
	eachSeed(t, 250, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 5))
		opts := Options{MemTableBytes: 64 << 10 << (seed % 3)}
		if seed > 100 {
			opts = segmented(opts)
		}
		fs, h := stopped(t, seed%20, 60, opts)
		name := damageSomeFile(t, rng, fs)
		if name == "" {
			return
		}
		s, err := Open("log", Options{FS: fs})
		if err != nil {
			outcomes[name[len(name)-4:]+" not opened"]++
			return
		}
		defer s.Close()
		outcomes[name[len(name)-4:]+" "+survivorOrBroken(t, s, h)]++
	})
	t.Log(outcomes)
}

// survivorOrBroken says which of the allowed ways a damaged store has taken.
func survivorOrBroken(t *testing.T, s *Store, h *history) string {
	t.Helper()
	if _, err := h.survivor(s); err == nil {
		return "intact"
	}
	newest := h.seq[h.acked]
	for i := len(h.after) - 1; i >= 0; i-- {
		if h.seq[i] != 0 && h.seq[i] == s.Sequence() && s.Sequence() == newest-1 && h.after[i].diff(s) == nil {
			return "newest batch lost, sequence tells"
		}
	}
	if s.Sequence() < newest-1 {
		t.Fatalf("sequence %d, was %d", s.Sequence(), newest)
	}
	for id, m := range h.after[len(h.after)-1] {
		err := m.diff(s.Log(id))
		for _, earlier := range h.after[h.acked:] { // a truncation may still have waited for a batch
			if err != nil && s.segmented.Load() && earlier[id] != nil && earlier[id].diff(s.Log(id)) == nil {
				err = nil
			}
		}
		if err != nil && s.Log(id).Check() == nil {
			t.Fatalf("log of %s: %v", id, err)
		}
	}
	return "one log broken"
}

// damageSomeFile flips a few bits of one file that matters, and returns its name.
func damageSomeFile(t *testing.T, rng *rand.Rand, fs *vfs.MemFS) string {
	t.Helper()
	names := slices.Concat(filesOf(t, fs, ".sst"), walFiles(t, fs), filesOf(t, fs, segmentSuffix))
	if rng.IntN(10) == 0 {
		names = append(names, filesOf(t, fs, "MANIFEST-000001")...)
	}
	name := names[rng.IntN(len(names))]
	b := readFile(t, fs, name)
	if len(b) == 0 {
		return ""
	}
	at := rng.IntN(len(b))
	if strings.HasSuffix(name, segmentSuffix) { // the ends of most blocks are padding
		at = at/blockBytes*blockBytes + rng.IntN(500)
	}
	for i := range 1 + rng.IntN(4) {
		b[min(at+i, len(b)-1)] ^= byte(1 + rng.IntN(255))
	}
	writeFile(t, fs, name, b)
	return name
}

// chainOf writes batches of one entry each, n of them, without a clean end, and returns the newest file of the write-ahead log.
func chainOf(t *testing.T, n int, dataBytes int) (fs *vfs.MemFS, name string, data []byte) {
	t.Helper()
	mem := vfs.NewMem()
	s := mustOpen(t, Options{FS: mem})
	for i := range n {
		must(t, write(s, Write{Log: s.Log(replica(0)), Entries: run(uint64(i+1), 1, 1, dataBytes), Sync: true}))
	}
	fs = cloneFS(t, mem)
	mustClose(t, s)
	logs := walFiles(t, fs)
	name = logs[len(logs)-1]
	return fs, name, readFile(t, fs, name)
}

// recordEnds are the places behind the chunks of a file of the write-ahead log that fits into one block.
func recordEnds(data []byte) []int {
	var ends []int
	for at := 0; at+walHeaderBytes <= len(data); {
		n := int(binary.LittleEndian.Uint16(data[at+4:]))
		if n == 0 {
			break
		}
		at += walHeaderBytes + n
		ends = append(ends, at)
	}
	return ends
}

func openLast(t *testing.T, fs vfs.FS) (last uint64, sequence uint64, err error) {
	t.Helper()
	s, err := Open("log", Options{FS: fs})
	if err != nil {
		return 0, 0, err
	}
	defer mustClose(t, s)
	last, _ = s.Log(replica(0)).LastIndex()
	return last, s.Sequence(), s.Log(replica(0)).Check()
}

// TestTornEndIsCutOff cuts the write-ahead log everywhere within its last record: everything before that is there.
func TestTornEndIsCutOff(t *testing.T) {
	_, name, data := chainOf(t, 10, 300)
	ends := recordEnds(data)
	for cut := ends[9]; cut <= ends[10]; cut += 7 {
		fs, _, _ := chainOf(t, 10, 300)
		writeFile(t, fs, name, data[:cut])
		last, sequence, err := openLast(t, fs)
		if err != nil || last != 9 || sequence != 10 { // the first batch is the one that made the store
			t.Fatalf("cut at %d of %d: last %d, sequence %d, %v", cut, len(data), last, sequence, err)
		}
	}
}

// TestDamageInTheMiddleIsNotATornEnd damages each record but the last two: Pebble alone would open and have lost the rest.
//
//suite:norace
func TestDamageInTheMiddleIsNotATornEnd(t *testing.T) {
	for _, dataBytes := range []int{100, 5000, 70_000} {
		fs, name, data := chainOf(t, 10, dataBytes)
		for at := 0; at < len(data)-2*(dataBytes+200); at += 1 + len(data)/150 {
			bad := append([]byte(nil), data...)
			bad[at] ^= 0x55
			image := cloneFS(t, fs)
			writeFile(t, image, name, bad)
			if _, _, err := openLast(t, image); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("%d bytes, damaged at %d of %d: %v", dataBytes, at, len(data), err)
			}
			if at == 0 {
				showsPebbleIsSilent(t, fs, name, bad)
			}
		}
	}
}

// showsPebbleIsSilent is why replay.go exists. If it fails, Pebble has learnt to tell.
func showsPebbleIsSilent(t *testing.T, fs vfs.FS, name string, bad []byte) {
	t.Helper()
	image := cloneFS(t, fs)
	writeFile(t, image, name, bad)
	db, err := pebble.Open("log", &pebble.Options{FS: image, Logger: silent{}})
	if err != nil {
		t.Fatalf("Pebble refuses a damaged log by itself: %v", err)
	}
	defer db.Close()
	if n, err := readBatchNumbers(db); err != nil || n.batch >= 11 {
		t.Fatalf("Pebble replayed up to %v, %v", n, err)
	}
}

// TestDamageToTheNewestBatch can't be told from a torn end. The sequence number is what tells.
func TestDamageToTheNewestBatch(t *testing.T) {
	fs, name, data := chainOf(t, 10, 300)
	data[len(data)-20] ^= 1
	writeFile(t, fs, name, data)
	last, sequence, err := openLast(t, fs)
	if err != nil || last != 9 || sequence != 10 {
		t.Fatalf("last %d, sequence %d, %v", last, sequence, err)
	}
}

// threeFiles leaves a write-ahead log of several files that are all still needed: their flush waits until the store is stopped.
func threeFiles(t *testing.T) (*vfs.MemFS, []string) {
	t.Helper()
	mem := vfs.NewMem()
	hold := make(chan struct{})
	s := mustOpen(t, Options{FS: &slowTables{FS: mem, hold: hold}, MemTableBytes: 256 << 10})
	for i := 0; len(walFiles(t, mem)) < 3; i++ {
		must(t, write(s, Write{Log: s.Log(replica(0)), Entries: run(uint64(i+1), 1, 1, 1000), Sync: true}))
	}
	must(t, write(s, Write{Log: s.Log(replica(0)), HardState: hard(1, 1, 0)}))
	fs := cloneFS(t, mem)
	close(hold)
	mustClose(t, s)
	return fs, walFiles(t, fs)
}

// slowTables makes every new table wait.
type slowTables struct {
	vfs.FS
	hold chan struct{}
}

func (s *slowTables) Create(name string) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		<-s.hold
	}
	return s.FS.Create(name)
}

func TestFilesOfTheWriteAheadLog(t *testing.T) {
	fs, logs := threeFiles(t)
	if _, _, err := openLast(t, cloneFS(t, fs)); err != nil {
		t.Fatalf("undamaged: %v", err)
	}
	for i, name := range logs[:len(logs)-1] {
		t.Run(fmt.Sprintf("file %d is missing", i), func(t *testing.T) {
			image := cloneFS(t, fs)
			must(t, image.Remove(name))
			wantCorrupt(t, image)
		})
		t.Run(fmt.Sprintf("file %d lost its end", i), func(t *testing.T) {
			data := readFile(t, fs, name)
			for _, keep := range []int{0, recordEnds(data)[5], len(data) / 2} {
				image := cloneFS(t, fs)
				writeFile(t, image, name, data[:keep])
				wantCorrupt(t, image)
			}
		})
	}
	t.Run("a number in the header of a chunk is another one", func(t *testing.T) { // Pebble: the end of a file that was used before
		data := readFile(t, fs, logs[0])
		data[recordEnds(data)[5]+7]++
		image := cloneFS(t, fs)
		writeFile(t, image, logs[0], data)
		wantCorrupt(t, image)
	})
	t.Run("the newest file is missing", func(t *testing.T) { // can't be told from here, but by the sequence
		image := cloneFS(t, fs)
		must(t, image.Remove(logs[len(logs)-1]))
		_, was, err := openLast(t, cloneFS(t, fs))
		must(t, err)
		if _, now, err := openLast(t, image); err != nil || now >= was {
			t.Fatalf("sequence %d, was %d, %v", now, was, err)
		}
	})
}

// TestMissingMarkers: Pebble panics where its directory names no manifest any more, which must not be a panic of the node.
func TestMissingMarkers(t *testing.T) {
	fs, _, _ := chainOf(t, 3, 100)
	names, err := fs.List("log")
	must(t, err)
	for _, name := range names {
		if strings.HasPrefix(name, "marker.manifest") {
			must(t, fs.Remove(fs.PathJoin("log", name)))
		}
	}
	wantCorrupt(t, fs)
}

func wantCorrupt(t *testing.T, fs vfs.FS) {
	t.Helper()
	if _, _, err := openLast(t, fs); !errors.Is(err, ErrCorrupt) && !pebble.IsCorruptionError(err) {
		t.Fatalf("got %v", err)
	}
}

// tamper opens the directory with Pebble and changes records behind the store's back.
func tamper(t *testing.T, fs vfs.FS, change func(b *pebble.Batch)) {
	t.Helper()
	db, err := pebble.Open("log", &pebble.Options{FS: fs, Logger: silent{}, FormatMajorVersion: pebble.FormatVirtualSSTables})
	must(t, err)
	b := db.NewBatch()
	change(b)
	must(t, db.Apply(b, pebble.NoSync))
	must(t, db.Flush())
	must(t, db.Close())
}

// TestABrokenLogIsAloneWithIt breaks the records of one log in every way, and finds it, and nothing else, broken.
func TestABrokenLogIsAloneWithIt(t *testing.T) {
	victim := replica(5)
	put := func(key, rest []byte) func(b *pebble.Batch) {
		return func(b *pebble.Batch) {
			value := append(make([]byte, checksumBytes), rest...)
			seal(key, value)
			_ = b.Set(key, value, nil)
		}
	}
	state := func(id keys.ReplicaID, name byte) []byte { return append(appendReplica(nil, spaceState, id), name) }
	for name, change := range map[string]func(b *pebble.Batch){
		"an entry is missing":         func(b *pebble.Batch) { _ = b.Delete(entryKey(victim, 3), nil) },
		"the first entry is missing":  func(b *pebble.Batch) { _ = b.Delete(entryKey(victim, 1), nil) },
		"the newest committed entry":  func(b *pebble.Batch) { _ = b.Delete(entryKey(victim, 10), nil) },
		"all entries are missing":     func(b *pebble.Batch) { _ = b.DeleteRange(entryKey(victim, 0), entryKey(victim, 100), nil) },
		"an entry is garbage":         func(b *pebble.Batch) { _ = b.Set(entryKey(victim, 4), []byte("garbage"), nil) },
		"an entry is empty":           func(b *pebble.Batch) { _ = b.Set(entryKey(victim, 4), nil, nil) },
		"an entry of a lower term":    put(entryKey(victim, 5), []byte{0, 0}),
		"an entry without flags":      put(entryKey(victim, 5), nil),
		"an entry with unknown flags": put(entryKey(victim, 5), []byte{0x30, 1}),
		"an entry without a term":     put(entryKey(victim, 5), []byte{0}),
		"no position":                 func(b *pebble.Batch) { _ = b.Delete(state(victim, namePosition), nil) },
		"the position is garbage":     func(b *pebble.Batch) { _ = b.Set(state(victim, namePosition), []byte("garbage"), nil) },
		"the position is too long":    put(state(victim, namePosition), []byte{0, 0, 0}),
		"the position is too short":   put(state(victim, namePosition), []byte{0}),
		"the position is elsewhere":   put(state(victim, namePosition), []byte{2, 1}),
		"the hard state is garbage":   func(b *pebble.Batch) { _ = b.Set(state(victim, nameHardState), []byte("garbage"), nil) },
		"committed beyond the end":    put(state(victim, nameHardState), []byte{1, 1, 11}),
		"an unknown state record":     put(state(victim, '?'), []byte{1}),
		"a short entry key":           put(appendReplica(nil, spaceEntry, victim), []byte{0, 1}),
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			s := mustOpen(t, Options{FS: fs})
			for i := range 10 {
				must(t, write(s, Write{Log: s.Log(replica(i)), Entries: run(1, 10, 1, 20), HardState: hard(1, 1, 10), Sync: true}))
			}
			mustClose(t, s)
			tamper(t, fs, change)
			s = mustOpen(t, Options{FS: fs})
			defer mustClose(t, s)
			for i := range 10 {
				if err := s.Log(replica(i)).Check(); (i == 5) != (err != nil) || (err != nil && !errors.Is(err, ErrCorrupt)) {
					t.Errorf("log of %s: %v", replica(i), err)
				}
			}
			checkBroken(t, s, victim)
		})
	}
}

// checkBroken: a broken log takes no writes, is listed, and can be removed and made anew.
func checkBroken(t *testing.T, s *Store, id keys.ReplicaID) {
	t.Helper()
	if err := write(s, Write{Log: s.Log(id), Entries: run(11, 1, 1, 1), Sync: true}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a write to a broken log got %v", err)
	}
	if n := len(s.Replicas()); n != 10 {
		t.Errorf("%d replicas are listed", n)
	}
	must(t, s.Remove(id))
	must(t, write(s, Write{Log: s.Log(id), Entries: run(1, 1, 1, 1), Sync: true}))
	must(t, s.Log(id).Check())
}

// TestRecordsOfTheStore fails Open where the store as a whole can't be relied on.
func TestRecordsOfTheStore(t *testing.T) {
	for name, change := range map[string]func(b *pebble.Batch){
		"no batch numbers": func(b *pebble.Batch) { _ = b.Delete(batchKey, nil) },
		"bad numbers":      func(b *pebble.Batch) { _ = b.Set(batchKey, []byte("garbage"), nil) },
		"no format":        func(b *pebble.Batch) { _ = b.Delete(formatKey, nil) },
		"a newer format": func(b *pebble.Batch) {
			value := []byte{0, 0, 0, 0, formatSegments + 1}
			seal(formatKey, value)
			_ = b.Set(formatKey, value, nil)
		},
		"a state key of no replica":  func(b *pebble.Batch) { _ = b.Set([]byte{spaceState, 1}, nil, nil) },
		"an entry key of no replica": func(b *pebble.Batch) { _ = b.Set([]byte{spaceEntry, 1}, nil, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			s := mustOpen(t, Options{FS: fs})
			must(t, write(s, Write{Log: s.Log(replica(0)), Entries: run(1, 1, 1, 1), Sync: true}))
			mustClose(t, s)
			tamper(t, fs, change)
			if s, err := Open("log", Options{FS: fs}); err == nil {
				mustClose(t, s)
				t.Fatal("it opened")
			}
		})
	}
}
