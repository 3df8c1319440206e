package store

import (
	"context"
	"errors"
	"io/fs"
	"path"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// copyKept copies a file of KeptFolder, so that its objects stay if the file is lost (B8).
func (s *Store) copyKept(ctx context.Context, name string) error {
	data, err := s.folder.readBytes(ctx, path.Join(KeptFolder, name), manifest.MaxBytes, new(manifest.Kept))
	if err == nil {
		err = layout.Create(ctx, s.folder.files, path.Join(layout.KeptCopies, name), blob.Bytes(data))
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) || errors.Is(err, manifest.ErrInvalid) {
		return nil
	}
	return err
}

// copyAllKept adds the copies that the folder lacks.
func (s *Store) copyAllKept(ctx context.Context) error {
	all, err := s.folder.namesIn(ctx, KeptFolder)
	if len(all) == 0 {
		return err
	}
	copied, err := s.folder.namesIn(ctx, layout.KeptCopies)
	for name := range all {
		if err == nil && !copied[name] {
			err = s.copyKept(ctx, name)
		}
	}
	return err
}
