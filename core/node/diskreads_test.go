package node

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"time"
)

type blockedRead struct{ release <-chan struct{} }

func (r blockedRead) runElsewhere() { <-r.release }

func TestSlowPointReadsOverlap(t *testing.T) {
	d := newDiskReads()
	d.lookups.Waiting = func() bool { return false }
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = d.run(ctx) })
	note := func(n int, slowEvery int) {
		for i := range n {
			if slowEvery > 0 && i%slowEvery == 0 {
				d.note(time.Millisecond)
			} else {
				d.note(time.Microsecond)
			}
		}
	}
	release := make(chan struct{})
	read := blockedRead{release}

	note(1000, 5)
	wantTaken := func(n int) {
		for taken, deadline := 0, time.Now().Add(time.Minute); taken < n; runtime.Gosched() {
			if d.take(read) {
				taken++
			} else if time.Now().After(deadline) {
				t.Errorf("%d of %d reads were taken", taken, n)
				return
			}
		}
		for range 1000 {
			if runtime.Gosched(); d.take(read) {
				t.Errorf("more than %d reads were taken", n)
			}
		}
	}
	const largeRows = 32
	d.noteBytes(diskReadBytes / largeRows)
	wantTaken(largeRows)
	for range 1000 {
		d.noteBytes(100)
	}
	wantTaken(diskReadWorkers - largeRows)
	close(release)

	note(1000, 20)
	for range 1000 {
		if runtime.Gosched(); d.take(read) {
			t.Fatal("a read left its connection although few are slow")
		}
	}
}

func TestOnlySlowPointReadsCauseHandoffsOnASlowDisk(t *testing.T) {
	d := newDiskReads()
	d.lookups.Waiting = func() bool { return true }
	if d.likely() {
		t.Error("a compaction alone takes cached reads off their connections")
	}
	handoffs := 0
	for d.note(3 * time.Millisecond); d.likely() && handoffs < longScoreMax; handoffs++ {
		d.note(time.Microsecond)
	}
	if handoffs < 100 || handoffs > 1000 {
		t.Errorf("one slow read causes %d handoffs", handoffs)
	}
}
