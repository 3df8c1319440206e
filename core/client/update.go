package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/rowversion"
)

// Current is a row in [Table.Update].
type Current struct {
	Value   []byte    // nil if the row does not exist
	Expires time.Time // zero if it has no expiry
	// Version changes with each write to the row, even of the same value. It is 0 if the row does not
	// exist, and has no order.
	Version int64
	// Now is a time during the call, by the clock of the partition's leader, which judges expiries.
	Now time.Time
}

// Update atomically reads a row and replaces it. change receives the row, and returns true to store
// the Value and Expires that it has left there, so the row keeps its expiry by default. A nil Value
// deletes the row. If change returns false, Update was a linearizable read. An error of change is
// returned as it is, and nothing is written.
//
// If another write comes in between, change is called again with the new row, so it must have no
// other effects. The leader then holds back other writes to the hash key for up to half a second, so
// a change that is quicker makes progress on the busiest key. A change is stored at most once.
//
// The error matches [ErrInvalid] if hashKey is empty, and [ErrUnsupported] if the nodes are of
// release 0.2.0 or older.
func (t *Table) Update(ctx context.Context, hashKey, sortKey []byte, change func(row *Current) (write bool, err error)) (err error) {
	const op = "update"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	if err := t.checkHashKey(op, hashKey); err != nil {
		return err
	}
	deadline := t.client.deadline(ctx)
	key, _ := t.encode(op, hashKey, sortKey) // it was checked
	var found wire.VersionResponse
	q := keyed(op, wire.RPCGetVersion, read, hashKey, nil, &wire.KeyRequest{Key: key}, &found)
	if err := t.doBy(ctx, deadline, q); err != nil {
		return err
	}
	if err := t.status(q, found.Error); err != nil {
		return err
	}
	ticket := rand.Int64() | 1
	for lost := false; ; lost = true {
		args := &wire.SwapRequest{HashKey: hashKey, SortKey: sortKey, Version: found.Version, Ticket: ticket}
		write, err := t.prepareSwap(op, &found, change, &args.Change)
		if err != nil || !write {
			if lost {
				t.giveUp(ctx, hashKey, ticket)
			}
			return err
		}
		found = wire.VersionResponse{}
		q := keyed(op, wire.RPCSwap, once, hashKey, nil, args, &found)
		q.bytes = len(key) + len(args.Change.Value)
		if err := t.doBy(ctx, deadline, q); err != nil {
			return err
		}
		if found.Error != wire.StatusTryAgain {
			rowversion.From(ctx).Set(found.Version)
			return t.status(q, found.Error)
		}
	}
}

// prepareSwap calls change with a row, and fills m with the result.
func (t *Table) prepareSwap(op string, found *wire.VersionResponse, change func(*Current) (bool, error), m *wire.Mutate) (write bool, err error) {
	expires := expiresAt(&found.ExpireTSSeconds)
	row := Current{Expires: expires, Version: found.Version, Now: time.UnixMicro(found.NowMicros)}
	if found.Version != 0 {
		row.Value = own(found.Value)
	}
	now := row.Now
	if write, err = change(&row); err != nil || !write {
		return false, err
	}
	*m = wire.Mutate{Operation: wire.MutatePut, Value: row.Value}
	switch {
	case row.Value == nil:
		m.Operation = wire.MutateDelete
	case row.Expires.Equal(expires):
		m.SetExpireTSSeconds = found.ExpireTSSeconds
	case !row.Expires.IsZero():
		m.SetExpireTSSeconds, err = t.expiryAt(op, row.Expires, now)
	}
	return true, err
}

// giveUp lets the writes go on that wait for a ticket. If it fails, they do so a little later.
func (t *Table) giveUp(ctx context.Context, hashKey []byte, ticket int64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), refreshPatience)
	defer cancel()
	deadline, _ := ctx.Deadline()
	args := &wire.SwapRequest{HashKey: hashKey, Ticket: ticket, GiveUp: true}
	t.try(ctx, deadline, &request{table: t, op: "update", rpc: wire.RPCSwap, class: once, hash: keys.Hash(hashKey), args: args, result: new(wire.VersionResponse)})
}
