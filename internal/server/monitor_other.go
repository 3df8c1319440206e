//go:build !linux

package server

// calmMonitor has nothing to do here.
func calmMonitor() error { return nil }
