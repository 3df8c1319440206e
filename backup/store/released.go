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

// releasedFolder has an empty file for each backup that does not keep the log after it.
const releasedFolder = "log-released"

// ReleaseLog lets the log after a backup expire while the backup stays.
func (s *Store) ReleaseLog(ctx context.Context, id manifest.ID) error {
	if err := layout.Create(ctx, s.folder.files, path.Join(releasedFolder, string(id)), blob.Bytes(nil)); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// LogReleased returns the backups of ReleaseLog.
func (s *Store) LogReleased(ctx context.Context) (map[manifest.ID]bool, error) {
	released := map[manifest.ID]bool{}
	for info, err := range s.List(ctx, releasedFolder) {
		if err != nil {
			return nil, err
		}
		if id, err := manifest.ParseID(path.Base(info.Name)); err == nil {
			released[id] = true
		}
	}
	return released, nil
}
