package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// Mirror copies what one folder has to another of the same cluster, whose log is copied too. It checks
// each object's SHA-256 at the origin and again in the copy. It never removes anything because the
// origin lacks it. An error that wraps ErrDamaged, manifest.ErrInvalid or ErrNoKey is about the origin.
type Mirror struct {
	From, To *Store
	// Pin begins the names of its pins, in both folders.
	Pin string
	// Lock is for all that it writes.
	Lock LockPeriod
	// Back says that To is the origin. It gets none of the mirror's accepted gaps and releases of log.
	Back bool
}

func (m *Mirror) newPin() string { return m.Pin + strings.ToLower(rand.Text()[:8]) }

// Unpin removes the pins that a killed run has left.
func (m *Mirror) Unpin(ctx context.Context) error {
	for _, s := range []*Store{m.To, m.From} {
		for info, err := range s.List(ctx, pinsFolder) {
			if err == nil && strings.HasPrefix(path.Base(info.Name), m.Pin) {
				name := strings.TrimSuffix(path.Base(info.Name), jsonSuffix)
				err = unlessReadOnly(ctx, func(ctx context.Context) error { return s.Unpin(ctx, name) })
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// Backup copies a backup. A copy that is there is replaced only if it is damaged, and only once all
// objects of the new one are stored.
func (m *Mirror) Backup(ctx context.Context, id manifest.ID, opts UploadOptions) error {
	there, err := m.To.Manifest(ctx, id)
	isNew := errors.Is(err, ErrNoBackup)
	needed := isNew || errors.Is(err, manifest.ErrInvalid)
	if err == nil {
		needed, err = m.To.knownDamaged(ctx, there)
	}
	if !needed {
		return err
	}
	if isNew && !m.Back {
		if err := m.copyRelease(ctx, id); err != nil {
			return err
		}
	}
	_, err = copyBackup(ctx, m.From, id, m.To, m.newPin(), true, opts)
	return err
}

// copyRelease precedes a backup that the mirror has never had, because the origin may have deleted the log after it.
func (m *Mirror) copyRelease(ctx context.Context, id manifest.ID) error {
	released, err := m.From.LogReleased(ctx)
	if err != nil || !released[id] {
		return err
	}
	if lost, err := m.To.ManifestCopy(ctx, id); lost != nil || errors.Is(err, manifest.ErrInvalid) {
		return nil
	} else if err != nil {
		return err
	}
	return m.To.ReleaseLog(ctx, id)
}

// LockBackup locks a copy for the period from when its original was made, unless that is over. It
// does nothing more if the manifest is locked already, which comes last.
func (m *Mirror) LockBackup(ctx context.Context, id manifest.ID, made time.Time) error {
	until := m.Lock.Until(made)
	if !until.After(time.Now().Add(time.Minute)) {
		return nil
	}
	if got, err := m.To.LockedUntil(ctx, backupName(id)); err != nil || !got.Before(until) {
		return err
	}
	there, err := m.To.Manifest(ctx, id)
	if err != nil {
		return err
	}
	return m.To.LockBackup(ctx, until, id, there.Objects)
}

// Kept copies what Keep has retained under a name, unless the mirror has it and knows of no damage.
func (m *Mirror) Kept(ctx context.Context, name string) (err error) {
	there, err := m.To.Kept(ctx, name)
	needed := errors.Is(err, fs.ErrNotExist) || errors.Is(err, manifest.ErrInvalid)
	if err == nil {
		needed, err = m.To.knownDamaged(ctx, asBackup(there))
	}
	if !needed {
		return err
	}
	k, err := m.From.Kept(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	} else if err != nil {
		return err
	}
	if m.To.key == nil && slices.ContainsFunc(k.Files, func(f manifest.File) bool { return encrypted(&f) }) {
		return fmt.Errorf("%s: %w", m.From.folder.address(path.Join(KeptFolder, name)), ErrNoKey)
	}
	pin := m.newPin()
	if err := m.To.Pin(ctx, pin, "copy from "+m.From.String()); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.To.Unpin(context.WithoutCancel(ctx), pin)) }()
	w, err := m.To.Writer(ctx, pin)
	if err != nil {
		return err
	}
	w.mirrors = true
	if _, err := w.copyFiles(ctx, m.From, asBackup(k).Files, UploadOptions{}); err != nil {
		return err
	}
	if err := m.To.Release(ctx, name); err != nil {
		return err
	}
	if err := m.To.Keep(ctx, pin, name, k); err != nil {
		return err
	}
	return m.To.DropPin(ctx, pin)
}

// asBackup returns a manifest that shares the files of k.
func asBackup(k *manifest.Kept) *manifest.Manifest {
	return &manifest.Manifest{Tables: []manifest.Table{{Partitions: []manifest.Partition{{Files: k.Files}}}}}
}

// Notes copies the holders of names, other writers, accepted gaps, and the table lists that the log after a time may name. It does not
// compare the files in done again, but for the newest list, and adds to it.
func (m *Mirror) Notes(ctx context.Context, since time.Time, done map[string]bool) error {
	for info, err := range m.From.List(ctx, namesFolder) {
		if err == nil && !done[info.Name] {
			err = layout.Create(ctx, m.To.folder.files, info.Name, blob.Bytes(nil))
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		done[info.Name] = true
	}
	if err := copyWriters(ctx, m.From, m.To, done); err != nil {
		return err
	}
	if err := m.acceptedGaps(ctx, done); err != nil {
		return err
	}
	there := map[string]bool{}
	for file, err := range m.To.lists.stored(ctx) {
		there[file.name] = true
		if err != nil {
			return err
		}
	}
	var lists []storedList
	for file, err := range m.From.lists.stored(ctx) {
		lists = append(lists, file)
		if err != nil {
			return err
		}
	}
	slices.SortFunc(lists, func(a, b storedList) int { return b.modified.Compare(a.modified) })
	for i, file := range lists {
		if i > 0 && done[file.name] && there[file.name] || file.day < firstListDay(since) {
			continue
		}
		_, data, err := m.From.lists.read(ctx, file)
		if errors.Is(err, ErrDamaged) { // its cluster stores it again while it is current
			continue
		} else if err != nil {
			return err
		}
		day, _ := time.Parse(listDay, file.day) // a zero time locks nothing
		if err := m.To.lists.put(ctx, file.name, data, m.Lock.Until(day.Add(24*time.Hour))); err != nil {
			return err
		}
		done[file.name] = true
	}
	return nil
}

// readBack checks an object that was just stored.
func (s *Store) readBack(ctx context.Context, f *manifest.File) error {
	err := s.objects.verify(ctx, f, false)
	if !errors.Is(err, ErrDamaged) && !errors.Is(err, blob.ErrCorrupt) {
		return err
	}
	// Not wrapped, because the origin is intact: the next attempt stores another generation.
	return errors.Join(fmt.Errorf("read a copy back: %v", err), s.NoteDamaged(ctx, s.Problem(f, err.Error())))
}
