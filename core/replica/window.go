package replica

import (
	"slices"
	"sync"
	"time"
)

// All groups of a node share its raft log and its connections, first come, first served. A table with
// many partitions and large writes would put many megabytes ahead of another's entry. So while several
// tables write, each has a window of uncommitted bytes, and its further entries wait in their proposers.
//
// A distant majority keeps bytes uncommitted while they travel and delay nobody. So the window grows in
// proportion to the round trip. The partitions of a table can differ in that, so each entry is scaled instead.

const (
	windowBytes = 256 << 10
	// maxWindowGrowth bounds a window at 8 MiB, a quarter of the queue for one peer.
	maxWindowGrowth = 32
	// Entries below smallEntryBytes neither wait nor count.
	smallEntryBytes = 4 << 10
	// turnLasts ends the turn of an entry that does not commit, so that a partition without a quorum
	// does not stop its table. The round trip is added.
	turnLasts = 250 * time.Millisecond
	// sharedFor is how long windows apply after entries of different tables were proposed.
	sharedFor = 10 * time.Second
)

// windows is safe for concurrent use. Times are monotonic ns.
type windows struct {
	mu          sync.Mutex        // guards what follows, and all turns
	turns       map[int32][]*turn // by table, in the order of asking
	lastTable   int32
	sharedUntil int64
}

// turn is the place of one entry in its table's window, or in the queue for it.
type turn struct {
	table int32
	bytes int // divided by the growth of the window
	lasts time.Duration
	wake  func() // called when it begins; it must not block
	ends  int64  // 0 while it waits
}

// admits reports whether an entry may be proposed. It keeps the entry's place in *held, which the
// caller passes again with each attempt, and to leave once the entry is committed.
func (w *windows) admits(held **turn, table int32, bytes int, roundTrip time.Duration, now int64, wake func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lastTable != table && w.lastTable != 0 {
		w.sharedUntil = now + int64(sharedFor)
	}
	w.lastTable = table
	if *held == nil {
		if bytes < smallEntryBytes || now >= w.sharedUntil {
			return true
		}
		if w.turns == nil {
			w.turns = map[int32][]*turn{}
		}
		*held = &turn{table: table, lasts: turnLasts + roundTrip}
		w.turns[table] = append(w.turns[table], *held)
	}
	growth := int(min(1+roundTrip/nearby, maxWindowGrowth))
	(*held).bytes, (*held).wake = bytes/growth, nil // the entry grows while it waits
	w.advance(table, now)
	(*held).wake = wake
	return (*held).ends != 0
}

func (w *windows) leave(t *turn, now int64) {
	if t == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	t.ends = -1
	w.advance(t.table, now)
}

// advance drops the turns that have ended, and begins those that fit. The caller holds mu.
func (w *windows) advance(table int32, now int64) {
	turns := slices.DeleteFunc(w.turns[table], func(t *turn) bool { return t.ends != 0 && t.ends <= now })
	w.turns[table] = turns
	if len(turns) == 0 {
		delete(w.turns, table)
	}
	for i, used := 0, 0; i < len(turns) && used < windowBytes; i++ {
		t := turns[i]
		used += t.bytes
		if t.ends != 0 {
			continue
		}
		t.ends = now + int64(t.lasts)
		if t.wake != nil {
			t.wake()
		}
	}
}
