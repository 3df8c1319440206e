package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

// unclaimedName records data without a manifest, which the next manifest would conceal (B9). Only the operator deletes it.
const unclaimedName = "unclaimed.json"

var errUnclaimed = errors.New("was found with data but no manifests")

func (s *Store) hasFile(ctx context.Context, name string) (bool, error) {
	_, err := s.files.Stat(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func (s *Store) hasFileIn(ctx context.Context, folders ...string) (bool, error) {
	for _, folder := range folders {
		for _, err := range s.List(ctx, folder) {
			return err == nil, err
		}
	}
	return false, nil
}

// lacksManifests reports whether the folder has no manifest, but data that may have had one. It looks
// twice, because a removal of the last backup writes its record afterwards.
func (s *Store) lacksManifests(ctx context.Context) (bool, error) {
	for range 2 {
		if has, err := s.hasManifests(ctx); has || err != nil {
			return false, err
		}
		if accounted, err := s.accountsForData(ctx); accounted || err != nil {
			return false, err
		}
	}
	has, err := s.hasManifests(ctx) // a commit removes the records
	return !has && err == nil, err
}

func (s *Store) hasManifests(ctx context.Context) (bool, error) {
	return s.hasFileIn(ctx, backupsFolder, CopiesFolder)
}

// noteUnclaimed writes unclaimedName if the folder lacks its manifests.
func (s *Store) noteUnclaimed(ctx context.Context) error {
	if lacks, err := s.lacksManifests(ctx); !lacks {
		return err
	}
	err := s.write(ctx, unclaimedName, &manifest.Marks{Format: manifest.Format, CreatedUnixMs: time.Now().UnixMilli()})
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// CheckClaimed returns an error if the folder may have data of unknown backups. All objects, log and keys
// are needed then. Warnings repeats the finding.
func (s *Store) CheckClaimed(ctx context.Context) error {
	unclaimed, err := s.lacksManifests(ctx)
	if err == nil && !unclaimed {
		unclaimed, err = s.hasFile(ctx, unclaimedName)
	}
	if !unclaimed {
		return err
	}
	s.strays.unclaimed.Store(true)
	return s.unclaimedError()
}

func (s *Store) unclaimedError() error {
	return fmt.Errorf("%s %w, so no space is freed: put all manifests that you need back into %s/, or take a backup if you "+
		"need none. Once pegasus backup ls shows them, delete %s if it exists", s, errUnclaimed, backupsFolder, unclaimedName)
}
