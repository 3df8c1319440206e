package restore

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/hlc"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// folderOfUsers has one backup of the table users, whose id is 1.
func folderOfUsers(t *testing.T) (dir string, _ *store.Store, _ archive.Backup) {
	dir = t.TempDir()
	files, err := local.Open(dir)
	must(t, err)
	t.Cleanup(func() { _ = files.Close() })
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	must(t, err)
	m := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(1, 5, 10)})
	return dir, s, archive.Backup{ID: m.ID, Table: 1}
}

func TestSurprisingResultsAreWarnedOf(t *testing.T) {
	dir, s, base := folderOfUsers(t)
	planner, err := archive.NewPlanner(t.Context(), s)
	must(t, err)
	want := func(spec Spec, plan archive.Plan, words string) {
		t.Helper()
		plan.Base = &base
		got, err := (&planning{Spec: spec, planner: planner}).warningsOf(t.Context(), &plan)
		if text := strings.Join(got, "\n"); err != nil || !strings.Contains(text, words) || words == "" && text != "" {
			t.Errorf("%+v: got %q, %v; want %q", spec, got, err, words)
		}
	}
	after := func(d time.Duration) hlc.Timestamp { return hlc.Of(base.ID.Time().Add(d)) }
	fresh := archive.Plan{Until: after(time.Minute), Moment: &archive.Moment{At: after(55 * time.Second)}}
	want(Spec{Latest: true}, fresh, "")
	want(Spec{Latest: true}, archive.Plan{Until: after(50 * time.Second)}, "50s older")
	want(Spec{}, archive.Plan{Abandoned: true}, "not of the live table's history")

	future := time.Now().Add(time.Hour).UTC()
	stamp, day := future.Format("20060102T150405.000000Z"), filepath.Join(dir, "archive", "1", future.Format("20060102"))
	must(t, os.MkdirAll(day, 0o700))
	must(t, os.WriteFile(filepath.Join(day, stamp+"_"+stamp+"-n1-0123456789abcdef.log"), nil, 0o600))
	want(Spec{Latest: true}, fresh, "a clock was ahead")
	want(Spec{Latest: true, Exact: true}, fresh, "")
}

func TestRenamedTableIsFoundByItsFormerName(t *testing.T) {
	_, s, _ := folderOfUsers(t)
	known := Known{ClusterUUID: backuptest.Owner.UUID, Tables: map[string]int32{"people": 1}}
	_, err := (&Spec{Table: "copy", Source: "people"}).Plan(t.Context(), s, known)
	if !errors.Is(err, ErrNoSource) || !strings.Contains(err.Error(), "--source users --source-id 1") {
		t.Errorf("got %v", err)
	}
}
