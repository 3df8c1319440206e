package create

import (
	"context"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestLinkedTableThatIsPurgedDuringItsBackupStaysInDoubt(t *testing.T) {
	files, err := openLocal(t.Context(), t.TempDir())
	testenv.Must(t, err)
	defer files.Close()
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	testenv.Must(t, err)
	w := &Worker{Writers: func(context.Context, writers.Query) (map[int32]writers.Live, error) {
		return map[int32]writers.Live{1: {}}, nil
	}}
	m := &manifest.Manifest{Tables: []manifest.Table{{ID: 1, Linked: true}, {ID: 2, Linked: true}, {ID: 3}}}
	testenv.Must(t, w.noteWriters(t.Context(), s, m))
	if noted, err := s.Writers(t.Context(), 0); err != nil || len(noted) != 1 || !noted[2].Silence.Continues() {
		t.Errorf("%+v, %v", noted, err)
	}
}
