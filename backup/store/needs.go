package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
)

// copyOf returns the name of the copy of a manifest, or of a file of KeptFolder.
func copyOf(name string) string {
	if below, is := strings.CutPrefix(name, KeptFolder); is {
		return layout.KeptCopies + below
	}
	return CopiesFolder + strings.TrimPrefix(name, backupsFolder)
}

// objectsOf returns the objects that a manifest, a file of KeptFolder or a copy of either names.
func (s *Store) objectsOf(ctx context.Context, name string) (_ []string, err error) {
	m := new(manifest.Manifest)
	if id, is := manifestID(name); is {
		if m, err = s.Manifest(ctx, id); errors.Is(err, ErrNoBackup) {
			err = fs.ErrNotExist
		}
	} else if strings.HasPrefix(name, CopiesFolder) {
		err = s.folder.read(ctx, name, manifest.MaxBytes, m)
	} else {
		k := new(manifest.Kept)
		err = s.folder.read(ctx, name, manifest.MaxBytes, k)
		m = asBackup(k)
	}
	if err != nil {
		return nil, err
	}
	return slices.Collect(m.Objects), nil
}

// readNeeds adds the objects of the manifests, and of the files of KeptFolder, that were stored since a time.
// A copy stands in for a lost one (B8). What a removed one needed stays there, and goes with the next sweep.
func (w *sweep) readNeeds(ctx context.Context, since time.Time) error {
	misnamed, err := w.store.Misnamed(ctx) // first, so that one which gets its name back is in either list
	if err != nil {
		return err
	}
	for _, m := range misnamed {
		for object := range m.Objects {
			w.needed[object] = true
		}
	}
	for _, folder := range []string{KeptFolder, layout.KeptCopies, backupsFolder, CopiesFolder} {
		for info, err := range w.store.List(ctx, folder) {
			if err != nil {
				return err
			} else if w.read[info.Name] || info.Modified.Before(since) {
				continue
			}
			objects, err := w.store.objectsOf(ctx, info.Name)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			} else if err != nil && (folder == backupsFolder || folder == CopiesFolder) {
				return fmt.Errorf("%w: the files it needs are unknown, so nothing is removed: remove that backup with pegasus backup rm", err)
			} else if err != nil {
				return fmt.Errorf("%w: the files it needs are unknown, so nothing is removed", err)
			}
			w.read[info.Name] = true
			if folder == KeptFolder || folder == backupsFolder {
				w.read[copyOf(info.Name)] = true
			}
			for _, object := range objects {
				w.needed[object] = true
			}
		}
	}
	return new(Recognizer).Check(ctx, w.store) // an unmounted folder seems to need nothing
}
