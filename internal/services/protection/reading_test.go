package protection

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A place that slows down and then hangs is read by one caller at a time, and its last result expires.
func TestReadingOfASlowPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(Options{})
		go m.Run(t.Context())
		var r reading[int64]
		var reads, takes atomic.Int64
		want := func(what string, result int64, wantErr error) {
			t.Helper()
			began := time.Now()
			got, _, err := r.get(t.Context(), m.tasks, "", func(ctx context.Context) (int64, error) {
				n := reads.Add(1)
				select {
				case <-time.After(time.Duration(takes.Load())):
					return n, nil
				case <-ctx.Done():
					return 0, ctx.Err()
				}
			})
			if got != result || !errors.Is(err, wantErr) || time.Since(began) > answerWithin {
				t.Fatalf("%s: got %d, %v after %s; want %d, %v", what, got, err, time.Since(began), result, wantErr)
			}
		}
		takes.Store(int64(5 * time.Second))
		want("at first", 0, errReading)
		time.Sleep(maxPause)
		want("during the pause", 1, nil)

		takes.Store(int64(time.Hour))
		time.Sleep(maxPause)
		want("while the next read runs", 1, nil)
		time.Sleep(validFor)
		want("when it takes too long", 0, errReading)
		time.Sleep(readTimeout - validFor)
		want("when it is given up", 0, context.DeadlineExceeded)
		if reads.Load() != 2 {
			t.Errorf("%d reads, want 2", reads.Load())
		}
	})
}
