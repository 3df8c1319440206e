package logstore

import (
	"testing"

	"github.com/cockroachdb/pebble/vfs"
)

func TestEvictedEntriesStayReadable(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem()})
	defer mustClose(t, s)
	l := s.Log(replica(1))
	must(t, write(s, Write{Log: l, Entries: run(1, 100, 1, 1000), HardState: hard(1, 1, 100), Sync: true}))
	before := s.Stats()
	for _, index := range []uint64{50, 100} {
		s.Evict(l, index)
		s.Step()
		if entries, err := l.Entries(1, 101, 1<<30); err != nil || len(entries) != 100 {
			t.Fatalf("evicted up to %d: read %d entries, %v", index, len(entries), err)
		}
		if st := s.Stats(); st.CacheBytes >= before.CacheBytes || (st.CacheBytes == 0) != (index == 100) || st.Batches != before.Batches {
			t.Errorf("evicted up to %d: %+v, before: %+v", index, st, before)
		}
	}
}

//suite:norace
func TestShortLogsAreFlushedEarly(t *testing.T) {
	opts := Options{FS: vfs.NewMem(), GrowWithLogs: true}
	s := mustOpen(t, opts)
	l, next := s.Log(replica(1)), uint64(1)
	appendMB := func(n int, truncate bool) {
		for range n {
			must(t, write(s, Write{Log: l, Entries: run(next, 10, 1, 100_000), HardState: hard(1, 1, next+9), Sync: true}))
			if next += 10; truncate {
				s.Truncate(l, next-10)
			}
		}
	}
	if appendMB(40, true); s.flushAt != 8<<20 || s.unflushed > s.flushAt {
		t.Errorf("a short log: %d bytes are unflushed, the next flush is at %d", s.unflushed, s.flushAt)
	}
	if appendMB(70, false); s.flushAt <= 12<<20 {
		t.Errorf("a log of 70 MB: the next flush is at %d bytes", s.flushAt)
	}
	mustClose(t, s)
	s = mustOpen(t, opts)
	defer mustClose(t, s)
	if last, err := s.Log(replica(1)).LastIndex(); err != nil || last != next-1 {
		t.Errorf("reopened at index %d, want %d: %v", last, next-1, err)
	}
}
