package backup

import (
	"errors"
	"io"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestBackupRemovedAfterItsManifestWasReadIsNotDamaged(t *testing.T) {
	dir := t.TempDir()
	files, err := local.Open(dir)
	testenv.Must(t, err)
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	testenv.Must(t, err)
	first := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 2, Rows: backuptest.Rows(1, 400, 400)})
	second := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 2, Rows: backuptest.Rows(2, 400, 400)})
	testenv.Must(t, s.Remove(t.Context(), first.ID))
	_, err = s.Sweep(t.Context(), false)
	testenv.Must(t, err)

	a := app.New(nil, nil, io.Discard, io.Discard)
	if _, err := diffTable(t.Context(), a, s, "users", first, second, 0); !errors.Is(err, store.ErrNoBackup) {
		t.Errorf("diff: %v", err)
	}
	var v backupVerdict
	if err := verifyOne(t.Context(), a, s, first, false, false, &v); !errors.Is(err, store.ErrNoBackup) || len(v.Problems) > 0 {
		t.Errorf("verify: %d problems, %v", len(v.Problems), err)
	}
	if notes, err := filepath.Glob(filepath.Join(dir, "damaged", "*", "*")); len(notes) > 0 || err != nil {
		t.Errorf("noted as damaged: %v, %v", notes, err)
	}
}
