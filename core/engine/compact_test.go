package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// numbered is the key of row i; keys sort by i.
func numbered(i int) []byte { return row("h", fmt.Sprintf("%08d", i)) }

// change commits fn for the rows [from, to), in batches.
func change(t *testing.T, e *Engine, from, to int, fn func(b *Batch, i int)) {
	t.Helper()
	for ; from < to; from += 100 {
		b := e.NewBatch()
		for i := from; i < min(to, from+100); i++ {
			fn(b, i)
		}
		b.SetApplied(at(e.Applied().Index + 1))
		must(t, e.Commit(b))
		b.Close()
	}
}

// putKiB writes a row of 1 KiB that does not compress.
func putKiB(b *Batch, i int) {
	v := value(1, "")
	v.Data = make([]byte, 1<<10)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), byte(i >> 16)}).Read(v.Data)
	b.Put(numbered(i), v)
}

func deleteRow(b *Batch, i int) { b.Delete(numbered(i)) }

// settledRows returns an engine with n rows of 1 KiB on its last level.
func settledRows(t *testing.T, n int, opts Options) *Engine {
	t.Helper()
	opts.DisableAutomaticCompactions = true
	e := mustOpen(t, testDir, opts)
	change(t, e, 0, n, putKiB)
	must(t, e.CompactRange(t.Context(), nil, nil))
	return e
}

func TestCompactRangeDropsDeletedRows(t *testing.T) {
	e := settledRows(t, 2000, Options{})
	full := e.EstimateSize()
	change(t, e, 100, 2000, deleteRow)
	must(t, e.CompactRange(t.Context(), nil, numbered(50)))
	if got := e.EstimateSize(); got < full {
		t.Fatalf("a range without deletes was compacted: %d of %d bytes are left", got, full)
	}
	must(t, e.CompactRange(t.Context(), numbered(100), nil))
	if got := e.EstimateSize(); got > full/10 {
		t.Fatalf("%d of %d bytes are left", got, full)
	}
	for i, want := range map[int]bool{0: true, 99: true, 100: false, 1999: false} {
		if _, found, err := e.Get(numbered(i)); err != nil || found != want {
			t.Errorf("row %d: found %v, error %v", i, found, err)
		}
	}
}

// A rotation that the engine did not start would break checkpoints (E4).
func TestAStepLeavesTheMemtableAlone(t *testing.T) {
	e := settledRows(t, 100, Options{})
	change(t, e, 0, 50, deleteRow)
	must(t, e.Flush())
	change(t, e, 0, 100, putKiB)
	levels, err := e.db.SSTables()
	must(t, err)
	before := e.Metrics()
	must(t, e.pushDown(t.Context(), &levels[0][0]))
	if after := e.Metrics(); after.Flushes != before.Flushes || after.L0Files != 0 {
		t.Fatalf("flushes went from %d to %d, and level 0 has %d tables", before.Flushes, after.Flushes, after.L0Files)
	}
}

//suite:norace
func TestCompactRangeEndsWhileThrottled(t *testing.T) {
	testenv.Slow(t)
	for name, want := range map[string]error{"cancel": context.Canceled, "close": ErrClosed} {
		t.Run(name, func(t *testing.T) {
			var slow atomic.Bool
			resting := make(chan struct{})
			rested := sync.OnceFunc(func() { close(resting) })
			shared := NewShared(SharedOptions{Rest: func(time.Duration) time.Duration {
				if !slow.Load() {
					return 0
				}
				rested()
				return time.Hour
			}})
			t.Cleanup(func() { must(t, shared.Close()) })
			e := settledRows(t, 20000, Options{Shared: shared})
			change(t, e, 0, 10, deleteRow)
			slow.Store(true)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			done := make(chan error, 1)
			go func() { done <- e.CompactRange(ctx, nil, nil) }()
			<-resting
			if name == "close" {
				must(t, e.Close())
			} else {
				cancel()
			}
			if err := <-done; !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
			if slow.Store(false); name == "cancel" {
				must(t, e.CompactRange(t.Context(), nil, nil))
			}
		})
	}
}

// tightFS reports little free space once told to.
type tightFS struct {
	vfs.FS
	tight atomic.Bool
}

func (f *tightFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if f.tight.Load() {
		return vfs.DiskUsage{AvailBytes: stepFloorBytes / 2}, nil
	}
	return vfs.DiskUsage{}, vfs.ErrUnsupported
}

func TestCompactRangeOnANearlyFullDisk(t *testing.T) {
	fs := &tightFS{FS: vfs.NewMem()}
	e := settledRows(t, 6000, Options{FS: fs})
	full := e.EstimateSize()
	fs.tight.Store(true)
	change(t, e, 0, 10, deleteRow)
	if err := e.CompactRange(t.Context(), nil, nil); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("rewriting live rows: got %v, want ErrNoSpace", err)
	}
	change(t, e, 10, 5900, deleteRow)
	must(t, e.CompactRange(t.Context(), nil, nil))
	if got := e.EstimateSize(); got > full/10 {
		t.Fatalf("%d of %d bytes are left", got, full)
	}
}
