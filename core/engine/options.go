package engine

import (
	"cmp"
	"fmt"
	"log/slog"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/bloom"
	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// Options of one engine. The zero value is usable.
type Options struct {
	// FS is the file system, shared by a node's engines; nil means the operating system's. It is
	// always passed to Pebble, which would otherwise start a slow-disk monitor for each open file.
	FS FS
	// Shared holds the node's caches and memtable budget; nil gives the engine small private ones.
	Shared *Shared
	// MemTableBytes is the size of a memtable, DefaultMemTableBytes if 0. A full one is flushed in
	// the background.
	MemTableBytes uint64
	// Logger gets Pebble's messages at debug level; nil discards them.
	Logger *slog.Logger
	// OnFatal is called once, on its own goroutine, with the failure that stopped the engine
	// (engine.E5). It may call the engine.
	OnFatal func(error)
	// OnRepair is called with the damage of each file that the engine has rewritten. It must not call the engine.
	OnRepair func(error)
	// OnRoom is called after HasRoom has said no, and at other times. It must not block.
	OnRoom func()
	// FinishCheckpoints is called, on a goroutine of the engine, when HasRoom has said no because of a
	// checkpoint that was begun and not finished.
	FinishCheckpoints func()
	// DisableAutomaticCompactions makes the engine's behaviour depend only on calls, for simulations.
	DisableAutomaticCompactions bool
	// MustExist makes Open fail, without changing the directory, if that contains no engine.
	MustExist bool
	// ReadOnly opens an existing directory, such as a checkpoint, without writing even a lock file.
	ReadOnly bool
}

// DefaultMemTableBytes suits nodes with hundreds of engines, where the shared budget flushes
// memtables long before they are full.
const DefaultMemTableBytes = 8 << 20

const (
	minMemTableBytes = 64 << 10
	maxMemTableBytes = 1 << 30
)

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.OnRepair == nil {
		o.OnRepair = func(error) {}
	}
	if o.OnRoom == nil {
		o.OnRoom = func() {}
	}
	if o.FinishCheckpoints == nil {
		o.FinishCheckpoints = func() {}
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.MemTableBytes = cmp.Or(o.MemTableBytes, DefaultMemTableBytes)
	return o
}

func (o Options) validate() error {
	if o.MemTableBytes < minMemTableBytes || o.MemTableBytes > maxMemTableBytes {
		return fmt.Errorf("MemTableBytes %d: want %d to %d", o.MemTableBytes, minMemTableBytes, maxMemTableBytes)
	}
	return nil
}

const (
	bottomTableBytes = 64 << 20 // size of tables below level 0, as in RocksDB
	flushTableBytes  = 16 << 20 // size of tables in level 0
	// flushesPerMerge is the depth of level 0 that triggers its compaction, as in RocksDB. Most
	// partitions fit in a few tables, which each such compaction rewrites. With Pebble's default of
	// two, busy partitions did little else.
	flushesPerMerge = 4
	// noStall disables Pebble's write stall, which ends neither on a failure nor on Close. The engine
	// stalls commits itself; see room.go.
	noStall = 1 << 30
)

// baseLevelBytes returns the size of the level below level 0. Each merge of level 0 rewrites all of
// that level, so small flushes need a small one. The price is one more level, which range reads
// search. In BenchmarkWriteAmplification, half a table and two tables both write more than one.
func baseLevelBytes(memTableBytes uint64) int64 {
	if memTableBytes < bottomTableBytes {
		return bottomTableBytes
	}
	return flushesPerMerge * bottomTableBytes
}

// pebbleOptions configures Pebble. See DESIGN.md for the settings that must not change (engine.E6).
func pebbleOptions(o Options, fs vfs.FS, shared *Shared) *pebble.Options {
	p := &pebble.Options{
		FS:                          fs,
		Cache:                       shared.cache,
		TableCache:                  shared.tables,
		MemTableSize:                o.MemTableBytes,
		MemTableStopWritesThreshold: noStall,
		L0StopWritesThreshold:       noStall,
		DisableWAL:                  true,
		FormatMajorVersion:          pebble.FormatMostCompatible,
		Comparer:                    wholeKeys,
		Merger:                      refuseMerge,
		Levels:                      levels(),
		MaxManifestFileSize:         damage.KeptManifestBytes,
		LBaseMaxBytes:               baseLevelBytes(o.MemTableBytes),
		L0CompactionThreshold:       2 * flushesPerMerge, // Pebble counts each sublevel twice
		DisableAutomaticCompactions: o.DisableAutomaticCompactions,
		ReadOnly:                    o.ReadOnly,
		ErrorIfNotExists:            o.ReadOnly || o.MustExist,
	}
	return p
}

// bloomFilter has ten bits per key. Filters cover whole keys, one per table, as RocksDB expects.
const bloomFilter = bloom.FilterPolicy(10)

// levels returns the options of each level. Only the file size of level 0 differs. blockSizes changes them later.
func levels() []pebble.LevelOptions {
	l := pebble.LevelOptions{
		Compression:    pebble.SnappyCompression,
		FilterPolicy:   bloomFilter,
		FilterType:     sstable.TableFilter,
		TargetFileSize: flushTableBytes,
	}
	below := l
	below.TargetFileSize = bottomTableBytes
	return []pebble.LevelOptions{l, below, below, below, below, below, below}
}

// refuseMerge has the name that RocksDB records when there is no merger. The engine writes no merge
// operands, so any that it finds are foreign or corrupt.
var refuseMerge = &pebble.Merger{
	Name: "nullptr",
	Merge: func(key, _ []byte) (pebble.ValueMerger, error) {
		return nil, fmt.Errorf("%w: key %x holds a merge operand, which no version of this engine writes", ErrCorrupt, key)
	},
}
