package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// diskReads takes point reads off their connection's goroutine while they wait for the disk. A cached
// read is cheaper than handing it over, but on a table larger than memory a connection would wait for
// one block at a time. It is safe for concurrent use.
type diskReads struct {
	slow atomic.Int32 // rises with slow reads and falls with fast ones; 0 to about slowScoreMax
	idle chan pointRead
}

type pointRead interface{ tryElsewhere() }

const (
	// diskReadWorkers is the number of reads that a node has in flight, beside one per connection.
	diskReadWorkers = 64
	// slowRead is more than a read from the page cache takes, and less than one from an SSD.
	slowRead = 60 * time.Microsecond
	// slowWeight makes the score rise once more than a tenth of the reads are slow.
	slowWeight   = 9
	slowScoreMax = 256
)

func newDiskReads() *diskReads { return &diskReads{idle: make(chan pointRead)} }

// take reports whether a worker took the read. There is no queue: if all are busy the caller reads,
// which slows down its connection.
func (d *diskReads) take(r pointRead) bool {
	if d.slow.Load() < slowScoreMax/2 {
		return false
	}
	select {
	case d.idle <- r:
		return true
	default:
		return false
	}
}

// note is told how long each point read took.
func (d *diskReads) note(took time.Duration) {
	switch score := d.slow.Load(); {
	case took < slowRead && score > 0:
		d.slow.Add(-1)
	case took >= slowRead && score < slowScoreMax:
		d.slow.Add(slowWeight)
	}
}

// run works until ctx ends.
func (d *diskReads) run(ctx context.Context) error {
	var workers sync.WaitGroup
	for range diskReadWorkers {
		workers.Go(func() {
			for {
				select {
				case r := <-d.idle:
					r.tryElsewhere()
				case <-ctx.Done():
					return
				}
			}
		})
	}
	workers.Wait()
	return nil
}
