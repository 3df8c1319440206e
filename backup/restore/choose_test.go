package restore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/local"
)

// A damaged backup may be the one that has the table: the only table of the others is not taken for it.
func TestChooseBesideADamagedBackup(t *testing.T) {
	dir, s, users := folderOfUsers(t)
	visits := backuptest.Make(t, s, backuptest.Table{Name: "visits", Partitions: 1, Rows: backuptest.Rows(2, 5, 10)})
	if err := os.Truncate(filepath.Join(dir, "backups", string(users.ID)+".json"), 10); err != nil {
		t.Fatal(err)
	}
	if id, _, err := (&Spec{Table: "users"}).Choose(t.Context(), s, ""); !errors.Is(err, ErrNoSource) {
		t.Errorf("backup %q is taken for users: %v", id, err)
	}
	if id, _, err := (&Spec{Table: "users", Source: "visits"}).Choose(t.Context(), s, ""); err != nil || id != visits.ID {
		t.Errorf("with a source: backup %q, %v", id, err)
	}
}

func TestWriteBackRecordsDamage(t *testing.T) {
	dir := t.TempDir()
	files, err := local.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	if err != nil {
		t.Fatal(err)
	}
	m := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(1, 300, 400)})
	for f := range m.Files {
		if f.Object != "" {
			if err := os.WriteFile(filepath.Join(dir, "objects", f.Object), make([]byte, f.Bytes), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	if _, err := WriteBack(t.Context(), s, Wanted{Table: &m.Tables[0]}, t.TempDir(), nil, nil); !errors.Is(err, store.ErrDamaged) {
		t.Fatal(err)
	}
	if _, err := (&Spec{Table: "users"}).Plan(t.Context(), s, Known{}); !errors.Is(err, store.ErrDamaged) {
		t.Errorf("the next plan: %v", err)
	}
}
