//go:build !linux || !(amd64 || arm64)

package diskread

import "time"

// Without a device, Of leaves a file as it is.

func deviceOf(uintptr) (device uint64, ok bool)                       { return 0, false }
func readCached(uintptr, []byte, int64) int                           { return 0 }
func readReleased(uintptr, []byte, int64) (n int, took time.Duration) { return -1, 0 }
