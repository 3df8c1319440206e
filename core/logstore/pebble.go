package logstore

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// openPebble opens the database, tuned for a log: entries are written once, rarely read, and
// deleted by range megabytes or gigabytes later, once the engines have flushed them.
//
// If a damaged directory makes Pebble panic, the operator gets an error instead of a stack trace.
func openPebble(dir string, disk *freezer, opts Options) (_ *pebble.DB, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: opening it panics: %v", ErrCorrupt, r)
		}
	}()
	// Memtables are charged to the cache.
	cache := pebble.NewCache(opts.BlockCacheBytes + memTables*int64(opts.MemTableBytes))
	defer cache.Unref()
	db, err := pebble.Open(dir, pebbleOptions(disk, cache, opts))
	if err != nil {
		return nil, err
	}
	if err := disk.err(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// tableBytes must be well below 100 MiB. Above that size, Pebble adds another flush to a compaction
// only if the compaction grows by less than half. With 64 MiB tables it compacts one flush at a
// time, without the newer ones that truncate it, and rewrites the whole log for each.
const tableBytes = 16 << 20

// memTables is how many memtables, including the active one, may exist before Pebble stalls writes.
const memTables = 4

func pebbleOptions(disk *freezer, cache *pebble.Cache, opts Options) *pebble.Options {
	o := &pebble.Options{
		FS:                          disk,
		ReadOnly:                    opts.ReadOnly,
		Cache:                       cache,
		FormatMajorVersion:          pebble.FormatVirtualSSTables,
		Logger:                      pebbleLogger{disk: disk, log: opts.Logger},
		MaxManifestFileSize:         damage.KeptManifestBytes,
		MaxOpenFiles:                opts.MaxOpenFiles,
		MemTableSize:                opts.MemTableBytes,
		MemTableStopWritesThreshold: memTables,
		DisableAutomaticCompactions: opts.DisableAutomaticCompactions,
		MaxConcurrentCompactions:    func() int { return 1 },
		// A level 0 table that is old enough has only truncated entries, so compacting it writes
		// nothing. Compactions therefore wait for sixteen flushes, or 1 GiB. Only members that lag
		// far behind read through all of them. A node that is short of space calls Reclaim.
		L0CompactionThreshold:     32,                                              // twice the number of overlapping tables
		L0CompactionFileThreshold: 32 * max(4, int(opts.MemTableBytes/tableBytes)), // where they do not overlap
		L0StopWritesThreshold:     64,
		// One sorted level below suffices unless a link or a member retains gigabytes of log, so an
		// entry is rewritten at most once.
		LBaseMaxBytes: 4 << 30,
		Levels:        pebbleLevels(),
	}
	o.Experimental.ReadSamplingMultiplier = -1 // no compaction because of reads
	o.EventListener = &pebble.EventListener{
		BackgroundError: disk.background,
		TableCreated:    disk.smooth.created,
		CompactionBegin: func(info pebble.CompactionInfo) { disk.compaction(&info, 1) },
		CompactionEnd:   func(info pebble.CompactionInfo) { disk.compaction(&info, -1) },
	}
	return o
}

// pebbleLevels disables compression in level 0, where entries are short-lived.
func pebbleLevels() []pebble.LevelOptions {
	levels := make([]pebble.LevelOptions, 7)
	for i := range levels {
		levels[i] = pebble.LevelOptions{BlockSize: 32 << 10, IndexBlockSize: 256 << 10, TargetFileSize: tableBytes, Compression: pebble.SnappyCompression}
	}
	levels[0].Compression = pebble.NoCompression
	return levels
}

// pebbleLogger forwards Pebble's errors.
type pebbleLogger struct {
	disk *freezer
	log  *slog.Logger
}

func (l pebbleLogger) Infof(string, ...any) {}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error("log store: " + fmt.Sprintf(format, args...))
}

// Fatalf freezes the disk instead of ending the process, as Pebble expects. Most failed calls then
// return their error, but a failed commit appears to succeed, so Store.commit checks for the freeze.
func (l pebbleLogger) Fatalf(format string, args ...any) { l.disk.freeze(fmt.Errorf(format, args...)) }

// named wraps Pebble's corruption errors and reads of lost bytes in ErrCorrupt. Other errors are unchanged.
func named(err error) error {
	lost := damage.IsLoss(err) || errors.Is(err, io.EOF) || errors.Is(err, damage.ErrManifest)
	if (lost || pebble.IsCorruptionError(err)) && !errors.Is(err, ErrCorrupt) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}
