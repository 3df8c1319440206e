package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

const (
	// leastListBytes is less than any file that names an object.
	leastListBytes = 200
	misnamedRemedy = "restore the original name, or move the file out of the folder"
)

// Misnamed returns the manifests that the folder has only under a wrong name, without authenticating them.
// Readers ignore those, but their data stays (B7). One that cannot be read is an error, unless it has a copy.
func (s *Store) Misnamed(ctx context.Context) (all []*manifest.Manifest, _ error) {
	ids, strays, err := s.listBackups(ctx)
	for _, stray := range strays {
		if stray.Bytes < leastListBytes || stray.Bytes > manifest.MaxBytes {
			continue
		}
		m := new(manifest.Manifest)
		err := s.folder.read(ctx, stray.Name, manifest.MaxBytes, m)
		if slices.ContainsFunc([]error{manifest.ErrInvalid, fs.ErrInvalid, fs.ErrPermission, fs.ErrNotExist}, func(e error) bool { return errors.Is(err, e) }) {
			id, named := manifestID(layout.Original(stray.Name))
			if !named || slices.Contains(ids, id) {
				continue
			}
			if m, err = s.ManifestCopy(ctx, id); m == nil && err == nil {
				err = fmt.Errorf("%s may be a renamed manifest, and cannot be read, so nothing is removed: %s", s.folder.address(stray.Name), misnamedRemedy)
			}
		}
		if err != nil {
			return nil, err
		} else if !slices.Contains(ids, m.ID) {
			s.folder.strays.addTo(&s.folder.strays.misnamed, stray.Name)
			all = append(all, m)
		}
	}
	return all, err
}

// listBackups returns the manifests and the stray files beside them. Warnings judges those by their names.
func (s *Store) listBackups(ctx context.Context) (ids []manifest.ID, strays []blob.Info, _ error) {
	for info, err := range s.folder.files.List(ctx, backupsFolder) {
		if err != nil {
			return nil, nil, err
		} else if id, ok := manifestID(info.Name); ok {
			ids = append(ids, id)
		} else {
			strays = append(strays, info)
		}
	}
	for _, stray := range strays {
		s.folder.strays.add(stray.Name)
		if id, named := manifestID(layout.Original(stray.Name)); named && stray.Bytes >= leastListBytes && !slices.Contains(ids, id) {
			s.folder.strays.addTo(&s.folder.strays.misnamed, stray.Name)
		}
	}
	return ids, strays, nil
}
