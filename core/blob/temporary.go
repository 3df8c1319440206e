package blob

import "context"

// TemporaryStore is a Store that writes each file under a temporary name first. A writer that is killed
// leaves that file behind, and List does not show it.
type TemporaryStore interface {
	// Temporaries lists the temporary files of running and dead writers. Names are relative to the store.
	Temporaries(ctx context.Context) ([]Info, error)
	// RemoveTemporary removes one of them; one that is gone is a success. If its writer still runs, that
	// Create starts again or fails. It never stores a partial file.
	RemoveTemporary(ctx context.Context, name string) error
}
