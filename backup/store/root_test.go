package store_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/seal"
)

const rootCopy = "root-copy.json"

var oneTable = backuptest.Table{Name: "users", Partitions: 1}

var harms = map[string]func(path string) error{
	"missing":   os.Remove,
	"empty":     func(path string) error { return os.Truncate(path, 0) },
	"truncated": func(path string) error { return os.Truncate(path, 100) },
}

// frozen accepts no writes.
type frozen struct{ blob.Store }

func (frozen) Remove(context.Context, string) error { return fs.ErrPermission }

func (frozen) Create(context.Context, string, blob.Content) (blob.Info, error) {
	return blob.Info{}, fs.ErrPermission
}

func wantCause(t *testing.T, cause error) func(*store.Store, error) {
	return func(_ *store.Store, err error) {
		t.Helper()
		if !errors.Is(err, cause) {
			t.Errorf("got %v, want %v", err, cause)
		}
	}
}

func TestOnlyTheOwnerRepairsALostRoot(t *testing.T) {
	s, dir := newStore(t)
	ctx, root := t.Context(), filepath.Join(dir, store.RootFile)
	good := string(read1(t, root))
	var running store.Recognizer
	for what, harm := range harms {
		for who, owner := range map[string]func() error{
			"a running archive": func() error { return running.Check(ctx, s) },
			"a schedule":        func() error { _, err := store.Reopen(ctx, s.Files(), s.Identity()); return err },
			"a manual backup":   func() error { _, err := store.Create(ctx, s.Files(), backuptest.Owner); return err },
		} {
			must(t, errors.Join(running.Check(ctx, s), harm(root)))
			wantCause(t, store.ErrForeign)(store.Create(ctx, s.Files(), manifest.Cluster{UUID: "new"}))
			wantCause(t, store.ErrNotMounted)(store.Reopen(ctx, s.Files(), backuptest.Owner.UUID+"/1"))
			wantCause(t, nil)(store.Reopen(ctx, frozen{s.Files()}, s.Identity()))
			must(t, new(store.Recognizer).Check(ctx, backuptest.Open(t, dir)))
			if said := backuptest.Open(t, dir).Warnings(); len(said) != 1 {
				t.Errorf("%s: the warnings are %q", what, said)
			}
			if must(t, owner()); string(read1(t, root)) != good {
				t.Errorf("%s: %s has written another root", what, who)
			}
		}
	}
}

// Releases up to 0.3.0 wrote no copy.
func TestManifestsTellTheOwnerButNotTheFolder(t *testing.T) {
	for what, harm := range harms {
		t.Run(what, func(t *testing.T) {
			s, dir := newStore(t)
			ctx, m := t.Context(), backuptest.Make(t, s, oneTable)
			damaged := store.ManifestFile(manifest.NewID(m.CutMicros + 1))
			must(t, os.WriteFile(filepath.Join(dir, damaged), nil, 0o644))
			must(t, errors.Join(os.Remove(filepath.Join(dir, rootCopy)), harm(filepath.Join(dir, store.RootFile))))
			wantCause(t, store.ErrForeign)(store.Create(ctx, s.Files(), manifest.Cluster{UUID: "new"}))
			wantCause(t, store.ErrNotMounted)(store.Reopen(ctx, s.Files(), s.Identity()))
			wantCause(t, store.ErrNotMounted)(store.ReopenOwn(ctx, s.Files(), backuptest.Owner.UUID))

			from, err := store.Open(ctx, frozen{s.Files()})
			must(t, err)
			must(t, new(store.Recognizer).Check(ctx, from))
			to, _ := newStore(t)
			must(t, (&store.Mirror{From: from, To: to, Pin: "mirror-"}).Backup(ctx, m.ID, store.UploadOptions{}))

			wantCause(t, nil)(store.Create(ctx, s.Files(), backuptest.Owner))
			must(t, examine(t, dir, m.ID))

			for _, name := range []string{store.RootFile, rootCopy, store.ManifestFile(m.ID)} {
				must(t, harm(filepath.Join(dir, name)))
			}
			wantCause(t, manifest.ErrInvalid)(store.Create(ctx, s.Files(), manifest.Cluster{UUID: "new"}))
		})
	}
}

func TestOwnerKeepsTheCopyOfTheRootCurrent(t *testing.T) {
	s, dir := newStore(t)
	backuptest.Make(t, s, oneTable)
	path, old := filepath.Join(dir, rootCopy), time.Now().Add(-48*time.Hour)
	other, err := manifest.Encode(&manifest.Root{Format: manifest.Format, ClusterUUID: "earlier"})
	must(t, err)
	for i, harm := range []func(string) error{
		os.Remove, harms["empty"],
		func(path string) error { return os.Chtimes(path, old, old) },
		func(path string) error { return os.WriteFile(path, other, 0o644) },
	} {
		must(t, harm(path))
		wantCause(t, nil)(store.Reopen(t.Context(), s.Files(), s.Identity()))
		info, err := os.Stat(path)
		must(t, err)
		if time.Since(info.ModTime()) > time.Hour || string(read1(t, path)) != string(read1(t, filepath.Join(dir, store.RootFile))) {
			t.Errorf("case %d: the copy was not renewed", i)
		}
	}
}

func TestRootOfALaterReleaseIsNotReplaced(t *testing.T) {
	s, dir := newStore(t)
	must(t, os.WriteFile(filepath.Join(dir, store.RootFile), seal.Add(fmt.Appendln(nil, `{"format":2}`)), 0o644))
	if _, err := store.Create(t.Context(), s.Files(), backuptest.Owner); err == nil || !strings.Contains(err.Error(), "format is 2") {
		t.Errorf("got %v", err)
	}
}
