package kv

import (
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/shared/writeversion"
)

// readVersion describes the row that a client sees.
func readVersion(r Reader, key []byte, now uint32, hidden *Hidden) (wire.VersionResponse, error) {
	v, ok, err := live(r, key, now, hidden)
	if err != nil {
		return wire.VersionResponse{Error: wire.StatusIOError}, err
	}
	if !ok {
		return wire.VersionResponse{}, nil
	}
	return wire.VersionResponse{Version: writeversion.Of(v), Value: v.Data, ExpireTSSeconds: int32(v.ExpireTS)}, nil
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
