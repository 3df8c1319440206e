package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A disk may be slow for any time, as long as it answers.
func TestDiskThatHangs(t *testing.T) {
	for takes, hangs := range map[time.Duration]bool{0: false, hangLimit - time.Second: false, hangLimit + time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*hangLimit)
			defer cancel()
			if err := watchDisk(ctx, "/data", func(string) { time.Sleep(takes) }); (err != nil) != hangs {
				t.Errorf("writes take %s: %v", takes, err)
			}
			time.Sleep(takes) // for the last probe
		})
	}
}
