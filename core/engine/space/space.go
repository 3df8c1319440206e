// Package space lets a store survive a full disk.
//
// A write that fails for lack of space has written a known part of its data, so unlike other failed
// writes it can be retried. Pebble treats the error as fatal in its manifest and write-ahead log,
// so there a Waiter retries until space is free. For an SSTable, Pebble gets the error and starts
// over.
package space

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/internal/retry"
)

// IsFull says whether an error means that the disk, or what this user may have of it, is full. An fsync that fails so has failed like any
// other: nobody knows what is on the disk.
func IsFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// The pause between two attempts doubles up to maxPause: what is started over may be much work.
const (
	minPause = 20 * time.Millisecond
	maxPause = time.Second
)

// The life of a Waiter.
const (
	idle = iota // not begun: nothing waits
	working
	ended
)

// Waiter repeats what found no room, between Begin and End; outside of that the first error counts. The zero value is usable. It is safe for
// concurrent use.
type Waiter struct {
	state atomic.Int32
	lacks atomic.Int32 // writes in a row that found no room
	once  sync.Once
	init  sync.Once
	done  chan struct{} // closed by End
}

func (w *Waiter) ended() chan struct{} {
	w.init.Do(func() { w.done = make(chan struct{}) })
	return w.done
}

// Begin lets writes wait from now on.
func (w *Waiter) Begin() { w.state.CompareAndSwap(idle, working) }

// End ends all waiting, for good. A second call is a no-op.
func (w *Waiter) End() {
	w.once.Do(func() {
		w.state.Store(ended)
		close(w.ended())
	})
}

// Starved says whether the newest write found no room.
func (w *Waiter) Starved() bool { return w.lacks.Load() > 0 }

// Lacks takes note of the outcome of a write, and says whether it found no room and whoever wrote is to start over.
func (w *Waiter) Lacks(err error) bool {
	full := IsFull(err)
	if full {
		w.lacks.Add(1)
	} else if err == nil && w.Starved() {
		w.lacks.Store(0)
	}
	return full && w.state.Load() == working
}

// Pause waits for a moment if there was no room lately: whoever starts over begins with it.
func (w *Waiter) Pause() {
	n := w.lacks.Load()
	if n == 0 || w.state.Load() != working {
		return
	}
	timer := time.NewTimer(retry.Nth(int(n), minPause, maxPause))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-w.ended():
	}
}

// Do runs op until it does not lack room.
func (w *Waiter) Do(op func() error) error {
	for {
		err := op()
		if !w.Lacks(err) {
			return err
		}
		w.Pause()
	}
}

// Write writes all of p to f, going on where the disk was full. It says how much was written.
func (w *Waiter) Write(f io.Writer, p []byte) (int, error) {
	written := 0
	err := w.Do(func() error {
		n, err := f.Write(p[written:])
		written += n
		return err
	})
	return written, err
}
