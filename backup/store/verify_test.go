package store_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
)

// examine is what `pegasus backup verify` does: it returns everything that is wrong.
func examine(t *testing.T, root string, id manifest.ID) error {
	files, err := local.Open(root)
	must(t, err)
	s, err := store.Open(t.Context(), files)
	if err != nil {
		return err
	}
	if said := s.Warnings(); len(said) > 0 {
		return errors.New(said[0])
	}
	m, err := s.Manifest(t.Context(), id)
	if err != nil {
		return err
	}
	problems, err := s.Verify(t.Context(), m, store.VerifyOptions{})
	must(t, err)
	for _, p := range problems {
		err = errors.Join(err, errors.New(p.Object+": "+p.What))
	}
	return err
}

// A flipped bit, a missing end, a missing file and one that stands in the place of another are found, and named, in every file of a backup.
func TestVerifyFindsEveryDamage(t *testing.T) {
	s, root := newStore(t)
	table := backuptest.Table{Name: "users", Partitions: 3, Rows: backuptest.Rows(1, 600, 500)}
	m := backuptest.Make(t, s, table)
	table.Rows = backuptest.Rows(2, 600, 500)
	other := backuptest.Make(t, s, table)
	if err := examine(t, root, m.ID); err != nil {
		t.Fatal(err)
	}
	mine := map[string]bool{"root.json": true, "backups/" + string(m.ID) + ".json": true}
	for object := range m.Objects {
		mine["objects/"+object] = true
	}
	if len(mine) != 5 {
		t.Fatalf("the backup has the files %v, want root, manifest and one object for each partition", mine)
	}
	var foreign []byte // content of a valid file of the same kind
	for name := range mine {
		path := filepath.Join(root, filepath.FromSlash(name))
		good, err := os.ReadFile(path)
		must(t, err)
		switch {
		case strings.HasPrefix(name, "backups/"):
			foreign = read1(t, filepath.Join(root, "backups", string(other.ID)+".json"))
		case strings.HasPrefix(name, "objects/"):
			for object := range other.Objects {
				foreign = read1(t, filepath.Join(root, "objects", filepath.FromSlash(object)))
			}
		default:
			foreign = read1(t, filepath.Join(root, "backups", string(other.ID)+".json"))
		}
		flipped := append([]byte(nil), good...)
		flipped[len(flipped)/3] ^= 4
		for what, bad := range map[string][]byte{"flipped": flipped, "cut": good[:len(good)-1], "empty": {}, "longer": append(good[:len(good):len(good)], 0), "swapped": foreign, "deleted": nil} {
			must(t, os.Remove(path))
			if bad != nil {
				must(t, os.WriteFile(path, bad, 0o644))
			}
			err := examine(t, root, m.ID)
			if err == nil || !strings.Contains(err.Error(), strings.TrimSuffix(filepath.Base(name), ".json")) {
				t.Errorf("%s %s: %v", name, what, err)
			}
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				t.Fatal(err)
			}
			must(t, os.WriteFile(path, good, 0o644))
		}
	}
	must(t, examine(t, root, m.ID))
}

// unreadable cannot read what has one of these in its name.
type unreadable struct {
	blob.Store
	parts []string
	once  bool // the next time it can
}

func (u *unreadable) Open(ctx context.Context, name string, offset, bytes int64) (io.ReadCloser, error) {
	if i := slices.IndexFunc(u.parts, func(part string) bool { return strings.Contains(name, part) }); i >= 0 {
		if u.once {
			u.parts = slices.Delete(u.parts, i, i+1)
		}
		return nil, fmt.Errorf("%s: no data node has it: %w", name, blob.ErrUnavailable)
	}
	return u.Store.Open(ctx, name, offset, bytes)
}

// rotten finds that what it reads below backups/ is damaged.
type rotten struct{ blob.Store }

func (r rotten) Open(ctx context.Context, name string, offset, bytes int64) (io.ReadCloser, error) {
	if strings.HasPrefix(name, "backups/") {
		return nil, fmt.Errorf("%s: %w", name, blob.ErrCorrupt)
	}
	return r.Store.Open(ctx, name, offset, bytes)
}

// A manifest is as invalid where the remote files find its damage as where its own checksum does.
func TestManifestThatHasRotted(t *testing.T) {
	s, _ := newStore(t)
	m := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 1})
	s, err := store.Open(t.Context(), rotten{s.Files()})
	must(t, err)
	if _, err := s.Manifest(t.Context(), m.ID); !errors.Is(err, manifest.ErrInvalid) || !strings.Contains(err.Error(), string(m.ID)) {
		t.Error(err)
	}
}

// An object whose blocks are lost is damaged. While nothing can be read, nobody knows, and what was found by then is said.
func TestVerifyWhereBlocksAreLost(t *testing.T) {
	s, root := newStore(t)
	m := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 3, Rows: backuptest.Rows(1, 600, 500)})
	objects := slices.Collect(m.Objects)
	must(t, os.Remove(filepath.Join(root, "objects", filepath.FromSlash(objects[0]))))
	files := &unreadable{Store: s.Files()}
	s, err := store.Open(t.Context(), files)
	must(t, err)
	files.parts = objects[1:2]
	found, err := s.Verify(t.Context(), m, store.VerifyOptions{})
	if err != nil || len(found) != 2 || !strings.Contains(found[1].What, "no data node has it") {
		t.Errorf("one is missing, one is lost: got %v, %v", found, err)
	}
	files.parts, files.once = objects[1:2], true
	if found, err = s.Verify(t.Context(), m, store.VerifyOptions{AtOnce: 1}); err != nil || len(found) != 1 {
		t.Errorf("one is missing, one was out of reach for a while: got %v, %v", found, err)
	}
	files.parts, files.once = []string{""}, false
	found, err = s.Verify(t.Context(), m, store.VerifyOptions{})
	if !errors.Is(err, blob.ErrUnavailable) || len(found) != 1 {
		t.Errorf("one is missing, and nothing can be read: got %v, %v", found, err)
	}
}

// What verify has found is stored anew by the next backup, and not taken for good because its name and size are right. Who deletes the damaged
// object gets the older backups back as well.
func TestBackupAfterDamage(t *testing.T) {
	checkpoint := filepath.Join(t.TempDir(), "checkpoint")
	backuptest.Checkpoint(t, checkpoint, backuptest.Rows(1, 300, 500))
	for _, deleted := range []bool{false, true} {
		s, root := newStore(t)
		must(t, s.Pin(t.Context(), "create-test", "a test"))
		upload := func() *manifest.Manifest {
			w, err := s.Writer(t.Context(), "create-test")
			must(t, err)
			files, _, err := w.Upload(t.Context(), checkpoint, store.UploadOptions{})
			must(t, err)
			return &manifest.Manifest{Tables: []manifest.Table{{Partitions: []manifest.Partition{{Files: files}}}}}
		}
		verify := func(m *manifest.Manifest) []store.Problem {
			found, err := s.Verify(t.Context(), m, store.VerifyOptions{})
			must(t, err)
			return found
		}
		first := upload()
		for object := range first.Objects {
			path := filepath.Join(root, "objects", filepath.FromSlash(object))
			data := read1(t, path)
			data[len(data)/2] ^= 1
			must(t, os.Remove(path))
			must(t, os.WriteFile(path, data, 0o644))
		}
		found := verify(upload())
		if len(found) != 1 {
			t.Fatalf("%v are damaged where a backup shares one damaged object: the test tests nothing", found)
		}
		must(t, s.NoteDamaged(t.Context(), found...))
		must(t, s.NoteDamaged(t.Context(), found...))
		if deleted {
			must(t, os.Remove(strings.TrimPrefix(found[0].Object, "file://")))
		}
		if found := verify(upload()); len(found) != 0 {
			t.Errorf("deleted %t: the next backup: %v", deleted, found)
		}
		if found := verify(first); deleted != (len(found) == 0) {
			t.Errorf("deleted %t: the first backup: %v", deleted, found)
		}
		good := upload()
		must(t, s.NoteDamaged(t.Context(), s.Problem(&good.Tables[0].Partitions[0].Files[0], "a mistake")))
		verify(good)
		if notes, err := filepath.Glob(filepath.Join(root, "damaged", "*", "*")); err != nil || (len(notes) == 0) != deleted || len(notes) > 1 {
			t.Errorf("deleted %t: noted are %v: %v", deleted, notes, err)
		}
	}
}

func read1(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	return data
}

func TestNewestGood(t *testing.T) {
	s, root := newStore(t)
	var all []*manifest.Manifest
	for seed := range uint64(3) {
		all = append(all, backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(seed, 300, 500)}))
	}
	for object := range all[1].Objects {
		must(t, os.Remove(filepath.Join(root, "objects", filepath.FromSlash(object))))
	}
	none := func(string) bool { return false }
	got, err := s.NewestGood(t.Context(), all[2].ID, "users", none)
	must(t, err)
	if got != all[0].ID {
		t.Errorf("got %q, want %q", got, all[0].ID)
	}
	got, err = s.NewestGood(t.Context(), all[2].ID, "users", func(object string) bool {
		return slices.Contains(slices.Collect(all[0].Objects), object)
	})
	must(t, err)
	if got != "" {
		t.Errorf("got %q, which has an object that is known to be damaged", got)
	}
}

func TestCopy(t *testing.T) {
	from, _ := newStore(t)
	m := backuptest.Make(t, from, backuptest.Table{Name: "users", Partitions: 2, Rows: backuptest.Rows(1, 300, 500)})
	to, root := newStore(t)
	u, err := store.Copy(t.Context(), from, m.ID, to, store.UploadOptions{})
	must(t, err)
	if u.NewObjects != 2 {
		t.Errorf("copied %+v", u)
	}
	must(t, examine(t, root, m.ID))
	if u, err := store.Copy(t.Context(), from, m.ID, to, store.UploadOptions{}); err != nil || u.NewObjects != 0 {
		t.Errorf("copied again: %+v %v", u, err)
	}
}

func TestCopyDoesNotPassADamagedCopy(t *testing.T) {
	from, _ := newStore(t)
	m := smallBackup(t, from, 1)
	for _, noted := range []bool{false, true} {
		to, root := newStore(t)
		again := func() error {
			_, err := store.Copy(t.Context(), from, m.ID, to, store.UploadOptions{})
			return err
		}
		must(t, again())
		for f := range m.Files {
			if f.Object != "" && noted {
				must(t, to.NoteDamaged(t.Context(), to.Problem(f, "a wrong byte")))
			} else if f.Object != "" {
				must(t, os.Remove(filepath.Join(root, "objects", f.Object)))
			}
		}
		empty, _ := newStore(t)
		for _, source := range []*store.Store{from, to, empty} {
			_, err := store.Copy(t.Context(), source, m.ID, to, store.UploadOptions{})
			if !errors.Is(err, store.ErrDamaged) || strings.Contains(err.Error(), "backup rm") != (source == from) {
				t.Errorf("noted %t, from %s: %v", noted, source, err)
			}
		}
		must(t, to.Remove(t.Context(), m.ID))
		must(t, again())
		must(t, again())
		must(t, examine(t, root, m.ID))
	}
}
