package create

import (
	"testing"
	"time"
)

func TestPollPause(t *testing.T) {
	for waited, want := range map[time.Duration]time.Duration{
		0: askAtMostEvery, time.Second: 100 * time.Millisecond, 10 * time.Second: askEvery, 100 * time.Second: time.Second, time.Hour: askAtLeastEvery,
	} {
		if got := pollPause(waited); got != want {
			t.Errorf("after %s: %s, want %s", waited, got, want)
		}
	}
}
