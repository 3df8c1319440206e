package set

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
)

// With tables of a fixed 64 MiB this manifest would be full at 8 TB.
//
//suite:norace
func TestManifestHolds100TB(t *testing.T) {
	b := newBudget(MaxManifestBytes, 4096)
	f := File{Name: "data/00000/000001.sst", SHA256: strings.Repeat("0", 64), FirstKey: make(Key, 64), LastKey: make(Key, 64)}
	for total := int64(0); total < 100e12; total += f.Bytes {
		f.Bytes = int64(b.tableBytes(64 << 20))
		if err := b.charge(f); err != nil || f.Bytes > MaxFileBytes {
			t.Fatalf("after %d bytes, with tables of %d: %v", total, f.Bytes, err)
		}
	}
}

func TestFullManifestStopsTheBuildAtOnce(t *testing.T) {
	store, dir := openStore(t)
	opts := testOptions(t)
	opts.TableBytes = 1
	_, err := Write(t.Context(), store, opts, func(ctx context.Context, w *Writer) error {
		w.budget = newBudget(headerBytes+1000, 2)
		err := fill(ctx, w)
		if err == nil {
			t.Error("all rows were accepted")
		}
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "set.json is full") || len(files(t, dir)) > 0 {
		t.Errorf("got %v, and files %v", err, files(t, dir))
	}
}

func TestBadNameIsRejectedBeforeTheBuild(t *testing.T) {
	store, _ := openStore(t)
	opts := testOptions(t)
	opts.LoadID = strings.Repeat("x", maxNameBytes+1)
	_, err := Write(t.Context(), store, opts, func(context.Context, *Writer) error { return errors.New("rows were read") })
	if !errors.Is(err, ErrInvalid) {
		t.Errorf("got %v", err)
	}
}

type slowRemoval struct{ blob.Store }

func (s slowRemoval) Remove(ctx context.Context, name string) error {
	time.Sleep(removeTimeout * 3 / 4)
	return errors.Join(ctx.Err(), s.Store.Remove(ctx, name))
}

func TestSlowCleanupFinishes(t *testing.T) {
	// Tables are written outside the bubble: Pebble pools channels, which must not leave one.
	store, dir := openStore(t)
	var w *Writer
	_, err := Write(t.Context(), store, testOptions(t), func(ctx context.Context, writer *Writer) error {
		w = writer
		return fill(ctx, w)
	})
	if err != nil || len(w.uploaded) < 2 {
		t.Fatalf("%v, %+v", err, w)
	}
	w.store = slowRemoval{store}
	synctest.Test(t, func(t *testing.T) {
		if err := w.undo(t.Context()); err != nil {
			t.Error(err)
		}
	})
	if left := files(t, dir); len(left) > 1 {
		t.Errorf("more than the manifest is left: %v", left)
	}
}
