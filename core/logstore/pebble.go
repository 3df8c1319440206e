package logstore

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/cockroachdb/pebble"
)

// openPebble opens the database. Its settings follow from what a log is: written once, read back rarely, deleted by range some
// megabytes or gigabytes later, when the engines have flushed what it says.
//
// What a damaged directory makes Pebble panic with is an error of this store, not a stack trace for whoever starts a node.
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

// tableBytes must be small beside 100 MiB. Above that, Pebble adds another flush to a compaction only
// if it grows by less than half. With tables of 64 MiB it took one flush at a time, without the newer
// ones that truncate it, and rewrote the whole log for each.
const tableBytes = 16 << 20

// memTables may wait for their flush, the one that is written included, before Pebble makes writers wait.
const memTables = 4

func pebbleOptions(disk *freezer, cache *pebble.Cache, opts Options) *pebble.Options {
	o := &pebble.Options{
		FS:                          disk,
		ReadOnly:                    opts.ReadOnly,
		Cache:                       cache,
		FormatMajorVersion:          pebble.FormatVirtualSSTables,
		Logger:                      pebbleLogger{disk: disk, log: opts.Logger},
		MemTableSize:                opts.MemTableBytes,
		MemTableStopWritesThreshold: memTables,
		DisableAutomaticCompactions: opts.DisableAutomaticCompactions,
		MaxConcurrentCompactions:    func() int { return 1 },
		// A table of level 0 that is left alone for long enough holds nothing but entries that were truncated since, and compacting it
		// writes nothing. So sixteen flushes gather before that begins, a GiB; reading through all of them is for members that lag far
		// behind. Who is short of space calls Reclaim.
		L0CompactionThreshold:     32,                                              // twice the number of overlapping tables
		L0CompactionFileThreshold: 32 * max(4, int(opts.MemTableBytes/tableBytes)), // where they do not overlap
		L0StopWritesThreshold:     64,
		// One sorted level below is enough until a link or a member holds gigabytes: an entry is then rewritten once or never.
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

// pebbleLevels spends no CPU on level 0, where entries are short-lived.
func pebbleLevels() []pebble.LevelOptions {
	levels := make([]pebble.LevelOptions, 7)
	for i := range levels {
		levels[i] = pebble.LevelOptions{BlockSize: 32 << 10, IndexBlockSize: 256 << 10, TargetFileSize: tableBytes, Compression: pebble.SnappyCompression}
	}
	levels[0].Compression = pebble.NoCompression
	return levels
}

// pebbleLogger passes on what Pebble finds wrong.
type pebbleLogger struct {
	disk *freezer
	log  *slog.Logger
}

func (l pebbleLogger) Infof(string, ...any) {}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error("log store: " + fmt.Sprintf(format, args...))
}

// Fatalf is where Pebble expects the process to end. Where it does not, the call that failed returns the error, except for a
// commit, which looks like a success: so the disk is frozen, and commit looks at that.
func (l pebbleLogger) Fatalf(format string, args ...any) { l.disk.freeze(fmt.Errorf(format, args...)) }

// named makes an error about damage that Pebble found an ErrCorrupt, and leaves others as they are.
func named(err error) error {
	if pebble.IsCorruptionError(err) && !errors.Is(err, ErrCorrupt) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}
