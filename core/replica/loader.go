package replica

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// loader is the volatile state of a replica's loads: their files, the writes concurrent with them,
// and the progress of an ingest.
type loader struct {
	staging staging
	touched touchedSet
	ingest  ingestState
	listed  atomic.Bool // the group is in Host.loading
	gone    sync.Map    // has the ids of the loads that lack a file on every member

	partition        keys.PartitionID
	eng              *guardedEngine
	meta             *atomic.Pointer[metadata]
	logger           *slog.Logger
	closed, diskFull func() bool
	checkMarker      func() error // of the replica's disk
	damaged          func(error)  // reports damage on that disk
	list, wakeApply  func()       // queue the group for EachLoading, and for its applier
}

// watch lists the group for EachLoading, if a load is active or ingested, or lacks its files.
func (l *loader) watch() {
	loads := &l.meta.Load().loads
	_, active := loads.active()
	_, ingested := loads.firstIngested()
	_, lacking := l.ingest.lackingLoad()
	if !l.closed() && (active || ingested || lacking) && l.listed.CompareAndSwap(false, true) {
		l.list()
	}
}

// NeededLoads returns the loads whose files every member should have: the active one, and those
// that a log archive has yet to read. A snapshot has none of those files.
func (g *Group) NeededLoads() []load.State { return g.loads.needed() }

func (l *loader) needed() (all []load.State) {
	p := l.meta.Load()
	if s, active := p.loads.active(); active {
		all = append(all, s)
	}
	for _, id := range p.loads.ingested {
		if s, _ := p.loads.get(id); p.awaitsFiles(id) {
			all = append(all, s)
		}
	}
	return all
}

// NoteFilesGone records that no member has some file of a load, so that RemoveMember does not wait for it.
func (g *Group) NoteFilesGone(id string) { g.loads.noteGone(id) }

func (l *loader) noteGone(id string) { l.gone.Store(id, true) }

// stillCopying returns an error that wraps load.ErrMissing if a needed load lacks a file that another member may have.
func (l *loader) stillCopying() error {
	for _, s := range l.needed() {
		_, gone := l.gone.Load(s.ID)
		if err := l.staging.complete(&s); !gone && errors.Is(err, load.ErrMissing) {
			return fmt.Errorf("the leader is still copying load %s: %w", s.ID, err)
		}
	}
	return nil
}

// outcome returns the callback of a proposed step, which compares it with the applied state.
func (l *loader) outcome(want *load.State, done func(load.State, error)) func(Result) {
	return func(r Result) {
		if r.Err != nil {
			done(load.State{}, r.Err)
			return
		}
		s, err := l.meta.Load().loads.outcome(want)
		if err != nil {
			err = fmt.Errorf("load %s in partition %s: %w", want.ID, l.partition, err)
		}
		done(s, err)
	}
}

// Newer reports, for each of the ascending keys, whether the stored row is newer than the rows of a
// load by reference. The replica must know the load, so writes that it applies later are tracked as
// concurrent writes (see touch). No snapshot is installed during the call.
func (g *Group) Newer(id string, sorted [][]byte) (newer []bool, err error) {
	return g.loads.newer(id, sorted)
}

func (l *loader) newer(id string, sorted [][]byte) (newer []bool, err error) {
	s, known := l.meta.Load().loads.get(id)
	if !known {
		return nil, load.ErrUnknown
	}
	l.eng.mu.RLock()
	defer l.eng.mu.RUnlock()
	if l.eng.current == nil {
		return nil, ErrClosed
	}
	it, err := l.eng.current.NewIter(engine.IterOptions{})
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(it.Close(), err) }()
	newer = make([]bool, len(sorted))
	it.First()
	for i, key := range sorted {
		if !it.Find(key) {
			continue
		}
		v, err := it.Value()
		if err != nil {
			return nil, err
		}
		newer[i] = v.Timetag > s.Timetag
	}
	return newer, nil
}

// gatherTouched reads the touched rows ahead of the ingest, while writes continue.
func (l *loader) gatherTouched(s *load.State, applyMu *sync.Mutex) error {
	applyMu.Lock()
	mine := l.touched.beginGather(s)
	applyMu.Unlock()
	if mine == nil {
		return nil
	}
	read, err := l.eng.with(func(e *engine.Engine) (*touchedRows, error) { return l.touched.read(e, s) })
	if err != nil {
		return err
	}
	applyMu.Lock()
	defer applyMu.Unlock()
	mine.read = read // unused if another attempt has replaced it
	return nil
}

// copyBytes is the buffer size for writing a staged file.
const copyBytes = 256 << 10

// StageFile stages a file from r, which must match the size and hash in f. If the file is already
// staged, r is not read.
func (g *Group) StageFile(id string, f load.File, r io.Reader) error {
	return g.loads.stageFile(id, f, r)
}

func (l *loader) stageFile(id string, f load.File, r io.Reader) error {
	if err := f.Check(); err != nil {
		return err
	}
	if missing, err := l.staging.missing(id, []load.File{f}); err != nil || len(missing) == 0 {
		return err
	}
	_, err := l.stage(id, &f, func(path string) (load.File, error) {
		return l.staging.write(path, func(w io.Writer) error {
			_, err := io.CopyBuffer(w, r, make([]byte, copyBytes))
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("stage file %s of load %s: %w", f.XXH64, id, err)
	}
	return nil
}

// MakeFile stages an SSTable of the rows that write adds, and returns its size and hash.
func (g *Group) MakeFile(id string, write func(w *engine.TableWriter) error) (load.File, error) {
	return g.loads.makeFile(id, write)
}

func (l *loader) makeFile(id string, write func(w *engine.TableWriter) error) (load.File, error) {
	f, err := l.stage(id, nil, func(path string) (load.File, error) {
		sum := xxhash.New()
		w, err := engine.NewTableWriter(l.staging.disk.fs, path, sum)
		if err != nil {
			return load.File{}, err
		}
		if err := errors.Join(write(w), w.Close()); err != nil {
			return load.File{}, err
		}
		return load.File{XXH64: hex.EncodeToString(sum.Sum(nil)), Bytes: w.Bytes()}, nil
	})
	if err != nil {
		return f, fmt.Errorf("stage a file of load %s: %w", id, err)
	}
	return f, nil
}

// stage adds a file to a load that may still be ingested, and wakes an applier that waits for it.
func (l *loader) stage(id string, want *load.File, write func(path string) (load.File, error)) (load.File, error) {
	if err := load.CheckID(id); err != nil {
		return load.File{}, err
	}
	if err := l.mayStage(id); err != nil {
		return load.File{}, err
	}
	f, err := l.staging.put(id, want, write)
	if err == nil {
		l.gone.Delete(id) // the files may have been built again
	}
	if _, waits := l.ingest.lackingLoad(); err == nil && waits {
		l.wakeApply()
	}
	return f, err
}

// Missing returns those of a load's files that are not staged on this replica.
func (g *Group) Missing(id string, files []load.File) (missing []load.File, err error) {
	return g.loads.staging.missing(id, files)
}

// Notes returns the notes last stored by SaveNotes, or nil.
func (g *Group) Notes(id string) ([]byte, error) { return g.loads.staging.notes(id) }

// ReadStaged reads part of a staged file. It returns less than len(p) only at the end of the file.
// There it verifies the file, so that a reader does not fetch a damaged one again and again.
func (g *Group) ReadStaged(id, xxh64 string, offset int64, p []byte) (n int, err error) {
	return g.loads.readStaged(id, xxh64, offset, p)
}

func (l *loader) readStaged(id, xxh64 string, offset int64, p []byte) (n int, err error) {
	n, err = l.staging.readAt(id, xxh64, offset, p)
	if err == nil && n < len(p) || damage.IsLoss(err) {
		err = errors.Join(err, l.verifyStaged(id, xxh64, damage.Unpaced))
	}
	return n, err
}

// verifyStaged compares a staged file with its hash. A damaged one is removed, so that it is fetched or
// built again, and the error is then load.ErrMissing.
func (l *loader) verifyStaged(id, xxh64 string, wait damage.Wait) error {
	path, sum := l.staging.path(id, xxh64), xxhash.New()
	f, err := l.staging.disk.fs.Open(path)
	if err == nil {
		defer f.Close()
	}
	for err == nil {
		if err = wait(copyBytes); err == nil {
			_, err = io.CopyN(sum, f, copyBytes)
		}
	}
	switch {
	case err == io.EOF && hex.EncodeToString(sum.Sum(nil)) == xxh64:
		return nil
	case err != io.EOF && !damage.IsLoss(err):
		return err
	}
	if err := l.staging.disk.fs.Remove(path); err == nil {
		l.logger.Error("a damaged staged file was removed: check its disk", "file", path)
		l.damaged(fmt.Errorf("the staged file %s is damaged; it was removed", path))
	} else if !isNotExist(err) {
		return err
	}
	return fmt.Errorf("file %s of load %s: %w", xxh64, id, load.ErrMissing)
}

// scrubStaged verifies all staged files.
func (l *loader) scrubStaged(wait damage.Wait) error {
	ids, _ := l.staging.disk.fs.List(filepath.Join(l.staging.dir, loadsName)) // these directories come and go
	for _, id := range ids {
		names, _ := l.staging.disk.fs.List(l.staging.loadDir(id))
		for _, name := range names {
			xxh64, ok := strings.CutSuffix(name, stagedSuffix)
			if !ok || (load.File{XXH64: xxh64, Bytes: 1}).Check() != nil {
				continue
			}
			if err := l.verifyStaged(id, xxh64, wait); err != nil && !errors.Is(err, load.ErrMissing) {
				return err
			}
		}
	}
	return nil
}

// mayStage checks that files may be staged for a load. It also makes the load's state durable, so
// that a restarted replica does not remove the files as garbage.
func (l *loader) mayStage(id string) error {
	s, known := l.meta.Load().loads.get(id)
	if !known || s.Phase == load.Ended || s.Phase == load.Forgone {
		return load.ErrUnknown
	}
	if l.diskFull() {
		return ErrDiskFull
	}
	if err := l.checkMarker(); err != nil {
		return err
	}
	return l.eng.use(func(e *engine.Engine) error {
		if l.closed() {
			return ErrClosed
		}
		durable, err := e.DurableApplied()
		if err != nil || durable.Index >= s.Index {
			return err
		}
		return e.Flush()
	})
}

// Scratch returns a directory, and its file system, for temporary files of the builder of a load's
// files. It is removed with the staged files.
func (g *Group) Scratch(id string) (fs engine.FS, dir string, err error) {
	return g.loads.scratch(id)
}

func (l *loader) scratch(id string) (fs engine.FS, dir string, err error) {
	if err := l.mayStage(id); err != nil {
		return nil, "", err
	}
	l.staging.markUsed()
	dir = filepath.Join(l.staging.loadDir(id), scratchName)
	return l.staging.disk.fs, dir, l.staging.disk.fs.MkdirAll(dir, 0o755)
}

// SaveNotes durably replaces the notes that the builder of a load's files needs after a restart.
func (g *Group) SaveNotes(id string, notes []byte) error { return g.loads.saveNotes(id, notes) }

func (l *loader) saveNotes(id string, notes []byte) error {
	if _, _, err := l.scratch(id); err != nil {
		return err
	}
	return l.staging.disk.writeSmall(l.staging.loadDir(id), notesName, notes)
}

// sweep removes staged files that no replay of the log can need any more.
func (l *loader) sweep() error {
	if !l.staging.inUse() || l.closed() {
		return nil
	}
	durable, err := l.eng.durableApplied()
	if err != nil {
		return err
	}
	return l.staging.sweep(func(id string) bool {
		s, known := l.meta.Load().loads.get(id)
		return known && (s.Phase != load.Ended && s.Phase != load.Forgone || durable.Index < s.Index)
	}, l.logger)
}
