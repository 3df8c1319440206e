// Package writeversion computes the version of a row, for the nodes and for the SDK's fake of them.
package writeversion

import (
	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Of returns a row's version, which is never 0. The timetag alone would not do: the rows of two bulk loads can have the same.
func Of(v mutation.Value) int64 {
	const odd = 0x9e3779b97f4a7c15 // spreads the expiry over all bits
	var sum xxhash.Digest
	sum.ResetWithSeed(uint64(v.Timetag) + uint64(v.ExpireTS)*odd)
	_, _ = sum.Write(v.Data) // never fails
	return int64(sum.Sum64() | 1)
}

// Report completes the answer to a write of one row with that row's new version, if the request
// wants it. m has no timetag unless it was written.
func Report(args, answer wire.Message, m *mutation.Mutation) {
	if m.Op != mutation.OpPut || m.Timetag == 0 {
		return
	}
	written := mutation.Value{ExpireTS: m.ExpireTS, Timetag: m.Timetag, Data: m.Value}
	switch args := args.(type) {
	case *wire.UpdateRequest:
		if args.WithVersion {
			answer.(*wire.UpdateResponse).Version = Of(written)
		}
	case *wire.IncrRequest:
		if args.WithVersion {
			answer.(*wire.IncrResponse).Version = Of(written)
		}
	case *wire.SwapRequest:
		answer.(*wire.VersionResponse).Version = Of(written)
	}
}
