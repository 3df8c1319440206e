package logstore

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// replayEnd predicts the numbers of the last batch that Pebble will replay in dir, or reports where the
// write-ahead log is corrupt (logstore.I7). It must run before Pebble opens the directory: Pebble
// treats the first bad record of the newest file as a torn tail, silently drops the rest, and flushes.
func replayEnd(fs vfs.FS, dir string) (batchNumbers, error) {
	if err := damage.CheckManifest(fs, dir, true); err != nil {
		return batchNumbers{}, err
	}
	flushed, files, err := inspect(fs, dir)
	if err != nil {
		return batchNumbers{}, err
	}
	last := flushed
	for i, name := range files {
		end, err := replayFile(fs, name, flushed, &last)
		if err != nil {
			return batchNumbers{}, err
		}
		newest := i == len(files)-1
		switch {
		case !newest && !end.closed:
			return batchNumbers{}, fmt.Errorf("%w: %s is truncated after batch %d, and more files follow it", ErrCorrupt, name, last.batch)
		case newest && end.proven > last.synced:
			return batchNumbers{}, fmt.Errorf("%w: %s is damaged after batch %d: %d batches were synced, but only %d can be read",
				ErrCorrupt, name, last.batch, end.proven, last.synced)
		}
	}
	names, err := fs.List(dir)
	if last.batch == 0 && slices.ContainsFunc(names, damage.IsTable) { // Pebble would delete them
		return last, fmt.Errorf("%w: there are tables, but the MANIFEST that names them is lost", ErrCorrupt)
	}
	return last, err
}

// replayFile follows the chain of batches through one file, and advances last, the newest batch so far.
func replayFile(fs vfs.FS, name string, flushed batchNumbers, last *batchNumbers) (walEnd, error) {
	number, err := strconv.ParseUint(strings.TrimSuffix(fs.PathBase(name), ".log"), 10, 64)
	if err != nil {
		return walEnd{}, fmt.Errorf("number of %s: %w", name, err)
	}
	f, err := damage.OpenUncached(fs, name, vfs.SequentialReadsOption)
	if err != nil {
		return walEnd{}, err
	}
	defer f.Close()
	end, err := readWAL(f, uint32(number), func(n batchNumbers) error {
		if n.batch <= flushed.batch {
			return nil // already flushed to a table
		}
		if n != last.next(n.sync) {
			return fmt.Errorf("%w: batch %d (%d synced) follows batch %d (%d synced)", ErrCorrupt, n.batch, n.synced, last.batch, last.synced)
		}
		*last = n
		return nil
	})
	if err != nil {
		return walEnd{}, fmt.Errorf("read %s: %w", name, err)
	}
	return end, nil
}

// inspect returns the newest flushed batch, and the write-ahead files that Pebble will replay on
// top of it, in order.
//
// The directory also has obsolete files. Only the manifest tells them apart, and Pebble has no API
// for that. So inspect opens the directory read-only, on a file system that records the requested
// logs and presents them as empty.
func inspect(fs vfs.FS, dir string) (flushed batchNumbers, files []string, err error) {
	logs := &logsWithheld{FS: fs}
	db, err := pebble.Open(dir, &pebble.Options{FS: logs, ReadOnly: true, Logger: silent{}})
	if errors.Is(err, pebble.ErrDBDoesNotExist) {
		return batchNumbers{}, nil, nil
	}
	if err != nil {
		return batchNumbers{}, nil, err
	}
	flushed, err = readBatchNumbers(db)
	return flushed, logs.asked, errors.Join(err, db.Close())
}

// readBatchNumbers reads the numbers of the newest batch, zero if there was none.
func readBatchNumbers(db *pebble.DB) (batchNumbers, error) {
	value, closer, err := db.Get(batchKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return batchNumbers{}, nil
	}
	if err != nil {
		return batchNumbers{}, fmt.Errorf("read the batch record: %w", err)
	}
	n, err := decodeBatchNumbers(value)
	return n, errors.Join(err, closer.Close())
}

// logsWithheld shows every log file as empty.
type logsWithheld struct {
	vfs.FS
	asked []string
}

func (w *logsWithheld) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if !strings.HasSuffix(name, ".log") {
		return w.FS.Open(name, opts...)
	}
	w.asked = append(w.asked, name)
	return vfs.NewMemFile(nil), nil
}

// silent drops Pebble's messages. It must not end the process on Fatalf: the error comes back from
// the call as well.
type silent struct{}

func (silent) Infof(string, ...any)  {}
func (silent) Errorf(string, ...any) {}
func (silent) Fatalf(string, ...any) {}
