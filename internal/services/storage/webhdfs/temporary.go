package webhdfs

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
)

// These are the same as for hdfs://, so that a folder can be used through both.
const (
	temporaryFolder = ".tmp"
	staleAfter      = 24 * time.Hour
)

// makeTemporaryFolder runs before an upload, which would learn of a missing folder only after its content was sent.
func (s *Store) makeTemporaryFolder(ctx context.Context) error {
	if s.hasTemporary.Load() {
		return nil
	}
	_, err := s.status(ctx, s.path(temporaryFolder))
	if errors.Is(err, fs.ErrNotExist) {
		err = s.makeFolder(ctx, temporaryFolder)
	}
	s.hasTemporary.Store(err == nil)
	return err
}

// discard removes a temporary file in the background. Only a running call may start it.
func (s *Store) discard(name string) {
	s.active.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), s.cluster.timeout) // also after Close has begun
		defer cancel()
		if err := s.delete(ctx, name, false); err != nil {
			s.opts.Logger.Warn("cannot remove a temporary file on HDFS yet", "file", s.path(name), "err", err)
		}
	})
}

// removeStale removes what dead processes have left, once and in the background. Only a running call may
// start it. now is by the server's clock.
func (s *Store) removeStale(now time.Time) {
	s.stale.Do(func() {
		s.active.Go(func() {
			all, _ := s.Temporaries(s.life) // the next store tries again
			for _, info := range all {
				if now.Sub(info.Modified) > staleAfter {
					_ = s.delete(s.life, info.Name, false)
				}
			}
		})
	})
}

// Temporaries implements blob.TemporaryStore.
func (s *Store) Temporaries(ctx context.Context) (all []blob.Info, err error) {
	s.list(ctx, temporaryFolder, nil, func(info blob.Info, failed error) bool {
		if err = failed; err == nil {
			all = append(all, info)
		}
		return true
	})
	return all, err
}

// RemoveTemporary implements blob.TemporaryStore.
func (s *Store) RemoveTemporary(ctx context.Context, name string) error {
	base := path.Base(name)
	return s.do(ctx, "remove", name, blob.CheckName(base), func(ctx context.Context) error {
		return s.delete(ctx, path.Join(temporaryFolder, base), false)
	})
}
