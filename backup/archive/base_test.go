package archive

import (
	"testing"
	"time"
)

func TestHasBase(t *testing.T) {
	f := newFixture(t)
	f.segment(f.record(7, 8), f.record(8, 9))
	f.segment(f.record(12, 13), f.record(13, 14)) // the archive has restarted
	for index, want := range map[uint64]bool{9: true, 14: false} {
		got, err := HasBase(t.Context(), f.store, users(f.base).ID, time.Time{}, f.stamp(index).Time())
		if err != nil || got != want {
			t.Errorf("up to entry %d: %t, %v", index, got, err)
		}
	}
}
