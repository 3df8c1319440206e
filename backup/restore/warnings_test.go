package restore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var must = testenv.Must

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
	want(Spec{}, archive.Plan{Abandoned: true}, "is not in the live table's history, so this restores writes that the table has lost; with")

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

// After a disk rollback, a new table gets the id of one that was lost, and perhaps its name.
func TestAnIDIsNoIdentity(t *testing.T) {
	_, s, lost := folderOfUsers(t) // as an earlier release made it
	created := time.Now().Add(time.Minute).Unix()
	known := Known{
		ClusterUUID: backuptest.Owner.UUID, Tables: map[string]int32{"users": 1}, Incarnations: map[int32]archive.Incarnation{1: {Created: created}},
	}
	if _, err := (&Spec{Table: "users", Latest: true}).Plan(t.Context(), s, known); !errors.Is(err, ErrReplaced) {
		t.Errorf("the latest state of the new table: %v", err)
	}

	carts := backuptest.Make(t, s, backuptest.Table{Name: "carts", Partitions: 1, CreatedUnix: created})
	plan, err := (&Spec{Table: "users", AtMicros: uint64(carts.CutMicros)}).Plan(t.Context(), s, Known{})
	if !errors.Is(err, archive.ErrNoLog) || !strings.Contains(err.Error(), string(lost.ID)) {
		t.Errorf("users at the time of the backup of carts: %+v, %v", plan, err)
	}

	backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 1, CreatedUnix: created + 1})
	names, err := new(RehearsalSpec).TablesIn(t.Context(), s)
	if want := []string{"carts", "users", "users (id 1, backup " + string(lost.ID) + ")"}; err != nil || !slices.Equal(names, want) {
		t.Fatalf("a restore test takes %q, %v", names, err)
	}
	if name, id, backup := parseRehearsed(names[2]); name != "users" || id != 1 || backup != lost.ID {
		t.Errorf("got %q, %d, %q", name, id, backup)
	}
}
