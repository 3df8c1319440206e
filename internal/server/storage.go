package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"path"
	"sync"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

// remoteFiles is a node's only way to open remote storage. It applies the node's allow-list.
type remoteFiles struct {
	storage  *remote.Storage
	security *security
	log      *slog.Logger
	unnested sync.Map // URLs that checkNesting has accepted
}

// openExisting opens a folder of backups for a reader. Unlike create, it does not create a missing one.
func (r *remoteFiles) openExisting(ctx context.Context, url string) (blob.Store, error) {
	return r.openSource(ctx, url, "backup")
}

// openSet opens a folder that somebody else has filled.
func (r *remoteFiles) openSet(ctx context.Context, url string) (blob.Store, error) {
	return r.openSource(ctx, url, "bulkload")
}

func (r *remoteFiles) openSource(ctx context.Context, url, part string) (blob.Store, error) {
	if err := r.security.guard.CheckSource(url); err != nil {
		return nil, err
	}
	return r.storage.OpenExisting(ctx, url, r.log.With("part", part))
}

// create opens a folder that backups or log archives are written to.
func (r *remoteFiles) create(ctx context.Context, url string) (blob.Store, error) {
	if err := r.security.guard.CheckDestination(url); err != nil {
		return nil, err
	}
	if err := r.checkNesting(ctx, url); err != nil {
		return nil, err
	}
	return r.storage.Open(ctx, url, r.log.With("part", "backup"))
}

// reopen is create for a folder that has been written to before. It creates nothing.
func (r *remoteFiles) reopen(ctx context.Context, url string) (blob.Store, error) {
	if err := r.security.guard.CheckDestination(url); err != nil {
		return nil, err
	}
	files, err := r.storage.OpenExisting(ctx, url, r.log.With("part", "backup"))
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s: %w: it does not exist", url, store.ErrNotMounted)
	}
	return files, err
}

// checkNesting refuses a folder inside another folder of backups, which could then no longer be listed.
func (r *remoteFiles) checkNesting(ctx context.Context, folder string) error {
	u, err := url.Parse(folder)
	if _, known := r.unnested.Load(folder); known || err != nil { // opening it reports the error
		return nil
	}
	for _, u.Path = range store.Enclosing(path.Clean(u.Path)) {
		files, err := r.storage.OpenExisting(ctx, u.String(), nil)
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
	r.unnested.Store(folder, true)
	return nil
}

// lasting adapts create or reopen to a folder that stays open for good, and so must follow
// a reload.
func (r *remoteFiles) lasting(open restore.Open) restore.Open {
	return func(ctx context.Context, url string) (blob.Store, error) {
		files, err := open(ctx, url)
		if err != nil {
			return nil, err
		}
		return checkedStore{files, func() error { return r.security.guard.CheckDestination(url) }}, nil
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
