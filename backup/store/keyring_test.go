package store_test

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestKeyRingWritesWithOneKeyAndReadsWithAny(t *testing.T) {
	dir := t.TempDir()
	folder, _ := newStore(t)
	older, newer := filepath.Join(dir, "older"), filepath.Join(dir, "newer")
	for _, path := range []string{older, newer} {
		testenv.WriteFile(t, path, store.NewKeyText())
	}
	ring := func(encrypts string, decrypt ...string) *store.Key {
		k, err := store.ReadKeyRing(encrypts, decrypt...)
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	table := backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(1, 200, 1000)}
	type written struct {
		id     manifest.ID
		sealed []byte
		keyID  string
	}
	var all []written
	for _, k := range []*store.Key{ring(older), ring(newer, older), ring("", older, newer)} {
		s := folder.WithKey(k)
		sealed, keyID, err := s.Seal([]byte("log"))
		if err != nil || keyID != k.ID() {
			t.Fatalf("sealed with %q, want %q: %v", keyID, k.ID(), err)
		}
		all = append(all, written{backuptest.Make(t, s, table).ID, sealed, keyID})
	}
	for _, k := range []*store.Key{nil, ring(older), ring(newer), ring(newer, older), ring("", older)} {
		s := folder.WithKey(k)
		for _, w := range all {
			want := store.ErrNoKey
			if w.keyID == "" || slices.Contains(k.IDs(), w.keyID) {
				want = nil
			}
			m, err := s.Manifest(t.Context(), w.id)
			if err != nil {
				t.Fatal(err)
			}
			_, verifyErr := s.Verify(t.Context(), m, store.VerifyOptions{})
			fetchErr := s.Fetch(t.Context(), m.Tables[0].Partitions[0].Files, t.TempDir(), store.FetchOptions{})
			_, unsealErr := s.Unseal(w.sealed, w.keyID, "segment")
			for _, err := range []error{verifyErr, fetchErr, unsealErr} {
				if !errors.Is(err, want) {
					t.Errorf("the keys %v on what %q has encrypted: %v, want %v", k.IDs(), w.keyID, err, want)
				}
			}
		}
	}
}
