package engine

import "errors"

// Errors that callers branch on. They are returned wrapped with the operation.
var (
	// ErrClosed: the engine is closed or closing; nothing was done.
	ErrClosed = errors.New("engine closed")
	// ErrFailed: an earlier background failure, which the error also wraps, stopped the engine
	// (engine.E5). Close and reopen it: its state is then at or above DurableApplied.
	ErrFailed = errors.New("engine failed")
	// ErrReadOnly: the engine was opened with Options.ReadOnly.
	ErrReadOnly = errors.New("engine is read-only")
	// ErrNoSpace: a manual compaction stopped because it would have filled the disk.
	ErrNoSpace = errors.New("not enough free disk space")
	// ErrCorrupt: the directory contains data that this package cannot have written.
	ErrCorrupt = errors.New("engine data corrupt")
)
