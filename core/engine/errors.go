package engine

import "errors"

// Outcomes that a caller branches on; they are wrapped with what was being done.
var (
	// ErrClosed: the engine is closed or closing; nothing was done.
	ErrClosed = errors.New("engine closed")
	// ErrFailed: an earlier background failure stopped the engine (E5). The error also wraps that failure. Close it and open it anew:
	// the state is then that of DurableApplied.
	ErrFailed = errors.New("engine failed")
	// ErrReadOnly: the engine was opened with Options.ReadOnly.
	ErrReadOnly = errors.New("engine is read-only")
	// ErrNoSpace: a manual compaction stopped because it would have filled the disk.
	ErrNoSpace = errors.New("not enough free disk space")
	// ErrCorrupt: the directory holds bytes that this package cannot have written.
	ErrCorrupt = errors.New("engine data corrupt")
)
