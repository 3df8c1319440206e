package node

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/node/metrics"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
)

// operation serves the requests of one name.
type operation interface {
	serve(h *Handler, p *partition, conn replier, req *wire.Request, arrived time.Time)
}

// operationOf is nil for a name that is no data call. It is a switch because it is faster than a map.
func operationOf(name string) operation {
	switch name {
	case wire.RPCGet:
		return getCalls
	case wire.RPCPut:
		return putCalls
	case wire.RPCMultiGet:
		return multiGetCalls
	case wire.RPCMultiPut:
		return multiPutCalls
	case wire.RPCRemove:
		return removeCalls
	case wire.RPCIncr:
		return incrCalls
	case wire.RPCIncrShare:
		return incrShareCalls
	case wire.RPCTTL:
		return ttlCalls
	case wire.RPCGetScanner:
		return getScannerCalls
	case wire.RPCScan:
		return scanCalls
	case wire.RPCClearScanner:
		return clearScannerCalls{}
	case wire.RPCMultiRemove:
		return multiRemoveCalls
	case wire.RPCCheckAndSet:
		return checkAndSetCalls
	case wire.RPCCheckAndMutate:
		return checkAndMutateCalls
	case wire.RPCGetVersion:
		return getVersionCalls
	case wire.RPCSwap:
		return swapCalls
	case wire.RPCSelect:
		return selectCalls
	case wire.RPCSwapRows:
		return swapRowsCalls
	case wire.RPCScanPage:
		return pageCalls
	case wire.RPCBatchGet:
		return batchGetCalls
	case wire.RPCSortkeyCount:
		return sortKeyCountCalls
	}
	return nil
}

// engineRows lets package kv walk over what a replica's engine holds, now or in a snapshot.
type engineRows struct {
	source interface {
		NewIter(engine.IterOptions) (*engine.Iter, error)
	}
}

// Iter implements kv.Rows.
func (r engineRows) Iter(lower, upper []byte) (kv.Iter, error) {
	it, err := r.source.NewIter(engine.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return nil, err
	}
	return it, nil
}

// ownsHashKey reports whether the rows of a hash key are here. Those of the empty one are spread by
// their sort keys, and a partition answers with the ones that it has.
func (c *call) ownsHashKey(hashKey []byte) bool {
	return len(hashKey) == 0 || c.p.owns(c.policy, keys.Hash(hashKey))
}

func (c *call) ownsRow(hashKey, sortKey []byte) bool {
	return c.p.owns(c.policy, keys.Hash(keys.RouteKey(hashKey, sortKey)))
}

func ownsKey(c *call, args *wire.KeyRequest) bool {
	return c.p.owns(c.policy, keys.RouteHash(args.Key))
}

func ownsCounted(c *call, args *wire.KeyRequest) bool { return c.ownsHashKey(args.Key) }

func ownsMultiGet(c *call, args *wire.MultiGetRequest) bool {
	if len(args.HashKey) == 0 {
		return !slices.ContainsFunc(args.SortKeys, func(sortKey []byte) bool { return !c.ownsRow(nil, sortKey) })
	}
	return c.ownsHashKey(args.HashKey)
}

func ownsBatch(c *call, args *wire.BatchGetRequest) bool {
	return !slices.ContainsFunc(args.Keys, func(k wire.FullKey) bool { return !c.ownsRow(k.HashKey, k.SortKey) })
}

var getCalls = newRead(metrics.Get, false, ownsKey,
	func(c *readState, v replica.View, args *wire.KeyRequest, answer *wire.ReadResponse) error {
		return kv.Get(v, c.reading(), args.Key, answer)
	},
	func(c *call, args *wire.KeyRequest, answer *wire.ReadResponse) (int32, int) {
		answer.AppID = c.p.id.Table
		answer.PartitionIndex = c.p.id.Index
		answer.Server = *c.h.server.Load()
		return answer.Error, len(args.Key) + len(answer.Value)
	})

var ttlCalls = newRead(metrics.TTL, false, ownsKey,
	func(c *readState, v replica.View, args *wire.KeyRequest, answer *wire.TTLResponse) error {
		return kv.TTL(v, c.reading(), args.Key, answer)
	},
	func(c *call, args *wire.KeyRequest, answer *wire.TTLResponse) (int32, int) {
		answer.AppID = c.p.id.Table
		answer.PartitionIndex = c.p.id.Index
		answer.Server = *c.h.server.Load()
		return answer.Error, len(args.Key)
	})

func ownsVersioned(c *call, args *wire.KeyRequest) bool {
	return len(args.Key) == 0 || ownsKey(c, args)
}

// partitionVersion answers a GET_VERSION without a key, by which the SDK compares a follower with its
// leader. It is the applied index, or 0 in a split, when a parent's log could be taken for its child's.
func (c *call) partitionVersion(v replica.View) int64 {
	if c.policy.table.Dividing() || c.req.PartitionIndex != c.p.id.Index {
		return 0
	}
	return int64(v.Applied())
}

var getVersionCalls = newRead(metrics.Get, false, ownsVersioned,
	func(c *readState, v replica.View, args *wire.KeyRequest, answer *wire.VersionResponse) error {
		if len(args.Key) == 0 {
			answer.Version = c.partitionVersion(v)
			return nil
		}
		return kv.GetVersion(v, c.reading(), args.Key, answer)
	},
	func(c *call, args *wire.KeyRequest, answer *wire.VersionResponse) (int32, int) {
		return sealVersion(c, 0, answer), len(args.Key) + len(answer.Value)
	})

func sealVersion(c *call, _ int64, answer *wire.VersionResponse) int32 {
	answer.NowMicros = c.h.opts.Clock().UnixMicro()
	return answer.Error
}

var multiGetCalls = newRead(metrics.MultiGet, true, ownsMultiGet,
	func(c *readState, v replica.View, args *wire.MultiGetRequest, answer *wire.MultiGetResponse) error {
		key := func(i int) wire.FullKey { return wire.FullKey{HashKey: args.HashKey, SortKey: args.SortKeys[i]} }
		return c.inOneState(v, len(args.SortKeys), key, func(r kv.Reader) error {
			return kv.MultiGet(r, engineRows{v.Engine()}, c.reading(), args, answer)
		})
	},
	func(c *call, args *wire.MultiGetRequest, answer *wire.MultiGetResponse) (int32, int) {
		answer.AppID = c.p.id.Table
		answer.PartitionIndex = c.p.id.Index
		answer.Server = *c.h.server.Load()
		return answer.Error, len(args.HashKey) + kvBytes(answer.KVs)
	})

var batchGetCalls = newRead(metrics.BatchGet, true, ownsBatch,
	func(c *readState, v replica.View, args *wire.BatchGetRequest, answer *wire.BatchGetResponse) error {
		key := func(i int) wire.FullKey { return args.Keys[i] }
		return c.inOneState(v, len(args.Keys), key, func(r kv.Reader) error { return kv.BatchGet(r, c.reading(), args, answer) })
	},
	func(c *call, _ *wire.BatchGetRequest, answer *wire.BatchGetResponse) (int32, int) {
		answer.AppID = c.p.id.Table
		answer.PartitionIndex = c.p.id.Index
		answer.Server = *c.h.server.Load()
		bytes := 0
		for i := range answer.Data {
			bytes += len(answer.Data[i].HashKey) + len(answer.Data[i].SortKey) + len(answer.Data[i].Value)
		}
		return answer.Error, bytes
	})

var sortKeyCountCalls = newRead(metrics.SortKeyCount, true, ownsCounted,
	func(c *readState, v replica.View, args *wire.KeyRequest, answer *wire.CountResponse) error {
		return kv.SortKeyCount(engineRows{v.Engine()}, c.reading(), args.Key, answer)
	},
	func(c *call, args *wire.KeyRequest, answer *wire.CountResponse) (int32, int) {
		answer.AppID = c.p.id.Table
		answer.PartitionIndex = c.p.id.Index
		answer.Server = *c.h.server.Load()
		return answer.Error, len(args.Key)
	})

var getScannerCalls = newRead(metrics.Scan, true, ownsScan, startScan, sealScan[wire.GetScannerRequest])

var scanCalls = newRead(metrics.Scan, true, nil, goOnScanning, sealScan[wire.ScanRequest])

var pageCalls = newRead(metrics.Scan, true,
	func(c *call, args *wire.PageRequest) bool { return ownsScan(c, &args.Scan) }, readPage,
	func(_ *call, _ *wire.PageRequest, answer *wire.PageResponse) (int32, int) {
		return answer.Error, kvBytes(answer.KVs)
	})

func sealScan[Q any](c *call, _ *Q, answer *wire.ScanResponse) (int32, int) {
	answer.AppID = c.p.id.Table
	answer.PartitionIndex = c.p.id.Index
	answer.Server = *c.h.server.Load()
	return answer.Error, kvBytes(answer.KVs)
}

func kvBytes(kvs []wire.KeyValue) (n int) {
	for i := range kvs {
		n += len(kvs[i].Key) + len(kvs[i].Value)
	}
	return n
}

// clearScannerCalls ends scans. There is no answer, whatever becomes of it: clients of all kinds lose their connection over one.
type clearScannerCalls struct{}

func (clearScannerCalls) serve(h *Handler, p *partition, conn replier, req *wire.Request, _ time.Time) {
	var args wire.ClearScannerRequest
	if wire.DecodeArgs(req.Body, &args) == nil {
		if ctx, ok := h.contexts.Take(p.id, args.ContextID); ok {
			ctx.Close()
		}
	}
	conn.Drop(req)
}

func sealUpdate(c *call, decree int64, answer *wire.UpdateResponse) int32 {
	answer.AppID = c.p.id.Table
	answer.PartitionIndex = c.p.id.Index
	answer.Server = *c.h.server.Load()
	answer.Decree = decree
	return answer.Error
}

var putCalls = newWrite(&writeKind[wire.UpdateRequest, wire.UpdateResponse, *wire.UpdateRequest, *wire.UpdateResponse]{
	op:    metrics.Put,
	route: func(args *wire.UpdateRequest) []byte { return kv.RouteOf(args.Key) },
	resolve: func(w kv.Writing, dst []mutation.Mutation, args *wire.UpdateRequest, answer *wire.UpdateResponse) []mutation.Mutation {
		return w.Put(dst, args, answer)
	},
	seal: sealUpdate,
})

var removeCalls = newWrite(&writeKind[wire.KeyRequest, wire.UpdateResponse, *wire.KeyRequest, *wire.UpdateResponse]{
	op:    metrics.Remove,
	route: func(args *wire.KeyRequest) []byte { return kv.RouteOf(args.Key) },
	resolve: func(w kv.Writing, dst []mutation.Mutation, args *wire.KeyRequest, answer *wire.UpdateResponse) []mutation.Mutation {
		return w.Remove(dst, args.Key, answer)
	},
	seal: sealUpdate,
})

var multiPutCalls = newWrite(&writeKind[wire.MultiPutRequest, wire.UpdateResponse, *wire.MultiPutRequest, *wire.UpdateResponse]{
	op:    metrics.MultiPut,
	route: func(args *wire.MultiPutRequest) []byte { return args.HashKey },
	rows:  func(args *wire.MultiPutRequest) int { return len(args.KVs) },
	resolve: func(w kv.Writing, dst []mutation.Mutation, args *wire.MultiPutRequest, answer *wire.UpdateResponse) []mutation.Mutation {
		return w.MultiPut(dst, args, answer)
	},
	seal: sealUpdate,
})

var multiRemoveCalls = newWrite(&writeKind[wire.MultiRemoveRequest, wire.MultiRemoveResponse, *wire.MultiRemoveRequest, *wire.MultiRemoveResponse]{
	op:    metrics.MultiRemove,
	route: func(args *wire.MultiRemoveRequest) []byte { return args.HashKey },
	rows:  func(args *wire.MultiRemoveRequest) int { return len(args.SortKeys) },
	resolve: func(w kv.Writing, dst []mutation.Mutation, args *wire.MultiRemoveRequest, answer *wire.MultiRemoveResponse) []mutation.Mutation {
		return w.MultiRemove(dst, args, answer)
	},
	seal: func(c *call, decree int64, answer *wire.MultiRemoveResponse) int32 {
		answer.AppID = c.p.id.Table
		answer.PartitionIndex = c.p.id.Index
		answer.Server = *c.h.server.Load()
		answer.Decree = decree
		return answer.Error
	},
})

var incrCalls = newWrite(&writeKind[wire.IncrRequest, wire.IncrResponse, *wire.IncrRequest, *wire.IncrResponse]{
	op:    metrics.Incr,
	route: func(args *wire.IncrRequest) []byte { return kv.RouteOf(args.Key) },
	evaluate: func(w kv.Writing, dst []mutation.Mutation, r kv.Reader, args *wire.IncrRequest, answer *wire.IncrResponse) ([]mutation.Mutation, error) {
		return w.Incr(dst, r, args, answer)
	},
	seal: sealIncr,
})

var incrShareCalls = newWrite(&writeKind[wire.IncrRequest, wire.IncrResponse, *wire.IncrRequest, *wire.IncrResponse]{
	op:    metrics.Incr,
	route: func(args *wire.IncrRequest) []byte { return kv.RouteOf(args.Key) },
	share: true,
	evaluate: func(w kv.Writing, dst []mutation.Mutation, r kv.Reader, args *wire.IncrRequest, answer *wire.IncrResponse) ([]mutation.Mutation, error) {
		return w.IncrShare(dst, r, args, answer)
	},
	seal: sealIncr,
})

func sealIncr(c *call, decree int64, answer *wire.IncrResponse) int32 {
	answer.AppID = c.p.id.Table
	answer.PartitionIndex = c.p.id.Index
	answer.Server = *c.h.server.Load()
	answer.Decree = decree
	return answer.Error
}

var checkAndSetCalls = newWrite(&writeKind[wire.CheckAndSetRequest, wire.CheckAndSetResponse, *wire.CheckAndSetRequest, *wire.CheckAndSetResponse]{
	op:    metrics.CheckAndSet,
	route: func(args *wire.CheckAndSetRequest) []byte { return args.HashKey },
	evaluate: func(w kv.Writing, dst []mutation.Mutation, r kv.Reader, args *wire.CheckAndSetRequest, answer *wire.CheckAndSetResponse) ([]mutation.Mutation, error) {
		return w.CheckAndSet(dst, r, args, answer)
	},
	seal: func(c *call, decree int64, answer *wire.CheckAndSetResponse) int32 {
		answer.AppID = c.p.id.Table
		answer.PartitionIndex = c.p.id.Index
		answer.Server = *c.h.server.Load()
		answer.Decree = decree
		return answer.Error
	},
})

var checkAndMutateCalls = newWrite(&writeKind[wire.CheckAndMutateRequest, wire.CheckAndMutateResponse, *wire.CheckAndMutateRequest, *wire.CheckAndMutateResponse]{
	op:    metrics.CheckAndMutate,
	route: func(args *wire.CheckAndMutateRequest) []byte { return args.HashKey },
	rows:  func(args *wire.CheckAndMutateRequest) int { return len(args.MutateList) },
	evaluate: func(w kv.Writing, dst []mutation.Mutation, r kv.Reader, args *wire.CheckAndMutateRequest, answer *wire.CheckAndMutateResponse) ([]mutation.Mutation, error) {
		return w.CheckAndMutate(dst, r, args, answer)
	},
	seal: func(c *call, decree int64, answer *wire.CheckAndMutateResponse) int32 {
		answer.AppID = c.p.id.Table
		answer.PartitionIndex = c.p.id.Index
		answer.Server = *c.h.server.Load()
		answer.Decree = decree
		return answer.Error
	},
})

var swapCalls = newWrite(&writeKind[wire.SwapRequest, wire.VersionResponse, *wire.SwapRequest, *wire.VersionResponse]{
	op:       metrics.CheckAndSet,
	route:    func(args *wire.SwapRequest) []byte { return args.HashKey },
	evaluate: kv.Writing.Swap,
	ticket:   func(args *wire.SwapRequest) int64 { return args.Ticket },
	lost:     swapLost,
	seal:     sealVersion,
})

func swapLost(answer *wire.VersionResponse) bool { return answer.Error == wire.StatusTryAgain }
