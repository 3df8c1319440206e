package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

// Releases up to 0.3.0 write no copies of manifests. If one of their folders has objects but no manifest, the
// manifests may have been removed or only moved. unclaimedName lists such objects, so that they outlive later
// backups and sweeps (B9). A folder is examined until it has the root's copy, which those releases do not write.
const unclaimedName = "unclaimed.json"

// findUnclaimed returns the objects that belong in unclaimedName, unless the folder was examined before.
func (s *Store) findUnclaimed(ctx context.Context) ([]string, error) {
	if _, err := s.files.Stat(ctx, rootCopyName); !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if copied, listed, err := s.copies(ctx); err != nil || len(copied)+len(listed) > 0 {
		return nil, err
	}
	objects, err := newSweep(s, true).unneeded(ctx)
	return slices.Sorted(maps.Keys(objects)), err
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

// noteEmptied spares a folder the examination once Remove has taken its last backup.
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
	if !w.dryRun {
		if err := w.store.noteUnclaimed(ctx); err != nil {
			return err
		}
	}
	found, err := w.store.findUnclaimed(ctx)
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
