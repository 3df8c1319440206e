package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
)

// Releases up to 0.3.0 write no copies of manifests. If one of their folders has objects but no manifest, the
// manifests may have been removed or only moved. unclaimedName lists such objects, so that they outlive later
// backups and sweeps (B9). A folder is examined until it has the root's copy, which those releases do not write.
// After that, only a manifest outside backups/ and its copies shows a move.
const unclaimedName = "unclaimed.json"

// findUnclaimed returns the objects that belong in unclaimedName. It ignores pins, which may be a dead job's.
func (s *Store) findUnclaimed(ctx context.Context) ([]string, error) {
	if may, err := s.mayLackManifests(ctx); !may || err != nil {
		return nil, err
	}
	objects, err := s.removable(ctx)
	objects = slices.DeleteFunc(objects, func(object string) bool { _, trashed := parseTrashed(object, 0); return trashed })
	if len(objects) == 0 || err != nil {
		return nil, err
	}
	if may, err := s.mayLackManifests(ctx); !may || err != nil { // another job has examined the folder, and then stored these
		return nil, err
	}
	slices.Sort(objects)
	return objects, nil
}

func (s *Store) mayLackManifests(ctx context.Context) (bool, error) {
	for _, folder := range []string{backupsFolder, CopiesFolder} {
		for _, err := range s.List(ctx, folder) {
			return false, err
		}
	}
	_, err := s.files.Stat(ctx, rootCopyName)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return err == nil && s.hasMovedManifest(ctx), err
}

// hasMovedManifest looks beside backups/. Manifests further down belong to a folder of their own.
func (s *Store) hasMovedManifest(ctx context.Context) bool {
	for info, err := range s.files.List(ctx, "") {
		if err != nil { // such as a closed lost+found
			break
		}
		_, named := manifestID(path.Join(backupsFolder, path.Base(info.Name)))
		if named && layout.KindOf(info.Name) == layout.Stray && strings.Count(info.Name, "/") <= 1 {
			return true
		}
	}
	return false
}

// noteUnclaimed precedes every step after which findUnclaimed would find nothing.
func (s *Store) noteUnclaimed(ctx context.Context) error {
	objects, err := s.findUnclaimed(ctx)
	if err != nil || len(objects) == 0 {
		return err
	}
	err = s.write(ctx, unclaimedName, &manifest.Marks{Format: manifest.Format, CreatedUnixMs: time.Now().UnixMilli(), Objects: objects})
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s has objects but no manifests, and cannot record that: put the manifests back into %s/, "+
			"or delete %s/ to give them up: %w", s, backupsFolder, objectsFolder, err)
	}
	return s.putRoot(ctx, rootCopyName)
}

// examine precedes a job's first object, which would else count as unclaimed in a folder without the root's copy.
func (s *Store) examine(ctx context.Context) error {
	if err := s.noteUnclaimed(ctx); err != nil {
		return err
	}
	return s.noteEmptied(ctx)
}

// noteEmptied spares a folder the examination if its lack of backups is explained.
func (s *Store) noteEmptied(ctx context.Context) error {
	if _, err := s.files.Stat(ctx, rootCopyName); !errors.Is(err, fs.ErrNotExist) || !s.identified() {
		return err
	}
	if ids, err := s.Backups(ctx); err != nil || len(ids) > 0 {
		return err
	}
	return s.putRoot(ctx, rootCopyName)
}

// CheckClaimed returns an error if the folder may have data of unknown backups. All log and all keys are
// needed then. Warnings repeats the finding.
func (s *Store) CheckClaimed(ctx context.Context) error {
	objects, err := s.findUnclaimed(ctx)
	if err == nil && len(objects) == 0 {
		if _, err = s.files.Stat(ctx, unclaimedName); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	}
	if err != nil {
		return err
	}
	s.strays.unclaimed.Store(true)
	return errors.New(s.unclaimedWarning())
}

func (s *Store) unclaimedWarning() string {
	return fmt.Sprintf("%s was found with objects but no manifests, so those objects and all archived log are kept: "+
		"put the manifests that you need back into %s/, and then delete %s, which the next backup or gc writes", s, backupsFolder, unclaimedName)
}

// readUnclaimed adds the unclaimed objects to needed.
func (w *sweep) readUnclaimed(ctx context.Context) error {
	var found []string
	var err error
	if w.dryRun {
		found, err = w.store.findUnclaimed(ctx)
	} else {
		err = w.store.noteUnclaimed(ctx)
	}
	if err != nil {
		return err
	}
	var noted manifest.Marks
	if err := w.store.read(ctx, unclaimedName, manifest.MaxBytes, &noted); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w, so nothing is removed", err)
	}
	for _, object := range slices.Concat(found, noted.Objects) {
		w.needed[object] = true
	}
	return nil
}
