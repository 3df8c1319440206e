package server

import (
	"slices"
	"testing"
)

func TestGCPercent(t *testing.T) {
	for live, want := range map[uint64]int{0: startPercent, 1 << 20: maxGCPercent, 48 << 20: 200, 192 << 20: 50, 4 << 30: minGCPercent} {
		if got := gcPercent(live, minHeadroomBytes); got != want {
			t.Errorf("%d MiB live: %d %%, want %d", live>>20, got, want)
		}
	}
}

func TestHeadroomChangesSeldom(t *testing.T) {
	var live uint64
	var set []int
	h := &headroom{bytes: minHeadroomBytes, percent: startPercent, live: func() uint64 { return live }, set: func(p int) int { set = append(set, p); return 0 }}
	for _, live = range []uint64{90 << 20, 100 << 20, 48 << 20, 50 << 20, 44 << 20, 300 << 20} {
		h.step()
	}
	if want := []int{200, 32}; !slices.Equal(set, want) {
		t.Errorf("set to %v, want %v", set, want)
	}
}

func TestHeadroomReadsTheRuntime(t *testing.T) {
	if live := newHeadroom(0).live(); live > 64<<30 {
		t.Errorf("%d bytes live", live)
	}
}
