package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// Borrowed is a backup that is being read, under a pin if the folder accepted one.
//
// Reading without a pin is safe: objects are never changed and are checked against their hashes, and
// the log is checked for gaps. Removing the backup meanwhile can make the reader fail, but cannot give
// it wrong or fewer rows.
type Borrowed struct {
	Manifest *manifest.Manifest
	// Unpinned is why no pin could be written, or nil if the backup is pinned.
	Unpinned error

	store *Store
	pin   string
}

// Borrow is Rely for readers that must also work when the folder is read-only or full. The caller
// calls Return, or Unpin with the same name.
func (s *Store) Borrow(ctx context.Context, name, why string, id manifest.ID) (*Borrowed, error) {
	b := &Borrowed{store: s, pin: name}
	err := unlessReadOnly(ctx, func(ctx context.Context) error { return s.Pin(ctx, name, why, id) })
	if refusesWrites(err) {
		b.Unpinned, err = err, nil
	}
	if err == nil {
		b.Manifest, err = s.Manifest(ctx, id)
	}
	if err != nil {
		return nil, errors.Join(err, b.Return(ctx))
	}
	return b, nil
}

// Return removes the pin, even if ctx has ended. If the folder has stopped accepting writes, the pin
// is left to expire.
func (b *Borrowed) Return(ctx context.Context) error {
	if b.Unpinned != nil {
		return nil
	}
	err := unlessReadOnly(context.WithoutCancel(ctx), func(ctx context.Context) error { return b.store.Unpin(ctx, b.pin) })
	if refusesWrites(err) {
		return nil
	}
	return err
}

// Explain returns err, an error of reading the backup, or ErrNoBackup if the cause is that the
// unpinned backup was removed.
func (b *Borrowed) Explain(ctx context.Context, err error) error {
	if err == nil || b.Unpinned == nil {
		return err
	}
	if _, gone := b.store.folder.files.Stat(ctx, backupName(b.Manifest.ID)); errors.Is(gone, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s in %s: it was removed while it was read", ErrNoBackup, b.Manifest.ID, b.store)
	}
	return err
}

func refusesWrites(err error) bool {
	causes := []error{fs.ErrPermission, errors.ErrUnsupported, blob.ErrReadOnly, blob.ErrFull, blob.ErrUnavailable}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// unlessReadOnly runs an optional write, without waiting for the storage to leave a read-only state.
func unlessReadOnly(ctx context.Context, write func(context.Context) error) error {
	inner, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	return write(blob.OnRetry(inner, func(err error) {
		if errors.Is(err, blob.ErrReadOnly) {
			cancel(err)
		} else {
			blob.ReportRetry(ctx, err)
		}
	}))
}
