package archive

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func (f *fixture) data() []string {
	return only(f.names(), func(name string) bool { return strings.HasPrefix(name, "objects/") || strings.HasPrefix(name, Folder) })
}

func (f *fixture) delete(names ...string) {
	for _, name := range names {
		must(f.t, os.RemoveAll(f.dir+"/"+name))
	}
}

func TestFolderWithoutManifestsKeepsItsData(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	whole, ctx := newFullFolder(t), t.Context()
	next := whole.base.Clone()
	backUp := func(f *fullFolder) {
		must(f.t, errors.Join(f.store.Pin(ctx, "next", "a test"), f.store.Commit(ctx, "next", next), f.store.Unpin(ctx, "next")))
	}
	lose := func(f *fullFolder) { f.delete("backups", store.CopiesFolder) }
	gc := func(f *fullFolder) { must(f.t, f.collect()) }
	before := map[string]func(*fullFolder){
		"a current folder":  func(*fullFolder) {},
		"a released folder": func(f *fullFolder) { f.delete("root-copy.json") },
		"no objects":        func(f *fullFolder) { f.delete("root-copy.json", "objects") },
		"no log":            func(f *fullFolder) { f.delete(Folder) },
		"an earlier loss": func(f *fullFolder) {
			f.delete("root-copy.json")
			lose(f)
			backUp(f)
			f.put(fmt.Sprintf("objects/00/%064x", 77), "new")
		},
		"an earlier removal": func(f *fullFolder) {
			must(f.t, errors.Join(f.store.Remove(ctx, f.first), f.store.Remove(ctx, f.second)))
			backUp(f)
		},
		"a first backup by an earlier release": func(f *fullFolder) { f.delete("pins"); f.put("unneeded/0_0", "") },
		"the same without objects": func(f *fullFolder) {
			s, err := store.Create(ctx, f.store.Files(), backuptest.Owner)
			must(f.t, err)
			f.delete("objects")
			f.put("unneeded/0_0", "")
			must(f.t, new(store.Recognizer).Check(ctx, s)) // as before each segment
		},
		"a copy after a removal": func(f *fullFolder) {
			must(f.t, errors.Join(f.store.Unpin(ctx, "load"), f.store.Remove(ctx, f.first), f.store.Remove(ctx, f.second)))
			f.put(fmt.Sprintf("objects/00/%064x", 77), "copied")
		},
		"a copy with the times of swept objects": func(f *fullFolder) {
			lose(f)
			f.put("unneeded/0_9000000000000000", "")
			gc(f)
			f.put(fmt.Sprintf("objects/00/%064x", 77), "copied")
		},
		"a copy with older times after a failed job": func(f *fullFolder) {
			f.delete("pins", "objects")
			lose(f)
			f.put("unneeded/0_0", "")
			f.failedJob()
			f.put(fmt.Sprintf("objects/00/%064x", 77), "copied")
		},
	}
	after := map[string]func(*fullFolder){
		"gc": gc,
		"an upload": func(f *fullFolder) {
			s, err := store.Create(ctx, f.store.Files(), backuptest.Owner)
			must(f.t, errors.Join(err, f.store.Pin(ctx, "load", "a test")))
			_, err = s.Writer(ctx, "load")
			must(f.t, err)
		},
		"a removed backup": func(f *fullFolder) { backUp(f); must(f.t, f.store.Remove(ctx, next.ID)); gc(f) },
		"a mistaken rm": func(f *fullFolder) {
			if err := f.store.Remove(ctx, f.first); !errors.Is(err, store.ErrNoBackup) {
				f.t.Error(err)
			}
		},
	}
	for state, prepare := range before {
		for step, do := range after {
			t.Run(state+" and "+step, func(t *testing.T) {
				f := whole.changed(t, func(string) error { return nil })
				f.delete(fmt.Sprintf("objects/00/%064x.trash-x", 8))
				prepare(f)
				had := f.data()
				lose(f)
				do(f)
				backUp(f)
				if gc(f); !slices.Equal(f.data(), had) || !strings.Contains(fmt.Sprint(f.store.Warnings()), "unclaimed.json") {
					t.Fatalf("%d of %d files are left, with the warnings %q", len(f.data()), len(had), f.store.Warnings())
				}
				f.delete("unclaimed.json")
				if gc(f); len(f.data()) > 0 {
					t.Errorf("the data is given up, but %q are left", f.data())
				}
			})
		}
	}
}

func TestFolderWithoutBackupsIsCollected(t *testing.T) {
	t.Parallel()
	f := newFullFolder(t)
	for _, id := range []manifest.ID{f.first, f.second} {
		must(t, f.store.Remove(t.Context(), id))
	}
	if must(t, f.collect()); len(f.data()) > 0 || f.store.Warnings() != nil {
		t.Errorf("%q are left, with the warnings %q", f.data(), f.store.Warnings())
	}
}

// failedJob leaves an object without a manifest.
func (f *fixture) failedJob() {
	ctx := f.t.Context()
	must(f.t, f.store.Pin(ctx, "failed", "a test"))
	_, err := f.store.Files().Create(ctx, fmt.Sprintf("objects/00/%064x", 78), blob.Bytes([]byte("uploaded")))
	must(f.t, errors.Join(err, f.store.CheckClaimed(ctx), f.store.Unpin(ctx, "failed")))
}

func TestFailedFirstJobIsCollected(t *testing.T) {
	t.Parallel()
	ctx, checkpoint := t.Context(), t.TempDir()
	must(t, os.WriteFile(checkpoint+"/000001.sst", make([]byte, 1<<20), 0o644))
	upload := func(f *fixture, opts store.UploadOptions) {
		must(f.t, f.store.Pin(ctx, "job", "a test"))
		w, err := f.store.Writer(ctx, "job")
		must(f.t, err)
		if _, _, err = w.Upload(ctx, checkpoint, opts); len(f.data()) == 0 {
			f.t.Fatalf("nothing was stored: %v", err)
		}
	}
	for name, fail := range map[string]func(*fixture){
		"a backup": (*fixture).failedJob,
		"a killed mirror": func(f *fixture) {
			upload(f, store.UploadOptions{})
			must(f.t, (&store.Mirror{From: f.store, To: f.store, Pin: "job"}).Unpin(ctx))
		},
		"a late upload": func(f *fixture) {
			upload(f, store.UploadOptions{Open: func(path string) (io.ReadCloser, error) {
				file, err := os.Open(path)
				return file, errors.Join(err, f.store.Unpin(ctx, "job"))
			}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fullFolder{fixture: &fixture{t: t, dir: t.TempDir()}}
			files, err := local.Open(f.dir)
			must(t, err)
			defer files.Close()
			f.store, err = store.Create(ctx, files, backuptest.Owner)
			must(t, err)
			fail(f.fixture)
			if must(t, f.collect()); len(f.data()) > 0 || f.store.Warnings() != nil {
				t.Errorf("%q are left, with the warnings %q", f.data(), f.store.Warnings())
			}
		})
	}
}
