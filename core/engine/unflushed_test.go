package engine

import (
	"testing"
	"time"
)

func second(n int64) time.Time { return time.Unix(n, 0) }

func TestUnflushedErrsOnTheSideOfNotFlushed(t *testing.T) {
	var total int64
	u := unflushed{segmentBytes: 10, total: func(by int64) { total += by }}
	expect := func(what string, bytes int64, since int64) {
		t.Helper()
		oldest, ok := u.oldest()
		if u.size() != bytes || total != bytes || ok != (bytes > 0) || (ok && !oldest.Equal(second(since))) {
			t.Fatalf("%s: %d bytes (total %d) since %v, want %d since %d", what, u.size(), total, oldest, bytes, since)
		}
	}
	u.add(1, 6, 0, second(1))
	u.add(2, 6, 0, second(2)) // fills the first segment
	u.add(3, 6, 0, second(3))
	expect("three batches", 18, 1)
	u.durable(1)
	expect("half a segment is durable", 18, 1)
	u.durable(2)
	expect("a segment is durable", 6, 3)

	u.add(3, 1, 0, second(4)) // same index: that 3 is durable does not say which of the two
	u.durable(3)
	expect("an index with two batches", 7, 3)
	u.durable(4)
	expect("past it", 0, 0)

	u.add(3, 1, 0, second(5)) // and again, after the other one was dropped
	u.durable(3)
	expect("an index seen before", 1, 5)
	mark := u.seal()
	u.add(5, 2, 0, second(6))
	u.flushed(mark)
	expect("up to the mark", 2, 6)
	u.flushed(u.seal())
	expect("all", 0, 0)
}
