package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/rowversion"
)

// Set writes a row, replacing any existing value and expiry.
func (t *Table) Set(ctx context.Context, hashKey, sortKey, value []byte, opts ...WriteOption) (err error) {
	ctx, end := t.begin(ctx, "set")
	defer end.with(&err)
	key, err := t.encode("set", hashKey, sortKey)
	if err != nil {
		return err
	}
	expires, o, err := t.expiry("set", opts)
	if err != nil {
		return err
	}
	if err := t.checkValue("set", o, sortKey, value); err != nil {
		return err
	}
	var resp wire.UpdateResponse
	written := rowversion.From(ctx)
	args := &wire.UpdateRequest{Key: key, Value: value, ExpireTSSeconds: expires, WithVersion: written != nil}
	q := keyed("set", wire.RPCPut, idempotent, hashKey, sortKey, args, &resp)
	q.bytes = len(key) + len(value)
	if err := t.do(ctx, q); err != nil {
		return err
	}
	written.Set(resp.Version)
	return t.status(q, resp.Error)
}

// Delete deletes a row. Deleting a row that does not exist is not an error.
func (t *Table) Delete(ctx context.Context, hashKey, sortKey []byte) (err error) {
	ctx, end := t.begin(ctx, "delete")
	defer end.with(&err)
	key, err := t.encode("delete", hashKey, sortKey)
	if err != nil {
		return err
	}
	var resp wire.UpdateResponse
	q := keyed("delete", wire.RPCRemove, idempotent, hashKey, sortKey, &wire.KeyRequest{Key: key}, &resp)
	if err := t.do(ctx, q); err != nil {
		return err
	}
	return t.status(q, resp.Error)
}

// MultiSet atomically writes rows of one hash key. If a sort key appears more than once, its last
// value wins. The error matches [ErrInvalid] if hashKey or rows is empty.
func (t *Table) MultiSet(ctx context.Context, hashKey []byte, rows []KeyValue, opts ...WriteOption) (err error) {
	const op = "multi_set"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	if err := t.checkHashKey(op, hashKey); err != nil {
		return err
	}
	if len(rows) == 0 {
		return invalid(op, t.name, "no rows")
	}
	expires, o, err := t.expiry(op, opts)
	if err != nil {
		return err
	}
	args := &wire.MultiPutRequest{HashKey: hashKey, KVs: make([]wire.KeyValue, len(rows)), ExpireTSSeconds: expires}
	var resp wire.UpdateResponse
	q := keyed(op, wire.RPCMultiPut, idempotent, hashKey, nil, args, &resp)
	for i, row := range rows {
		if err := t.checkValue(op, o, row.SortKey, row.Value); err != nil {
			return err
		}
		args.KVs[i] = wire.KeyValue{Key: row.SortKey, Value: row.Value}
		q.bytes += len(row.SortKey) + len(row.Value)
	}
	if err := t.do(ctx, q); err != nil {
		return err
	}
	return t.status(q, resp.Error)
}

// MultiDelete atomically deletes rows of one hash key, and ignores those that do not exist. The
// error matches [ErrInvalid] if hashKey or sortKeys is empty.
func (t *Table) MultiDelete(ctx context.Context, hashKey []byte, sortKeys [][]byte) (err error) {
	const op = "multi_delete"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	if err := t.checkHashKey(op, hashKey); err != nil {
		return err
	}
	if len(sortKeys) == 0 {
		return invalid(op, t.name, "no sort keys: use DeleteHashKey to remove all rows of a hash key")
	}
	var resp wire.MultiRemoveResponse
	q := keyed(op, wire.RPCMultiRemove, idempotent, hashKey, nil, &wire.MultiRemoveRequest{HashKey: hashKey, SortKeys: sortKeys}, &resp)
	q.bytes = bytesOf(sortKeys)
	if err := t.do(ctx, q); err != nil {
		return err
	}
	return t.status(q, resp.Error)
}

// Incr atomically adds delta, which may be negative, to a counter and returns the new value. An
// existing expiry is kept unless opts change it.
//
// The sum is stored as decimal text, and a missing or empty row counts as 0. As in Apache Pegasus,
// other text is read like a C literal: "010" is 8, "0x10" is 16, "08" is no integer, and leading
// white space and a plus sign are allowed. Do not pad counters with zeros.
//
// If the value is not an integer or the sum overflows an int64, the row is unchanged and the error
// matches [ErrInvalid].
func (t *Table) Incr(ctx context.Context, hashKey, sortKey []byte, delta int64, opts ...WriteOption) (int64, error) {
	resp, err := t.incr(ctx, "incr", wire.RPCIncr, hashKey, sortKey, delta, opts)
	return resp.NewValue, err
}

// IncrShare is [Table.Incr] on a row that no other site writes: the server appends the name of its
// share to sortKeyPrefix, and returns that name. A site gets a new name whenever it may have lost
// writes. Applications use it through package counter.
//
// The error also matches [ErrInvalid] if hashKey is empty, or the table has a default_ttl and opts
// set no expiry.
func (t *Table) IncrShare(ctx context.Context, hashKey, sortKeyPrefix []byte, delta int64, opts ...WriteOption) (share string, err error) {
	const op = "incr_share"
	if err := t.checkHashKey(op, hashKey); err != nil {
		return "", err
	}
	resp, err := t.incr(ctx, op, wire.RPCIncrShare, hashKey, sortKeyPrefix, delta, opts)
	if refused, ok := errors.AsType[*Error](err); ok && refused.Code == codeInvalidArgument {
		refused.Hint = "in a table with a default_ttl, give the counter an expiry; otherwise " + refused.Hint
	}
	return resp.Share, err
}

func (t *Table) incr(ctx context.Context, op, rpc string, hashKey, sortKey []byte, delta int64, opts []WriteOption) (none wire.IncrResponse, err error) {
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	key, err := t.encode(op, hashKey, sortKey)
	if err != nil {
		return none, err
	}
	expires, o, err := t.expiry(op, opts)
	if err != nil {
		return none, err
	}
	if o.clear {
		expires = -1
	}
	var resp wire.IncrResponse
	written := rowversion.From(ctx)
	args := &wire.IncrRequest{Key: key, Increment: delta, ExpireTSSeconds: expires, Decimal: o.decimal, WithVersion: written != nil}
	q := keyed(op, rpc, once, hashKey, sortKey, args, &resp)
	if err := t.do(ctx, q); err != nil {
		return none, err
	}
	err = t.status(q, resp.Error)
	if refused, ok := errors.AsType[*Error](err); ok && refused.Code == codeInvalidArgument {
		refused.Hint = "the value is not an integer, or the sum does not fit into 64 bits"
	}
	if err != nil {
		return none, err
	}
	written.Set(resp.Version)
	return resp, nil
}

// CheckType is a condition on the value of a row. An expired row counts as absent. Only
// [CheckAlways], [CheckAbsent] and [CheckAbsentOrEmpty] hold for an absent row.
type CheckType int32

// The conditions have the row's value on the left and [Check.Operand] on the right: CheckIntLess
// holds if value < operand, and CheckPrefix if the value begins with the operand. The CheckBytes
// conditions compare lexicographically. The CheckInt conditions compare 64-bit integers, read as
// by [Table.Incr], and fail with [ErrInvalid] if the value or the operand is not one.
const (
	CheckAlways              = CheckType(wire.CheckNone)
	CheckAbsent              = CheckType(wire.CheckValueNotExist)
	CheckAbsentOrEmpty       = CheckType(wire.CheckValueNotExistOrEmpty)
	CheckPresent             = CheckType(wire.CheckValueExist)
	CheckNotEmpty            = CheckType(wire.CheckValueNotEmpty)
	CheckContains            = CheckType(wire.CheckMatchAnywhere)
	CheckPrefix              = CheckType(wire.CheckMatchPrefix)
	CheckSuffix              = CheckType(wire.CheckMatchPostfix)
	CheckBytesLess           = CheckType(wire.CheckBytesLess)
	CheckBytesLessOrEqual    = CheckType(wire.CheckBytesLessOrEqual)
	CheckBytesEqual          = CheckType(wire.CheckBytesEqual)
	CheckBytesGreaterOrEqual = CheckType(wire.CheckBytesGreaterOrEqual)
	CheckBytesGreater        = CheckType(wire.CheckBytesGreater)
	CheckIntLess             = CheckType(wire.CheckIntLess)
	CheckIntLessOrEqual      = CheckType(wire.CheckIntLessOrEqual)
	CheckIntEqual            = CheckType(wire.CheckIntEqual)
	CheckIntGreaterOrEqual   = CheckType(wire.CheckIntGreaterOrEqual)
	CheckIntGreater          = CheckType(wire.CheckIntGreater)
)

// Check is the condition of a conditional write. It tests the value of the row at SortKey against
// Operand, as Type specifies.
type Check struct {
	SortKey []byte
	Type    CheckType // the default is CheckAlways
	// Operand needs a Type: with [CheckAlways], the write fails with [ErrInvalid]. The types that test only
	// whether a row is absent or empty do not read it.
	Operand []byte
	// ReturnValue requests the tested value, which is returned in [Checked].
	ReturnValue bool
}

// checkOperand refuses a condition that seems to compare a value, and does not.
func (t *Table) checkOperand(op string, c Check) error {
	if len(c.Operand) > 0 && c.Type == CheckAlways {
		return invalid(op, t.name, "the Check of sort key %.64q has an Operand, but no Type that compares it: "+
			"set a Type such as CheckBytesEqual, or omit Operand", c.SortKey)
	}
	return nil
}

// Checked is the state of the tested row before a conditional write. It is filled in only if
// [Check.ReturnValue] is set, and then also accompanies [ErrConditionFailed].
type Checked struct {
	Exists bool
	Value  []byte
}

// CheckAndSet atomically tests check and, if it holds, writes the row at sortKey. The tested row
// and the written row both belong to hashKey, and may be the same. If the check does not hold,
// CheckAndSet returns [ErrConditionFailed].
func (t *Table) CheckAndSet(ctx context.Context, hashKey []byte, check Check, sortKey, value []byte, opts ...WriteOption) (_ Checked, err error) {
	const op = "check_and_set"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	if err := t.checkHashKey(op, hashKey); err != nil {
		return Checked{}, err
	}
	expires, o, err := t.expiry(op, opts)
	if err = cmp.Or(err, t.checkValue(op, o, sortKey, value), t.checkOperand(op, check)); err != nil {
		return Checked{}, err
	}
	args := &wire.CheckAndSetRequest{
		HashKey: hashKey, CheckSortKey: check.SortKey, CheckType: wire.CheckType(check.Type), CheckOperand: check.Operand,
		SetDiffSortKey: !bytes.Equal(check.SortKey, sortKey), SetSortKey: sortKey, SetValue: value, SetExpireTSSeconds: expires,
		ReturnCheckValue: check.ReturnValue,
	}
	var resp wire.CheckAndSetResponse
	q := keyed(op, wire.RPCCheckAndSet, once, hashKey, nil, args, &resp)
	q.bytes = len(check.Operand) + len(value)
	if err := t.do(ctx, q); err != nil {
		return Checked{}, err
	}
	return checked(resp.CheckValueReturned, resp.CheckValueExist, resp.CheckValue), t.status(q, resp.Error)
}

func checked(returned, exists bool, value []byte) Checked {
	if !returned || !exists {
		return Checked{}
	}
	return Checked{Exists: true, Value: own(value)}
}

// Mutation is one write in [Table.CheckAndMutate]. Create one with [PutRow] or [DeleteRow]. A
// Mutation refers to the slices passed to those functions, without copying them.
type Mutation struct {
	sortKey, value []byte
	delete         bool
	opts           []WriteOption
}

// PutRow returns a [Mutation] that writes a row.
func PutRow(sortKey, value []byte, opts ...WriteOption) Mutation {
	return Mutation{sortKey: sortKey, value: value, opts: opts}
}

// DeleteRow returns a [Mutation] that deletes a row.
func DeleteRow(sortKey []byte) Mutation { return Mutation{sortKey: sortKey, delete: true} }

// CheckAndMutate atomically tests check and, if it holds, applies the mutations in order. All rows
// belong to hashKey. If the check does not hold, CheckAndMutate returns [ErrConditionFailed]. The
// error matches [ErrInvalid] if hashKey or mutations is empty.
func (t *Table) CheckAndMutate(ctx context.Context, hashKey []byte, check Check, mutations []Mutation) (_ Checked, err error) {
	const op = "check_and_mutate"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	if err := t.checkHashKey(op, hashKey); err != nil {
		return Checked{}, err
	}
	list, err := t.mutateList(op, mutations)
	if err = cmp.Or(err, t.checkOperand(op, check)); err != nil {
		return Checked{}, err
	}
	args := &wire.CheckAndMutateRequest{
		HashKey: hashKey, CheckSortKey: check.SortKey, CheckType: wire.CheckType(check.Type), CheckOperand: check.Operand,
		MutateList: list, ReturnCheckValue: check.ReturnValue,
	}
	var resp wire.CheckAndMutateResponse
	q := keyed(op, wire.RPCCheckAndMutate, once, hashKey, nil, args, &resp)
	q.bytes = len(check.Operand)
	for _, m := range mutations {
		q.bytes += len(m.sortKey) + len(m.value)
	}
	if err := t.do(ctx, q); err != nil {
		return Checked{}, err
	}
	return checked(resp.CheckValueReturned, resp.CheckValueExist, resp.CheckValue), t.status(q, resp.Error)
}

func (t *Table) mutateList(op string, mutations []Mutation) ([]wire.Mutate, error) {
	if len(mutations) == 0 {
		return nil, invalid(op, t.name, "no mutations")
	}
	list := make([]wire.Mutate, len(mutations))
	for i, m := range mutations {
		if m.delete {
			list[i] = wire.Mutate{Operation: wire.MutateDelete, SortKey: m.sortKey}
			continue
		}
		expires, o, err := t.expiry(op, m.opts)
		if err = cmp.Or(err, t.checkValue(op, o, m.sortKey, m.value)); err != nil {
			return nil, err
		}
		list[i] = wire.Mutate{Operation: wire.MutatePut, SortKey: m.sortKey, Value: m.value, SetExpireTSSeconds: expires}
	}
	return list, nil
}

func bytesOf(list [][]byte) (n int) {
	for _, b := range list {
		n += len(b)
	}
	return n
}
