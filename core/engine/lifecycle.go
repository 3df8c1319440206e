package engine

import (
	"math"
	"sync"
	"sync/atomic"
)

// users counts an engine's calls in progress and open iterators, so that Close can wait for them.
// Pebble panics if used after Close, and iterators point into manually managed memory. It is safe
// for concurrent use.
type users struct {
	count   atomic.Int64 // of users; far below zero once shut
	idle    chan struct{}
	idleSet sync.Once
}

const shutOffset = math.MinInt64 / 2

func newUsers() *users { return &users{idle: make(chan struct{})} }

// enter reports whether the engine is still open. If so, the caller must call leave.
func (u *users) enter() bool {
	if u.count.Add(1) > 0 {
		return true
	}
	u.leave()
	return false
}

func (u *users) leave() {
	if u.count.Add(-1) == shutOffset {
		u.idleSet.Do(func() { close(u.idle) })
	}
}

// shutting reports whether shut was called.
func (u *users) shutting() bool { return u.count.Load() < 0 }

// shut makes every later enter fail, and has idle closed once the last user leaves. Call it once.
func (u *users) shut() {
	if u.count.Add(shutOffset) == shutOffset {
		u.idleSet.Do(func() { close(u.idle) })
	}
}
