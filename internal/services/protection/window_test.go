package protection

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

type storedNotes struct {
	sync.Mutex
	notes retention.Notes
}

func (s *storedNotes) FolderNotes() (retention.Notes, bool) {
	s.Lock()
	defer s.Unlock()
	return s.notes, true
}

func (s *storedNotes) ChangeFolderNotes(_ context.Context, change func(*retention.Notes)) error {
	s.Lock()
	defer s.Unlock()
	change(&s.notes)
	return nil
}

// wantState asks a new monitor, as after a change of leader.
func (w *world) wantState(state string) {
	w.t.Helper()
	if r := w.ask(w.monitor()).Tables[0].Recoverable[0]; r.State != state || r.Since.IsZero() {
		w.t.Fatalf("want %s: %+v", state, r)
	}
}

func TestNewLeaderKnowsOfVanishedBackups(t *testing.T) {
	w := newWorld(t)
	first, second := w.scheduled(), w.backUp()
	w.schedules[0].Spec, _ = json.Marshal(create.Spec{To: w.url, All: true, Schedule: "nightly", KeepSeconds: 3600})
	w.wantState(admin.RecoverableOK)
	for _, folder := range []string{"backups/", "manifest-copies/"} {
		w.remove(folder + string(first.ID) + ".json")
		w.wantState(admin.RecoverableIncomplete)
	}
	schedules := w.schedules
	w.schedules = nil
	w.wantState(admin.RecoverableOK)
	w.schedules = schedules
	w.wantState(admin.RecoverableIncomplete)
	must(t, w.store().AcceptGap(t.Context(), 1, first.ID.Time(), second.ID))
	w.wantState(admin.RecoverableOK)
}

func TestScheduleThatKeepsAllHasAWindow(t *testing.T) {
	w := newWorld(t)
	first, _ := w.scheduled(), w.backUp()
	w.wantState(admin.RecoverableOK)
	w.remove("backups/" + string(first.ID) + ".json")
	w.wantState(admin.RecoverableIncomplete)
	must(t, w.store().Remove(t.Context(), first.ID))
	w.wantState(admin.RecoverableOK)
}

func TestFailedRetentionIsAFinding(t *testing.T) {
	w := newWorld(t)
	w.scheduled()
	for failure, want := range map[string]int{"": 0, "permission denied": 1} {
		data, _ := json.Marshal(retention.Outcome{Failure: failure})
		w.jobs = []admin.Job{{Kind: create.Kind, Phase: "done", Spec: w.schedules[0].Spec, Data: data}}
		if found := w.ask(w.monitor()).Tables[0].Findings; len(found) != want || want > 0 && found[0].Code != retentionFailed.code {
			t.Errorf("%q: %+v", failure, found)
		}
	}
}

func TestAFolderKeepsItsWindowUnderAnotherURL(t *testing.T) {
	w := newWorld(t) // all its URLs lead to one directory
	first, _ := w.scheduled(), w.backUp()
	keep := func() {
		w.schedules[0].Spec, _ = json.Marshal(create.Spec{To: w.url, All: true, Schedule: "nightly", KeepSeconds: 3600})
	}
	keep()
	w.wantState(admin.RecoverableOK)
	w.remove("backups/" + string(first.ID) + ".json")
	w.remove("manifest-copies/" + string(first.ID) + ".json")
	w.url, w.jobs = w.url+"/", nil
	keep()
	all := w.ask(w.monitor()).Tables[0].Recoverable
	if !slices.ContainsFunc(all, func(r admin.Recoverable) bool { return r.Folder == w.url && r.State == admin.RecoverableIncomplete }) {
		t.Errorf("%+v", all)
	}
}

// The archive of a dropped table waits for the next table with its name, and has no table id meanwhile.
func TestWaitingArchivePromisesNoMoreLog(t *testing.T) {
	spec, _ := json.Marshal(create.Spec{To: remoteURL, All: true, Schedule: "nightly", KeepSeconds: 3600})
	waiting := admin.Stream{Table: "users"}
	waiting.Name, waiting.Out.State = archive.StreamPrefix+remoteURL, admin.StreamNoTable
	f := facts{schedules: []admin.Schedule{{Name: "nightly", Cron: "0 0 * * *", Kind: create.Kind, Spec: spec}}, streams: []admin.Stream{waiting}}
	if p, promised := f.promisedIn(remoteURL, nil, nil)[retention.AllTables]; !promised || p.archived {
		t.Errorf("the promise for dropped tables is %+v", p)
	}
}

func TestWarningNamesAllOfAnAcceptedGap(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	var gaps []retention.Gap
	for _, span := range [][2]int64{{1, 2}, {10, 20}, {20, 30}} {
		gaps = append(gaps, retention.Gap{From: at(span[0]), To: at(span[1]), Accepted: true})
	}
	w := windows{byID: map[int32]retention.Window{1: {Gaps: gaps}}, promises: map[int32]promised{1: {}}}
	r := admin.Recoverable{State: admin.RecoverableOK, Until: at(40)}
	w.judge(&r, 1, nil)
	if want := "from " + stamp(at(10)) + " to " + stamp(at(30)); !strings.Contains(r.Warnings[0], want) {
		t.Errorf("got %q, want %s", r.Warnings, want)
	}
}
