package logstore

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble"
)

// smoother throttles memtable flushes. At full speed their tens of megabytes would delay every sync
// of the write-ahead log, and at the same time on all nodes that have the same partitions.
type smoother struct {
	on     atomic.Bool
	hurry  atomic.Int32 // callers that wait for a flush; any disables throttling
	logged atomic.Int64 // bytes written to the write-ahead log
	table  atomic.Pointer[smoothTable]
}

// smoothTable is the SSTable that the current flush writes. There is one at a time.
type smoothTable struct {
	path    string
	since   time.Time
	logged  int64 // smoother.logged when the table was created
	written int64 // bytes; only the flushing goroutine uses it
}

const (
	// smoothAhead is how many times faster than the log a table is written, so that the flush ends
	// long before the next memtable is full.
	smoothAhead = 4
	// smoothBytesPerSecond is the base rate that is added to that.
	smoothBytesPerSecond = 4 << 20
	// smoothPiece is how often a throttled flush rechecks the log's growth.
	smoothPiece = 20 * time.Millisecond
)

func (s *smoother) created(t pebble.TableCreateInfo) {
	if s.on.Load() && t.Reason == "flushing" {
		s.table.Store(&smoothTable{path: t.Path, since: time.Now(), logged: s.logged.Load()})
	}
}

// rest throttles a flush: it blocks until n more bytes may be written to the table at path.
func (s *smoother) rest(path string, n int) {
	t := s.table.Load()
	if t == nil || t.path != path {
		return
	}
	t.written += int64(n)
	for s.on.Load() && s.hurry.Load() == 0 {
		early := t.early(s.logged.Load(), time.Since(t.since))
		if early <= 0 {
			return
		}
		time.Sleep(min(early, smoothPiece))
	}
}

// early returns how long the flush must wait to be within its budget, if nothing more is logged.
func (t *smoothTable) early(logged int64, passed time.Duration) time.Duration {
	ahead := t.written - smoothAhead*(logged-t.logged)
	return time.Duration(float64(ahead)/smoothBytesPerSecond*float64(time.Second)) - passed
}
