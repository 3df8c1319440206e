package replica

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

const (
	loadsName    = "loads"
	stagedSuffix = ".sst"
	stagingName  = "staging-" // + a number: being written
	notesName    = "NOTES"    // see Group.SaveNotes
	scratchName  = "scratch"  // a directory, see Group.Scratch
)

// staging holds the files of loads in loads/ID below the replica's directory. A file is named after
// its hash, and only once it is complete and synced.
type staging struct {
	disk *disk
	dir  string      // of the replica
	used atomic.Bool // false only if there are no staged files; lets sweep skip the disk
}

func (s *staging) markUsed()   { s.used.Store(true) }
func (s *staging) inUse() bool { return s.used.Load() }

func (s *staging) loadDir(id string) string { return filepath.Join(s.dir, loadsName, id) }

func (s *staging) path(id, xxh64 string) string {
	return filepath.Join(s.loadDir(id), xxh64+stagedSuffix)
}

// missing returns the files that are not staged.
func (s *staging) missing(id string, files []load.File) (missing []load.File, err error) {
	for _, f := range files {
		info, err := s.disk.fs.Stat(s.path(id, f.XXH64))
		if err != nil && !isNotExist(err) {
			return nil, fmt.Errorf("look for file %s of load %s: %w", f.XXH64, id, err)
		}
		if err != nil || info.Size() != f.Bytes {
			missing = append(missing, f)
		}
	}
	return missing, nil
}

// complete returns load.ErrMissing unless all files of a load are staged.
func (s *staging) complete(l *load.State) error {
	missing, err := s.missing(l.ID, l.Files)
	if err == nil && len(missing) > 0 {
		err = fmt.Errorf("%w: %d of %d", load.ErrMissing, len(missing), len(l.Files))
	}
	return err
}

// write creates and syncs a copy of a file, and describes what fill has written to it.
func (s *staging) write(path string, fill func(io.Writer) error) (load.File, error) {
	out, err := engine.CreateSmooth(s.disk.fs, path)
	if err != nil {
		return load.File{}, err
	}
	out, sum := damage.WriteUncached(out), xxhash.New()
	// Hash first: a file's Write may modify the buffer.
	if err := errors.Join(fill(io.MultiWriter(sum, out)), out.Sync(), out.Close()); err != nil {
		return load.File{}, err
	}
	info, err := s.disk.fs.Stat(path)
	if err != nil {
		return load.File{}, err
	}
	return load.File{XXH64: hex.EncodeToString(sum.Sum(nil)), Bytes: info.Size()}, nil
}

var errOtherFile = errors.New("the copy differs from the file")

// put calls write to create a file, and names it after its hash once it is complete and matches want.
func (s *staging) put(id string, want *load.File, write func(path string) (load.File, error)) (f load.File, err error) {
	dir := s.loadDir(id)
	s.markUsed()
	if err := s.disk.fs.MkdirAll(dir, 0o755); err != nil {
		return f, err
	}
	path := filepath.Join(dir, fmt.Sprintf("%s%d", stagingName, s.disk.dirSeq.Add(1)))
	defer func() {
		if err != nil {
			_ = s.disk.fs.Remove(path) // on failure it is removed with the directory
		}
	}()
	got, err := write(path)
	if err != nil {
		return f, err
	}
	if want != nil && got != *want {
		return f, fmt.Errorf("%w: it has %d bytes and hash %s, want %d bytes", errOtherFile, got.Bytes, got.XXH64, want.Bytes)
	}
	if err := s.disk.fs.Rename(path, s.path(id, got.XXH64)); err != nil {
		return got, err
	}
	// Sync the parent directories too: a file reported as staged must survive a crash.
	if err := errors.Join(s.disk.syncDir(dir), s.disk.syncDir(filepath.Dir(dir)), s.disk.syncDir(s.dir)); err != nil {
		return got, err
	}
	s.markUsed()
	// gofail: var crashAfterStaging struct{}
	// crash()
	return got, nil
}

// notes returns what Group.SaveNotes stored, or nil.
func (s *staging) notes(id string) ([]byte, error) {
	if err := load.CheckID(id); err != nil {
		return nil, err
	}
	text, err := s.disk.readSmall(filepath.Join(s.loadDir(id), notesName))
	if isNotExist(err) {
		return nil, nil
	}
	return []byte(text), err
}

// readAt reads part of a staged file.
func (s *staging) readAt(id, xxh64 string, offset int64, p []byte) (n int, err error) {
	if err := errors.Join(load.CheckID(id), load.File{XXH64: xxh64, Bytes: 1}.Check()); err != nil {
		return 0, err
	}
	f, err := s.disk.fs.Open(s.path(id, xxh64))
	if isNotExist(err) {
		return 0, fmt.Errorf("file %s of load %s: %w", xxh64, id, load.ErrMissing)
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	n, err = f.ReadAt(p, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// sweep removes the directories of the loads that are no longer needed.
func (s *staging) sweep(needed func(id string) bool, logger *slog.Logger) error {
	s.used.Store(false) // before the listing: a concurrent put sets it again
	names, err := s.disk.fs.List(filepath.Join(s.dir, loadsName))
	if isNotExist(err) {
		return nil
	}
	for _, id := range names {
		if needed(id) {
			s.markUsed()
			continue
		}
		logger.Info("staged files removed", "load", id)
		s.disk.removeDir(s.loadDir(id))
	}
	return err
}
