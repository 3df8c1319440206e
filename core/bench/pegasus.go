package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/client"
)

// Pegasus puts operations on a Pegasus table. Several handles, one of each of several clients, take turns: a client has one connection per
// node. The caller keeps the clients and closes them after the run.
func Pegasus(handles ...*client.Table) Driver { return &pegasus{handles: handles} }

type pegasus struct {
	handles []*client.Table
	turn    atomic.Uint64
}

func (p *pegasus) Do(ctx context.Context, op *Op) (int, error) {
	t := p.handles[p.turn.Add(1)%uint64(len(p.handles))]
	switch op.Kind {
	case Write:
		return 1, t.Set(ctx, op.HashKey, op.SortKeys[0], op.Values[0])
	case Read:
		return readOne(ctx, t, op)
	case MultiPut:
		return multiPut(ctx, t, op)
	case Incr:
		_, err := t.Incr(ctx, op.HashKey, op.SortKeys[0], 1)
		return 1, err
	case Scan:
		return scan(ctx, t, op)
	}
	return 0, fmt.Errorf("%w: %s", client.ErrUnsupported, op.Kind)
}

func readOne(ctx context.Context, t *client.Table, op *Op) (int, error) {
	_, err := t.Get(ctx, op.HashKey, op.SortKeys[0])
	if errors.Is(err, client.ErrNotFound) {
		return 0, nil
	}
	return 1, err
}

func multiPut(ctx context.Context, t *client.Table, op *Op) (int, error) {
	rows := make([]client.KeyValue, len(op.SortKeys))
	for i := range rows {
		rows[i] = client.KeyValue{SortKey: op.SortKeys[i], Value: op.Values[i]}
	}
	return len(rows), t.MultiSet(ctx, op.HashKey, rows)
}

func scan(ctx context.Context, t *client.Table, op *Op) (n int, _ error) {
	for _, err := range t.Scan(ctx, op.HashKey, client.SortKeyRange{}, client.ScanOptions{BatchRows: op.Rows}) {
		if err != nil {
			return n, err
		}
		n++
		if n == op.Rows {
			break
		}
	}
	return n, nil
}

// errorKinds names the outcomes of package client, the more telling ones first.
var errorKinds = []struct {
	outcome error
	name    string
}{
	{client.ErrOutcomeUnknown, "outcome_unknown"},
	{client.ErrBusy, "busy"},
	{context.DeadlineExceeded, "timeout"},
	{client.ErrUnavailable, "unavailable"},
	{client.ErrDiskFull, "disk_full"},
	{client.ErrTooLarge, "too_large"},
	{client.ErrInvalid, "invalid"},
	{client.ErrDisabled, "disabled"},
	{client.ErrDenied, "denied"},
	{client.ErrUnsupported, "unsupported"},
	{client.ErrTableNotFound, "table_not_found"},
	{client.ErrClosed, "closed"},
}

func (*pegasus) ErrorKind(err error) string {
	for _, k := range errorKinds {
		if errors.Is(err, k.outcome) {
			return k.name
		}
	}
	return "other"
}
