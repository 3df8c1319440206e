// Package logqueue keeps a stalled reader of a process's log, such as journald or a container
// runtime, from blocking the goroutines that log.
package logqueue

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

const (
	// queueBytes bounds the lines that wait for the reader. Further ones are dropped.
	queueBytes = 4 << 20
	// pieceBytes is how much the reader must take within stalledAfter.
	pieceBytes = 4 << 10
	// stalledAfter is how long a write may take before the reader counts as stalled.
	stalledAfter = time.Second
)

// Queue is the io.Writer of a logger. Each Write must be whole lines. It is safe for concurrent use.
type Queue struct {
	out      io.Writer
	direct   slog.Handler  // writes to out; only for run
	work     chan struct{} // capacity 1: there are lines to write
	dropped  atomic.Int64
	reported int64                     // of dropped; only for run
	writing  atomic.Pointer[time.Time] // since when the write in progress has lasted

	mu      sync.Mutex // guards all below
	lines   []byte
	running bool // the goroutine that writes has not ended
	closed  bool
}

// Logger returns a logger that writes to out through a queue. Once the reader has caught up, a line
// says how many were dropped. The caller must close the queue.
func Logger(out io.Writer, handler func(io.Writer) slog.Handler) (*slog.Logger, *Queue) {
	q := &Queue{out: out, direct: handler(out), work: make(chan struct{}, 1), running: true}
	go q.run()
	return slog.New(handler(q)), q
}

// Write never fails. After Close it drops nothing, and returns once the lines are written or the
// reader has stalled: those are the last words of the process.
func (q *Queue) Write(lines []byte) (int, error) {
	q.mu.Lock()
	closed := q.closed
	if closed || len(q.lines) < queueBytes {
		q.lines = append(q.lines, lines...)
	} else {
		q.dropped.Add(1)
	}
	if !q.running {
		q.running = true
		go q.run()
	}
	q.mu.Unlock()
	wake.Signal(q.work)
	if closed {
		q.flush()
	}
	return len(lines), nil
}

// Close returns once the queued lines are written, or the reader has stalled.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	wake.Signal(q.work)
	q.flush()
}

// Dropped counts the lines that were lost.
func (q *Queue) Dropped() int64 { return q.dropped.Load() }

// Stalled reports whether the reader has taken nothing for a second.
func (q *Queue) Stalled() bool {
	since := q.writing.Load()
	return since != nil && time.Since(*since) >= stalledAfter
}

// flush gives up on a slow reader too, because it holds up the exit.
func (q *Queue) flush() {
	for began := time.Now(); !q.Stalled() && time.Since(began) < 5*stalledAfter; time.Sleep(time.Millisecond) {
		q.mu.Lock()
		running := q.running
		q.mu.Unlock()
		if !running {
			return
		}
	}
}

func (q *Queue) run() {
	for {
		q.mu.Lock()
		lines, closed := q.lines, q.closed
		q.lines, q.running = nil, !closed || len(lines) > 0
		q.mu.Unlock()
		switch {
		case len(lines) > 0:
			q.write(lines)
		case closed:
			return
		default:
			<-q.work
		}
	}
}

// write cuts at the ends of lines, so that those of processes that share a pipe do not mix.
func (q *Queue) write(lines []byte) {
	defer q.writing.Store(nil)
	for len(lines) > 0 {
		n := bytes.LastIndexByte(lines[:min(len(lines), pieceBytes)], '\n') + 1
		if n == 0 {
			n = cmp.Or(bytes.IndexByte(lines, '\n')+1, len(lines))
		}
		q.writing.Store(new(time.Now()))
		if _, err := q.out.Write(lines[:n]); err != nil { // such as a full disk
			q.dropped.Add(int64(bytes.Count(lines[:n], []byte{'\n'})))
		}
		lines = lines[n:]
	}
	if lost := q.Dropped() - q.reported; lost > 0 {
		const text = "log lines were dropped: standard error was not read in time, or could not be written"
		r := slog.NewRecord(time.Now(), slog.LevelWarn, text, 0)
		r.Add("lines", lost)
		if q.direct.Handle(context.Background(), r) == nil {
			q.reported += lost
		}
	}
}
