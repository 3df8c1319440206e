package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

const (
	// A lock cannot be undone, so a period beyond maxLock is taken for a mistake.
	minLock, maxLock = time.Hour, 3660 * 24 * time.Hour
	// locksAtOnce locks a million objects in about a quarter of an hour, at 30 ms a request.
	locksAtOnce = 64
)

// LockPeriod is for how many seconds after a write the files that restore it stay immutable; 0 = never.
type LockPeriod int64

// Duration converts the period.
func (p LockPeriod) Duration() time.Duration { return time.Duration(p) * time.Second }

// Check says whether the folder at a URL can be locked for the period.
func (p LockPeriod) Check(url string) error {
	switch {
	case p == 0:
		return nil
	case p < LockPeriod(minLock.Seconds()) || p > LockPeriod(maxLock.Seconds()):
		return fmt.Errorf("a lock of %d s is out of range: want %v to %v", p, minLock, maxLock)
	case !strings.HasPrefix(url, "s3://"):
		return fmt.Errorf("%s cannot be locked: that needs an s3:// folder in a bucket with Object Lock", blob.WithoutPassword(url))
	}
	return nil
}

// step is the unit of Until.
func (p LockPeriod) step() time.Duration { return min(p.Duration()/4, 24*time.Hour) }

// Margin is how long after a write the files that it depends on may get their lock.
func (p LockPeriod) Margin() time.Duration { return p.step() / 4 }

// Until returns the end of the lock for what is written now, or zero for no period. It rises in steps
// of up to a day, so that a shared file needs one extension per step.
func (p LockPeriod) Until(now time.Time) time.Time {
	if p == 0 {
		return time.Time{}
	}
	return now.Add(p.Duration() + p.Margin() + p.step()).Truncate(p.step()).UTC()
}

// RootFile is the name in the folder of the file that identifies it.
const RootFile = rootName

// ManifestFile returns the name in the folder of a backup's manifest.
func ManifestFile(id manifest.ID) string { return backupName(id) }

// ObjectFile returns the name in the folder of an object.
func ObjectFile(object string) string { return path.Join(objectsFolder, object) }

// locks makes the files of a folder immutable, if its storage is a blob.Locker.
type locks struct{ folder folder }

// LockedUntil returns the storage's answer about a file, and zero if it has no locks.
func (s *Store) LockedUntil(ctx context.Context, name string) (time.Time, error) {
	return s.locks.until(ctx, name)
}

func (l locks) until(ctx context.Context, name string) (time.Time, error) {
	locker := blob.LockerOf(l.folder.files)
	if locker == nil {
		return time.Time{}, nil
	}
	until, err := locker.LockedUntil(ctx, name)
	if name == rootName && errors.Is(err, fs.ErrNotExist) { // the folder works without it
		return time.Time{}, nil
	}
	if err != nil || until.IsZero() || name != rootName {
		return until, err
	}
	if again, err := locker.Recreated(ctx, name); err != nil || again { // the lock is an earlier folder's
		return time.Time{}, err
	}
	return until, nil
}

// CheckFirstUse refuses locks in a folder that has replaced another. Its root is the one file that
// differs from its original, so a view would show the earlier folder's.
func (s *Store) CheckFirstUse(ctx context.Context) error {
	return s.locks.checkFirstUse(ctx)
}

func (l locks) checkFirstUse(ctx context.Context) error {
	locker := blob.LockerOf(l.folder.files)
	if locker == nil {
		return nil
	}
	again, err := locker.Recreated(ctx, rootName)
	if again {
		err = fmt.Errorf("%s: %w: it was emptied and used again, and the bucket keeps the earlier folder's versions: "+
			"lock a folder with a new name", l.folder, errors.ErrUnsupported)
	}
	return err
}

// Lock keeps files from being destroyed until a time. A missing file is an error only if required.
func (s *Store) Lock(ctx context.Context, until time.Time, names iter.Seq[string], required bool) error {
	return s.locks.lock(ctx, until, names, required)
}

func (l locks) lock(ctx context.Context, until time.Time, names iter.Seq[string], required bool) error {
	locker := blob.LockerOf(l.folder.files)
	if locker == nil {
		return fmt.Errorf("%s: %w: this storage has no locks", l.folder, errors.ErrUnsupported)
	}
	g, inner := errgroup.WithContext(ctx)
	g.SetLimit(locksAtOnce)
	seen := map[string]bool{} // many files share a pack
	for name := range names {
		if inner.Err() != nil {
			break
		}
		if seen[name] {
			continue
		}
		seen[name] = true
		g.Go(func() error {
			if err := locker.Lock(inner, name, until); required || !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// LockRoot locks the file that every restore needs, and makes sure that the storage shows the lock.
func (s *Store) LockRoot(ctx context.Context, until time.Time) error {
	return s.locks.lockRoot(ctx, until)
}

func (l locks) lockRoot(ctx context.Context, until time.Time) error {
	if got, err := l.until(ctx, rootName); err != nil || !got.Before(until) {
		return err
	}
	if err := l.checkFirstUse(ctx); err != nil {
		return err
	}
	if err := l.lock(ctx, until, slices.Values([]string{rootName}), true); err != nil {
		return err
	}
	got, err := l.until(ctx, rootName)
	if err == nil && got.Before(until) {
		err = fmt.Errorf("%s: %w: the server accepted a lock, and does not show it: allow s3:GetObjectRetention, "+
			"and check that it supports Object Lock", l.folder, errors.ErrUnsupported)
	}
	return err
}

// LockBackup locks a backup with some or all of its objects. The manifest comes last, so that whoever
// sees its lock extended can ask about the others.
func (s *Store) LockBackup(ctx context.Context, until time.Time, id manifest.ID, objects iter.Seq[string]) error {
	return s.locks.lockBackup(ctx, until, id, objects)
}

func (l locks) lockBackup(ctx context.Context, until time.Time, id manifest.ID, objects iter.Seq[string]) error {
	var notes []string
	for _, below := range []string{namesFolder, writersFolder} {
		for info, err := range l.folder.list(ctx, below) {
			if err != nil {
				return err
			}
			notes = append(notes, info.Name)
		}
	}
	if err := l.lockRoot(ctx, until); err != nil {
		return err
	}
	err := l.lock(ctx, until, func(yield func(string) bool) {
		for object := range objects {
			if !yield(ObjectFile(object)) {
				return
			}
		}
	}, true)
	if err != nil {
		return err
	}
	if err := l.lock(ctx, until, slices.Values(notes), false); err != nil {
		return err
	}
	return l.lock(ctx, until, slices.Values([]string{backupName(id)}), true)
}
