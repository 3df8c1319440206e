package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// read reads one of the folder's own files.
func (s *Store) read(ctx context.Context, name string, limit int64, into manifest.Document) error {
	_, err := s.readBytes(ctx, name, limit, into)
	return err
}

// readBytes is read, and also returns the file.
func (s *Store) readBytes(ctx context.Context, name string, limit int64, into manifest.Document) ([]byte, error) {
	data, err := blob.ReadAll(ctx, s.files, name, limit)
	if errors.Is(err, blob.ErrCorrupt) { // the remote files have found it before we could
		return nil, fmt.Errorf("%s: %w: %w", s.address(name), manifest.ErrInvalid, err)
	}
	if err != nil {
		return nil, err
	}
	return data, manifest.Decode(s.address(name), data, into)
}
