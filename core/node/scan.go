package node

import (
	"bytes"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
)

// A full scan reads the partitions that its client knew when it began. After a split such a list
// covers half of the table, and every answer would look right. The Go SDK therefore sends its
// partition count (wire.ScanHash). Other clients are refused while their count may be outdated.

// scannedHashKey returns the hash key that contains all rows of a scan, or false for a full scan.
func scannedHashKey(args *wire.GetScannerRequest) ([]byte, bool) {
	hashKey, _, err := keys.Split(args.StartKey)
	if err != nil || len(hashKey) == 0 || len(args.StopKey) == 0 {
		return nil, false
	}
	_, upper := keys.HashKeyBounds(hashKey)
	order := bytes.Compare(args.StopKey, upper)
	return hashKey, order < 0 || order == 0 && !args.StopInclusive
}

// ownsScan reports whether the partition can answer a new scan completely.
func ownsScan(c *call, args *wire.GetScannerRequest) bool {
	if hashKey, ok := scannedHashKey(args); ok {
		return c.ownsHashKey(hashKey)
	}
	if count := wire.ScanCount(c.req.PartitionHash); count != 0 {
		return count >= max(c.policy.owner.Count, c.p.splitCount())
	}
	return !c.scansMayBeOutdated()
}

// scansMayBeOutdated reports whether a client that sends no count may still use an earlier one.
func (c *call) scansMayBeOutdated() bool {
	t := &c.policy.table
	return t.Dividing() || c.began.Unix() < t.RefuseScansUnix || c.p.splitCount() > t.PartitionCount
}

// scanOwner returns the partition whose rows a new scan hands out, or nil for all that it meets.
func (c *call) scanOwner(v replica.View, args *wire.GetScannerRequest) (owner *kv.Owner) {
	if c.policy.env.ValidateHash {
		owner = &c.policy.owner
	}
	_, hashScan := scannedHashKey(args)
	count := wire.ScanCount(c.req.PartitionHash)
	applied, _ := v.Engine().Owner()
	if !hashScan && count > max(c.policy.table.OriginalCount(), applied.Count) { // a parent answers for one of its halves
		owner, args.ValidatePartitionHash = &kv.Owner{Index: c.req.PartitionIndex, Count: count}, nil
	}
	return owner
}

// readPage answers SCAN_PAGE.
func readPage(c *readState, v replica.View, args *wire.PageRequest, answer *wire.PageResponse) error {
	asked := keys.PartitionID{Table: c.table(), Index: c.req.PartitionIndex}
	count, owner := wire.ScanCount(c.req.PartitionHash), c.scanOwner(v, &args.Scan)
	return c.h.bookmarks.Page(engineRows{v.Engine()}, c.reading(), asked, count, owner, args, answer)
}

// startScan answers GET_SCANNER from a snapshot, which the following calls see too.
func startScan(c *readState, v replica.View, args *wire.GetScannerRequest, answer *wire.ScanResponse) error {
	_, hashScan := scannedHashKey(args)
	at := c.reading()
	scan, ok := kv.NewScan(args, at.Limits, c.scanOwner(v, args))
	switch {
	case !ok:
		answer.Error, answer.ContextID = wire.StatusInvalidArgument, wire.ScanCompleted
		return nil
	case scan == nil:
		kv.EmptyScan(args, answer)
		return nil
	}
	snapshot := v.Engine().NewSnapshot()
	ctx := kv.Context{
		Partition: c.p.id, Scan: scan, Rows: engineRows{snapshot}, Source: v.Engine(), Close: func() { _ = snapshot.Close() },
		Uncounted: !hashScan && wire.ScanCount(c.req.PartitionHash) == 0,
	}
	more, err := scan.First(ctx.Rows, at, answer)
	c.goOnWith(ctx, more)
	return err
}

// goOnScanning answers SCAN. What it reads is older than the request, so a second attempt has nothing to read anew.
func goOnScanning(c *readState, v replica.View, args *wire.ScanRequest, answer *wire.ScanResponse) error {
	c.done = true
	ctx, ok := c.h.contexts.Take(c.p.id, args.ContextID)
	if ok && ctx.Source != any(v.Engine()) { // a snapshot of the leader has replaced the storage meanwhile
		ctx.Close()
		ok = false
	}
	if !ok {
		answer.Error, answer.ContextID = wire.StatusNotFound, wire.ScanCompleted
		return nil
	}
	if ctx.Uncounted && c.scansMayBeOutdated() { // it could outlast the refusal, and then go on with its old list
		ctx.Close()
		answer.Error, answer.ContextID = wire.StatusAborted, wire.ScanCompleted
		return nil
	}
	more, err := ctx.Scan.Next(ctx.Rows, c.reading(), answer)
	c.goOnWith(ctx, more)
	return err
}

// goOnWith keeps a scan for its next call, or ends it.
func (c *readState) goOnWith(ctx kv.Context, more bool) {
	if more {
		c.pending = &ctx
		return
	}
	ctx.Close()
}
