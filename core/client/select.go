package client

import (
	"context"
	"math/rand/v2"
	"slices"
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
	// UntilPermanent ends the first rows at one that has no expiry. If SortKeys names such a row, it selects none.
	UntilPermanent bool
	// Expiries also selects up to First later rows whose expiry differs from that of the last first row. Its cost
	// does not grow with the rows that expire together. See [Selected.AllExpiries].
	Expiries bool
}

// Selected is the state of the selected rows at one moment.
type Selected struct {
	// Rows are those that exist, by ascending sort key. A Value is nil if it was not read.
	Rows []Row
	// All says that the hash key has no other rows. It is false unless the first rows were read to the end.
	All bool
	// AllExpiries says that there are other rows, and that each expires with Rows[First-1]. Only
	// [Selection.Expiries] makes it true, and never at nodes of release 0.4.0.
	AllExpiries bool
	// Version changes with the above, and with each write to a row whose value was read. It has no order.
	Version int64
	// Now is a time during the call, by the clock of the partition's leader, which judges expiries.
	Now time.Time
	// DefaultTTL is the table's default_ttl, which a row gets if it is stored without an expiry.
	DefaultTTL time.Duration
	// ClusterVersion is the finalized cluster version. Nodes of release 0.4.0 report 0, also for DefaultTTL.
	ClusterVersion int
}

// UpdateRows is like [Table.Update], for several rows of a hash key. change receives the selected
// rows, and returns changes to store together, at most one for each row. Those rows need not be selected.
// If change returns none, UpdateRows was a linearizable read.
//
// Unlike in Update, a changed row loses its expiry, unless the change has Expires or [Change.KeepExpiry].
//
// The changes are stored only if the selection still gives the same result, so a row that was selected and
// missing is still missing. Otherwise change is called again.
//
// The error matches [ErrTooLarge] if the named rows are too large, or the changes exceed the size of a write. From cluster
// version 5 on, that size does not bound the deletion of selected rows, or one new expiry for up to 16 MiB of them.
// It matches [ErrDisabled] if such a row is from before a running bulk load, whose value it would hide. It matches
// [ErrUnsupported] if the nodes are of release 0.3.0 or older.
func (t *Table) UpdateRows(ctx context.Context, hashKey []byte, s Selection, change func(Selected) ([]Change, error)) (err error) {
	const op = "update_rows"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	if err := t.checkHashKey(op, hashKey); err != nil {
		return err
	}
	deadline := t.client.deadline(ctx)
	args := wire.SwapRowsRequest{Ticket: rand.Int64() | 1, Select: wire.SelectRequest{
		HashKey: hashKey, SortKeys: s.SortKeys, First: int32(min(max(s.First, 0), MaxSelectedRows)),
		NoValues: s.NoValues, UntilPermanent: s.UntilPermanent, Expiries: s.Expiries,
	}}
	for lost := false; ; lost = true {
		bytes, err := t.prepareSwapRows(ctx, deadline, op, &args, change)
		if err != nil || len(args.Changes)+len(args.Renewals)+len(args.Chosen) == 0 {
			if lost {
				t.giveUp(ctx, hashKey, args.Ticket)
			}
			return err
		}
		var resp wire.VersionResponse
		q := keyed(op, wire.RPCSwapRows, once, hashKey, nil, &args, &resp)
		q.bytes = bytes
		if err := t.doBy(ctx, deadline, q); err != nil {
			return err
		}
		switch resp.Error {
		case wire.StatusTryAgain:
		case wire.StatusBusy:
			return t.refused(q, statusCode(resp.Error), ErrDisabled,
				"a bulk load is running, and a new expiry would keep old values in place of loaded ones: repeat it after the load")
		case wire.StatusIncomplete:
			return t.refused(q, CodeTooLarge, ErrTooLarge, "the rows that get a new expiry exceed 16 MiB, or limits.write_request_bytes: change fewer at a time")
		default:
			return t.status(q, resp.Error)
		}
	}
}

// refused is the error for a status that has a meaning of its own here. The request had no effect.
func (t *Table) refused(q *request, code Code, outcome error, hint string) error {
	return t.failed(q, &failure{code: code}, verdict{rule: rule{outcome: outcome, hint: hint}}, errNoMore)
}

// prepareSwapRows reads the selection, and fills args with its version and changes. It returns about their size.
func (t *Table) prepareSwapRows(ctx context.Context, deadline time.Time, op string, args *wire.SwapRowsRequest, change func(Selected) ([]Change, error)) (bytes int, _ error) {
	var resp wire.SelectResponse
	q := keyed(op, wire.RPCSelect, read, args.Select.HashKey, nil, &args.Select, &resp)
	for _, sortKey := range args.Select.SortKeys {
		q.bytes += len(sortKey)
	}
	if err := t.doBy(ctx, deadline, q); err != nil {
		return 0, err
	}
	if resp.Error == wire.StatusIncomplete {
		return 0, t.refused(q, statusCode(resp.Error), ErrTooLarge,
			"the named rows exceed 16 MiB, or 32 MiB with the hash key for each, or the read took too long, "+
				"as it can among millions of deleted rows: repeat it, name fewer rows, or scan")
	}
	if err := t.status(q, resp.Error); err != nil {
		return 0, err
	}
	found := selected(args.Select.HashKey, &resp)
	changes, err := change(found)
	args.Version = resp.Version
	args.Changes = nil
	args.Renewals = nil
	bytes = q.bytes
	set := t.newChangeSet(op, &args.Select, &resp, changes)
	for i := 0; i < len(changes) && err == nil; i++ {
		var m wire.Mutate
		m, err = set.mutate(&changes[i])
		if changes[i].OnlyExpiry {
			args.Renewals = append(args.Renewals, m)
		} else {
			args.Changes = append(args.Changes, m)
		}
		bytes += len(m.SortKey) + len(m.Value)
	}
	args.Chosen = nil
	if err == nil && resp.ClusterVersion >= versionWithChosen {
		choose(args, resp.Rows)
	}
	return bytes, err
}

// versionWithChosen is the cluster version from which every node understands wire.SwapRowsRequest.Chosen.
const versionWithChosen = 5

// choose replaces the most frequent renewal or deletion of selected rows by a bit for each row. Otherwise their
// sort keys alone could exceed the size of a write.
func choose(args *wire.SwapRowsRequest, selected []wire.SelectedRow) {
	counts, most := map[int32]int{}, 0
	for _, m := range args.Renewals {
		counts[m.SetExpireTSSeconds]++
		if n := counts[m.SetExpireTSSeconds]; n > most {
			most, args.OfChosen = n, wire.Mutate{Operation: wire.MutatePut, SetExpireTSSeconds: m.SetExpireTSSeconds}
		}
	}
	from := &args.Renewals
	if most == 0 {
		from, args.OfChosen = &args.Changes, wire.Mutate{Operation: wire.MutateDelete}
	}
	*from = slices.DeleteFunc(*from, func(m wire.Mutate) bool {
		if m.Operation != args.OfChosen.Operation || m.SetExpireTSSeconds != args.OfChosen.SetExpireTSSeconds {
			return false
		}
		i, found := findRow(selected, m.SortKey)
		if !found {
			return false
		}
		if args.Chosen == nil {
			args.Chosen = make([]byte, (len(selected)+7)/8)
		}
		args.Chosen[i/8] |= 1 << (i % 8)
		return true
	})
}

func selected(hashKey []byte, resp *wire.SelectResponse) Selected {
	s := Selected{Rows: make([]Row, len(resp.Rows)), All: !resp.More, Version: resp.Version, Now: time.UnixMicro(resp.NowMicros),
		AllExpiries: resp.AllExpiries, DefaultTTL: time.Duration(resp.DefaultTTLSeconds) * time.Second, ClusterVersion: int(resp.ClusterVersion)}
	for i := range resp.Rows {
		row := &resp.Rows[i]
		s.Rows[i] = Row{HashKey: hashKey, SortKey: own(row.SortKey), Expires: expiresAt(&row.ExpireTSSeconds)}
		if row.HasValue {
			s.Rows[i].Value = own(row.Value)
		}
	}
	return s
}
