package protection

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func (w *world) timeline(m *Monitor, table string) admin.Timeline {
	timeline, err := m.Timeline(w.t.Context(), table)
	must(w.t, err)
	return timeline
}

// A folder that is missing or unreadable is the problem only of tables that may be in it.
func TestFoldersBelongToTheirTables(t *testing.T) {
	spec, _ := json.Marshal(create.Spec{To: remoteURL, Tables: []string{"users"}})
	for _, c := range []struct {
		name    string
		arrange func(*world, *Monitor)
		carts   bool // the other table may be in the folder
	}{
		{"a job names its tables", func(w *world, _ *Monitor) {
			w.backUp()
			w.jobs = []admin.Job{{Kind: create.Kind, Phase: "done", Spec: spec, EndUnix: time.Now().Unix()}}
			w.remove("")
		}, false},
		{"a schedule has never run", func(w *world, _ *Monitor) {
			w.schedules = []admin.Schedule{{Name: "nightly", Kind: create.Kind, Spec: spec}}
			w.remove("")
		}, false},
		{"it was read before it failed", func(w *world, m *Monitor) {
			w.backUp()
			w.ask(m)
			w.openErr, w.written = blob.ErrUnavailable, w.written.Add(time.Second) // which ends the pause
		}, false},
		{"it was never read", func(w *world, _ *Monitor) { w.backUp(); w.openErr = blob.ErrUnavailable }, true},
		{"it is gone, and so are its jobs", func(w *world, _ *Monitor) { w.backUp(); w.remove("") }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			w.tables = append(w.tables, admin.Table{ID: 2, Name: "carts", Status: "available", Created: w.tables[0].Created})
			m := w.monitor()
			c.arrange(w, m)
			for _, got := range w.ask(m).Tables {
				want := got.Table == "users" || c.carts
				if strings.Contains(fmt.Sprint(got.Problems), remoteURL) != want {
					t.Errorf("table %s has the problems %+v", got.Table, got.Problems)
				}
				if folders := w.timeline(m, got.Table).Folders; (len(folders) > 0) != want {
					t.Errorf("the timeline of %s has the folders %+v", got.Table, folders)
				}
			}
		})
	}
}

// Both pages name a damaged segment, also if the archive has been stopped.
func TestDamagedLogIsAGap(t *testing.T) {
	w := newWorld(t)
	const layout = "20060102T150405.000000Z"
	at := w.scheduled().ID.Time().Add(time.Millisecond).UTC()
	name := at.Format(layout) + "_" + at.Format(layout) + "-n1-0123456789abcdef.log"
	day := filepath.Join(w.dir, "archive", "1", at.Format("20060102"))
	must(t, os.MkdirAll(day, 0o700))
	must(t, os.WriteFile(filepath.Join(day, name), []byte("PGSUSLOG"), 0o600))
	m := w.monitor()
	got := w.ask(m).Tables[0]
	if got.Status != admin.AtRisk || !strings.Contains(fmt.Sprint(got.Problems), name) {
		t.Errorf("got %+v", got)
	}
	if lane := w.timeline(m, "users").Lanes[0]; len(lane.Gaps) != 1 || !strings.Contains(lane.Gaps[0].Why, name) {
		t.Errorf("got %+v", lane)
	}
}

func TestDeletedLogIsAGap(t *testing.T) {
	w := newWorld(t)
	cut := w.backUp().ID.Time()
	w.archive(admin.LinkRunning)
	w.streams[0].Out.Reached = time.Now().Add(time.Hour)
	m := w.monitor()
	w.ask(m)
	if gaps := w.timeline(m, "users").Lanes[0].Gaps; len(gaps) != 1 || !gaps[0].From.Equal(cut) {
		t.Errorf("got %+v", gaps)
	}
}

func TestClockThatWasAheadIsRedUntilItIsAccepted(t *testing.T) {
	w := newWorld(t)
	w.scheduled()
	w.archive(admin.LinkRunning)
	reached := time.Now().Add(time.Hour)
	w.streams[0].Out.Reached = reached
	got := w.ask(w.monitor()).Tables[0]
	if got.Status != admin.AtRisk || !strings.HasPrefix(got.Problems[0].Fix, "pegasus cluster accept-clock "+reached.UTC().Format(time.RFC3339)) {
		t.Errorf("got %+v", got)
	}
	w.tables[0].ClockAccepted = reached.Add(time.Minute)
	r := w.ask(w.monitor()).Tables[0].Recoverable[0]
	if r.Fix != "" || !strings.Contains(fmt.Sprint(r.Warnings), "cannot select a time") {
		t.Errorf("once it is accepted: %+v", r)
	}
}

// After a disk rollback, a new table gets the id of one that was lost.
func TestBackupsOfAReusedIDProtectNothing(t *testing.T) {
	w := newWorld(t)
	w.scheduled()
	w.tables[0].Created = time.Now().Add(time.Minute)
	m := w.monitor()
	if got := w.ask(m).Tables[0]; got.Status != admin.Unprotected || !strings.Contains(fmt.Sprint(got.Problems), "earlier table") {
		t.Errorf("got %+v", got)
	}
	backuptest.Make(t, w.store(), backuptest.Table{Name: "users", Partitions: 1, CreatedUnix: w.tables[0].Created.Unix()})
	w.written = w.written.Add(time.Second)
	if lanes := w.timeline(m, "users").Lanes; len(lanes) != 2 || lanes[0].Former || !lanes[1].Former || len(lanes[0].Backups) != 1 {
		t.Errorf("got %+v", lanes)
	}
}
