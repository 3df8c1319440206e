package kv

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	nodekv "github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// CheckWrite returns the refusal that writing rows would get, or without rows, that any write would. It
// sends them under a condition that never holds: no value is less than the empty one.
func CheckWrite(ctx context.Context, t *client.Table, hash []byte, rows ...client.Mutation) error {
	return (&Env{Table: t}).checkWrite(ctx, hash, rows...)
}

func (env *Env) checkWrite(ctx context.Context, hash []byte, rows ...client.Mutation) error {
	t := env.Table
	if len(hash) == 0 { // a conditional write needs one
		hash = []byte{0}
	}
	if len(rows) == 0 {
		rows = []client.Mutation{client.DeleteRow(nil)}
	}
	_, err := t.CheckAndMutate(ctx, hash, client.Check{Type: client.CheckBytesLess}, rows)
	if errors.Is(err, client.ErrConditionFailed) {
		return nil
	}
	if errors.Is(err, client.ErrDenied) { // the condition needs the role read, and a plain write does not
		if _, read := t.Exists(ctx, hash, nil); errors.Is(read, client.ErrDenied) && env.mayWrite(ctx) {
			return nil
		}
	}
	return err
}

// mayWrite is false if the caller is known to have no grant that lets it write the table.
func (env *Env) mayWrite(ctx context.Context) bool {
	if env.WhoAmI == nil {
		return true
	}
	caller, err := env.WhoAmI(ctx)
	return err != nil || slices.ContainsFunc(caller.Grants, func(g access.Grant) bool {
		return g.Role == access.Admin || g.Role == access.Write && g.Covers(env.Table.Name())
	})
}

// storedRow lets a dry run evaluate a write as the leader does. A nil value is an absent row.
type storedRow []byte

func (r storedRow) Get([]byte) (mutation.Value, bool, error) {
	return mutation.Value{Data: r}, r != nil, nil
}

func readRow(ctx context.Context, t *client.Table, hash, sort []byte) (storedRow, error) {
	value, err := t.Get(ctx, hash, sort)
	if errors.Is(err, client.ErrNotFound) {
		return nil, nil
	}
	return append(storedRow{}, value...), err
}

func checkIncr(ctx context.Context, t *client.Table, hash, sort []byte, by int64) error {
	row, err := readRow(ctx, t, hash, sort)
	if err != nil {
		return err
	}
	var answer wire.IncrResponse
	_, err = nodekv.Writing{}.Incr(nil, row, &wire.IncrRequest{Key: keys.Encode(hash, sort), Increment: by}, &answer)
	if answer.Error != wire.StatusOK {
		return fmt.Errorf("%w: the value is not an integer, or the sum does not fit into 64 bits", client.ErrInvalid)
	}
	return err
}

func checkCondition(ctx context.Context, t *client.Table, hash []byte, c client.Check) error {
	row, err := readRow(ctx, t, hash, c.SortKey)
	if err != nil {
		return err
	}
	var answer wire.CheckAndSetResponse
	q := &wire.CheckAndSetRequest{HashKey: hash, CheckType: wire.CheckType(c.Type), CheckOperand: c.Operand}
	_, err = (nodekv.Writing{}).CheckAndSet(nil, row, q, &answer)
	switch answer.Error {
	case wire.StatusOK:
		return err
	case wire.StatusTryAgain:
		return ErrConditionFailed
	}
	return fmt.Errorf("%w: the value or the operand is not an integer", client.ErrInvalid)
}

// needHashKey is the SDK's check of writes to several rows, and of conditional ones.
func needHashKey(hash []byte) error {
	if len(hash) == 0 {
		return usagef("the hash key is empty: this command needs one")
	}
	return nil
}
