package local

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"

	"github.com/pegasuskv/pegasus/core/blob"
)

var _ blob.TemporaryStore = (*Store)(nil)

// Temporaries implements blob.TemporaryStore.
func (s *Store) Temporaries(ctx context.Context) (all []blob.Info, err error) {
	s.list(ctx, temporaryDir, func(info blob.Info, listErr error) bool {
		if err = listErr; err == nil {
			all = append(all, info)
		}
		return err == nil
	})
	return all, err
}

// RemoveTemporary implements blob.TemporaryStore.
func (s *Store) RemoveTemporary(ctx context.Context, name string) error {
	base := path.Base(name)
	err := s.begin(ctx, blob.CheckName(base))
	if err == nil {
		err = os.Remove(s.path(path.Join(temporaryDir, base)))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s.failed("remove", name, err)
	}
	return nil
}
