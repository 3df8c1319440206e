package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path"
	"regexp"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
)

// A table list is named by its hash, which the cuts in the log repeat. So a list needs no time of its
// own, and is as authentic as the log. It is stored again for each day on which it is current, so that
// retention need not read the log.
const (
	listsFolder = layout.TableLists
	listDay     = "20060102"
)

var listPattern = regexp.MustCompile(`^` + listsFolder + `/(\d{8})/([0-9a-f]{32})\.json$`)

// tableLists stores, finds and retires the table lists of a folder.
type tableLists struct {
	folder folder
	locks  locks
}

// TableListSum returns the hash that names an encoded manifest.TableList.
func TableListSum(data []byte) string {
	sum := sha256.Sum256(data)
	return fmt.Sprintf("%x", sum[:16])
}

// PutTableList makes sure that the folder has an encoded list, intact and locked for a period.
func (s *Store) PutTableList(ctx context.Context, data []byte, lock LockPeriod) error {
	name := path.Join(listsFolder, time.Now().UTC().Format(listDay), TableListSum(data)+jsonSuffix)
	return s.lists.put(ctx, name, data, lock.Until(time.Now()))
}

func (t tableLists) put(ctx context.Context, name string, data []byte, until time.Time) error {
	if err := t.folder.ensure(ctx, name, data); err != nil {
		return err
	}
	if !until.After(time.Now().Add(time.Minute)) {
		return nil
	}
	return t.locks.lock(ctx, until, slices.Values([]string{name}), true)
}

// storedList is the file of a table list.
type storedList struct {
	name, day, sum string
	modified       time.Time
}

func (t tableLists) stored(ctx context.Context) iter.Seq2[storedList, error] {
	return func(yield func(storedList, error) bool) {
		for info, err := range t.folder.list(ctx, listsFolder) {
			if err != nil {
				yield(storedList{}, err)
				return
			}
			if m := listPattern.FindStringSubmatch(info.Name); m != nil && !yield(storedList{m[0], m[1], m[2], info.Modified}, nil) {
				return
			}
		}
	}
}

// TableList reads the list with a hash. The error is ErrDamaged if the folder has no intact one.
func (s *Store) TableList(ctx context.Context, sum string) (*manifest.TableList, error) {
	return s.lists.find(ctx, sum)
}

func (t tableLists) find(ctx context.Context, sum string) (*manifest.TableList, error) {
	damage := fmt.Errorf("%s: %w: the table list %s is missing", t.folder.address(listsFolder), ErrDamaged, sum)
	for file, err := range t.stored(ctx) {
		if err != nil {
			return nil, err
		} else if file.sum != sum {
			continue
		}
		list, _, err := t.read(ctx, file)
		if !errors.Is(err, ErrDamaged) {
			return list, err
		}
		damage = err
	}
	return nil, damage
}

func (t tableLists) read(ctx context.Context, file storedList) (*manifest.TableList, []byte, error) {
	list := new(manifest.TableList)
	data, err := t.folder.readBytes(ctx, file.name, manifest.MaxBytes, list)
	switch {
	case errors.Is(err, manifest.ErrInvalid) || errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("a table list is %w: %w", ErrDamaged, err)
	case err == nil && TableListSum(data) != file.sum:
		err = fmt.Errorf("%s: %w: its content has another hash", t.folder.address(file.name), ErrDamaged)
	}
	return list, data, err
}

// firstListDay returns the oldest day whose lists the log after a time may name. It allows a day for
// the difference between timestamps and the clock of the list's writer.
func firstListDay(since time.Time) string { return since.Add(-24 * time.Hour).UTC().Format(listDay) }

// RetireTableLists removes the lists that no log after a time names.
func (s *Store) RetireTableLists(ctx context.Context, since time.Time) error {
	return s.lists.retire(ctx, since)
}

func (t tableLists) retire(ctx context.Context, since time.Time) error {
	for file, err := range t.stored(ctx) {
		if err == nil && file.day < firstListDay(since) {
			err = t.folder.files.Remove(ctx, file.name)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
