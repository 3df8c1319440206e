package node

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/disk/skipindex"
)

func TestSwapOfAnExpiryMeetsALoad(t *testing.T) {
	f := newFixture(t)
	f.put("g", "s", "v")
	swap := wire.SwapRowsRequest{
		Select:   wire.SelectRequest{HashKey: []byte("g"), First: 10},
		Renewals: []wire.Mutate{{SortKey: []byte("s"), SetExpireTSSeconds: math.MaxInt32}},
	}
	var read wire.SelectResponse
	f.mustOK(wire.RPCSelect, &swap.Select, &read)
	swap.Version = read.Version
	check := func(code wire.ErrorCode, status int32) {
		t.Helper()
		var answer wire.VersionResponse
		if got := f.ask(wire.RPCSwapRows, &swap, &answer); got != code || answer.Error != status {
			t.Errorf("%s with status %d, want %s with %d", got, answer.Error, code, status)
		}
	}
	f.replica.outcome = replica.ErrLoading // its start is only proposed
	check(wire.ErrBusy, wire.StatusOK)
	f.replica.outcome, f.replica.load = nil, load.State{ID: "l", Timetag: math.MaxInt64}
	check(wire.ErrOK, wire.StatusBusy)
	f.replica.load = load.State{}
	check(wire.ErrOK, wire.StatusOK)
	check(wire.ErrOK, wire.StatusTryAgain)
}

// A standby that is down keeps tombstones from being collected. The expired rows here are in the way just as they are.
func TestDeadRowsAreReadOnce(t *testing.T) {
	f := newFixture(t)
	const dead = 300_000 // more than a swap may pass over
	b := f.replica.eng.NewBatch()
	defer b.Close()
	for i := range dead {
		b.Put(keys.Encode([]byte("g"), fmt.Appendf(nil, "%06d", i)), mutation.Value{ExpireTS: 1})
	}
	b.SetApplied(f.replica.eng.Applied())
	if err := f.replica.eng.Commit(b); err != nil {
		t.Fatal(err)
	}
	swap := wire.SwapRowsRequest{Select: wire.SelectRequest{HashKey: []byte("g"), First: 10}}
	var stored []string
	for _, sortKey := range []string{"150000", "000007", "z", "299999x"} {
		var read wire.SelectResponse
		f.mustOK(wire.RPCSelect, &swap.Select, &read)
		if got := sortKeysOf(read.Rows); read.Error != wire.StatusOK || read.More || !slices.Equal(got, stored) {
			t.Fatalf("status %d with the rows %q, want %q", read.Error, got, stored)
		}
		var answer wire.VersionResponse
		swap.Version = read.Version
		swap.Changes = []wire.Mutate{{Operation: wire.MutatePut, SortKey: []byte(sortKey)}}
		if f.mustOK(wire.RPCSwapRows, &swap, &answer); answer.Error != wire.StatusOK {
			t.Fatalf("the swap of %s has status %d", sortKey, answer.Error)
		}
		stored = slices.Sorted(slices.Values(append(stored, sortKey)))
	}
	if read := f.partitions.get(f.replica.id.Partition).stats.Hidden.Expired.Load(); read < dead || read > dead+1000 {
		t.Errorf("%d expired rows were read, want each of %d once", read, dead)
	}
}

// Without a link, a delete leaves no tombstone, but the engine steps over it until a compaction.
func TestDeletedRowsAreReadTwice(t *testing.T) {
	f := newFixture(t)
	b := f.replica.eng.NewBatch()
	defer b.Close()
	for i := range 10_000 {
		b.Delete(keys.Encode([]byte("g"), fmt.Appendf(nil, "%06d", i)))
	}
	b.SetApplied(f.replica.eng.Applied())
	if err := f.replica.eng.Commit(b); err != nil {
		t.Fatal(err)
	}
	var steps []int
	for range 3 {
		err := withSkipView(f.replica.eng, []byte("g"), func(_ *engine.Snapshot, view *skipindex.View) error {
			lower, upper := keys.HashKeyBounds([]byte("g"))
			it, err := f.replica.eng.NewIter(engine.IterOptions{Lower: lower, Upper: upper})
			if err != nil {
				return err
			}
			err = view.Walk(it, lower, skipindex.Filter{}, nil, nil)
			steps = append(steps, it.HiddenSteps())
			return errors.Join(err, it.Close())
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(steps, []int{10_000, 10_000, 0}) {
		t.Errorf("the walks stepped over %v entries", steps)
	}
}

func sortKeysOf(rows []wire.SelectedRow) (sortKeys []string) {
	for _, row := range rows {
		sortKeys = append(sortKeys, string(row.SortKey))
	}
	return sortKeys
}
