package store

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// CopiesFolder has a copy of each manifest. Remove takes both, so a copy alone shows a loss (B8).
const CopiesFolder = "manifest-copies"

func copyName(id manifest.ID) string { return path.Join(CopiesFolder, string(id)+jsonSuffix) }

// copies lists the copies, and then the manifests.
func (s *Store) copies(ctx context.Context) (copied, listed []manifest.ID, err error) {
	for info, err := range s.List(ctx, CopiesFolder) {
		if err != nil {
			return nil, nil, err
		}
		copied = append(copied, manifest.ID(strings.TrimSuffix(path.Base(info.Name), jsonSuffix)))
	}
	listed, err = s.Backups(ctx)
	return copied, listed, err
}

func without(ids, sorted []manifest.ID) []manifest.ID {
	return slices.DeleteFunc(ids, func(id manifest.ID) bool { _, found := slices.BinarySearch(sorted, id); return found })
}

// copyManifests adds the copies that the folder lacks, including those of an earlier release's backups.
func (s *Store) copyManifests(ctx context.Context) error {
	copied, listed, err := s.copies(ctx)
	for _, id := range slices.Backward(without(listed, copied)) {
		data, err := s.folder.readBytes(ctx, backupName(id), manifest.MaxBytes, new(manifest.Manifest))
		if err == nil {
			err = layout.Create(ctx, s.folder.files, copyName(id), blob.Bytes(data))
		}
		if err == nil {
			if _, err = s.StatManifest(ctx, id); errors.Is(err, ErrNoBackup) { // it was removed meanwhile
				err = s.folder.files.Remove(ctx, copyName(id))
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) && !errors.Is(err, manifest.ErrInvalid) {
			return err
		}
	}
	return errors.Join(err, s.copyAllKept(ctx))
}

// Missing returns the backups whose manifests have gone without a call of Remove, oldest first.
func (s *Store) Missing(ctx context.Context) ([]manifest.ID, error) {
	copied, listed, err := s.copies(ctx)
	if err != nil {
		return nil, err
	}
	missing := without(copied, listed)
	for _, id := range missing {
		s.folder.strays.addTo(&s.folder.strays.missing, string(id))
	}
	return missing, nil
}

// ManifestCopy reads the copy of a manifest without authenticating it. It returns nil if there is none.
func (s *Store) ManifestCopy(ctx context.Context, id manifest.ID) (*manifest.Manifest, error) {
	m := new(manifest.Manifest)
	if err := s.folder.read(ctx, copyName(id), manifest.MaxBytes, m); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	m.ID = id
	return m, nil
}
