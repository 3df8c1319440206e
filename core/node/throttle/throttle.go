// Package throttle limits a partition's requests per second. Its types are safe for concurrent use
// and never block: the caller does the waiting.
//
// This package is not meant for applications, which use package core/client.
//
// (throttle.T1) A Window restarts its count at each whole second. Rejected requests do not count.
//
// (throttle.T2) A Bucket is charged after the response, whose size is not known before. It admits a
// request while its balance is positive, and may go below zero.
package throttle

import (
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/node/env"
)

// Verdict is what becomes of a request.
type Verdict int

// The verdicts.
const (
	Pass   Verdict = iota
	Delay          // serve it, after the wait
	Reject         // answer that the server is busy, after the wait
)

// Window is a bound on units in each second. Its zero value lets everything pass.
//
// Deprecated: nodes no longer divide a throttle evenly among partitions.
type Window struct {
	delay, reject level

	mu     sync.Mutex // guards what follows
	second int64
	units  int64
}

type level struct {
	set   bool
	units int64
	wait  time.Duration
}

// NewWindow is the share of one partition of count, nil when the throttle bounds nothing.
func NewWindow(t env.Throttle, count int32) *Window {
	if !t.Set() {
		return nil
	}
	return &Window{delay: share(t.Delay, count), reject: share(t.Reject, count)}
}

func share(m env.Mark, count int32) level {
	return level{set: m.Set, units: m.PerPartition(count), wait: m.Wait}
}

// Take counts units at now. A nil Window lets everything pass.
func (w *Window) Take(now time.Time, units int64) (Verdict, time.Duration) {
	if w == nil {
		return Pass, 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if second := now.Unix(); second != w.second {
		w.second, w.units = second, 0
	}
	w.units += units
	switch {
	case w.reject.set && w.units > w.reject.units:
		w.units -= units
		return Reject, w.reject.wait
	case w.delay.set && w.units > w.delay.units:
		return Delay, w.delay.wait
	}
	return Pass, 0
}

// CapWait is a wait bounded by half of the time that the client gives its request; 0 or less of that means it did not say.
func CapWait(wait time.Duration, clientTimeoutMS int32) time.Duration {
	if half := time.Duration(clientTimeoutMS) * time.Millisecond / 2; half > 0 && wait > half {
		return half
	}
	return wait
}

// Bucket is filled with its rate every second, up to one second's worth.
//
// Deprecated: nodes no longer divide a throttle evenly among partitions.
type Bucket struct {
	rate float64 // units in a second

	mu     sync.Mutex // guards what follows
	filled time.Time  // when level was brought up to date
	level  float64
}

// NewBucket is the share of one partition of count, nil when the throttle rejects nothing. It starts full.
func NewBucket(t env.Throttle, count int32) *Bucket {
	mark := t.Reject
	if !mark.Set {
		mark = t.Delay // a size that is not known beforehand cannot delay a request: one mark means the bound
	}
	if !mark.Set {
		return nil
	}
	rate := float64(mark.PerPartition(count))
	return &Bucket{rate: rate, level: rate}
}

// Open says whether anything is left at now. A nil Bucket is always open.
func (b *Bucket) Open(now time.Time) bool {
	if b == nil {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fill(now)
	return b.level > 0
}

// Pay takes units at now.
func (b *Bucket) Pay(now time.Time, units int64) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fill(now)
	b.level -= float64(units)
}

// fill adds what has run in since the last call; the caller holds mu. A clock that goes back adds nothing.
func (b *Bucket) fill(now time.Time) {
	if b.filled.IsZero() {
		b.filled = now
	}
	if passed := now.Sub(b.filled).Seconds(); passed > 0 {
		b.level = min(b.rate, b.level+passed*b.rate)
		b.filled = now
	}
}
