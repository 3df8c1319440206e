package engine

import (
	"errors"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// visibleKeys walks a source in both directions, which must agree.
func visibleKeys(t *testing.T, source interface {
	NewIter(IterOptions) (*Iter, error)
}) (forward []string) {
	t.Helper()
	it, err := source.NewIter(IterOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	var backward []string
	for ok := it.First(); ok; ok = it.Next() {
		forward = append(forward, string(it.Key()))
	}
	for ok := it.Last(); ok; ok = it.Prev() {
		backward = append(backward, string(it.Key()))
	}
	if slices.Reverse(backward); !slices.Equal(forward, backward) {
		t.Fatalf("%d rows forward, %d backward", len(forward), len(backward))
	}
	return forward
}

func TestBothHalvesOfASplitHideTheOthersRows(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(dir string) *Engine {
		e, err := Open(dir, Options{})
		check(err)
		t.Cleanup(func() { check(e.Close()) })
		return e
	}
	parent := open(t.TempDir())
	commit := func(fill func(*Batch)) {
		b := parent.NewBatch()
		defer b.Close()
		fill(b)
		b.SetApplied(Applied{Index: 50, Term: 3})
		check(parent.Commit(b))
	}
	commit(func(b *Batch) {
		b.PutOwn("parents-only", nil)
		for i := range 90 {
			b.Put(keys.Encode([]byte(strconv.Itoa(i/3)), []byte{byte(i)}), mutation.Value{})
			b.Put(keys.Encode(nil, []byte{byte(i)}), mutation.Value{})
		}
	})
	before := parent.NewSnapshot()
	all := visibleKeys(t, parent)

	owner := keys.Owner{Index: 0, Count: 2, Original: 1, Foreign: true}
	commit(func(b *Batch) { b.SetOwner(owner) })
	dir := filepath.Join(t.TempDir(), "child")
	check(parent.Checkpoint(dir))
	forked, err := Fork(dir, Options{}, keys.Owner{Index: 1, Count: 2, Original: 1, Foreign: true}, nil, Applied{Index: 1, Term: 1})
	check(err)
	if durable, err := forked.DurableApplied(); err != nil || durable.Index != 1 || forked.Applied() != durable {
		t.Errorf("the fork is at %+v, durably at %+v: %v", forked.Applied(), durable, err)
	}
	check(forked.Close())
	child := open(dir)

	kept, given := visibleKeys(t, parent), visibleKeys(t, child)
	if both := slices.Sorted(slices.Values(slices.Concat(kept, given))); len(kept) == 0 || len(given) == 0 || !slices.Equal(both, all) {
		t.Fatalf("%d rows became %d and %d", len(all), len(kept), len(given))
	}
	if got := visibleKeys(t, before); !slices.Equal(got, all) {
		t.Errorf("a snapshot from before the split shows %d of %d rows", len(got), len(all))
	}
	if _, found, _ := parent.Get([]byte(given[0])); found {
		t.Error("the parent returns a row of its child")
	}
	if _, found, _ := child.Own("parents-only"); found || child.Applied().Index != 1 {
		t.Errorf("the child has its parent's metadata, at %+v", child.Applied())
	}

	for owner.Foreign {
		step, err := parent.ScanForeign(owner, 7, 1<<20)
		check(err)
		owner.PurgeFrom, owner.Foreign = step.Next, step.Next != nil
		commit(func(b *Batch) {
			for _, key := range step.Keys {
				b.Delete(key)
			}
			b.SetOwner(owner)
		})
	}
	if got := visibleKeys(t, parent); !slices.Equal(got, kept) {
		t.Errorf("the purge left %d rows, want %d", len(got), len(kept))
	}
}

// BenchmarkFork is the disk work between a split entry and the child's election. 4,000 files of the
// usual size are a partition of 250 GiB.
func BenchmarkFork(b *testing.B) {
	for _, files := range []int{10, 1000, 4000} {
		b.Run(strconv.Itoa(files)+"files", func(b *testing.B) {
			dir := b.TempDir()
			parent, err := Open(filepath.Join(dir, "parent"), Options{})
			if err != nil {
				b.Fatal(err)
			}
			defer parent.Close()
			var paths []string
			for i := range files {
				paths = append(paths, filepath.Join(dir, strconv.Itoa(i)+".sst"))
				w, err := NewTableWriter(OSFS, paths[i])
				if err == nil {
					err = errors.Join(w.Add(keys.Encode([]byte(strconv.Itoa(i)), nil), mutation.Value{}), w.Close())
				}
				if err != nil {
					b.Fatal(err)
				}
			}
			if err := parent.Ingest(paths); err != nil {
				b.Fatal(err)
			}
			for i := 0; b.Loop(); i++ {
				to := filepath.Join(dir, "child"+strconv.Itoa(i))
				owner := keys.Owner{Index: 1, Count: 2, Original: 1, Foreign: true}
				if err := parent.Checkpoint(to); err != nil {
					b.Fatal(err)
				}
				child, err := Fork(to, Options{}, owner, nil, Applied{Index: 1, Term: 1})
				if err != nil {
					b.Fatal(err)
				}
				b.StopTimer()
				if err := child.Close(); err != nil {
					b.Fatal(err)
				}
				b.StartTimer()
			}
		})
	}
}
