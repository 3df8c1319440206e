package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
)

// Only release 0.4.0 writes these markers.
const (
	unclaimedName  = "unclaimed.json" // no data may be deleted until the operator has deleted this file
	unneededFolder = "unneeded"       // outdated once the folder has a backup
)

var errUnclaimed = errors.New("was found with data but no manifests")

// CheckClaimed returns an error if the folder has had objects but no manifest, so that all of its log and
// keys may be needed. Warnings repeats the finding.
func (s *Store) CheckClaimed(ctx context.Context) error {
	if err := s.checkMarker(ctx); err != nil {
		return err
	}
	for _, err := range s.List(ctx, backupsFolder) {
		return err
	}
	if found, err := s.Sweep(ctx, true); err != nil || found.Orphans == 0 {
		return err
	}
	return s.unclaimed("run pegasus backup gc --orphans")
}

func (s *Store) checkMarker(ctx context.Context) error {
	if _, err := s.folder.files.Stat(ctx, unclaimedName); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return s.unclaimed("delete " + unclaimedName + ", which keeps retention and gc from freeing any space")
}

func (s *Store) unclaimed(remedy string) error {
	err := fmt.Errorf("%s %w: put all manifests that you need back into %s/. Once pegasus backup ls shows them, %s",
		s, errUnclaimed, backupsFolder, remedy)
	s.folder.strays.unclaimed.Store(&err)
	return err
}

// removeUnneeded keeps release 0.4.0 from trusting its markers after a rollback.
func (s *Store) removeUnneeded(ctx context.Context) error {
	for info, err := range s.List(ctx, unneededFolder) {
		if err != nil {
			return err
		}
		_ = s.folder.files.Remove(ctx, info.Name) // that release tries too
	}
	return nil
}
