package engine

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// shape is a set of rows, in any order.
type shape struct {
	rows int
	key  func(i int) []byte
}

func padded(prefix string, n int) string { return prefix + strings.Repeat("k", n-len(prefix)) }

// With blocks of 4 KiB, each of these has a top-level index of 6 MB or more.
var longShapes = map[string]shape{
	"the longest hash key":  {300, func(i int) []byte { return row(padded("", 0xFFFE), fmt.Sprintf("%06d", i)) }},
	"a hash key of 4 KiB":   {4000, func(i int) []byte { return row(padded("", 4<<10), fmt.Sprintf("%06d", i)) }},
	"hashes of three rows":  {450, func(i int) []byte { return row(padded(fmt.Sprint(i/3), 60000), fmt.Sprint(i%3)) }},
	"the longest sort keys": {30, func(i int) []byte { return row("", padded("", 1<<20-100)+fmt.Sprint(i)) }},
	"sort keys among short rows": {20000, func(i int) []byte {
		if i%100 == 0 {
			return row("10000", padded("", 60000)+fmt.Sprint(i))
		}
		return row(fmt.Sprintf("%05d", i), "")
	}},
}

func (s shape) model() map[string]mutation.Value {
	rows := map[string]mutation.Value{}
	for i := range s.rows {
		rows[string(s.key(i))] = value(1, fmt.Sprint(i))
	}
	return rows
}

func (s shape) put(b *Batch, i int) { b.Put(s.key(i), value(1, fmt.Sprint(i))) }

func propertiesOf(t *testing.T, e *Engine) (all []*sstable.Properties) {
	t.Helper()
	levels, err := e.db.SSTables(pebble.WithProperties())
	must(t, err)
	for _, table := range slices.Concat(levels...) {
		all = append(all, table.Properties)
	}
	return all
}

func largestTopIndex(t *testing.T, e *Engine) (n uint64) {
	t.Helper()
	for _, p := range propertiesOf(t, e) {
		n = max(n, p.TopLevelIndexSize)
	}
	return n
}

func wantSmallIndexes(t *testing.T, e *Engine, when string) {
	t.Helper()
	if n := largestTopIndex(t, e); n > 5<<20 {
		t.Fatalf("%s, a top-level index has %d bytes", when, n)
	}
}

func wantRows(t *testing.T, e *Engine, want map[string]mutation.Value) {
	t.Helper()
	it, err := e.NewIter(IterOptions{})
	must(t, err)
	defer it.Close()
	n := 0
	for it.First(); it.Valid(); it.Next() {
		v, err := it.Value()
		if must(t, err); !equal(v, want[string(it.Key())]) {
			t.Fatalf("row %d is %+v", n, v)
		}
		n++
	}
	if must(t, it.Error()); n != len(want) {
		t.Fatalf("%d rows, want %d", n, len(want))
	}
}

//suite:norace
func TestLongKeysKeepIndexesSmall(t *testing.T) {
	for name, s := range longShapes {
		t.Run(name, func(t *testing.T) {
			opts := Options{FS: vfs.NewMem(), MemTableBytes: 64 << 20}
			e := mustOpen(t, testDir, opts)
			change(t, e, 0, s.rows, s.put)
			must(t, e.Flush())
			wantSmallIndexes(t, e, "after a flush")
			for round := range 3 { // a table's own index no longer shows that its keys are long
				must(t, e.Close())
				e = mustOpen(t, testDir, opts)
				change(t, e, 0, 2, s.put)
				must(t, e.CompactRange(t.Context(), nil, nil))
				wantSmallIndexes(t, e, fmt.Sprint("after compaction ", round))
			}
			wantRows(t, e, s.model())
		})
	}
}

//suite:norace
func TestOnlySharedPrefixesEnlargeBlocks(t *testing.T) {
	wantDefault := func(t *testing.T, p *sstable.Properties, most uint64) {
		t.Helper()
		if p.NumEntries > most*p.NumDataBlocks || p.UserProperties[longKeysProperty]+p.UserProperties[blockBytesProperty] != "" || p.PropertyCollectorNames != "[]" {
			t.Errorf("the table has\n%s", p)
		}
	}
	for name, s := range map[string]shape{
		"short":    {4000, func(i int) []byte { return row(padded("", 240), fmt.Sprintf("%06d", i)) }},
		"unshared": {4000, func(i int) []byte { return row(padded(fmt.Sprintf("%05d0", 2*i), 2000), "") }},
	} {
		t.Run(name, func(t *testing.T) {
			e := mustOpen(t, testDir, Options{})
			long := longShapes["a hash key of 4 KiB"] // leaves nothing behind
			change(t, e, 0, long.rows, long.put)
			must(t, e.CompactRange(t.Context(), nil, nil))
			change(t, e, 0, long.rows, func(b *Batch, i int) { b.Delete(long.key(i)) })
			must(t, e.CompactRange(t.Context(), nil, nil))
			change(t, e, 0, s.rows, s.put)
			must(t, e.CompactRange(t.Context(), nil, nil))
			for _, p := range propertiesOf(t, e) {
				wantDefault(t, p, 100)
			}
			fs := vfs.NewMem()
			writeTable(t, fs, "new.sst", s.model())
			writeOldTable(t, fs, "old.sst", s.model())
			if !bytes.Equal(contentOf(t, fs, "new.sst"), contentOf(t, fs, "old.sst")) {
				t.Error("TableWriter's table differs from that of release 0.3.0")
			}
		})
	}
}

func contentOf(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	must(t, err)
	defer f.Close()
	var content bytes.Buffer
	_, err = content.ReadFrom(f)
	must(t, err)
	return content.Bytes()
}

// writeOldTable writes as release 0.3.0 did: with blocks of 4 KiB and without longKeysProperty.
func writeOldTable(t *testing.T, fs vfs.FS, path string, rows map[string]mutation.Value) {
	t.Helper()
	f, err := fs.Create(path)
	must(t, err)
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), sstable.WriterOptions{
		Compression: sstable.SnappyCompression, MergerName: "nullptr", TableFormat: sstable.TableFormatRocksDBv2,
		FilterPolicy: bloomFilter, FilterType: sstable.TableFilter,
	})
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		must(t, w.Set([]byte(key), mutation.AppendValue(nil, rows[key])))
	}
	must(t, w.Close())
}

// wantResized checks that the node's background work repairs the engine once, and changes nothing else.
func wantResized(t *testing.T, e *Engine, want map[string]mutation.Value) {
	t.Helper()
	if n := largestTopIndex(t, e); n <= 5<<20 {
		t.Fatalf("the index has only %d bytes to begin with", n)
	}
	applied := e.Applied()
	e.shared.StepReclaim(t.Context())
	e.shared.StepReclaim(t.Context()) // the estimate for an old table may be wrong
	wantSmallIndexes(t, e, "after the rewrite")
	wantRows(t, e, want)
	if durable, err := e.DurableApplied(); err != nil || durable != applied || e.Applied() != applied {
		t.Errorf("the position is %+v, and %+v on disk, want %+v: %v", e.Applied(), durable, applied, err)
	}
	before := e.Metrics().Compactions
	if e.shared.StepReclaim(t.Context()); e.Metrics().Compactions != before {
		t.Error("compacted again")
	}
}

//suite:norace
func TestOldTablesWithLargeIndexesAreRewritten(t *testing.T) {
	testenv.Slow(t)
	for name, s := range longShapes {
		for _, changed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", changed since: ", changed), func(t *testing.T) {
				fs, want := vfs.NewMem(), s.model()
				e := mustOpen(t, testDir, Options{FS: fs})
				writeOldTable(t, fs, "old.sst", want)
				must(t, e.Ingest([]string{"old.sst"}))
				if changed { // the two rows that the rewrite commits again
					keys := slices.Sorted(maps.Keys(want))
					first, last := keys[0], keys[len(keys)-1]
					change(t, e, 0, 1, func(b *Batch, _ int) {
						b.Delete([]byte(first))
						b.Put([]byte(last), value(2, "newer"))
					})
					delete(want, first)
					want[last] = value(2, "newer")
				}
				wantResized(t, e, want)
			})
		}
	}
}

// Neither input of the compaction has two keys with a common prefix, but its output has.
//
//suite:norace
func TestPrefixesThatOnlyAMergeRevealsAreRewritten(t *testing.T) {
	e, want := mustOpen(t, testDir, Options{}), map[string]mutation.Value{}
	for _, field := range []string{"a", "b"} {
		s := shape{200, func(i int) []byte { return row(padded(fmt.Sprintf("%03d", 2*i), 60000), field) }}
		change(t, e, 0, s.rows, s.put)
		must(t, e.CompactRange(t.Context(), nil, nil))
		maps.Copy(want, s.model())
	}
	wantResized(t, e, want)
}

// ordinary rows lie around the long ones of "sort keys among short rows".
var ordinary = shape{20000, func(i int) []byte { return row(fmt.Sprintf("%05d", i), "ordinary") }}

func rowsPerBlock(t *testing.T, e *Engine) (most uint64) {
	t.Helper()
	for _, p := range propertiesOf(t, e) {
		most = max(most, p.NumEntries/p.NumDataBlocks)
	}
	return most
}

// A block of 4 KiB holds fewer ordinary rows than this.
const defaultRowsPerBlock = 200

//suite:norace
func TestAFewLongKeysLeaveOtherRowsAlone(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	few := shape{6, func(i int) []byte { return row("10000", padded("", 500000)+fmt.Sprint(i)) }}
	for _, s := range []shape{few, ordinary, ordinary} {
		change(t, e, 0, s.rows, s.put)
		must(t, e.CompactRange(t.Context(), nil, nil))
	}
	if n := rowsPerBlock(t, e); n > defaultRowsPerBlock {
		t.Errorf("%d rows in a block", n)
	}
}

//suite:norace
func TestBlocksShrinkOnceLongKeysAreGone(t *testing.T) {
	for name, s := range longShapes {
		t.Run(name, func(t *testing.T) {
			opts := Options{FS: vfs.NewMem()}
			e := mustOpen(t, testDir, opts)
			change(t, e, 0, ordinary.rows, ordinary.put)
			change(t, e, 0, s.rows, s.put)
			must(t, e.CompactRange(t.Context(), nil, nil))
			e.shared.StepReclaim(t.Context())
			before := e.Metrics().Compactions
			if e.shared.StepReclaim(t.Context()); e.Metrics().Compactions != before {
				t.Error("the table is rewritten again and again")
			}
			change(t, e, 0, s.rows, func(b *Batch, i int) { b.Delete(s.key(i)) })
			must(t, e.CompactRange(t.Context(), nil, nil))
			must(t, e.Close())
			e = mustOpen(t, testDir, opts)
			e.shared.StepReclaim(t.Context())
			if n := rowsPerBlock(t, e); n > defaultRowsPerBlock {
				t.Errorf("%d rows in a block", n)
			}
			wantRows(t, e, ordinary.model())
		})
	}
}

//suite:norace
func TestResizingEndsWhateverRowsAreLeft(t *testing.T) {
	s := longShapes["the longest hash key"]
	for left := range 3 {
		e := mustOpen(t, testDir, Options{})
		change(t, e, 0, s.rows, s.put)
		must(t, e.CompactRange(t.Context(), nil, nil))
		change(t, e, left, s.rows, func(b *Batch, i int) { b.Delete(s.key(i)) })
		must(t, e.CompactRange(t.Context(), nil, nil))
		must(t, e.resizeBlocks(t.Context()))
		if c, err := e.currentCensus(); err != nil || len(c.misfits) > 0 {
			t.Errorf("with %d rows, %d tables are still to be rewritten: %v", left, len(c.misfits), err)
		}
	}
}

// The prediction is compared with Pebble's writer, for every combination.
//
//suite:norace
func TestChosenBlockSizeFitsTheIndex(t *testing.T) {
	testenv.Slow(t)
	for _, keyBytes := range []int{300, 1000, 2040, 4090, 4100, 20000, 33000, 65500, 70000, 500000} {
		for _, c := range []struct{ valueBytes, rowsPerPrefix int }{{0, 1 << 30}, {1000, 1 << 30}, {50000, 1 << 30}, {0, 2}, {0, 5}} {
			valueBytes, rowsPerPrefix := c.valueBytes, c.rowsPerPrefix
			write := func(blockBytes int) layout {
				var c layoutCollector
				w := sstable.NewWriter(stream{io.Discard}, sstable.WriterOptions{
					BlockSize: blockBytes, Compression: sstable.NoCompression, TableFormat: sstable.TableFormatRocksDBv2,
					TablePropertyCollectors: []func() sstable.TablePropertyCollector{func() sstable.TablePropertyCollector { return &c }},
				})
				key, value := make([]byte, keyBytes), make([]byte, valueBytes)
				for i := range (32 << 20) / (keyBytes + valueBytes) {
					binary.BigEndian.PutUint32(key, uint32(i/rowsPerPrefix))
					binary.BigEndian.PutUint32(key[keyBytes-4:], uint32(i))
					must(t, w.Set(key, value))
				}
				must(t, w.Close())
				m, err := w.Metadata()
				must(t, err)
				return layoutOf(&m.Properties)
			}
			small := write(defaultBlockBytes)
			size := small.blockBytes()
			if got := write(size).topLevelBytes; got > oversizedIndexBytes*5/4 || size > defaultBlockBytes && small.topLevelBytes < oversizedIndexBytes/2 {
				t.Errorf("keys of %d bytes, %+v: blocks of %d take the index from %d to %d bytes", keyBytes, c, size, small.topLevelBytes, got)
			}
		}
	}
}

// A read error that passed for an absent key would make commitAgain delete a row, or bring back its old value.
func TestCommitAgainLosesNothingAtAnyReadError(t *testing.T) {
	key, want := row("a", ""), value(2, "new")
	for nth, injected := int64(1), true; injected; nth++ {
		var left atomic.Int64
		mem := vfs.NewMem()
		opts := Options{DisableAutomaticCompactions: true, FS: errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
			if op.OpKind() == errorfs.OpKindRead && strings.HasSuffix(path, ".sst") && left.Add(-1) == 0 {
				return errorfs.ErrInjected
			}
			return nil
		}))}
		e := mustOpen(t, testDir, opts)
		for i, v := range []mutation.Value{value(1, "old"), want} {
			put(t, e, uint64(i+1), key, v)
			must(t, e.Flush())
		}
		left.Store(nth)
		err := e.commitAgain(key)
		if injected = left.Swap(0) <= 0; !injected {
			must(t, err)
		}
		if !injected && nth == 1 {
			t.Fatal("commitAgain read no table")
		}
		_ = e.Flush() // fails if the read error has stopped the engine
		must(t, e.Close())
		wantRows(t, mustOpen(t, testDir, Options{FS: mem}), map[string]mutation.Value{string(key): want})
	}
}

// A checkpoint is finished by the applier, so a rewrite must not keep it from committing meanwhile.
func TestCommitAgainWaitsForACheckpoint(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	large := row("large", "")
	put(t, e, 1, large, value(1, padded("", 5<<20))) // too large to commit during a checkpoint
	c, err := e.BeginCheckpoint("checkpoint")
	must(t, err)
	done := make(chan error)
	go func() { done <- e.commitAgain(large) }()
	waiting, stacks := regexp.MustCompile(`goroutine \d+ \[(sync\.Mutex\.Lock|select)\]:\n(.+\n)*.*commitAgain`), make([]byte, 1<<20)
	testenv.Await(t, "commitAgain waits", func() bool { return waiting.Match(stacks[:runtime.Stack(stacks, true)]) })
	put(t, e, 2, row("a", ""), value(1, "x"))
	must(t, c.Finish())
	must(t, <-done)
}

//suite:norace
func TestTableWriterKeepsIndexesSmall(t *testing.T) {
	for name, s := range longShapes {
		t.Run(name, func(t *testing.T) {
			fs, want := vfs.NewMem(), s.model()
			e := mustOpen(t, testDir, Options{FS: fs})
			var files []string
			for keys := slices.Sorted(maps.Keys(want)); len(keys) > 0; {
				files = append(files, fmt.Sprint(len(files), ".sst"))
				w, err := NewTableWriter(fs, files[len(files)-1])
				must(t, err)
				for ; len(keys) > 0 && w.EstimatedBytes() < 64<<20; keys = keys[1:] {
					must(t, w.Add([]byte(keys[0]), want[keys[0]]))
				}
				must(t, w.Close())
			}
			if len(files) > 2 {
				t.Errorf("%d files", len(files))
			}
			must(t, e.Ingest(files))
			wantSmallIndexes(t, e, "after the ingest")
			wantRows(t, e, want)
		})
	}
}

// Flushes and compactions change Pebble's options while others run; see the race detector.
func TestBlockSizesChangeUnderLoad(t *testing.T) {
	e, rnd := mustOpen(t, testDir, Options{MemTableBytes: minMemTableBytes}), rand.New(rand.NewPCG(1, 2))
	want := map[string]mutation.Value{}
	for i := range uint64(600) {
		key := row(padded("", 1+rnd.IntN(3)*8000), fmt.Sprint(rnd.IntN(100)))
		want[string(key)] = value(1, fmt.Sprint(i))
		put(t, e, i+1, key, want[string(key)])
	}
	must(t, e.CompactRange(t.Context(), nil, nil))
	wantRows(t, e, want)
}

func TestLargeBlocksOpenInRocksDB(t *testing.T) {
	base, s := t.TempDir(), longShapes["a hash key of 4 KiB"]
	e := mustOpen(t, filepath.Join(base, "engine"), Options{FS: vfs.Default})
	change(t, e, 0, s.rows, s.put)
	must(t, e.CompactRange(t.Context(), nil, nil))
	dir := filepath.Join(base, "checkpoint")
	must(t, e.Checkpoint(dir))
	want := map[string]string{string(appliedKey): string(appendApplied(nil, e.Applied()))}
	for key, v := range s.model() {
		want[key] = string(mutation.AppendValue(nil, v))
	}
	compareScan(t, ldb(t, dir, "scan", "--hex"), want)
}
