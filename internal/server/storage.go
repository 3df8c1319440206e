package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
)

// A node opens remote storage only through these functions, which apply its allow-list.

// openExisting opens a folder of backups for a reader. Unlike openRemote, it does not create a missing one.
func (s *Server) openExisting(ctx context.Context, url string) (blob.Store, error) {
	return s.openSource(ctx, url, "backup")
}

// openSet opens a folder that somebody else has filled.
func (s *Server) openSet(ctx context.Context, url string) (blob.Store, error) {
	return s.openSource(ctx, url, "bulkload")
}

func (s *Server) openSource(ctx context.Context, url, part string) (blob.Store, error) {
	if err := s.security.guard.CheckSource(url); err != nil {
		return nil, err
	}
	return s.storage.OpenExisting(ctx, url, s.log.With("part", part))
}

// openRemote opens a folder that backups or log archives are written to.
func (s *Server) openRemote(ctx context.Context, url string) (blob.Store, error) {
	if err := s.security.guard.CheckDestination(url); err != nil {
		return nil, err
	}
	if err := s.checkNesting(ctx, url); err != nil {
		return nil, err
	}
	return s.storage.Open(ctx, url, s.log.With("part", "backup"))
}

// reopenRemote is openRemote for a folder that has been written to before. It creates nothing.
func (s *Server) reopenRemote(ctx context.Context, url string) (blob.Store, error) {
	if err := s.security.guard.CheckDestination(url); err != nil {
		return nil, err
	}
	files, err := s.storage.OpenExisting(ctx, url, s.log.With("part", "backup"))
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s: %w: it does not exist", url, store.ErrNotMounted)
	}
	return files, err
}

// checkNesting refuses a folder inside another folder of backups, which could then no longer be listed.
func (s *Server) checkNesting(ctx context.Context, folder string) error {
	u, err := url.Parse(folder)
	if _, known := s.unnested.Load(folder); known || err != nil { // opening it reports the error
		return nil
	}
	for _, u.Path = range store.Enclosing(path.Clean(u.Path)) {
		files, err := s.storage.OpenExisting(ctx, u.String(), nil)
		if err == nil {
			_, err = store.Open(ctx, files)
			_ = files.Close() // nothing was written
		}
		switch {
		case err == nil:
			return fmt.Errorf("%s is inside the backup folder %s, which it would damage: choose a folder beside it", folder, u)
		case !errors.Is(err, store.ErrNoStore) && !errors.Is(err, fs.ErrNotExist): // it may be closed to this node
			return nil
		}
	}
	s.unnested.Store(folder, true)
	return nil
}

// lasting adapts openRemote or reopenRemote to a folder that stays open for good, and so must follow
// a reload.
func (s *Server) lasting(open restore.Open) restore.Open {
	return func(ctx context.Context, url string) (blob.Store, error) {
		files, err := open(ctx, url)
		if err != nil {
			return nil, err
		}
		return checkedStore{files, func() error { return s.security.guard.CheckDestination(url) }}, nil
	}
}

type checkedStore struct {
	blob.Store
	check func() error
}

func (c checkedStore) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	if err := c.check(); err != nil {
		return blob.Info{}, err
	}
	return c.Store.Create(ctx, name, content)
}

// Unwrap is for blob.LockerOf.
func (c checkedStore) Unwrap() blob.Store { return c.Store }

// archiveFolders lists the folders of all log archives, as far as this node knows them.
func (s *Server) archiveFolders() (folders []string) {
	if s.data.Load() == nil {
		return nil
	}
	for _, t := range s.links.Tables() {
		for _, stream := range t.Streams {
			if folder, is := strings.CutPrefix(stream.Name, archive.StreamPrefix); is {
				folders = append(folders, folder)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(folders)))
}
