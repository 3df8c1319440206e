package engine

import (
	"fmt"
	"log/slog"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/bloom"
	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"
)

// Options of one engine. The zero value is usable.
type Options struct {
	// FS is the file system; nil means the operating system's. It is always handed to Pebble explicitly, which else starts
	// goroutines per open file to watch for slow disks. Engines of a node share one.
	FS FS
	// Shared holds the caches and the memtable budget of the node; nil means small ones of this engine's own.
	Shared *Shared
	// MemTableBytes is how much one memtable holds, DefaultMemTableBytes if 0. A full one is flushed in the background.
	MemTableBytes uint64
	// Logger gets Pebble's messages at debug level; nil discards them.
	Logger *slog.Logger
	// OnFatal is called once, on a goroutine of its own, with the failure that stopped the engine (E5). It may call the engine.
	OnFatal func(error)
	// DisableAutomaticCompactions makes what the engine does depend on its calls alone, for simulations.
	DisableAutomaticCompactions bool
	// MustExist makes opening fail, and leave the directory as it is, where there is no engine.
	MustExist bool
	// ReadOnly opens an existing directory without changing anything in it, not even a lock file: for checkpoints.
	ReadOnly bool
}

// DefaultMemTableBytes suits nodes with hundreds of engines, whose memtables are flushed by the shared budget long before.
const DefaultMemTableBytes = 8 << 20

const (
	minMemTableBytes = 64 << 10
	maxMemTableBytes = 1 << 30
)

// withDefaults fills in what was left out.
func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.MemTableBytes == 0 {
		o.MemTableBytes = DefaultMemTableBytes
	}
	return o
}

func (o Options) validate() error {
	if o.MemTableBytes < minMemTableBytes || o.MemTableBytes > maxMemTableBytes {
		return fmt.Errorf("MemTableBytes %d: want %d to %d", o.MemTableBytes, minMemTableBytes, maxMemTableBytes)
	}
	return nil
}

const (
	bottomTableBytes = 64 << 20 // the size of SSTs below level 0, as RocksDB has it
	flushTableBytes  = 16 << 20 // of those on level 0
	baseLevelBytes   = 256 << 20
	manifestBytes    = 4 << 20 // after which the manifest is rewritten; Pebble would let each grow to 128 MiB
	// flushesPerMerge is how many flushes lie over each other on level 0 before they are merged into the level below, as RocksDB has it. Most partitions fit
	// into one table or a few, which such a merge writes anew: with two flushes, Pebble's default, busy partitions did little else.
	flushesPerMerge = 4
	// noStall keeps Pebble from ever making a commit wait: it would wait in a way that neither a failure nor Close ends. The engine
	// makes commits wait itself, see room.go.
	noStall = 1 << 30
)

// pebbleOptions is how every engine configures Pebble. See DESIGN.md for what must not change (E6).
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
		MaxManifestFileSize:         manifestBytes,
		LBaseMaxBytes:               baseLevelBytes,
		L0CompactionThreshold:       2 * flushesPerMerge, // Pebble counts the tables over each other twice
		DisableAutomaticCompactions: o.DisableAutomaticCompactions,
		ReadOnly:                    o.ReadOnly,
		ErrorIfNotExists:            o.ReadOnly || o.MustExist,
	}
	return p
}

// bloomFilter has ten bits per key, whole keys, one filter per table: as RocksDB reads it.
const bloomFilter = bloom.FilterPolicy(10)

// levels has one entry for level 0; Pebble uses the last one for all levels below.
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

// refuseMerge is the merger that RocksDB writes down when there is none. Nothing here writes merge operands, so one that turns up is
// foreign or corrupt.
var refuseMerge = &pebble.Merger{
	Name: "nullptr",
	Merge: func(key, _ []byte) (pebble.ValueMerger, error) {
		return nil, fmt.Errorf("%w: key %x holds a merge operand, which no version of this engine writes", ErrCorrupt, key)
	},
}
