package logstore

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// history is the model after every batch, and which of them the store has acknowledged.
type history struct {
	after []model // after[i] is the model after batch i, of those that carried changes
	acked int     // index into after: what must survive
	seq   []uint64
}

// record is called after each Step with the model of everything queued so far.
func (h *history) record(m model, sequence uint64) {
	h.after = append(h.after, m.clone())
	h.seq = append(h.seq, sequence)
}

// survivor is the index of the recorded state that the store is in.
func (h *history) survivor(s *Store) (int, error) {
	var err error
	for i := len(h.after) - 1; i >= 0; i-- {
		if err = h.after[i].diff(s); err == nil {
			return i, nil
		}
		if i == h.acked {
			err = fmt.Errorf("against the last acknowledged state: %w", err)
			return -1, err
		}
	}
	return -1, err
}

// crashFS fails the n-th write or sync, if n is positive. Behind that the store writes nothing: what the file system holds is what a
// crash would leave, and everything that was not synced may be taken away as well.
type crashFS struct {
	mem  *vfs.MemFS
	left atomic.Int64 // operations until the failure
	ops  atomic.Int64 // all of them
	hit  atomic.Bool  // it has failed

	failed atomic.Value // name of the file
	fatal  atomic.Int64 // calls of onFatal
	after  atomic.Int64 // operations on the same file behind the failure, and on any file behind the call of onFatal
}

// onFatal is for Options.OnFatal.
func (c *crashFS) onFatal(error) { c.fatal.Add(1) }

var errDisk = errors.New("input/output error")

func newCrashFS(n int64) *crashFS {
	c := &crashFS{mem: vfs.NewStrictMem()}
	c.left.Store(n)
	return c
}

func (c *crashFS) fs() vfs.FS {
	return syncsAreSyncs{errorfs.Wrap(c.mem, errorfs.InjectorFunc(func(op errorfs.Op, name string) error {
		switch op {
		case errorfs.OpFileWrite, errorfs.OpFileWriteAt, errorfs.OpFileSync, errorfs.OpCreate, errorfs.OpRename, errorfs.OpReuseForRewrite:
		default:
			return nil
		}
		c.ops.Add(1)
		if (c.hit.Load() && c.failed.Load() == name) || c.fatal.Load() > 0 {
			c.after.Add(1)
		}
		if c.left.Add(-1) == 0 {
			c.failed.Store(name)
			c.hit.Store(true)
			return errDisk
		}
		return nil
	}))}
}

// syncsAreSyncs makes the write-ahead log use the one call that errorfs can fail: it lets SyncData pass.
type syncsAreSyncs struct{ vfs.FS }

type syncedFile struct{ vfs.File }

func (f syncedFile) SyncData() error { return f.Sync() }

func (s syncsAreSyncs) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return syncedFile{f}, nil
}

func (s syncsAreSyncs) Create(name string) (vfs.File, error) { return s.wrap(s.FS.Create(name)) }

func (s syncsAreSyncs) ReuseForWrite(oldname, newname string) (vfs.File, error) {
	return s.wrap(s.FS.ReuseForWrite(oldname, newname))
}

func (s syncsAreSyncs) OpenReadWrite(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return s.wrap(s.FS.OpenReadWrite(name, opts...))
}

// play runs a script until its end or the failure, and keeps its history.
func play(t *testing.T, g *script, s *Store, changes int) *history {
	t.Helper()
	h := &history{}
	h.record(model{}, s.Sequence())
	var planned model
	for round := range changes {
		if sealed := s.chain.sealed; len(sealed) > 1 && round%3 == 0 { // sooner than the cleaner would
			_ = s.checkpointAll(sealed[0].end.segment) // a failure shows below
		}
		asked, failed := false, false
		for range 1 + g.rng.IntN(4) {
			g.change(s, func(err error) {
				switch {
				case s.Err() == nil && err != nil:
					t.Errorf("a write that fits got %v", err)
				case err != nil:
					failed = true
				}
			})
		}
		planned = g.m.clone()
		batches, syncs := s.Stats().Batches, s.Stats().Syncs
		for s.Step() {
		}
		st := s.Stats()
		asked = st.Syncs > syncs
		if s.Err() != nil {
			h.record(planned, 0) // the batch may be there or not
			return h
		}
		if failed {
			t.Fatal("Done got an error, the store has none")
		}
		if st.Batches > batches {
			h.record(planned, s.Sequence())
			if asked {
				h.acked = len(h.after) - 1
			}
		} else if s.opts.MayUpgrade != nil { // an upgrade or a checkpoint writes what waits for a batch
			h.record(planned, 0)
		}
	}
	h.record(planned, 0) // Close writes what waits for a batch
	return h
}

// TestCrashAtAnyWriteOrSync fails one write or sync of a run, looks at how the store takes it, and then at what is left on disk
// of a process that died there, of a machine that died there, and of one whose disk had written parts of what was not synced.
//
//suite:norace
func TestCrashAtAnyWriteOrSync(t *testing.T) {
	eachSeed(t, testenv.Soak(60, 800), func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 3))
		disk := newCrashFS(1 + rng.Int64N(250))
		opts := Options{FS: disk.fs(), MemTableBytes: 64 << 10 << (seed % 3), OnFatal: disk.onFatal}
		if seed%2 == 0 {
			opts = upgradedAfter(rng.IntN(20), opts)
		}
		s, err := Open("log", opts)
		if err != nil {
			if !disk.hit.Load() {
				t.Fatal(err)
			}
			checkImages(t, rng, disk.mem, &history{after: []model{{}}})
			return
		}
		g := newScript(seed, 1+int(seed%8))
		h := play(t, g, s, 60)
		if disk.hit.Load() {
			checkStopped(t, s, disk)
		}
		closeStopped(t, s, disk)
		checkImages(t, rng, disk.mem, h)
	})
}

// checkStopped holds I5.
func checkStopped(t *testing.T, s *Store, disk *crashFS) {
	t.Helper()
	for s.Err() == nil { // it failed on another goroutine, just now
		runtime.Gosched()
	}
	if !errors.Is(s.Err(), errDisk) && !strings.Contains(s.Err().Error(), errDisk.Error()) {
		t.Fatalf("stopped with %v", s.Err())
	}
	before := disk.ops.Load()
	for range 3 {
		if err := write(s, Write{Log: s.Log(replica(0)), Entries: run(1, 1, 1, 10), Sync: true}); err != s.Err() {
			t.Fatalf("a write after the failure got %v", err)
		}
	}
	if err := s.Remove(replica(0)); !errors.Is(err, s.Err()) && s.Log(replica(0)).hasRecords() {
		t.Fatalf("removal after the failure got %v", err)
	}
	if n := disk.ops.Load() - before; n != 0 {
		t.Fatalf("%d operations on a disk that has failed", n)
	}
}

// closeStopped closes a store, whether it has stopped or not, and sees that nothing came after the failure.
func closeStopped(t *testing.T, s *Store, disk *crashFS) {
	t.Helper()
	err := s.Close()
	if disk.hit.Load() != (err != nil) {
		t.Fatalf("disk failed: %v, close: %v", disk.hit.Load(), err)
	}
	if err != nil && disk.fatal.Load() != 1 {
		t.Fatalf("OnFatal was called %d times", disk.fatal.Load())
	}
	if n := disk.after.Load(); n > 1 { // one may have been on its way on another goroutine
		t.Fatalf("%d writes or syncs after the one that failed", n)
	}
}

// checkImages opens the three images of a crash.
func checkImages(t *testing.T, rng *rand.Rand, mem *vfs.MemFS, h *history) {
	t.Helper()
	everything := cloneFS(t, mem)
	mem.ResetToSyncedState()
	synced := cloneFS(t, mem)
	checkImage(t, "all that was written", cloneFS(t, everything), h)
	checkImage(t, "all that was synced", cloneFS(t, synced), h)
	for i := range 4 {
		checkImage(t, fmt.Sprintf("torn, %d", i), tear(t, rng, synced, everything), h)
	}
}

func checkImage(t *testing.T, name string, fs vfs.FS, h *history) {
	t.Helper()
	for range 2 { // the second time what the first one has made of it
		s, err := Open("log", Options{FS: fs, MemTableBytes: 64 << 10})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		i, err := h.survivor(s)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if h.seq != nil && h.seq[i] != 0 && s.Sequence() < h.seq[i] {
			t.Fatalf("%s: sequence %d, want %d", name, s.Sequence(), h.seq[i])
		}
		mustClose(t, s)
	}
	if len(filesOf(t, fs, segmentSuffix)) > 0 {
		checkContinues(t, name, fs, h)
	}
}

// checkContinues writes over what a crash has torn, and retires the segments that Open has replayed.
func checkContinues(t *testing.T, name string, fs vfs.FS, h *history) {
	t.Helper()
	s := mustOpen(t, segmented(Options{FS: fs, MemTableBytes: 64 << 10}))
	i, _ := h.survivor(s)
	g := newScript(uint64(i), 3)
	g.m = h.after[i].clone()
	play(t, g, s, 3)
	if i%2 == 0 {
		must(t, s.Reclaim())
	}
	mustClose(t, s)
	s = mustOpen(t, Options{FS: fs, MemTableBytes: 64 << 10})
	defer mustClose(t, s)
	if err := g.m.diff(s); err != nil {
		t.Fatalf("%s, continued: %v", name, err)
	}
}

func cloneFS(t *testing.T, fs vfs.FS) *vfs.MemFS {
	t.Helper()
	c := vfs.NewMem()
	if _, err := fs.Stat("log"); err != nil {
		return c
	}
	ok, err := vfs.Clone(fs, c, "log", "log")
	if err != nil || !ok {
		t.Fatalf("clone: %v, %v", ok, err)
	}
	return c
}

// tear makes an image in which each sector of the newest write-ahead log or of a segment that differs between what was synced and what was written
// is one or the other.
func tear(t *testing.T, rng *rand.Rand, synced, written *vfs.MemFS) *vfs.MemFS {
	t.Helper()
	fs := cloneFS(t, synced)
	logs := walFiles(t, fs)
	for _, name := range append(logs[max(0, len(logs)-1):], filesOf(t, fs, segmentSuffix)...) {
		if old, full := readFile(t, synced, name), readFile(t, written, name); len(full) > 0 {
			writeFile(t, fs, name, mixSectors(rng, old, full))
		}
	}
	return fs
}

func mixSectors(rng *rand.Rand, old, full []byte) []byte {
	if len(old) > len(full) { // another file has taken the name
		return old
	}
	const sector = 512
	image := slices.Clone(full[:max(len(old), len(full)-rng.IntN(len(full)-min(len(old), len(full)-1)))])
	for at := 0; at < len(image); at += sector {
		if rng.IntN(2) == 0 {
			continue
		}
		end := min(at+sector, len(image))
		n := 0
		if at < len(old) {
			n = copy(image[at:end], old[at:])
		}
		clear(image[at+n : end])
	}
	return image
}

// walFiles are the paths of the files of the write-ahead log, oldest first.
func walFiles(t *testing.T, fs vfs.FS) []string {
	t.Helper()
	return filesOf(t, fs, ".log")
}

func filesOf(t *testing.T, fs vfs.FS, suffix string) []string {
	t.Helper()
	names, err := fs.List("log")
	if err != nil {
		return nil
	}
	var out []string
	for _, name := range names {
		if strings.HasSuffix(name, suffix) {
			out = append(out, path.Join("log", name))
		}
	}
	slices.Sort(out)
	return out
}

func readFile(t *testing.T, fs vfs.FS, name string) []byte {
	t.Helper()
	f, err := fs.Open(name)
	if err != nil {
		return nil
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	must(t, err)
	return b
}

func writeFile(t *testing.T, fs vfs.FS, name string, b []byte) {
	t.Helper()
	f, err := fs.Create(name)
	must(t, err)
	_, err = f.Write(slices.Clone(b)) // a file system may scribble on what it is given
	must(t, err)
	must(t, f.Close())
}

// TestEachWriteAndSyncFails fails every single one of a short run, one after the other.
//
//suite:norace
func TestEachWriteAndSyncFails(t *testing.T) {
	testenv.Slow(t)
	t.Run("format 1", func(t *testing.T) { eachFails(t, func(o Options) Options { return o }) })
	t.Run("upgrade and format 2", func(t *testing.T) { eachFails(t, func(o Options) Options { return upgradedAfter(8, o) }) })
}

func eachFails(t *testing.T, format func(Options) Options) {
	for n := int64(1); ; n++ {
		disk := newCrashFS(n)
		s, err := Open("log", format(Options{FS: disk.fs(), MemTableBytes: 64 << 10, OnFatal: disk.onFatal}))
		h := &history{after: []model{{}}}
		if err == nil {
			h = play(t, newScript(7, 3), s, 32)
			if !disk.hit.Load() && s.segmented.Load() && s.retired.Load() < 3 {
				t.Errorf("only %d segments were retired", s.retired.Load())
			}
			if disk.hit.Load() {
				checkStopped(t, s, disk)
			}
			closeStopped(t, s, disk)
		}
		if t.Failed() {
			t.Fatalf("at operation %d", n)
		}
		checkImages(t, rand.New(rand.NewPCG(uint64(n), 4)), disk.mem, h)
		if !disk.hit.Load() {
			t.Logf("%d operations", n-1)
			return
		}
	}
}
