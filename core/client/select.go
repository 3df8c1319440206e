package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

// Limits of a [Selection].
const (
	MaxSelectedRows = wire.MaxSelectedRows
	// MaxSelectedBytes of sort keys and values end the first rows. As many again in named rows are an error.
	MaxSelectedBytes = wire.MaxSelectedBytes
)

// Selection says which rows of a hash key [Table.UpdateRows] reads.
type Selection struct {
	SortKeys [][]byte
	// First also selects so many of the first rows, up to [MaxSelectedRows] and [MaxSelectedBytes].
	First int
	// NoValues omits the values of the first rows, unless SortKeys names them. A write that changes only
	// such a value is then no conflict.
	NoValues bool
}

// Selected is the state of the selected rows at one moment.
type Selected struct {
	// Rows are those that exist, by ascending sort key. A Value is nil if it was not read.
	Rows []Row
	// First is the number of Rows that are the first of the hash key.
	First int
	// All says that the hash key has no other rows. It is false if Selection.First is 0.
	All bool
	// Version changes with the above, and with each write to a row whose value was read. It has no order.
	Version int64
	// Now is a time during the call, by the clock of the partition's leader, which judges expiries.
	Now time.Time
}

// UpdateRows is like [Table.Update], for several rows of a hash key. change receives the selected
// rows, and returns the rows to store together, which need not be among them. A nil Value deletes a row, and
// HashKey is ignored. If change returns none, UpdateRows was a linearizable read.
//
// The rows are stored only if the selection still gives the same result, so a row that was selected and
// missing is still missing. Otherwise change is called again.
//
// The error matches [ErrTooLarge] if the named rows are too large, or if over 262,144 deleted and
// expired rows are in the way of the first ones. It matches [ErrDisabled] for a change of only the expiry of
// a row from before a running bulk load, which would hide the loaded value. It matches [ErrUnsupported] if the
// nodes are of release 0.3.0 or older.
func (t *Table) UpdateRows(ctx context.Context, hashKey []byte, s Selection, change func(Selected) ([]Row, error)) (err error) {
	const op = "update_rows"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	if err := t.checkHashKey(op, hashKey); err != nil {
		return err
	}
	ctx, cancel := t.client.bounded(ctx)
	defer cancel()
	args := wire.SwapRowsRequest{Ticket: rand.Int64() | 1, Select: wire.SelectRequest{
		HashKey: hashKey, SortKeys: s.SortKeys, First: int32(min(max(s.First, 0), MaxSelectedRows)), NoValues: s.NoValues,
	}}
	for lost := false; ; lost = true {
		bytes, err := t.prepareSwapRows(ctx, op, &args, change)
		if err != nil || len(args.Changes) == 0 {
			if lost {
				t.giveUp(ctx, hashKey, args.Ticket)
			}
			return err
		}
		var resp wire.VersionResponse
		q := keyed(op, wire.RPCSwapRows, once, hashKey, nil, &args, &resp)
		q.bytes = bytes
		if err := t.do(ctx, q); err != nil {
			return err
		}
		if resp.Error == wire.StatusBusy {
			return t.refused(q, resp.Error, ErrDisabled, "a new expiry would keep old values that a running bulk load may replace: repeat it after the load")
		} else if resp.Error != wire.StatusTryAgain {
			return t.status(q, resp.Error)
		}
	}
}

// refused is the error for a status that has a meaning of its own here. The request had no effect.
func (t *Table) refused(q *request, status int32, outcome error, hint string) error {
	return t.failed(q, &failure{code: statusCode(status)}, verdict{rule: rule{outcome: outcome, hint: hint}}, errNoMore)
}

// prepareSwapRows reads the selection, and fills args with its version and changes. It returns about their size.
func (t *Table) prepareSwapRows(ctx context.Context, op string, args *wire.SwapRowsRequest, change func(Selected) ([]Row, error)) (bytes int, _ error) {
	var resp wire.SelectResponse
	q := keyed(op, wire.RPCSelect, read, args.Select.HashKey, nil, &args.Select, &resp)
	for _, sortKey := range args.Select.SortKeys {
		q.bytes += len(sortKey)
	}
	if err := t.do(ctx, q); err != nil {
		return 0, err
	}
	if resp.Error == wire.StatusIncomplete {
		return 0, t.refused(q, resp.Error, ErrTooLarge,
			"the named rows exceed 16 MiB, or too many deleted and expired rows still await their removal: select fewer, or scan")
	}
	if err := t.status(q, resp.Error); err != nil {
		return 0, err
	}
	found := selected(args.Select.HashKey, &resp)
	rows, err := change(found)
	args.Version, args.Changes, bytes = resp.Version, make([]wire.Mutate, len(rows)), q.bytes
	for i := 0; i < len(rows) && err == nil; i++ {
		m, row := &args.Changes[i], &rows[i]
		*m = wire.Mutate{Operation: wire.MutatePut, SortKey: row.SortKey, Value: row.Value}
		if bytes += len(row.SortKey) + len(row.Value); row.Value == nil {
			m.Operation = wire.MutateDelete
		} else if !row.Expires.IsZero() {
			m.SetExpireTSSeconds, err = t.expiryAt(op, row.Expires, found.Now)
		}
	}
	return bytes, err
}

func selected(hashKey []byte, resp *wire.SelectResponse) Selected {
	s := Selected{
		Rows: make([]Row, len(resp.Rows)), First: int(resp.First), All: !resp.More,
		Version: resp.Version, Now: time.UnixMicro(resp.NowMicros),
	}
	for i := range resp.Rows {
		row := &resp.Rows[i]
		s.Rows[i] = Row{HashKey: hashKey, SortKey: own(row.SortKey), Expires: expiresAt(&row.ExpireTSSeconds)}
		if row.HasValue {
			s.Rows[i].Value = own(row.Value)
		}
	}
	return s
}
