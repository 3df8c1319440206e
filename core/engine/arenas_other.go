//go:build !(linux && cgo)

package engine

// mapArenas is needed only with glibc.
func mapArenas() {}

// ReleaseFreeMemory is needed only with glibc.
func ReleaseFreeMemory() {}
