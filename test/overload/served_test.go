package main

import (
	"testing"
	"time"
)

func TestP99Since(t *testing.T) {
	before := durations{0.001: 10, 0.01: 10, 0.1: 10, 1: 10}
	// 500 refusals at once, 900 answers within 10 ms, 90 within 100 ms, 10 within a second.
	after := durations{0.001: 510, 0.01: 1410, 0.1: 1500, 1: 1510}
	if got := after.p99Since(before, 1000); got != 100*time.Millisecond {
		t.Errorf("p99 is %s, want 100 ms", got)
	}
	if got := after.p99Since(before, 900); got != time.Second {
		t.Errorf("p99 is %s, want 1 s: 9 may take longer, and 10 do", got)
	}
	if got := (durations{}).p99Since(before, 1); got != 0 {
		t.Errorf("p99 of nothing is %s", got)
	}
}
