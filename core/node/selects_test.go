package node

import (
	"math"
	"testing"

	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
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
