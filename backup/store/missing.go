package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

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
		data, err := s.readBytes(ctx, backupName(id), manifest.MaxBytes, new(manifest.Manifest))
		if err == nil {
			_, err = s.files.Create(ctx, copyName(id), blob.Bytes(data))
		}
		if err == nil {
			if _, err = s.StatManifest(ctx, id); errors.Is(err, ErrNoBackup) { // it was removed meanwhile
				err = s.files.Remove(ctx, copyName(id))
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) && !errors.Is(err, manifest.ErrInvalid) {
			return err
		}
	}
	return errors.Join(err, s.copyAllKept(ctx))
}

// removeManifest removes the copy first, so that a crash does not look like a loss, and again last,
// because copyManifests may have run in between.
func (s *Store) removeManifest(ctx context.Context, id manifest.ID) error {
	absent := fmt.Errorf("%w: %s in %s", ErrNoBackup, id, s)
	for _, name := range []string{copyName(id), backupName(id), copyName(id)} {
		if err := s.files.Remove(ctx, name); err == nil {
			absent = nil
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if absent == nil {
		_ = unlessReadOnly(ctx, func(ctx context.Context) error { return s.noteUnneeded(ctx, 0) }) // at worst, the data stays
	}
	return absent
}

// Missing returns the backups whose manifests have gone without a call of Remove, oldest first.
func (s *Store) Missing(ctx context.Context) ([]manifest.ID, error) {
	copied, listed, err := s.copies(ctx)
	if err != nil {
		return nil, err
	}
	missing := without(copied, listed)
	for _, id := range missing {
		s.strays.addTo(&s.strays.missing, string(id))
	}
	return missing, nil
}

// ManifestCopy reads the copy of a manifest without authenticating it. It returns nil if there is none.
func (s *Store) ManifestCopy(ctx context.Context, id manifest.ID) (*manifest.Manifest, error) {
	m := new(manifest.Manifest)
	if err := s.read(ctx, copyName(id), manifest.MaxBytes, m); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	m.ID = id
	return m, nil
}

// readMissing adds the objects of missing backups to needed.
func (w *sweep) readMissing(ctx context.Context) error {
	missing, err := w.store.Missing(ctx)
	for _, id := range missing {
		m, err := w.store.ManifestCopy(ctx, id)
		if err != nil {
			return fmt.Errorf("%w: backup %s has no other manifest, so nothing is removed: put it back, or run pegasus backup rm", err, id)
		} else if m == nil {
			continue
		}
		for object := range m.Objects {
			w.needed[object] = true
		}
	}
	return err
}
