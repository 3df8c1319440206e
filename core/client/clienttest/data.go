package clienttest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/shared/writeversion"
)

// maxWriteBytes is a real node's default limit for a write. The fake applies it to all data requests.
const maxWriteBytes = 1 << 20

// maxEvaluatedBytes is a real node's limit for the rows of a conditional write, each with its hash key.
const maxEvaluatedBytes = 31 << 20

// maxBatchGetBytes limits the values in one batch_get response, give or take one row. Real nodes
// return far more.
const maxBatchGetBytes = 1 << 20

var writable = []string{wire.SiteUnlinked, wire.SiteWriter, wire.SitePromoted}

// followerReads are the requests of a client.StaleReader.
var followerReads = []string{wire.RPCGet, wire.RPCMultiGet, wire.RPCBatchGet, wire.RPCGetVersion}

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
	if p.leader != node && !(req.Backup && slices.Contains(followerReads, req.Name)) {
		return wire.ErrInvalidState, nil
	}
	if t.outdated(req) {
		return wire.ErrParentPartitionMisused, nil
	}
	if req.FrameBytes > maxWriteBytes {
		return wire.ErrInvalidData, nil
	}
	at := kv.Reading{Now: now(), Clock: time.Now, Limits: kv.DefaultLimits()}
	code, answer := serve(&call{partition: p, cluster: c, table: t, req: req, at: at})
	switch timed := answer.(type) {
	case *wire.VersionResponse:
		timed.NowMicros = time.Now().UnixMicro()
	case *wire.SelectResponse:
		timed.NowMicros = time.Now().UnixMicro()
		timed.ClusterVersion = int32(metaapi.NewestVersion)
	}
	return code, answer
}

// outdated reports whether a request was routed by the partition count from before a split.
func (t *table) outdated(req *wire.Request) bool {
	if count := wire.ScanCount(req.PartitionHash); count != 0 {
		return int(count) < len(t.partitions)
	}
	return req.PartitionHash != 0 && keys.PartitionOf(req.PartitionHash, int32(len(t.partitions))) != req.PartitionIndex
}

// call is one data request. Package kv evaluates it, as in a real node, and returns only errors of
// the storage, which has none here.
type call struct {
	*partition
	cluster *Cluster
	table   *table
	req     *wire.Request
	at      kv.Reading
}

type dataHandler func(c *call) (wire.ErrorCode, wire.Message)

// message is a wire.Message that is a pointer to T.
type message[T any] interface {
	*T
	wire.Message
}

// reads returns a handler that decodes the arguments and has f fill the answer.
func reads[Q, A any, QP message[Q], AP message[A]](f func(c *call, args QP, answer AP) error) dataHandler {
	return func(c *call) (wire.ErrorCode, wire.Message) {
		args, answer := QP(new(Q)), AP(new(A))
		if wire.DecodeArgs(c.req.Body, args) != nil || f(c, args, answer) != nil {
			return wire.ErrInvalidData, nil
		}
		return wire.ErrOK, answer
	}
}

type mutations = []mutation.Mutation

// updates returns the handler of a write that depends on stored rows.
func updates[Q, A any, QP message[Q], AP message[A]](f func(kv.Writing, mutations, kv.Reader, QP, AP) (mutations, error)) dataHandler {
	serve := reads(func(c *call, args QP, answer AP) error {
		site := 1
		if s := c.table.site; s != nil {
			site = int(s.ClusterID)
		}
		muts, err := f(kv.Writing{Now: c.at.Now, Share: fmt.Sprintf("%d.%d.0", site, c.table.id), MaxRenewedBytes: maxWriteBytes}, nil, c, args, answer)
		if bytesOf(muts) > maxEvaluatedBytes {
			return errTooLarge
		}
		c.cluster.writes++
		tag := hlc.NewTimetag(c.cluster.writes, 1, false)
		c.apply(muts, tag)
		if len(muts) == 1 {
			muts[0].Timetag = tag
			writeversion.Report(args, answer, &muts[0])
		}
		return err
	})
	return func(c *call) (wire.ErrorCode, wire.Message) {
		if s := c.table.site; s != nil && !slices.Contains(writable, s.State) {
			return wire.ErrOperationDisabled, nil
		}
		return serve(c)
	}
}

// writes returns the handler of a blind write.
func writes[Q, A any, QP message[Q], AP message[A]](f func(kv.Writing, mutations, QP, AP) mutations) dataHandler {
	return updates(func(w kv.Writing, dst mutations, _ kv.Reader, args QP, answer AP) (mutations, error) {
		if dst = f(w, dst, args, answer); bytesOf(dst) > maxWriteBytes {
			return nil, errTooLarge
		}
		return dst, nil
	})
}

var errTooLarge = errors.New("the write is too large")

func bytesOf(muts mutations) (size int) {
	for i := range muts {
		size += len(muts[i].Key) + len(muts[i].Value)
	}
	return size
}

var dataHandlers = map[string]dataHandler{
	wire.RPCGet: reads(func(c *call, args *wire.KeyRequest, answer *wire.ReadResponse) error {
		return kv.Get(c, c.at, args.Key, answer)
	}),
	wire.RPCGetVersion: reads(func(c *call, args *wire.KeyRequest, answer *wire.VersionResponse) error {
		if len(args.Key) == 0 { // the applied index, which is never 0
			answer.Version = int64(c.cluster.writes) + 1
			return nil
		}
		return kv.GetVersion(c, c.at, args.Key, answer)
	}),
	wire.RPCTTL: reads(func(c *call, args *wire.KeyRequest, answer *wire.TTLResponse) error {
		return kv.TTL(c, c.at, args.Key, answer)
	}),
	wire.RPCSortkeyCount: reads(func(c *call, args *wire.KeyRequest, answer *wire.CountResponse) error {
		return kv.SortKeyCount(c, c.at, args.Key, answer)
	}),
	wire.RPCMultiGet: reads(func(c *call, args *wire.MultiGetRequest, answer *wire.MultiGetResponse) error {
		return kv.MultiGet(c, c, c.at, args, answer)
	}),
	wire.RPCBatchGet: reads(func(c *call, args *wire.BatchGetRequest, answer *wire.BatchGetResponse) error {
		c.at.Limits.PointBytes = maxBatchGetBytes
		return kv.BatchGet(c, c.at, args, answer)
	}),
	wire.RPCScanPage: reads(func(c *call, args *wire.PageRequest, answer *wire.PageResponse) error {
		return c.bookmarks.Page(c, c.at, keys.PartitionID{}, wire.ScanCount(c.req.PartitionHash), nil, args, answer)
	}),
	wire.RPCSelect: reads(func(c *call, args *wire.SelectRequest, answer *wire.SelectResponse) error {
		return c.at.Select(c, c, args, answer)
	}),
	wire.RPCGetScanner:   reads(getScanner),
	wire.RPCScan:         reads(nextScan),
	wire.RPCClearScanner: clearScanner,

	wire.RPCPut: writes(kv.Writing.Put),
	wire.RPCRemove: writes(func(w kv.Writing, dst mutations, args *wire.KeyRequest, answer *wire.UpdateResponse) mutations {
		return w.Remove(dst, args.Key, answer)
	}),
	wire.RPCMultiPut:       writes(kv.Writing.MultiPut),
	wire.RPCMultiRemove:    writes(kv.Writing.MultiRemove),
	wire.RPCIncr:           updates(kv.Writing.Incr),
	wire.RPCIncrShare:      updates(kv.Writing.IncrShare),
	wire.RPCCheckAndSet:    updates(kv.Writing.CheckAndSet),
	wire.RPCCheckAndMutate: updates(kv.Writing.CheckAndMutate),
	wire.RPCSwap:           updates(kv.Writing.Swap),
	wire.RPCSwapRows: updates(func(w kv.Writing, dst mutations, r kv.Reader, args *wire.SwapRowsRequest, answer *wire.VersionResponse) (mutations, error) {
		return w.SwapRows(dst, r, r.(*call), args, answer)
	}),
}

func getScanner(c *call, args *wire.GetScannerRequest, answer *wire.ScanResponse) error {
	s, ok := kv.NewScan(args, c.at.Limits, nil)
	if !ok {
		answer.Error = wire.StatusInvalidArgument
	}
	if s == nil {
		kv.EmptyScan(args, answer)
		return nil
	}
	return c.batch(scan{s, c.snapshot()}, s.First, answer)
}

func nextScan(c *call, args *wire.ScanRequest, answer *wire.ScanResponse) error {
	s, ok := c.scans[args.ContextID]
	if !ok {
		answer.Error = wire.StatusNotFound
		return nil
	}
	delete(c.scans, args.ContextID)
	return c.batch(s, s.Next, answer)
}

// batch reads the next rows of a scan, and stores a new context if more remain.
func (c *call) batch(s scan, read func(kv.Rows, kv.Reading, *wire.ScanResponse) (bool, error), answer *wire.ScanResponse) error {
	more, err := read(s.rows, c.at, answer)
	if more {
		c.cluster.lastCX++
		answer.ContextID, c.scans[c.cluster.lastCX] = c.cluster.lastCX, s
	}
	return err
}

func clearScanner(c *call) (wire.ErrorCode, wire.Message) {
	var args wire.ClearScannerRequest
	if wire.DecodeArgs(c.req.Body, &args) == nil {
		delete(c.scans, args.ContextID)
	}
	return wire.ErrOK, nil
}
