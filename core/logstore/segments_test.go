package logstore

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/engine/space/spacetest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const testSegmentBytes = 4 * blockBytes

func always() bool { return true }

// upgradedAfter has the store switch to small segments after so many steps.
func upgradedAfter(steps int, o Options) Options {
	o.SegmentBytes, o.MayUpgrade = testSegmentBytes, func() bool { steps--; return steps < 0 }
	return o
}

func segmented(o Options) Options { return upgradedAfter(0, o) }

// appendTo writes the next n entries of a log, one batch each, and commits none.
func appendTo(t *testing.T, s *Store, log, n, dataBytes int) {
	t.Helper()
	l := s.Log(replica(log))
	for range n {
		last, _ := l.LastIndex()
		must(t, write(s, Write{Log: l, Entries: run(last+1, 1, 1, dataBytes), Sync: true}))
	}
}

// twoLogs writes 30 entries to each of two logs, so that some segments are retired and reused.
func twoLogs(t *testing.T) (fs *vfs.MemFS, s *Store) {
	t.Helper()
	fs = vfs.NewMem()
	s = mustOpen(t, segmented(Options{FS: fs, EntryCacheBytes: -1}))
	for range 30 {
		appendTo(t, s, 0, 1, 100)
		appendTo(t, s, 1, 1, 100)
	}
	if s.retired.Load() == 0 || len(s.chain.sealed) < 3 {
		t.Fatalf("%d segments are retired, and %d sealed", s.retired.Load(), len(s.chain.sealed))
	}
	return fs, s
}

func TestGoldenFrame(t *testing.T) {
	var b frameBuilder
	b.reset()
	l := newLog(nil, replica(5))
	b.record(kindReset, l.id)
	b.run(l, place{}, run(7, 1, 300, 2))
	b.record(namePosition, l.id, 6, 5)
	b.record(nameHardState, l.id, 300, 2, 7)
	h := header{id: 0x0102030405060708, place: place{9, blockBytes}, sequence: 258, previous: 0xaabbccdd}
	p := b.finish(&h)
	const want = "c194a91e" + "0102030405060708" + "0000000000000009" + "00001000" + "0000000000000102" + "aabbccdd" +
		"0000000a" + "0000001e" + "e593453c" + "097b01c62f40ac02372e" +
		"72010503" + "6501050307010af8a8c1be09" + "700105030605" + "68010503ac020207"
	if got := hex.EncodeToString(p[:h.bytes()]); got != want || len(p) != blockBytes {
		t.Errorf("a frame of %d bytes begins with %s", len(p), got)
	}
}

// TestFixtureOfFormat2 opens a directory with retired, sealed and reused segments, which twoLogs once wrote.
func TestFixtureOfFormat2(t *testing.T) {
	fs := vfs.NewMem()
	_, err := vfs.Clone(vfs.Default, fs, "testdata/format2", "log")
	must(t, err)
	s := mustOpen(t, Options{FS: fs})
	defer mustClose(t, s)
	want := model{replica(0): {entries: run(1, 30, 1, 100)}, replica(1): {entries: run(1, 30, 1, 100)}}
	if err := want.diff(s); err != nil || s.Sequence() != 62 || !s.segmented.Load() {
		t.Fatalf("sequence %d: %v", s.Sequence(), err)
	}
}

// TestUpgradeContinuesTheSequence, or the node would count as one that has lost its disk.
func TestUpgradeContinuesTheSequence(t *testing.T) {
	fs, may := vfs.NewMem(), false
	s := mustOpen(t, Options{FS: fs, MayUpgrade: func() bool { return may }})
	appendTo(t, s, 0, 5, 10)
	before := s.Sequence()
	if files := filesOf(t, fs, segmentSuffix); len(files) > 0 {
		t.Fatalf("%v exist before the upgrade", files)
	}
	may = true
	appendTo(t, s, 0, 1, 10)
	mustClose(t, s)
	if last, sequence, err := openLast(t, fs); err != nil || last != 6 || sequence != before+2 {
		t.Fatalf("last %d, sequence %d after %d: %v", last, sequence, before, err)
	}
}

// TestDamagedFrames damages each part of each frame that is still in a segment.
//
//suite:norace
func TestDamagedFrames(t *testing.T) {
	fs, s := twoLogs(t)
	newest, sequence := s.chain.next, s.Sequence()
	places := []place{{newest.segment, newest.offset - blockBytes}, {newest.segment, newest.offset - 2*blockBytes}}
	for _, seg := range s.chain.sealed[:3] {
		places = append(places, place{seg.end.segment, 0}, place{seg.end.segment, seg.end.offset - blockBytes})
	}
	mustClose(t, s)
	for i, p := range places {
		name := s.files.path(p.segment)
		f, _ := frameAt(readFile(t, fs, name), s.chain.id, p)
		for part, at := range map[string]int{"header": 30, "data": headerBytes + 20, "directory": f.bytes() - 1} {
			image := cloneFS(t, fs)
			flip(t, image, name, int64(p.offset)+int64(at))
			s, err := Open("log", Options{FS: image})
			switch {
			case i == 0 && (err != nil || s.Sequence() != sequence-1 || s.Log(replica(1)).Check() != nil):
				t.Fatalf("the %s of the newest frame is no torn end: %v", part, err)
			case i > 0 && part != "data" && !errors.Is(err, ErrCorrupt):
				t.Fatalf("the %s at %v: %v", part, p, err)
			case i > 0 && part == "data":
				must(t, err)
				if a, b := s.Log(replica(0)).Check(), s.Log(replica(1)).Check(); (a == nil) == (b == nil) || s.Sequence() != sequence {
					t.Fatalf("the data at %v: sequence %d, %v, %v", p, s.Sequence(), a, b)
				}
			}
			if err == nil {
				mustClose(t, s)
			}
		}
	}
}

func TestLostAndMisplacedFiles(t *testing.T) {
	fs, s := twoLogs(t)
	first, path := s.chain.sealed[0].end.segment, s.files.path
	mustClose(t, s)
	other, s2 := twoLogs(t)
	mustClose(t, s2)
	removeAll := func(image *vfs.MemFS, keep func(name string) bool) {
		for _, name := range slices.DeleteFunc(filesOf(t, image, ""), keep) {
			must(t, image.Remove(name))
		}
	}
	isSegment := func(name string) bool { return strings.HasSuffix(name, segmentSuffix) }
	for name, change := range map[string]func(image *vfs.MemFS){
		"the first is missing":  func(image *vfs.MemFS) { must(t, image.Remove(path(first))) },
		"the second is missing": func(image *vfs.MemFS) { must(t, image.Remove(path(first+1))) },
		"all are missing":       func(image *vfs.MemFS) { removeAll(image, func(n string) bool { return !isSegment(n) }) },
		"only they are left":    func(image *vfs.MemFS) { removeAll(image, isSegment) },
		"one is truncated":      func(image *vfs.MemFS) { writeFile(t, image, path(first), readFile(t, fs, path(first))[:2*blockBytes]) },
		"one has its old bytes": func(image *vfs.MemFS) { writeFile(t, image, path(first+1), readFile(t, fs, path(first))) },
		"one is another node's": func(image *vfs.MemFS) { writeFile(t, image, path(first), readFile(t, other, path(first))) },
	} {
		t.Run(name, func(t *testing.T) {
			image := cloneFS(t, fs)
			change(image)
			wantCorrupt(t, image)
			wantCorrupt(t, image) // the first attempt has repaired nothing
		})
	}
}

// TestTornFrameIsSuperseded: its number is used again in the next segment, so its header stays.
func TestTornFrameIsSuperseded(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, segmented(Options{FS: fs}))
	appendTo(t, s, 0, 3, 100)
	mustClose(t, s)
	flip(t, fs, s.files.path(1), 2*blockBytes+headerBytes+20)
	s = mustOpen(t, segmented(Options{FS: fs}))
	appendTo(t, s, 0, 1, 3*blockBytes)
	appendTo(t, s, 0, 1, 100)
	mustClose(t, s)
	s = mustOpen(t, Options{FS: cloneFS(t, fs)})
	must(t, model{replica(0): {entries: slices.Concat(run(1, 2, 1, 100), run(3, 1, 1, 3*blockBytes), run(4, 1, 1, 100))}}.diff(s))
	mustClose(t, s)
	flip(t, fs, s.files.path(2), 10) // the torn frame must not stand in for its successor
	wantCorrupt(t, fs)
}

// TestBrokenLogStaysBroken after a checkpoint has retired the evidence. Its entries were acknowledged.
func TestBrokenLogStaysBroken(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, segmented(Options{FS: fs}))
	appendTo(t, s, 0, 1, 100)
	appendTo(t, s, 1, 9, 100)
	flip(t, fs, s.files.path(1), headerBytes+20)
	if err := s.Scrub(func(int) error { return nil }); !errors.Is(err, ErrCorrupt) || s.Log(replica(0)).Check() == nil {
		t.Fatalf("the scrub found %v", err)
	}
	must(t, s.Scrub(func(int) error { return nil }))
	mustClose(t, s)
	s = mustOpen(t, Options{FS: fs})
	if err := s.Log(replica(0)).Check(); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("after a restart: %v", err)
	}
	must(t, s.Remove(replica(0)))
	appendTo(t, s, 0, 1, 10)
	for range 2 {
		mustClose(t, s)
		s = mustOpen(t, Options{FS: fs})
		must(t, model{replica(0): {entries: run(1, 1, 1, 10)}, replica(1): {entries: run(1, 9, 1, 100)}}.diff(s))
		must(t, s.Reclaim())
	}
	mustClose(t, s)
}

// TestScrubHealsADamagedDirectory, which would otherwise fail the next Open.
func TestScrubHealsADamagedDirectory(t *testing.T) {
	fs, s := twoLogs(t)
	flip(t, fs, s.files.path(s.chain.sealed[1].end.segment), 30)
	if err := s.Scrub(func(int) error { return nil }); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("the scrub found %v", err)
	}
	mustClose(t, s)
	if last, _, err := openLast(t, fs); err != nil || last != 30 {
		t.Fatalf("last %d: %v", last, err)
	}
}

// TestSegmentsAreBounded whatever the logs retain, and entries that are truncated in time are not copied.
//
//suite:norace
func TestSegmentsAreBounded(t *testing.T) {
	for name, c := range map[string]struct {
		truncate   bool
		indexBytes uint64
		most       int
	}{
		"truncated":     {true, 1 << 20, leastSegments + 2},
		"retained":      {false, 1 << 20, mostSegments + 2},
		"a small index": {false, 16 << 10, 16<<10/int(extentBytes)/8 + 2},
	} {
		fs := vfs.NewMem()
		s := mustOpen(t, segmented(Options{FS: fs, MemTableBytes: 4 * c.indexBytes, EntryCacheBytes: -1}))
		appendTo(t, s, 9, 1, 10) // an idle log pins nothing
		const rounds = 600
		for i := range uint64(rounds) {
			for log := range 4 {
				s.Append(Write{Log: s.Log(replica(log)), Entries: run(i+1, 1, 1, 1800), Sync: true})
				if c.truncate {
					s.Truncate(s.Log(replica(log)), i)
				}
			}
			s.Step()
			if n := len(filesOf(t, fs, segmentSuffix)); n > c.most {
				t.Fatalf("%s: %d segments", name, n)
			}
		}
		if copied := s.db.Metrics().WAL.BytesIn; c.truncate != (copied < rounds*1800) {
			t.Errorf("%s: %d bytes went to Pebble", name, copied)
		}
		readAll(t, s.Log(replica(0)), 1)
		for log := range 4 {
			s.Truncate(s.Log(replica(log)), rounds)
		}
		s.Step()
		must(t, errors.Join(s.Reclaim(), s.Trim()))
		if files, st := filesOf(t, fs, segmentSuffix), s.Stats(); len(files) > 0 || st.TableBytes > 10_000 {
			t.Errorf("%s: %v and %d bytes are left", name, files, st.TableBytes)
		}
		mustClose(t, s)
	}
}

// TestScatteredEntriesAreReadInPieces, so that no read waits for thousands of blocks.
func TestScatteredEntriesAreReadInPieces(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem(), EntryCacheBytes: -1, MayUpgrade: always})
	defer mustClose(t, s)
	for i := range uint64(readExtents + 10) {
		s.Append(Write{Log: s.Log(replica(0)), Entries: run(i+1, 1, 1, 10)})
	}
	s.Step()
	if got, err := s.Log(replica(0)).Entries(2, readExtents+11, raft1TiB); err != nil || len(got) != readExtents {
		t.Fatalf("%d entries, %v", len(got), err)
	}
}

// TestReadDuringACheckpoint finds its segment gone, and reads from Pebble instead.
func TestReadDuringACheckpoint(t *testing.T) {
	var s *Store
	var armed atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op, name string) error {
		if op == errorfs.OpOpen && strings.HasSuffix(name, segmentSuffix) && armed.CompareAndSwap(true, false) {
			return s.checkpointAll(0)
		}
		return nil
	}))
	s = mustOpen(t, segmented(Options{FS: fs, EntryCacheBytes: -1}))
	defer mustClose(t, s)
	appendTo(t, s, 0, 6, 100)
	armed.Store(true)
	must(t, model{replica(0): {entries: run(1, 6, 1, 100)}}.diff(s))
	if s.retired.Load() != 2 {
		t.Fatalf("%d segments are retired", s.retired.Load())
	}
}

// TestReadAfterATruncation that was published after the reader had looked is no corruption.
func TestReadAfterATruncation(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem(), EntryCacheBytes: -1})
	defer mustClose(t, s)
	appendTo(t, s, 0, 6, 100)
	l := s.Log(replica(0))
	s.Truncate(l, 4)
	s.Step()
	if _, _, err := l.readStored(2, 7, &readRoom{left: raft1TiB}); errors.Is(err, ErrCorrupt) || err == nil || l.Check() != nil {
		t.Fatalf("got %v, check %v", err, l.Check())
	}
}

type refusingFile struct{ *os.File }

func (refusingFile) WriteAt([]byte, int64) (int, error) { return 0, syscall.EINVAL }

// TestDirectIORefused by open, as on older tmpfs, or by the write, as with blocks above 4 KiB.
func TestDirectIORefused(t *testing.T) {
	for _, atOpen := range []bool{true, false} {
		dir, opened := t.TempDir(), 0
		s, err := Open(dir, segmented(Options{}))
		must(t, err)
		s.files.openDirect = func(path string) (directFile, error) {
			if opened++; atOpen {
				return nil, &os.PathError{Op: "open", Path: path, Err: syscall.EINVAL}
			}
			f, err := os.Open(path)
			return refusingFile{f}, err
		}
		appendTo(t, s, 0, 10, 100)
		mustClose(t, s)
		s, err = Open(dir, Options{ReadOnly: true})
		must(t, err)
		if err := (model{replica(0): {entries: run(1, 10, 1, 100)}}).diff(s); err != nil || opened != 1 {
			t.Errorf("after %d attempts: %v", opened, err)
		}
		mustClose(t, s)
	}
}

// TestSegmentsOnAFullDisk: writes wait, and a missing spare is no failure.
func TestSegmentsOnAFullDisk(t *testing.T) {
	for _, room := range []int64{0, 1, 500, 40_000, 300_000} {
		mem := vfs.NewMem()
		disk := spacetest.New(mem, 1<<30)
		s := mustOpen(t, segmented(Options{FS: disk, MemTableBytes: 64 << 10}))
		appendTo(t, s, 0, 1, 3000)
		ctx, cancel := context.WithCancel(t.Context())
		ended, written := make(chan error, 1), make(chan error, 1)
		go func() { ended <- s.Run(ctx) }()
		disk.SetRoom(room)
		go func() {
			done := make(chan error, 1)
			var err error
			for i := uint64(2); i <= 200 && err == nil; i++ {
				s.Append(Write{Log: s.Log(replica(0)), Entries: run(i, 1, 1, 3000), Sync: true, Done: func(err error) { done <- err }})
				err = <-done
			}
			written <- err
		}()
		testenv.Await(t, "the disk to be full", s.Starved)
		disk.SetRoom(1 << 30)
		must(t, <-written)
		cancel()
		must(t, <-ended)
		mustClose(t, s)
		s = mustOpen(t, Options{FS: mem})
		must(t, model{replica(0): {entries: run(1, 200, 1, 3000)}}.diff(s))
		mustClose(t, s)
	}
}

// TestCrashWhileMakingASpare fails each write and sync of that.
func TestCrashWhileMakingASpare(t *testing.T) {
	for n := int64(1); ; n++ {
		disk := newCrashFS(0)
		s := mustOpen(t, segmented(Options{FS: disk.fs(), OnFatal: disk.onFatal}))
		h := play(t, newScript(2, 2), s, 2)
		disk.left.Store(n)
		s.clean(true)
		spares := s.files.spares()
		disk.left.Store(0)
		closeStopped(t, s, disk)
		checkImages(t, rand.New(rand.NewPCG(uint64(n), 4)), disk.mem, h)
		if !disk.hit.Load() {
			if spares != 1 {
				t.Fatalf("%d spares", spares)
			}
			return
		}
	}
}

func FuzzFrame(f *testing.F) {
	f.Add([]byte("data"), []byte{kindEntries, 1, 1, 1, 1, 1, 4, 0, nameHardState, 1, 1, 1, 1, 1, 1})
	f.Fuzz(func(t *testing.T, data, directory []byte) {
		var b frameBuilder
		b.reset()
		copy(b.extend(len(data)), data)
		b.directory = directory
		got, ok := frameAt(b.finish(&header{id: 1}), 1, place{})
		if !ok || !bytes.Equal(got.body, slices.Concat(data, directory)) {
			t.Fatalf("got %+v", got)
		}
		if err := got.each(func(*change) {}); got.intact() && err != nil {
			t.Fatalf("an intact frame: %v", err)
		}
	})
}
