package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// ErrNotMounted means that an address does not lead to the folder that it led to before, as when a
// share is unmounted and leaves an empty mount point. It is an outage: the folder may come back.
var ErrNotMounted = errcode.New(errcode.NotMounted, "it is not the backup folder that was there before")

// Identity tells this folder from others that have been at its address. A copy of a folder shares it.
func (s *Store) Identity() string {
	return fmt.Sprintf("%s/%d", s.root.ClusterUUID, s.root.CreatedUnixMs)
}

// Reopen opens the folder that has an identity for its owner, and never creates one. The error may be
// ErrNotMounted.
func Reopen(ctx context.Context, files blob.Store, identity string) (*Store, error) {
	s, err := recognize(ctx, files, identity)
	if err != nil {
		return nil, err
	}
	return s.asOwner(ctx), nil
}

// recognize is Reopen without its repairs.
func recognize(ctx context.Context, files blob.Store, identity string) (*Store, error) {
	s, err := Open(ctx, files)
	switch {
	case errors.Is(err, ErrNoStore):
		return nil, notMounted(files)
	case err != nil:
		return nil, err
	case s.Identity() != identity && !s.identified():
		return nil, s.unidentified()
	case s.Identity() != identity:
		return nil, fmt.Errorf("%s: %w: its %s identifies another folder", files, ErrNotMounted, s.rootFrom)
	}
	return s, nil
}

// ReopenOwn is Reopen for a folder of which only the owner is known. The error may also be ErrForeign.
func ReopenOwn(ctx context.Context, files blob.Store, clusterUUID string) (*Store, error) {
	s, err := Open(ctx, files)
	switch {
	case errors.Is(err, ErrNoStore):
		return nil, notMounted(files)
	case err != nil:
		return nil, err
	case s.root.ClusterUUID != clusterUUID:
		return nil, fmt.Errorf("%s: %w: %s", files, ErrForeign, s.root.ClusterName)
	case !s.identified():
		return nil, s.unidentified()
	}
	return s.asOwner(ctx), nil
}

func (s *Store) unidentified() error {
	return fmt.Errorf("%s: %w, or cannot prove it: it has backups of cluster %s, but no intact %s or %s; accepting it as new keeps them",
		s, ErrNotMounted, s.root.ClusterName, rootName, rootCopyName)
}

func notMounted(files blob.Store) error {
	return fmt.Errorf("%s: %w: it has no %s, so it is unmounted or was deleted", files, ErrNotMounted, rootName)
}

// Recognizer checks repeatedly that a store's address still leads to its folder. It normally costs one
// Stat. The zero value is ready. It is not safe for concurrent use.
type Recognizer struct {
	root blob.Info
}

// Check returns ErrNotMounted if the folder is absent or another one. For the folder's owner, it
// repairs a lost root.
func (r *Recognizer) Check(ctx context.Context, s *Store) error {
	name := cmp.Or(r.root.Name, s.rootFrom)
	info, err := s.folder.files.Stat(ctx, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil || info.Bytes == r.root.Bytes && info.Modified.Equal(r.root.Modified):
		return err
	}
	now, err := recognize(ctx, s.folder.files, s.Identity())
	if err != nil {
		return err
	}
	if s.owned && now.rootFrom != rootName {
		now.asOwner(ctx)
	}
	r.root = (blob.Info{Name: now.rootFrom})
	if now.rootFrom == name {
		r.root.Bytes, r.root.Modified = info.Bytes, info.Modified
	}
	return nil
}
