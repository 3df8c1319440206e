package protection

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

func TestOnlyATestOfTheSameFolderClearsAFailure(t *testing.T) {
	const mirrorURL = "hdfs://far:8020/backups"
	now := time.Now().Add(time.Hour) // after the backup
	test := func(from, failure string, ago time.Duration, tables ...string) admin.Job {
		spec, _ := json.Marshal(restore.RehearsalSpec{From: from, Tables: tables})
		j := admin.Job{Kind: restore.RehearsalKind, Phase: "done", Spec: spec, CreateUnix: now.Add(-ago).Unix(), EndUnix: now.Add(-ago).Unix()}
		if tables == nil {
			tables = []string{"orders", "users"}
		}
		data := map[string]any{"rehearse": tables, "done": len(tables)}
		if failure != "" {
			j.Phase, data["failed"] = "failed", []string{"table " + failure + ": digests differ"}
		}
		j.Data, _ = json.Marshal(data)
		return j
	}
	failed := test(remoteURL, "users", time.Minute)
	// The first cannot list the folder, and the second loses the folder after one table.
	neverBegan, stopped := test(remoteURL, "orders", 0), test(remoteURL, "orders", 0)
	neverBegan.Data, stopped.Data = nil, []byte(`{"rehearse": ["orders", "users"], "done": 1}`)
	for name, c := range map[string]struct {
		jobs     []admin.Job // newest first
		passed   bool        // after the failure
		state    string
		problems int
	}{
		"failed":                       {[]admin.Job{failed}, false, admin.RecoverableUnknown, 1},
		"failed twice":                 {[]admin.Job{test(remoteURL, "users", 0), failed}, false, admin.RecoverableUnknown, 1},
		"passed before":                {[]admin.Job{failed, test(remoteURL, "", time.Hour)}, false, admin.RecoverableUnknown, 1},
		"its mirror passed":            {[]admin.Job{test(mirrorURL, "", 0), failed}, true, admin.RecoverableUnknown, 1},
		"another table passed":         {[]admin.Job{test(mirrorURL, "", 0), test(remoteURL, "", 0, "orders"), failed}, true, admin.RecoverableUnknown, 1},
		"a later test never began":     {[]admin.Job{test(mirrorURL, "", 0), neverBegan, failed}, true, admin.RecoverableUnknown, 1},
		"a later test stopped":         {[]admin.Job{test(mirrorURL, "", 0), stopped, failed}, true, admin.RecoverableUnknown, 1},
		"passed during the failed one": {[]admin.Job{test(remoteURL, "", 2*time.Minute), failed}, true, admin.RecoverableUnknown, 1},
		"passed":                       {[]admin.Job{test(remoteURL+"/", "", 0), failed}, true, admin.RecoverableOK, 0},
		"passed, and another failed":   {[]admin.Job{test(remoteURL, "orders", 0), failed}, true, admin.RecoverableOK, 0},
		"an unused folder failed":      {[]admin.Job{test(mirrorURL, "users", time.Minute)}, false, admin.RecoverableOK, 1},
		"and then the used one passed": {[]admin.Job{test(remoteURL, "", 0), test(mirrorURL, "users", time.Minute)}, true, admin.RecoverableOK, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.scheduled()
			w.jobs = c.jobs
			if c.passed {
				w.verified = map[string]time.Time{"users": now}
			}
			if got := w.ask(w.monitor()).Tables[0]; got.Recoverable[0].State != c.state || len(got.Problems) != c.problems {
				t.Errorf("got %+v and %+v, want %s and %d problems", got.Recoverable, got.Problems, c.state, c.problems)
			}
		})
	}
}

func TestLinkDoesNotHideThatBackupsHaveStopped(t *testing.T) {
	w := newWorld(t)
	w.link(admin.LinkRunning, 0)
	w.scheduled()
	warnings := func() string { return strings.Join(w.ask(w.monitor()).Tables[0].Recoverable[0].Warnings, "\n") }
	if got := warnings(); got != "" {
		t.Errorf("with a schedule: %s", got)
	}
	w.schedules = nil
	if got := warnings(); !strings.Contains(got, "no schedule or log archive") {
		t.Errorf("without one: %q", got)
	}
}

func TestRangeSaysThatAnotherClusterMayHaveBeenTheWriter(t *testing.T) {
	standby := writers.Other{}.Next("rome", time.Now().Add(-time.Hour))
	before, within := standby.Next("", time.Now().Add(-time.Minute)), standby.Next("", time.Now().Add(time.Minute))
	for name, c := range map[string]struct{ table, folder, want writers.Other }{
		"always the writer":           {},
		"the writer before the range": {table: before, folder: standby},
		"the writer again":            {table: within, want: within},
		"a standby":                   {table: standby, want: standby},
		"only the folder knows":       {table: before, folder: within, want: within},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.scheduled()
			w.tables[0].OtherWriter = c.table
			_, err := w.store().NoteWriters(t.Context(), map[int32]writers.Live{1: {Other: c.folder}}, time.Now())
			must(t, err)
			if got := w.ask(w.monitor()).Tables[0].Recoverable[0].OtherWriter; got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestFailedRestoreTestAsksForABackupAndThenForATest(t *testing.T) {
	w := newWorld(t)
	w.scheduled()
	spec, _ := json.Marshal(restore.RehearsalSpec{From: remoteURL})
	for want, ended := range map[string]time.Duration{"backup create": time.Minute, "backup rehearse": -time.Minute} {
		w.jobs = []admin.Job{{
			Kind: restore.RehearsalKind, Phase: "failed", Spec: spec, Data: []byte(`{"failed": ["table users: digests differ"]}`),
			CreateUnix: time.Now().Add(ended).Unix(), EndUnix: time.Now().Add(ended).Unix(),
		}}
		got := w.ask(w.monitor()).Tables[0]
		if !strings.Contains(got.Problems[0].Fix, want) || (got.Recoverable[0].State == admin.RecoverableOK) != (ended < 0) {
			t.Errorf("want %s: %+v", want, got)
		}
	}
}
