package node

import (
	"errors"
	"math/bits"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/node/metrics"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/disk/skipindex"
)

var selectCalls = newRead(metrics.MultiGet, true,
	func(c *call, args *wire.SelectRequest) bool { return c.ownsHashKey(args.HashKey) }, selectRows,
	func(c *call, args *wire.SelectRequest, answer *wire.SelectResponse) (int32, int) {
		answer.NowMicros = c.h.opts.Clock().UnixMicro()
		answer.DefaultTTLSeconds = int32(c.policy.env.DefaultTTLSeconds)
		answer.ClusterVersion = int32(c.h.clusterVersion())
		bytes := len(args.HashKey)
		for i := range answer.Rows {
			bytes += len(answer.Rows[i].SortKey) + len(answer.Rows[i].Value)
		}
		return answer.Error, bytes
	})

func selectRows(c *readState, v replica.View, args *wire.SelectRequest, answer *wire.SelectResponse) error {
	if args.First > 0 && keys.CheckHashKey(args.HashKey) == nil {
		return withSkipView(v.Engine(), args.HashKey, func(snapshot *engine.Snapshot, view *skipindex.View) (err error) {
			if snapshot == nil {
				snapshot = v.Engine().NewSnapshot()
				defer func() { err = errors.Join(err, snapshot.Close()) }()
			}
			return c.reading().Select(snapshot, indexedRows{engineRows{snapshot}, view}, args, answer)
		})
	}
	key := func(i int) wire.FullKey { return wire.FullKey{HashKey: args.HashKey, SortKey: args.SortKeys[i]} }
	return c.inOneState(v, len(args.SortKeys), key, func(r kv.Reader) error { return c.reading().Select(r, nil, args, answer) })
}

// indexedRows lets a selection skip rows.
type indexedRows struct {
	engineRows
	view *skipindex.View
}

func (r indexedRows) SkipView() *skipindex.View { return r.view }

// withSkipView calls read, perhaps several times. If read gets a snapshot, the view is valid only for that.
func withSkipView(e *engine.Engine, hashKey []byte, read func(*engine.Snapshot, *skipindex.View) error) error {
	var snapshot *engine.Snapshot
	return e.SkipIndex().Read(hashKey, func() { snapshot = e.NewSnapshot() }, func(view *skipindex.View) error {
		err := read(snapshot, view)
		if snapshot != nil {
			err = errors.Join(err, snapshot.Close())
			snapshot = nil
		}
		return err
	})
}

// changedRows counts the rows that a swap writes.
func changedRows(args *wire.SwapRowsRequest) int {
	n := len(args.Changes) + len(args.Renewals)
	for _, chosen := range args.Chosen {
		n += bits.OnesCount8(chosen)
	}
	return n
}

var swapRowsCalls = newWrite(&writeKind[wire.SwapRowsRequest, wire.VersionResponse, *wire.SwapRowsRequest, *wire.VersionResponse]{
	op:        metrics.CheckAndMutate,
	route:     func(args *wire.SwapRowsRequest) []byte { return args.Select.HashKey },
	rows:      changedRows,
	evaluate:  swapRows,
	cached:    true,
	seesLoads: true,
	ticket:    func(args *wire.SwapRowsRequest) int64 { return args.Ticket },
	lost:      swapLost,
	seal:      sealVersion,
})

// rangeReader is the replica.Reader of an evaluation.
type rangeReader interface {
	Settled(lower, upper []byte, read func(*engine.Engine) error) (settled bool, err error)
}

// swapRows lets a swap that must walk over rows lose to any write to its hash key that is still in
// flight. The answer waits until that write is applied, and the swap's turn keeps out later ones (N11).
func swapRows(w kv.Writing, dst []mutation.Mutation, r kv.Reader, args *wire.SwapRowsRequest, answer *wire.VersionResponse) ([]mutation.Mutation, error) {
	if args.Select.First <= 0 || keys.CheckHashKey(args.Select.HashKey) != nil {
		return w.SwapRows(dst, r, nil, args, answer)
	}
	answer.Error = wire.StatusTryAgain
	lower, upper := keys.HashKeyBounds(args.Select.HashKey)
	_, err := r.(rangeReader).Settled(lower, upper, func(e *engine.Engine) error {
		return withSkipView(e, args.Select.HashKey, func(snapshot *engine.Snapshot, view *skipindex.View) (err error) {
			rows := engineRows{e}
			if snapshot != nil {
				rows.source = snapshot
			}
			dst, err = w.SwapRows(dst, e, indexedRows{rows, view}, args, answer)
			return err
		})
	})
	return dst, err
}
