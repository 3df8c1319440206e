package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/seal"
	"github.com/pegasuskv/pegasus/internal/basics/dirowner"
)

const (
	// rootCopyName has the same bytes as rootName. A manifest names the folder's owner too, but cannot
	// tell the folder from the owner's others.
	rootCopyName = dirowner.FirstCopy
	// renewCopyAfter keeps the copy young, so that an expiry rule does not remove both files together.
	renewCopyAfter = 24 * time.Hour
	// maxSkipped ends the search for manifests in a folder that only happens to have a "backups".
	maxSkipped = 1000
)

// Open opens a folder that holds backups, else the error is ErrNoStore. It writes nothing. The caller
// keeps files, and closes it afterwards. blob.Metered limits its rate.
func Open(ctx context.Context, files blob.Store) (*Store, error) {
	f := newFolder(files)
	absent := fmt.Errorf("%s: %w: it has no %s and no backup", files, ErrNoStore, rootName)
	for _, name := range []string{rootName, rootCopyName} {
		root, lost, err := f.readRoot(ctx, name)
		switch {
		case err == nil:
			return newStore(f, root, name), nil
		case !lost:
			return nil, err
		case errors.Is(absent, ErrNoStore) && !errors.Is(err, fs.ErrNotExist):
			absent = err
		}
	}
	m, err := f.newestIntact(ctx)
	if err != nil {
		return nil, err
	} else if m == nil {
		return nil, absent
	}
	return newStore(f, rootOf(m.Cluster, 0), backupName(m.ID)), nil
}

func newStore(f folder, root manifest.Root, rootFrom string) *Store {
	s := &Store{folder: f, root: root, rootFrom: rootFrom}
	return s.assemble(new(packCache))
}

func rootOf(owner manifest.Cluster, createdUnixMs int64) manifest.Root {
	return manifest.Root{
		Format: manifest.Format, ClusterUUID: owner.UUID, ClusterID: owner.ID, ClusterName: owner.Name, CreatedUnixMs: createdUnixMs,
	}
}

// readRoot reads the root or its copy. lost says that the file is missing or damaged. One with a
// correct checksum is neither: a later release may have written it.
func (f folder) readRoot(ctx context.Context, name string) (root manifest.Root, lost bool, err error) {
	data, err := f.readBytes(ctx, name, smallBytes, &root)
	if errors.Is(err, manifest.ErrInvalid) {
		_, damage := seal.Remove(data)
		return root, damage != nil, err
	}
	return root, errors.Is(err, fs.ErrNotExist), err
}

// newestIntact returns a manifest without authenticating it, or nil if the folder has none at all.
func (f folder) newestIntact(ctx context.Context) (_ *manifest.Manifest, damage error) {
	var ids []manifest.ID
	skipped := 0
	for info, err := range f.files.List(ctx, backupsFolder) {
		if err != nil {
			return nil, err
		}
		if id, ok := manifestID(info.Name); ok {
			ids = append(ids, id)
		} else {
			skipped++
			if skipped > maxSkipped {
				break
			}
		}
	}
	for _, id := range slices.Backward(ids) {
		m := new(manifest.Manifest)
		switch err := f.read(ctx, backupName(id), manifest.MaxBytes, m); {
		case err == nil:
			m.ID = id
			return m, nil
		case errors.Is(err, manifest.ErrInvalid):
			damage = fmt.Errorf("%s is missing or damaged, and no manifest tells whose folder this is: %w", f.address(rootName), err)
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	return nil, damage
}

// identified reports whether the folder's identity is known, and not only its owner.
func (s *Store) identified() bool { return s.rootFrom == rootName || s.rootFrom == rootCopyName }

// Create opens the folder of this cluster's backups, and makes it if it is new. The error is ErrForeign
// if it is another cluster's. One that has lost its identity gets a new one.
func Create(ctx context.Context, files blob.Store, owner manifest.Cluster) (*Store, error) {
	s, err := Open(ctx, files)
	if isNew := errors.Is(err, ErrNoStore); isNew || err == nil && !s.identified() && s.root.ClusterUUID == owner.UUID {
		name := rootName
		if !isNew { // concurrent callers cannot agree by replacing a damaged root
			name = rootCopyName
		}
		if err = newFolder(files).putRoot(ctx, name, rootOf(owner, time.Now().UnixMilli())); err == nil {
			s, err = Open(ctx, files)
		}
	}
	if err != nil {
		return nil, err
	}
	if s.root.ClusterUUID != owner.UUID {
		return nil, fmt.Errorf("%s: %w: %s (%s), not %s (%s): choose another folder", files, ErrForeign,
			s.root.ClusterName, s.root.ClusterUUID, owner.Name, owner.UUID)
	}
	return s.asOwner(ctx), nil
}

// putRoot writes the root or its copy, unless that file is intact.
func (f folder) putRoot(ctx context.Context, name string, root manifest.Root) error {
	_, lost, err := f.readRoot(ctx, name)
	if !lost {
		return err
	}
	if !errors.Is(err, fs.ErrNotExist) {
		if err := f.remove(ctx, name); err != nil {
			return err
		}
	}
	if err := f.write(ctx, name, &root); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// asOwner repairs the root or its copy in a store that was just opened. One of them is enough to work
// with, so a failure is left to the next opening: a full folder must still open for its retention.
func (s *Store) asOwner(ctx context.Context) *Store {
	s.owned = true
	_ = unlessReadOnly(ctx, func(ctx context.Context) (err error) {
		switch s.rootFrom {
		case rootName:
			err = s.renewCopy(ctx)
		case rootCopyName:
			if err = s.folder.putRoot(ctx, rootName, s.root); err == nil {
				s.rootFrom = rootName
			}
		}
		return err
	})
	return s
}

func (s *Store) renewCopy(ctx context.Context) error {
	there, lost, err := s.folder.readRoot(ctx, rootCopyName)
	if err != nil && !lost {
		return err
	}
	if !lost && there == s.root {
		if info, err := s.folder.files.Stat(ctx, rootCopyName); err != nil || time.Since(info.Modified) < renewCopyAfter {
			return err
		}
	}
	// The copy also looks lost or different if the folder was unmounted just now.
	if root, _, err := s.folder.readRoot(ctx, rootName); err != nil || root != s.root {
		return err
	}
	if errors.Is(err, fs.ErrNotExist) { // only earlier releases may have used the folder; the next opening continues
		err = s.copyManifests(ctx)
	} else {
		err = s.folder.files.Remove(ctx, rootCopyName)
	}
	if err != nil {
		return err
	}
	return s.folder.putRoot(ctx, rootCopyName, s.root)
}
