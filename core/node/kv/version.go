package kv

import (
	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
)

// readVersion describes the row that a client sees. The timetag alone would not do as its version:
// the rows of two bulk loads can have the same.
func readVersion(r Reader, key []byte, now uint32, hidden *Hidden) (wire.VersionResponse, error) {
	v, ok, err := live(r, key, now, hidden)
	if err != nil {
		return wire.VersionResponse{Error: wire.StatusIOError}, err
	}
	if !ok {
		return wire.VersionResponse{}, nil
	}
	return wire.VersionResponse{Version: versionOf(v), Value: v.Data, ExpireTSSeconds: int32(v.ExpireTS)}, nil
}

func versionOf(v mutation.Value) int64 {
	const odd = 0x9e3779b97f4a7c15 // spreads the expiry over all bits
	var sum xxhash.Digest
	sum.ResetWithSeed(uint64(v.Timetag) + uint64(v.ExpireTS)*odd)
	_, _ = sum.Write(v.Data) // never fails
	return int64(sum.Sum64() | 1)
}

// ReportVersion completes the answer to a write of one row with that row's new version, if the request
// wants it. m has no timetag unless it was written.
func ReportVersion(args, answer wire.Message, m *mutation.Mutation) {
	if m.Op != mutation.OpPut || m.Timetag == 0 {
		return
	}
	written := mutation.Value{ExpireTS: m.ExpireTS, Timetag: m.Timetag, Data: m.Value}
	switch args := args.(type) {
	case *wire.UpdateRequest:
		if args.WithVersion {
			answer.(*wire.UpdateResponse).Version = versionOf(written)
		}
	case *wire.IncrRequest:
		if args.WithVersion {
			answer.(*wire.IncrResponse).Version = versionOf(written)
		}
	case *wire.SwapRequest:
		answer.(*wire.VersionResponse).Version = versionOf(written)
	}
}

// GetVersion answers GET_VERSION, but for the time.
func GetVersion(r Reader, at Reading, key []byte, resp *wire.VersionResponse) (err error) {
	*resp, err = readVersion(r, key, at.Now, at.Hidden)
	return err
}

// Swap resolves SWAP, but for the time and the ticket.
func (w Writing) Swap(dst []mutation.Mutation, r Reader, req *wire.SwapRequest, resp *wire.VersionResponse) ([]mutation.Mutation, error) {
	change := req.Change
	change.SortKey = req.SortKey
	if len(req.HashKey) == 0 || keys.CheckHashKey(req.HashKey) != nil || !validMutates([]wire.Mutate{change}) {
		resp.Error = wire.StatusInvalidArgument
		return dst, nil
	}
	if req.GiveUp {
		return dst, nil
	}
	m := w.mutate(req.HashKey, &change)
	found, err := readVersion(r, m.Key, w.Now, nil)
	if err != nil {
		*resp = found
		return dst, err
	}
	if found.Version != req.Version {
		*resp = found
		resp.Error = wire.StatusTryAgain
		return dst, nil
	}
	return append(dst, m), nil
}
