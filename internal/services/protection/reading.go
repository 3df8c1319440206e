package protection

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// A place is read again after a pause of restFactor times as long as its last read took, within
	// minPause and maxPause. A slow one is thus left alone most of the time.
	restFactor = 10
	minPause   = time.Second
	maxPause   = 30 * time.Second
	// validFor is how long a result stands in for a read that is due.
	validFor = time.Minute
	// answerWithin is how long after the start of a read callers wait for it.
	answerWithin = 2500 * time.Millisecond
	// readTimeout ends a read. Readers keep what they have learned, so the next one gets further.
	readTimeout = 2 * time.Minute
)

// errReading means that there is no recent result, and that a read is under way.
var errReading = errors.New("it has not answered yet")

// reading is the latest result of a slow read that many callers share. At most one read runs at a
// time, so a reader's own state needs no lock.
type reading[T any] struct {
	mu       sync.Mutex    // guards what follows
	running  chan struct{} // closed when the read ends; nil if none runs
	began    time.Time     // of the newest read
	version  string        // of the newest read
	due      time.Time
	result   T
	err      error
	resultAt time.Time // when the read that gave the result began
}

// get returns a recent result. It starts a read if one is due or the version has changed.
func (r *reading[T]) get(
	ctx context.Context, tasks chan<- task, version string, read func(context.Context) (T, error),
) (result T, at time.Time, err error) {
	if ended, began := r.refresh(ctx, tasks, version, read); ended != nil {
		select {
		case <-ended:
		case <-time.After(time.Until(began.Add(answerWithin))):
		case <-ctx.Done():
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.due) > validFor {
		return result, at, errReading
	}
	return r.result, r.resultAt, r.err
}

// expire makes the next get start a read, unless one has begun since a time. It waits for a running
// read as long as get would.
func (r *reading[T]) expire(ctx context.Context, since time.Time) {
	r.mu.Lock()
	running, began := r.running, r.began
	r.mu.Unlock()
	if running != nil && began.Before(since) {
		select {
		case <-running:
		case <-time.After(time.Until(began.Add(answerWithin))):
		case <-ctx.Done():
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.began.Before(since) && r.due.After(since) {
		r.due = since
	}
}

func (r *reading[T]) refresh(
	ctx context.Context, tasks chan<- task, version string, read func(context.Context) (T, error),
) (ended <-chan struct{}, began time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running != nil || version == r.version && time.Now().Before(r.due) {
		return r.running, r.began
	}
	select {
	case tasks <- func(ctx context.Context) { r.run(ctx, read) }:
		r.running = make(chan struct{})
		r.began = time.Now()
		r.version = version
	case <-ctx.Done():
	}
	return r.running, r.began
}

func (r *reading[T]) run(ctx context.Context, read func(context.Context) (T, error)) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	result, err := read(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result = result
	r.err = err
	r.resultAt = r.began
	r.due = time.Now().Add(min(max(restFactor*time.Since(r.began), minPause), maxPause))
	close(r.running)
	r.running = nil
}

// task is a read that Monitor.Run carries out.
type task func(context.Context)

// idleFor is how long the state of a place is kept after its last use.
const idleFor = time.Hour

// cache holds one value for each key that is in use.
type cache[K comparable, V any] struct {
	mu      sync.Mutex // guards entries
	entries map[K]cached[V]
}

type cached[V any] struct {
	value *V
	used  time.Time
}

// of returns the value of a key, which is zero at first.
func (c *cache[K, V]) of(key K) *V {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[K]cached[V]{}
	}
	value := c.entries[key].value
	if value == nil {
		value = new(V)
	}
	c.entries[key] = cached[V]{value, time.Now()}
	return value
}

func (c *cache[K, V]) dropIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, e := range c.entries {
		if time.Since(e.used) > idleFor {
			delete(c.entries, key)
		}
	}
}
