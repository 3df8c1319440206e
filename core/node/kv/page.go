package kv

import (
	"bytes"
	"math/rand/v2"
	"sync"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

const (
	// generationBytes of new bookmarks make a set forget those from before the last such amount.
	generationBytes       = 8 << 20
	bookmarkOverheadBytes = 96
)

// Bookmarks remembers where paged scans stand, so that their cursors are short. It holds no
// snapshots. The zero value is empty, and it is safe for concurrent use.
type Bookmarks struct {
	mu sync.Mutex // guards what follows
	// passed has the bookmarks whose successors were used. They serve clients that go back, and are kept
	// apart so that the many pages of one scan do not displace the newest bookmarks of others.
	newest, passed bookmarkSet
}

// bookmarkSet keeps at least the last generationBytes of its bookmarks, and at most twice that.
type bookmarkSet struct {
	young, old map[bookmarkID]bookmark
	bytes      int // in young
}

type bookmarkID struct {
	partition keys.PartitionID
	number    int64
}

type bookmark struct {
	next     []byte
	count    int32 // of the table's partitions, as the scan saw it
	previous int64 // of the page that ended here
}

// isIn is false for the bookmark of another range, such as that of another hash key.
func (m bookmark) isIn(args *wire.GetScannerRequest) bool {
	return bytes.Compare(args.StartKey, m.next) <= 0 && bytes.Compare(m.next, args.StopKey) <= 0
}

// Page answers SCAN_PAGE for a partition of a table that the client takes to have count of them.
// owner is as for NewScan.
func (b *Bookmarks) Page(rows Rows, at Reading, p keys.PartitionID, count int32, owner *Owner, req *wire.PageRequest, resp *wire.PageResponse) error {
	args := req.Scan
	// With a larger count, the earlier pages have covered only a part of this partition.
	if mark, ok := b.use(bookmarkID{p, req.Bookmark}); ok && mark.count <= count && mark.isIn(&args) {
		args.StartKey, args.StartInclusive = mark.next, true
	}
	scan, ok := NewScan(&args, at.Limits, owner)
	if !ok {
		resp.Error = wire.StatusInvalidArgument
	}
	if scan == nil {
		return nil
	}
	at.Limits.ScanBytes = smaller(at.Limits.ScanBytes, req.MaxBytes)
	var batch wire.ScanResponse
	more, err := scan.First(rows, at, &batch)
	resp.Error, resp.KVs = batch.Error, batch.KVs
	switch {
	case more && req.ByKey:
		resp.Next = string(scan.next)
	case more:
		resp.Bookmark = b.add(p, bookmark{next: scan.next, count: count, previous: req.Bookmark})
	}
	return err
}

func (b *Bookmarks) use(id bookmarkID) (bookmark, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	mark, ok := b.newest.get(id)
	if !ok {
		return b.passed.get(id)
	}
	id.number = mark.previous
	if previous, there := b.newest.get(id); there {
		b.newest.remove(id)
		b.passed.put(id, previous)
	}
	return mark, true
}

func (b *Bookmarks) add(p keys.PartitionID, mark bookmark) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	id := bookmarkID{p, 1 + rand.Int64N(1<<wire.BookmarkBits-1)}
	b.newest.put(id, mark)
	return id.number
}

func (s *bookmarkSet) get(id bookmarkID) (bookmark, bool) {
	mark, ok := s.young[id]
	if !ok {
		mark, ok = s.old[id]
	}
	return mark, ok
}

func (s *bookmarkSet) put(id bookmarkID, mark bookmark) {
	if s.young == nil || s.bytes > generationBytes {
		s.old, s.young = s.young, map[bookmarkID]bookmark{}
		s.bytes = 0
	}
	s.young[id] = mark
	s.bytes += bookmarkOverheadBytes + len(mark.next)
}

func (s *bookmarkSet) remove(id bookmarkID) {
	if mark, ok := s.young[id]; ok {
		s.bytes -= bookmarkOverheadBytes + len(mark.next)
	}
	delete(s.young, id)
	delete(s.old, id)
}
