package clitest

import (
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/keys"
)

// NewBackups makes a folder with two backups of users: between them one row was removed and one was changed.
func NewBackups(t *testing.T) (dir string, first, second *manifest.Manifest) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "east")
	files, err := local.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	if err != nil {
		t.Fatal(err)
	}
	rows := backuptest.Rows(1, 400, 400)
	table := backuptest.Table{Name: "users", Partitions: 2, Rows: rows}
	first = backuptest.Make(t, s, table)
	key := func(hash string) string { return string(keys.Encode([]byte(hash), []byte("s0"))) }
	delete(rows, key("user00001"))
	v := rows[key("user00002")]
	v.Data = []byte("changed")
	rows[key("user00002")] = v
	second = backuptest.Make(t, s, table, backuptest.Table{Name: "visits", Partitions: 1})
	return dir, first, second
}
