package replica

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/load"
)

// copyBytes is the buffer size for writing a staged file.
const copyBytes = 256 << 10

// StageFile stages a file from r, which must match the size and hash in f. If the file is already
// staged, r is not read.
func (g *Group) StageFile(id string, f load.File, r io.Reader) error {
	if err := f.Check(); err != nil {
		return err
	}
	if missing, err := g.Missing(id, []load.File{f}); err != nil || len(missing) == 0 {
		return err
	}
	_, err := g.stage(id, &f, func(path string) (load.File, error) {
		out, err := engine.CreateSmooth(g.host.fs, path)
		if err != nil {
			return load.File{}, err
		}
		sum := xxhash.New()
		// Hash first: a file's Write may modify the buffer.
		n, err := io.CopyBuffer(io.MultiWriter(sum, out), r, make([]byte, copyBytes))
		return load.File{XXH64: hex.EncodeToString(sum.Sum(nil)), Bytes: n}, errors.Join(err, out.Sync(), out.Close())
	})
	if err != nil {
		return fmt.Errorf("stage file %s of load %s: %w", f.XXH64, id, err)
	}
	return nil
}

// MakeFile stages an SSTable of the rows that write adds, and returns its size and hash.
func (g *Group) MakeFile(id string, write func(w *engine.TableWriter) error) (load.File, error) {
	f, err := g.stage(id, nil, func(path string) (load.File, error) {
		sum := xxhash.New()
		w, err := engine.NewTableWriter(g.host.fs, path, sum)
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
func (g *Group) stage(id string, want *load.File, write func(path string) (load.File, error)) (load.File, error) {
	if err := load.CheckID(id); err != nil {
		return load.File{}, err
	}
	if err := g.mayStage(id); err != nil {
		return load.File{}, err
	}
	f, err := g.staging.put(id, want, write)
	if _, waits := g.LackingLoad(); err == nil && waits {
		g.host.wakeApply(g)
	}
	return f, err
}

// Missing returns those of a load's files that are not staged on this replica.
func (g *Group) Missing(id string, files []load.File) (missing []load.File, err error) {
	return g.staging.missing(id, files)
}

// Notes returns the notes last stored by SaveNotes, or nil.
func (g *Group) Notes(id string) ([]byte, error) { return g.staging.notes(id) }

// ReadStaged reads part of a staged file. It returns less than len(p) only at the end of the file.
func (g *Group) ReadStaged(id, xxh64 string, offset int64, p []byte) (n int, err error) {
	return g.staging.readAt(id, xxh64, offset, p)
}

// mayStage checks that files may be staged for a load. It also makes the load's state durable, so
// that a restarted replica does not remove the files as garbage.
func (g *Group) mayStage(id string) error {
	s, known := g.Load(id)
	if !known || s.Phase == load.Ended || s.Phase == load.Forgone {
		return load.ErrUnknown
	}
	if g.host.diskFull.Load() {
		return ErrDiskFull
	}
	g.engMu.RLock()
	defer g.engMu.RUnlock()
	if g.eng == nil || g.closed.Load() {
		return ErrClosed
	}
	durable, err := g.eng.DurableApplied()
	if err != nil || durable.Index >= s.Index {
		return err
	}
	return g.eng.Flush()
}

// Scratch returns a directory, and its file system, for temporary files of the builder of a load's
// files. It is removed with the staged files.
func (g *Group) Scratch(id string) (fs engine.FS, dir string, err error) {
	if err := g.mayStage(id); err != nil {
		return nil, "", err
	}
	g.staging.markUsed()
	dir = filepath.Join(g.staging.loadDir(id), scratchName)
	return g.host.fs, dir, g.host.fs.MkdirAll(dir, 0o755)
}

// SaveNotes durably replaces the notes that the builder of a load's files needs after a restart.
func (g *Group) SaveNotes(id string, notes []byte) error {
	if _, _, err := g.Scratch(id); err != nil {
		return err
	}
	return g.host.writeSmall(g.staging.loadDir(id), notesName, notes)
}

// sweepLoads removes staged files that no replay of the log can need any more.
func (g *Group) sweepLoads() error {
	if !g.staging.inUse() || g.closed.Load() {
		return nil
	}
	durable, err := g.durableApplied()
	if err != nil {
		return err
	}
	return g.staging.sweep(func(id string) bool {
		s, known := g.Load(id)
		return known && (s.Phase != load.Ended && s.Phase != load.Forgone || durable.Index < s.Index)
	}, g.logger)
}
