package rpc

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// room bounds the large frames that are coming in, on all connections (R2). It has two halves.
//
// Of the first a frame takes as its buffer grows, so that what it only announces costs nobody anything. Nobody waits for that half: frames that had used it
// up with their beginnings would wait for each other. One that finds too little there waits for its whole length in the second, whose holders need no more.
type room struct {
	growing, whole *semaphore.Weighted
	halfBytes      int64
}

func newRoom(bytes int64) *room {
	half := (bytes + 1) / 2
	return &room{growing: semaphore.NewWeighted(half), whole: semaphore.NewWeighted(half), halfBytes: half}
}

// claim is what one frame has of the room, in bytes. It is not safe for concurrent use.
type claim struct {
	of             *room
	growing, whole int64
}

// grow says whether the frame may have a buffer of that size, which never falls.
func (c *claim) grow(bytes int64) bool {
	if c.whole > 0 {
		return true
	}
	if !c.of.growing.TryAcquire(bytes - c.growing) {
		return false
	}
	c.growing = bytes
	return true
}

// await waits for room for the whole frame. One that is larger than the half has that to itself.
func (c *claim) await(ctx context.Context, bytes int64) error {
	bytes = min(bytes, c.of.halfBytes)
	if err := c.of.whole.Acquire(ctx, bytes); err != nil {
		return err
	}
	c.release()
	c.whole = bytes
	return nil
}

// release gives all back. For a small frame it takes no lock.
func (c *claim) release() {
	if c.growing+c.whole > 0 {
		c.of.growing.Release(c.growing)
		c.of.whole.Release(c.whole)
		c.growing, c.whole = 0, 0
	}
}
