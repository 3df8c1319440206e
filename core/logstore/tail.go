package logstore

import "go.etcd.io/raft/v3/raftpb"

const (
	// chunkBytes is the unit of eviction.
	chunkBytes = 32 << 10
	// entryOverheadBytes is the memory that an entry takes besides its data.
	entryOverheadBytes = 160
)

// tail caches the newest entries of one log, contiguously, in ascending chunks. Guarded by Log.mu.
type tail struct{ chunks []*chunk }

// chunk is a run of entries of one log, and an element of the cache's linked list.
type chunk struct {
	log        *Log
	first      uint64 // index
	entries    []*raftpb.Entry
	bytes      int64
	touched    bool // appended to since evict last examined it
	prev, next *chunk
}

// first returns the oldest cached index, or false if the tail is empty.
func (t *tail) first() (uint64, bool) {
	if len(t.chunks) == 0 {
		return 0, false
	}
	return t.chunks[0].first, true
}

// appendRange appends the entries [lo, hi), which must be cached, to dst. It always takes the first
// entry of a read, and returns false if it stopped at the byte limit.
func (t *tail) appendRange(dst []*raftpb.Entry, lo, hi uint64, room *readRoom) ([]*raftpb.Entry, bool) {
	i := len(t.chunks) - 1
	for i > 0 && t.chunks[i].first > lo {
		i--
	}
	for ; i < len(t.chunks); i++ {
		c := t.chunks[i]
		if c.first >= hi {
			break
		}
		for _, e := range c.entries[max(lo, c.first)-c.first : min(hi-c.first, uint64(len(c.entries)))] {
			if !room.take(e) {
				return dst, false
			}
			dst = append(dst, e)
		}
	}
	return dst, true
}

// cache bounds the bytes of all tails of a node. It belongs to the goroutine that steps the store.
//
// Chunks are evicted oldest first. A log's only chunk gets a second chance if it was appended to
// since evict last examined it, because a quiet log keeps its newest entries in one old chunk.
type cache struct {
	limit, bytes int64
	chunks       int
	ends         chunk // ends.next is the oldest chunk, ends.prev the newest
}

func (c *cache) init(limit int64) {
	c.limit = max(limit, 0)
	c.ends.next, c.ends.prev = &c.ends, &c.ends
}

// append adds entries to the tail of l. The caller holds l.mu, and has dropped any that they replace.
func (c *cache) append(l *Log, entries []*raftpb.Entry) {
	if len(entries) == 0 || c.limit <= 0 {
		return
	}
	for _, e := range entries {
		k := c.open(l, e.GetIndex())
		size := int64(len(e.GetData()) + entryOverheadBytes)
		k.entries = append(k.entries, e)
		k.bytes += size
		k.touched = true
		c.bytes += size
	}
}

// open returns the chunk of l for the next entry, which has this index.
func (c *cache) open(l *Log, index uint64) *chunk {
	if n := len(l.tail.chunks); n > 0 && l.tail.chunks[n-1].bytes < chunkBytes {
		return l.tail.chunks[n-1]
	}
	k := &chunk{log: l, first: index}
	l.tail.chunks = append(l.tail.chunks, k)
	c.link(k)
	c.chunks++
	return k
}

// cut drops index and all later entries. The caller holds l.mu.
func (c *cache) cut(l *Log, index uint64) {
	t := &l.tail
	for n := len(t.chunks); n > 0; n-- {
		k := t.chunks[n-1]
		if k.first < index {
			c.shorten(k, index)
			return
		}
		c.release(k)
		t.chunks[n-1] = nil
		t.chunks = t.chunks[:n-1]
	}
}

func (c *cache) shorten(k *chunk, index uint64) {
	keep := min(index-k.first, uint64(len(k.entries)))
	for i, e := range k.entries[keep:] {
		size := int64(len(e.GetData()) + entryOverheadBytes)
		k.bytes -= size
		c.bytes -= size
		k.entries[int(keep)+i] = nil
	}
	k.entries = k.entries[:keep]
}

// dropTo forgets the chunks that end at or before index. The caller holds l.mu.
func (c *cache) dropTo(l *Log, index uint64) {
	for len(l.tail.chunks) > 0 {
		k := l.tail.chunks[0]
		if k.first+uint64(len(k.entries)) > index+1 {
			return
		}
		c.dropFirst(l)
	}
}

// dropAll drops all cached entries of l. The caller holds l.mu.
func (c *cache) dropAll(l *Log) {
	for len(l.tail.chunks) > 0 {
		c.dropFirst(l)
	}
}

func (c *cache) dropFirst(l *Log) {
	c.release(l.tail.chunks[0])
	l.tail.chunks[0] = nil
	l.tail.chunks = l.tail.chunks[1:]
}

// evict brings the cache back to its limit. The caller holds no log's mu.
func (c *cache) evict() {
	for c.bytes > c.limit {
		k := c.ends.next
		if k.touched && k != c.ends.prev {
			k.touched = false
			if k == k.log.tail.chunks[len(k.log.tail.chunks)-1] && len(k.log.tail.chunks) == 1 {
				c.unlink(k)
				c.link(k)
				continue
			}
		}
		// The node's oldest chunk is also the oldest of its log: a log's chunks are linked in
		// order, and a chunk is moved only while it is its log's only one.
		k.log.mu.Lock()
		c.dropFirst(k.log)
		k.log.mu.Unlock()
	}
}

func (c *cache) release(k *chunk) {
	c.unlink(k)
	c.bytes -= k.bytes
	c.chunks--
}

func (c *cache) link(k *chunk) {
	k.prev, k.next = c.ends.prev, &c.ends
	k.prev.next, c.ends.prev = k, k
}

func (c *cache) unlink(k *chunk) {
	k.prev.next, k.next.prev = k.next, k.prev
	k.prev, k.next = nil, nil
}

// readRoom limits a read by bytes as raft counts them.
type readRoom struct {
	left  uint64
	taken bool // the first entry is taken whatever its size
}

func (r *readRoom) take(e *raftpb.Entry) bool {
	size := messageBytes(e)
	if size > r.left {
		if r.taken {
			return false
		}
		size = r.left
	}
	r.left -= size
	r.taken = true
	return true
}
