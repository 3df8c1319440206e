package pace

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// Several workers together get their share, however long the pieces are; what waits for others counts little.
func TestShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(10, 2) // a fifth of a second per second
		for _, piece := range []time.Duration{time.Millisecond, 2 * time.Millisecond} {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			worked := make(chan time.Duration)
			for range 2 {
				go func() {
					sum := time.Duration(0)
					for ctx.Err() == nil {
						time.Sleep(piece)
						sum += piece
						_ = s.Rest(ctx, piece)
					}
					worked <- sum
				}()
			}
			if sum := <-worked + <-worked; sum < 1900*time.Millisecond || sum > 2100*time.Millisecond {
				t.Errorf("pieces of %s: %s of work in 10 s", piece, sum)
			}
			cancel()
		}
		began := time.Now()
		for range 10 {
			if err := s.Rest(t.Context(), time.Minute); err != nil {
				t.Fatal(err)
			}
		}
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("waits for others cost %s", waited)
		}
	})
}

func TestNoBound(t *testing.T) {
	s := New(100, 2)
	if err := s.Rest(t.Context(), time.Hour); err != nil || s != nil {
		t.Errorf("%v, %v", s, err)
	}
	gone := errors.New("gone")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(gone)
	if err := s.Rest(ctx, 0); !errors.Is(err, gone) {
		t.Errorf("%v", err)
	}
}

// Work that waits for nothing counts in full, but for a process that stood still.
func TestWorkCountsInFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for worked, want := range map[time.Duration]time.Duration{30 * time.Millisecond: 3 * time.Second, time.Hour: 5 * time.Second} {
			s, began := New(10, 1), time.Now()
			for range 10 {
				if err := s.RestWork(t.Context(), worked); err != nil {
					t.Fatal(err)
				}
			}
			if waited := time.Since(began); waited < want*9/10 || waited > want {
				t.Errorf("10 pieces of %s: waited for %s, want %s", worked, waited, want)
			}
		}
	})
}

// However long contention makes the pieces, a steady share lets a known number through.
func TestSteadyShareHasAFloor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := Steady(10, 1), time.Now()
		for range 50 {
			if err := errors.Join(s.RestWork(t.Context(), time.Second), s.Rest(t.Context(), time.Second)); err != nil {
				t.Fatal(err)
			}
		}
		if waited := time.Since(began); waited < 900*time.Millisecond || waited > time.Second {
			t.Errorf("100 pieces waited for %s, want a second", waited)
		}
	})
}
