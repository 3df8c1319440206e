package store_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// Release 0.3.0 uploads tables unverified. An object is named after its content, so no intact table maps to it.
func TestObjectOfADamagedTableIsNotReused(t *testing.T) {
	s, _ := newStore(t)
	dir := filepath.Join(t.TempDir(), "checkpoint")
	backuptest.Checkpoint(t, dir, backuptest.Rows(1, 500, 400))
	p := backuptest.Describe(t, dir, 1)
	tables, _ := filepath.Glob(filepath.Join(dir, "*.sst"))
	flip := func() {
		data, err := os.ReadFile(tables[0])
		must(t, err)
		data[len(data)/2] ^= 1
		must(t, os.WriteFile(tables[0], data, 0o600))
	}
	must(t, s.Pin(t.Context(), "pin", "test"))
	w, err := s.Writer(t.Context(), "pin")
	must(t, err)
	flip()
	if _, sent, err := w.Upload(t.Context(), dir, store.UploadOptions{}); err != nil || sent.NewObjects == 0 {
		t.Fatalf("%+v: %v", sent, err)
	}
	checked := store.UploadOptions{Hashes: new(store.Hashes), Open: func(path string) (io.ReadCloser, error) { return damage.OpenChecked(engine.OSFS, path) }}
	if _, _, err := w.Upload(t.Context(), dir, checked); !errors.Is(err, damage.ErrTable) {
		t.Fatalf("the same damaged table: %v", err)
	}
	flip()
	p.Files, _, err = w.Upload(t.Context(), dir, checked)
	must(t, err)
	read(t, s, &p, store.FetchOptions{})
}
