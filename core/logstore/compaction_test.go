package logstore

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"
)

// flip changes a byte of a file where it stands, so that whoever has it open reads the change.
func flip(t *testing.T, fs vfs.FS, name string, offset int64) {
	t.Helper()
	b := readFile(t, fs, name)
	f, err := fs.OpenReadWrite(name)
	must(t, err)
	_, err = f.WriteAt([]byte{b[offset] ^ 0x10}, offset)
	must(t, errors.Join(err, f.Close()))
}

// oneTable leaves the entries of two logs in one table of many blocks.
func oneTable(t *testing.T, fs vfs.FS) (name string) {
	t.Helper()
	s := mustOpen(t, Options{FS: fs, DisableAutomaticCompactions: true})
	for i := range 2 {
		must(t, write(s, Write{Log: s.Log(replica(i)), Entries: run(1, 100, 1, 5_000), Sync: true}))
	}
	must(t, s.db.Flush())
	mustClose(t, s)
	names := filesOf(t, fs, ".sst")
	return names[len(names)-1]
}

// TestDamagedBlockSurvivesCompaction: a compaction must not drop what it cannot read.
func TestDamagedBlockSurvivesCompaction(t *testing.T) {
	for _, offset := range []int64{0, 100, 300_000} { // first block, and one in the middle
		t.Run(fmt.Sprint("offset=", offset), func(t *testing.T) {
			mem := vfs.NewMem()
			name := oneTable(t, mem)
			flip(t, mem, name, offset)
			// Not by Open, which reads everything, so that the block would be in the cache.
			disk := newFreezer(mem, func(error) {})
			db, err := openPebble("log", disk, Options{DisableAutomaticCompactions: true}.withDefaults())
			must(t, err)
			must(t, db.Set([]byte{spaceStore, 0xff}, nil, pebble.Sync))
			must(t, db.Flush())
			_ = db.Compact([]byte{spaceStore}, []byte{spaceEnd}, false) // may well say that all is fine
			if err := disk.err(); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), name) {
				t.Fatalf("the error names neither kind nor table: %v", err)
			}
			must(t, db.Close())

			flip(t, mem, name, offset) // as it was
			s := mustOpen(t, Options{FS: mem})
			defer mustClose(t, s)
			for i := range 2 {
				l := s.Log(replica(i))
				if got, err := l.LastIndex(); got != 100 || err != nil || l.Check() != nil {
					t.Fatalf("log %d ends at %d: %v, %v", i, got, err, l.Check())
				}
			}
		})
	}
}

// TestCompactionThatCannotReadStopsTheStore, in a way that whoever uses it can tell; the process goes on.
func TestCompactionThatCannotReadStopsTheStore(t *testing.T) {
	mem := vfs.NewMem()
	name := oneTable(t, mem)
	fatal := make(chan error, 2)
	s := mustOpen(t, Options{
		FS: mem, MemTableBytes: 64 << 10, BlockCacheBytes: 1, EntryCacheBytes: -1, DisableAutomaticCompactions: true,
		OnFatal: func(err error) { fatal <- err },
	})
	flip(t, mem, name, 300_000)
	must(t, write(s, Write{Log: s.Log(replica(0)), Entries: run(101, 1, 1, 10), Sync: true}))
	must(t, s.db.Flush())
	_, readErr := s.Log(replica(1)).Entries(1, 101, raft1TiB)
	must(t, readErr)
	calls := map[string]func() error{
		"reclaim": s.Reclaim,
		"OnFatal": func() error { return <-fatal },
		"write":   func() error { return write(s, Write{Log: s.Log(replica(0)), Entries: run(102, 1, 1, 10), Sync: true}) },
		"read":    func() error { _, err := s.Log(replica(1)).Entries(1, 101, raft1TiB); return err },
		"close":   s.Close,
	}
	for _, name := range []string{"reclaim", "OnFatal", "write", "read", "close"} {
		if err := calls[name](); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s got %v", name, err)
		}
	}
	if err := s.Log(replica(1)).Check(); err != nil {
		t.Errorf("a log is called damaged whose bytes are not: %v", err)
	}
}

// TestPebbleLosesWhatACompactionCannotRead is why tables are watched. If it fails, Pebble has learnt to tell.
func TestPebbleLosesWhatACompactionCannotRead(t *testing.T) {
	mem := vfs.NewMem()
	flip(t, mem, oneTable(t, mem), 0)
	db, err := pebble.Open("log", &pebble.Options{FS: mem, Logger: silent{}, DisableAutomaticCompactions: true})
	must(t, err)
	defer db.Close()
	must(t, db.Set(entryKey(replica(0), 101), []byte("more"), pebble.Sync))
	must(t, db.Flush())
	if err := db.Compact([]byte{spaceStore}, []byte{spaceEnd}, false); err != nil {
		t.Fatalf("Pebble reports it by itself: %v", err)
	}
	if _, _, err := db.Get(batchKey); !errors.Is(err, pebble.ErrNotFound) {
		t.Fatalf("Pebble has kept the first block by itself: %v", err)
	}
}

// TestReaderOfADamagedBlock costs the log that is read, not the store.
func TestReaderOfADamagedBlock(t *testing.T) {
	mem := vfs.NewMem()
	name := oneTable(t, mem)
	s := mustOpen(t, Options{FS: mem, MemTableBytes: 64 << 10, BlockCacheBytes: 1, EntryCacheBytes: -1, DisableAutomaticCompactions: true})
	defer mustClose(t, s)
	flip(t, mem, name, 300_000)
	if _, err := s.Log(replica(0)).Entries(1, 101, raft1TiB); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("got %v", err)
	}
	if s.Err() != nil || s.Log(replica(1)).Check() != nil {
		t.Fatalf("the store has %v, the other log %v", s.Err(), s.Log(replica(1)).Check())
	}
	must(t, write(s, Write{Log: s.Log(replica(1)), Entries: run(101, 1, 1, 10), Sync: true}))
}

// TestScrubFindsDamagedEntries: the logs that have entries in a damaged block say so, the others do not.
func TestScrubFindsDamagedEntries(t *testing.T) {
	mem := vfs.NewMem()
	name := oneTable(t, mem)
	s := mustOpen(t, Options{FS: mem, MemTableBytes: 64 << 10, BlockCacheBytes: 1, EntryCacheBytes: -1, DisableAutomaticCompactions: true})
	defer mustClose(t, s)
	read := 0
	wait := func(bytes int) error { read += bytes; return nil }
	must(t, s.Scrub(wait))
	if size := len(readFile(t, mem, name)); read < size*9/10 {
		t.Fatalf("of %d bytes %d were read", size, read)
	}
	flip(t, mem, name, 300_000)
	if err := s.Scrub(wait); !errors.Is(err, ErrCorrupt) {
		t.Errorf("the scrub found %v", err)
	}
	if err := s.Log(replica(0)).Check(); !errors.Is(err, ErrCorrupt) {
		t.Errorf("the damaged log says %v", err)
	}
	if err := errors.Join(s.Err(), s.Log(replica(1)).Check()); err != nil {
		t.Error(err)
	}
	stop := errors.New("stop")
	if err := s.Scrub(func(int) error { return stop }); !errors.Is(err, stop) {
		t.Errorf("a scrub that is to stop got %v", err)
	}
}
