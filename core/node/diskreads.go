package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/internal/disk/diskread"
)

// diskReads takes point reads off their connection's goroutine while they wait for the disk. A cached
// read is cheaper than handing it over, but on a table larger than memory a connection would wait for
// one block at a time. It is safe for concurrent use.
type diskReads struct {
	lookups   *diskread.Lookups         // has its own goroutines, so readAhead cannot use up the workers (N10)
	slow      atomic.Int32              // rises with slow reads and falls with fast ones; 0 to about longScoreMax
	lastLarge atomic.Pointer[time.Time] // when a long read last built a large answer
	rowBytes  atomic.Int64              // about the largest row of the last point reads; 0 if all workers can hold one
	busy      atomic.Int64              // workers
	long      atomic.Int32              // long reads that run
	// workers has no queue: if all are busy the caller does the task, which slows down its connection.
	workers chan diskTask
}

// diskTask is a point read, or the read of a write.
type diskTask interface{ runElsewhere() }

const (
	// diskReadWorkers keep 40,000 reads a second going at 3 ms each.
	diskReadWorkers = 128
	// diskReadBytes bounds the rows that they read at a time. Each is in memory up to three times.
	diskReadBytes = 32 << 20
	// slowDiskWorkers join the pool of long reads while the disk is slow.
	slowDiskWorkers = 56
	// narrowFor keeps them out after a large answer, because so many of those would fill the memory.
	narrowFor = 10 * time.Second
	// slowWeight makes the score rise once more than a tenth of the reads are slow.
	slowWeight   = 9
	slowScoreMax = 256
	// On a slow disk, even a rare read holds up a connection. Each such wait then pays for as many handoffs as would take that long.
	handoff      = 5 * time.Microsecond
	longScoreMax = 8192
)

func newDiskReads() *diskReads {
	return &diskReads{lookups: diskread.NewLookups(), workers: make(chan diskTask)}
}

// likely reports whether a point read should be expected to wait for the disk.
func (d *diskReads) likely() bool { return d.slow.Load() >= slowScoreMax/2 }

// widens reports whether slowDiskWorkers may start.
func (d *diskReads) widens(clock func() time.Time) bool {
	last := d.lastLarge.Load()
	return d.lookups.Waiting() && (last == nil || clock().Sub(*last) > narrowFor)
}

// take reports whether a worker took a point read.
func (d *diskReads) take(t diskTask) bool { return d.likely() && d.offer(t) }

// offer reports whether a worker was idle, and took t.
func (d *diskReads) offer(t diskTask) bool {
	if others := d.busy.Add(1) - 1; others*d.rowBytes.Load() < diskReadBytes {
		select {
		case d.workers <- t:
			return true
		default:
		}
	}
	d.busy.Add(-1)
	return false
}

// noteBytes is told the size of each point read's answer.
func (d *diskReads) noteBytes(bytes int) {
	old := d.rowBytes.Load()
	next := max(int64(bytes), old-old/diskReadWorkers)
	if next <= diskReadBytes/diskReadWorkers {
		next = 0
	}
	if next != old {
		d.rowBytes.Store(next)
	}
}

// sizeNoter calls noteBytes for the rows that a write reads, which its answer need not contain.
type sizeNoter struct {
	rows  kv.Reader
	reads *diskReads
}

func (s sizeNoter) Get(key []byte) (mutation.Value, bool, error) {
	v, found, err := s.rows.Get(key)
	s.reads.noteBytes(len(v.Data))
	return v, found, err
}

// note is told how long each point read took.
func (d *diskReads) note(took time.Duration) {
	switch source, score := d.lookups.Source(took), d.slow.Load(); {
	case source == diskread.Memory && score > 0:
		d.slow.Add(-1)
	case source == diskread.SlowDisk && score < longScoreMax:
		d.slow.Add(int32(min(took/handoff, longScoreMax)))
	case source == diskread.FastDisk && score < slowScoreMax:
		d.slow.Add(slowWeight)
	}
}

// run works until ctx ends. It stops each worker with a nil task, because workers that also waited for ctx would
// contend for its channel.
func (d *diskReads) run(ctx context.Context) error {
	var running sync.WaitGroup
	for range diskReadWorkers {
		running.Go(func() {
			for t := <-d.workers; t != nil; t = <-d.workers {
				t.runElsewhere()
				d.busy.Add(-1)
			}
		})
	}
	<-ctx.Done()
	for range diskReadWorkers {
		d.workers <- nil
	}
	running.Wait()
	return nil
}
