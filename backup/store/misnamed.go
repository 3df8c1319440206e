package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// A stray file may be a manifest, or a file of KeptFolder, that someone has renamed. Readers ignore it,
// but nothing that it needs is removed, so renaming it back loses nothing.
const (
	misnamedRemedy = "restore the original name, or move the file out of the folder"
	documentStart  = `{"format":`
	// leastListBytes is less than any file that names an object.
	leastListBytes = 200
)

// Misnamed returns the manifests that the folder has only under a wrong name, without authenticating
// them. It fails if a file looks like one and cannot be read.
func (s *Store) Misnamed(ctx context.Context) (all []*manifest.Manifest, _ error) {
	for info, err := range s.files.List(ctx, backupsFolder) {
		if err != nil {
			return nil, err
		}
		if _, own := manifestID(info.Name); own {
			continue
		}
		m := new(manifest.Manifest)
		if is, err := s.readMisnamed(ctx, info, m); err != nil {
			return nil, err
		} else if is {
			all = append(all, m)
		}
	}
	return all, nil
}

// noteMisnamed has Warnings cover the stray files beside some manifests, judging only by their names.
func (s *Store) noteMisnamed(strays []blob.Info, ids []manifest.ID) {
	for _, stray := range strays {
		s.strays.add(stray.Name)
		if id, named := manifestID(layout.Original(stray.Name)); named && stray.Bytes >= leastListBytes && !slices.Contains(ids, id) {
			s.strays.addTo(&s.strays.misnamed, stray.Name)
		}
	}
}

// readMisnamed reports whether a stray file is a document of a type, and no mere copy beside its original.
func (s *Store) readMisnamed(ctx context.Context, stray blob.Info, into manifest.Document) (bool, error) {
	s.strays.add(stray.Name)
	if stray.Bytes < leastListBytes || stray.Bytes > manifest.MaxBytes {
		return false, nil
	}
	original := layout.Original(stray.Name)
	if original != "" {
		if _, err := s.files.Stat(ctx, original); !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
	}
	err := s.readIfDocument(ctx, stray.Name, into)
	other := errors.Is(err, manifest.ErrInvalid)
	closed := errors.Is(err, fs.ErrInvalid) || errors.Is(err, fs.ErrPermission) // by its name, or its owner
	switch {
	case err == nil:
		s.strays.addTo(&s.strays.misnamed, stray.Name)
		return true, nil
	case errors.Is(err, fs.ErrNotExist), original == "" && (other || closed && !strings.Contains(path.Base(stray.Name), jsonSuffix)):
		return false, nil
	case !other && !closed:
		return false, err
	}
	return false, fmt.Errorf("%s may be a renamed manifest, and cannot be read (%v), so nothing is removed: %s",
		s.address(stray.Name), err, misnamedRemedy)
}

// readIfDocument is read, but spares the rest of a file that begins like none of ours.
func (s *Store) readIfDocument(ctx context.Context, name string, into manifest.Document) error {
	r, err := s.files.Open(ctx, name, 0, int64(len(documentStart)))
	if err != nil {
		return err
	}
	start, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	if string(start) != documentStart {
		return manifest.ErrInvalid
	}
	return s.read(ctx, name, manifest.MaxBytes, into)
}
