package diskread

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestOverlapIsBoundedAndEndsAtAnError(t *testing.T) {
	for failure, want := range map[error]int32{nil: 100, io.EOF: Width} {
		synctest.Test(t, func(t *testing.T) {
			var calls atomic.Int32
			l, disk, result := NewLookups(), make(chan struct{}), make(chan error)
			go func() { result <- l.Overlap(100, func(int) error { calls.Add(1); <-disk; return failure }) }()
			if synctest.Wait(); calls.Load() != Width {
				t.Errorf("%d lookups are in flight, want %d", calls.Load(), Width)
			}
			close(disk)
			if err := <-result; !errors.Is(err, failure) || calls.Load() != want || l.helpers.Load() != 0 {
				t.Errorf("got %v after %d lookups with %d helpers left, want %v after %d", err, calls.Load(), l.helpers.Load(), failure, want)
			}
		})
	}
}
