package clienttest

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// maxWriteBytes is a real node's default limit for a write. The fake applies it to all data requests.
const maxWriteBytes = 1 << 20

// maxMultiGetRows is how many rows one multi_get returns at most.
const maxMultiGetRows = 3000

// maxBatchGetBytes limits the values in one batch_get response, give or take one row. Real nodes
// return far more.
const maxBatchGetBytes = 1 << 20

// serveData answers a data request at a node. The caller holds mu.
func (c *Cluster) serveData(node int, req *wire.Request) (wire.ErrorCode, wire.Message) {
	serve := dataHandlers[req.Name]
	if serve == nil {
		return wire.ErrHandlerNotFound, nil
	}
	t := c.tables[req.AppID]
	if t == nil || t.status != wire.AppStatusAvailable || req.PartitionIndex < 0 || int(req.PartitionIndex) >= len(t.partitions) {
		return wire.ErrObjectNotFound, nil
	}
	p := t.partitions[req.PartitionIndex]
	if p.leader != node {
		return wire.ErrInvalidState, nil
	}
	if req.FrameBytes > maxWriteBytes {
		return wire.ErrInvalidData, nil
	}
	if s := t.site; s != nil && slices.Contains(writes, req.Name) && !slices.Contains(writable, s.State) {
		return wire.ErrOperationDisabled, nil
	}
	return serve(c, p, req)
}

var (
	writes = []string{
		wire.RPCPut, wire.RPCMultiPut, wire.RPCRemove, wire.RPCMultiRemove, wire.RPCIncr, wire.RPCIncrShare, wire.RPCCheckAndSet,
		wire.RPCCheckAndMutate,
	}
	writable = []string{wire.SiteUnlinked, wire.SiteWriter, wire.SitePromoted}
)

func incrShare(c *Cluster, p *partition, req *wire.Request) (wire.ErrorCode, wire.Message) {
	share := fmt.Sprintf("1.%d.0", req.AppID)
	if s := c.tables[req.AppID].site; s != nil {
		share = fmt.Sprintf("%d.%d.0", s.ClusterID, req.AppID)
	}
	return data(func(p *partition, args *wire.IncrRequest) wire.Message {
		args.Key = append(slices.Clip(args.Key), share...)
		resp := incr(p, args).(*wire.IncrResponse)
		resp.Share = share
		return resp
	})(c, p, req)
}

type dataHandler func(c *Cluster, p *partition, req *wire.Request) (wire.ErrorCode, wire.Message)

// message is a wire.Message that is a pointer to T.
type message[T any] interface {
	*T
	wire.Message
}

// data returns a handler that decodes the arguments and calls f.
func data[T any, P message[T]](f func(p *partition, args P) wire.Message) dataHandler {
	return func(_ *Cluster, p *partition, req *wire.Request) (wire.ErrorCode, wire.Message) {
		args := P(new(T))
		if err := wire.DecodeArgs(req.Body, args); err != nil {
			return wire.ErrInvalidData, nil
		}
		return wire.ErrOK, f(p, args)
	}
}

var dataHandlers map[string]dataHandler

func init() {
	dataHandlers = map[string]dataHandler{
		wire.RPCGet:            data(get),
		wire.RPCTTL:            data(ttl),
		wire.RPCSortkeyCount:   data(sortKeyCount),
		wire.RPCMultiGet:       data(multiGet),
		wire.RPCBatchGet:       data(batchGet),
		wire.RPCPut:            data(put),
		wire.RPCRemove:         data(remove),
		wire.RPCMultiPut:       data(multiPut),
		wire.RPCMultiRemove:    data(multiRemove),
		wire.RPCIncr:           data(incr),
		wire.RPCIncrShare:      incrShare,
		wire.RPCCheckAndSet:    data(checkAndSet),
		wire.RPCCheckAndMutate: data(checkAndMutate),
		wire.RPCGetScanner:     getScanner,
		wire.RPCScan:           nextScan,
		wire.RPCClearScanner:   clearScanner,
	}
}

func get(p *partition, args *wire.KeyRequest) wire.Message {
	r, ok := p.get(args.Key)
	if !ok {
		return &wire.ReadResponse{Error: wire.StatusNotFound}
	}
	return &wire.ReadResponse{Value: r.value}
}

func ttl(p *partition, args *wire.KeyRequest) wire.Message {
	r, ok := p.get(args.Key)
	switch {
	case !ok:
		return &wire.TTLResponse{Error: wire.StatusNotFound}
	case r.expires == 0:
		return &wire.TTLResponse{TTLSeconds: -1}
	}
	return &wire.TTLResponse{TTLSeconds: int32(r.expires - now())}
}

func sortKeyCount(p *partition, args *wire.KeyRequest) wire.Message {
	lower, upper := keys.HashKeyBounds(args.Key)
	return &wire.CountResponse{Count: int64(len(p.pick(&span{start: lower, stop: upper, startInclusive: true})))}
}

func put(p *partition, args *wire.UpdateRequest) wire.Message {
	p.set(args.Key, args.Value, args.ExpireTSSeconds)
	return &wire.UpdateResponse{}
}

func remove(p *partition, args *wire.KeyRequest) wire.Message {
	p.remove(string(args.Key))
	return &wire.UpdateResponse{}
}

func multiPut(p *partition, args *wire.MultiPutRequest) wire.Message {
	if len(args.KVs) == 0 {
		return &wire.UpdateResponse{Error: wire.StatusInvalidArgument}
	}
	for _, kv := range args.KVs {
		p.set(keys.Encode(args.HashKey, kv.Key), kv.Value, args.ExpireTSSeconds)
	}
	return &wire.UpdateResponse{}
}

func multiRemove(p *partition, args *wire.MultiRemoveRequest) wire.Message {
	if len(args.SortKeys) == 0 {
		return &wire.MultiRemoveResponse{Error: wire.StatusInvalidArgument}
	}
	for _, k := range args.SortKeys {
		p.remove(string(keys.Encode(args.HashKey, k)))
	}
	return &wire.MultiRemoveResponse{Count: int64(len(args.SortKeys))}
}

func batchGet(p *partition, args *wire.BatchGetRequest) wire.Message {
	resp := &wire.BatchGetResponse{}
	if len(args.Keys) == 0 {
		resp.Error = wire.StatusInvalidArgument
	}
	size := 0
	for _, k := range args.Keys {
		if size >= maxBatchGetBytes {
			resp.Error = wire.StatusIncomplete
			break
		}
		if r, ok := p.get(keys.Encode(k.HashKey, k.SortKey)); ok {
			resp.Data = append(resp.Data, wire.FullData{HashKey: k.HashKey, SortKey: k.SortKey, Value: r.value})
			size += len(r.value)
		}
	}
	return resp
}

func multiGet(p *partition, args *wire.MultiGetRequest) wire.Message {
	found := multiGetKeys(p, args)
	limit := maxMultiGetRows
	if args.MaxKVCount > 0 {
		limit = min(limit, int(args.MaxKVCount))
	}
	resp := &wire.MultiGetResponse{}
	if len(found) > limit {
		resp.Error = wire.StatusIncomplete
		if args.Reverse {
			found = found[len(found)-limit:]
		} else {
			found = found[:limit]
		}
	}
	size := 0
	for _, key := range found {
		_, sortKey, _ := keys.Split([]byte(key)) // stored keys are well formed
		kv := wire.KeyValue{Key: sortKey}
		if !args.NoValue {
			kv.Value = p.rows[key].value
		}
		if args.MaxKVSize > 0 && size >= int(args.MaxKVSize) {
			resp.Error = wire.StatusIncomplete
			break
		}
		size += len(kv.Key) + len(kv.Value)
		resp.KVs = append(resp.KVs, kv)
	}
	return resp
}

// multiGetKeys returns the encoded keys of the requested rows that exist.
func multiGetKeys(p *partition, args *wire.MultiGetRequest) []string {
	if len(args.SortKeys) == 0 {
		return p.pick(multiGetSpan(args))
	}
	var found []string
	for _, k := range args.SortKeys {
		key := keys.Encode(args.HashKey, k)
		if _, ok := p.get(key); ok {
			found = append(found, string(key))
		}
	}
	return found
}

func multiGetSpan(args *wire.MultiGetRequest) *span {
	s := &span{
		start: keys.Encode(args.HashKey, args.StartSortKey), startInclusive: args.StartInclusive,
		sortFilter: filter{args.SortKeyFilterType, args.SortKeyFilterPattern},
	}
	if len(args.StopSortKey) == 0 {
		_, s.stop = keys.HashKeyBounds(args.HashKey)
	} else {
		s.stop, s.stopInclusive = keys.Encode(args.HashKey, args.StopSortKey), args.StopInclusive
	}
	return s
}

func incr(p *partition, args *wire.IncrRequest) wire.Message {
	r, exists := p.get(args.Key)
	old, ok := number(r.value)
	sum := old + args.Increment
	if !ok || (sum < old) != (args.Increment < 0) {
		return &wire.IncrResponse{Error: wire.StatusInvalidArgument, NewValue: old}
	}
	expires := int32(r.expires)
	if !exists || args.ExpireTSSeconds != 0 {
		expires = max(args.ExpireTSSeconds, 0)
	}
	p.set(args.Key, strconv.AppendInt(nil, sum, 10), expires)
	return &wire.IncrResponse{NewValue: sum}
}

func checkAndSet(p *partition, args *wire.CheckAndSetRequest) wire.Message {
	r, exists := p.get(keys.Encode(args.HashKey, args.CheckSortKey))
	resp := &wire.CheckAndSetResponse{Error: check(args.CheckType, r, exists, args.CheckOperand)}
	if args.ReturnCheckValue {
		resp.CheckValueReturned, resp.CheckValueExist = true, exists
		if exists {
			resp.CheckValue = r.value
		}
	}
	if resp.Error == wire.StatusOK {
		target := args.CheckSortKey
		if args.SetDiffSortKey {
			target = args.SetSortKey
		}
		p.set(keys.Encode(args.HashKey, target), args.SetValue, args.SetExpireTSSeconds)
	}
	return resp
}

func checkAndMutate(p *partition, args *wire.CheckAndMutateRequest) wire.Message {
	if len(args.MutateList) == 0 {
		return &wire.CheckAndMutateResponse{Error: wire.StatusInvalidArgument}
	}
	r, exists := p.get(keys.Encode(args.HashKey, args.CheckSortKey))
	resp := &wire.CheckAndMutateResponse{Error: check(args.CheckType, r, exists, args.CheckOperand)}
	if args.ReturnCheckValue {
		resp.CheckValueReturned, resp.CheckValueExist = true, exists
		if exists {
			resp.CheckValue = r.value
		}
	}
	if resp.Error == wire.StatusOK {
		for _, m := range args.MutateList {
			key := keys.Encode(args.HashKey, m.SortKey)
			if m.Operation == wire.MutateDelete {
				p.remove(string(key))
			} else {
				p.set(key, m.Value, m.SetExpireTSSeconds)
			}
		}
	}
	return resp
}

func getScanner(c *Cluster, p *partition, req *wire.Request) (wire.ErrorCode, wire.Message) {
	s := &scan{}
	if err := wire.DecodeArgs(req.Body, &s.req); err != nil {
		return wire.ErrInvalidData, nil
	}
	if s.req.BatchSize <= 0 {
		s.req.BatchSize = 1000
	}
	s.keys = p.pick(&span{
		start: s.req.StartKey, startInclusive: s.req.StartInclusive, stop: s.req.StopKey, stopInclusive: s.req.StopInclusive,
		hashFilter: filter{s.req.HashKeyFilterType, s.req.HashKeyFilterPattern},
		sortFilter: filter{s.req.SortKeyFilterType, s.req.SortKeyFilterPattern},
	})
	for _, key := range s.keys {
		s.rows = append(s.rows, p.rows[key])
	}
	return wire.ErrOK, c.batch(p, s)
}

// batch returns the next rows of a scan, and stores a new context if more remain.
func (c *Cluster) batch(p *partition, s *scan) *wire.ScanResponse {
	resp := &wire.ScanResponse{ContextID: wire.ScanCompleted}
	s.batch(resp)
	if len(s.keys) > 0 {
		c.lastCX++
		resp.ContextID = c.lastCX
		p.scans[c.lastCX] = s
	}
	return resp
}

func nextScan(c *Cluster, p *partition, req *wire.Request) (wire.ErrorCode, wire.Message) {
	var args wire.ScanRequest
	if err := wire.DecodeArgs(req.Body, &args); err != nil {
		return wire.ErrInvalidData, nil
	}
	s := p.scans[args.ContextID]
	if s == nil {
		return wire.ErrOK, &wire.ScanResponse{Error: wire.StatusNotFound}
	}
	delete(p.scans, args.ContextID)
	return wire.ErrOK, c.batch(p, s)
}

func clearScanner(_ *Cluster, p *partition, req *wire.Request) (wire.ErrorCode, wire.Message) {
	var args wire.ClearScannerRequest
	if wire.DecodeArgs(req.Body, &args) == nil {
		delete(p.scans, args.ContextID)
	}
	return wire.ErrOK, nil
}
