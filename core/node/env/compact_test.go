package env

import (
	"testing"
	"time"
)

func TestCompactionIsDue(t *testing.T) {
	now := time.Date(2026, 3, 2, 0, 10, 0, 0, time.UTC) // 1772410200
	for _, c := range []struct {
		pairs map[string]string
		ago   time.Duration // 0 = not due
	}{
		{nil, 0},
		{map[string]string{CompactOnce: "1772410140"}, time.Minute},
		{map[string]string{CompactOnce: "1772410260"}, 0},
		{map[string]string{CompactOnce: "1700000000"}, 0},
		{map[string]string{CompactOnce: "9223372036854775807"}, 0},
		{map[string]string{CompactOnce: "1772410140", CompactDisabled: "true"}, 0},
		{map[string]string{CompactDaily: "3:00,21:00"}, 0},
		{map[string]string{CompactDaily: "soon, 23:30"}, 40 * time.Minute},
		{map[string]string{CompactDaily: "23:30,0:05,0:20"}, 5 * time.Minute},
	} {
		if at, ok := ParseCompaction(c.pairs).Due(now); ok != (c.ago > 0) || ok && now.Sub(at) != c.ago {
			t.Errorf("%v: due %v at %s", c.pairs, ok, at)
		}
	}
}
