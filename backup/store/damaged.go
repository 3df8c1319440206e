package store

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

// damagedFolder holds a note for each object that was found damaged, under the object's name. Such an object counts as absent for whoever stores
// its content: else a later backup would rely on it, since its name and its size are right.
const damagedFolder = "damaged"

// damageNotes are the notes in damagedFolder.
type damageNotes struct{ folder folder }

// NoteDamaged keeps later backups from relying on what Verify or a restore has found. It does not change what is there: the backups that need it stay
// damaged.
func (s *Store) NoteDamaged(ctx context.Context, found ...Problem) error {
	return s.damage.add(ctx, found...)
}

func (d damageNotes) add(ctx context.Context, found ...Problem) error {
	for _, p := range found {
		if p.object == "" {
			continue
		}
		note := &manifest.Damaged{Format: manifest.Format, FoundUnixMs: time.Now().UnixMilli(), What: p.What}
		write := func(ctx context.Context) error { return d.folder.write(ctx, path.Join(damagedFolder, p.object), note) }
		if err := unlessReadOnly(ctx, write); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// Problem is that of one file, as an error of Object or of its reader has told.
func (s *Store) Problem(f *manifest.File, what string) Problem {
	return Problem{File: f.Name, Object: s.folder.address(path.Join(objectsFolder, f.Object)), What: what, object: f.Object}
}

// NotedDamaged lists the objects that NoteDamaged was told of. It changes nothing.
func (s *Store) NotedDamaged(ctx context.Context) (objects []string, err error) {
	return s.damage.list(ctx)
}

func (d damageNotes) list(ctx context.Context) (objects []string, err error) {
	for info, err := range d.folder.list(ctx, damagedFolder) {
		if err != nil {
			return nil, err
		}
		objects = append(objects, strings.TrimPrefix(info.Name, damagedFolder+"/"))
	}
	return objects, nil
}

// current returns the objects that have a note. The notes of those that are gone, by a sweep or by hand, are removed: their names are free again.
func (d damageNotes) current(ctx context.Context) (map[string]bool, error) {
	all := map[string]bool{}
	for info, err := range d.folder.list(ctx, damagedFolder) {
		if err != nil {
			return nil, err
		}
		object := strings.TrimPrefix(info.Name, damagedFolder+"/")
		_, err = d.folder.files.Stat(ctx, path.Join(objectsFolder, object))
		if errors.Is(err, fs.ErrNotExist) {
			err = d.folder.files.Remove(ctx, info.Name)
		} else {
			all[object] = true
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return all, nil
}

// forgive removes the notes of objects that were read and are as they should be: what they had was not theirs. Who may not write leaves them, which costs
// later backups a copy.
func (d damageNotes) forgive(ctx context.Context, good map[string]bool) {
	for info, err := range d.folder.list(ctx, damagedFolder) {
		if err != nil {
			return
		}
		if good[strings.TrimPrefix(info.Name, damagedFolder+"/")] {
			_ = unlessReadOnly(ctx, func(ctx context.Context) error { return d.folder.files.Remove(ctx, info.Name) })
		}
	}
}
