package protection

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// Either a table or the folder has the finding, whichever tables exist.
func TestAFolderThatFailsIsAFindingWithoutItsTables(t *testing.T) {
	faults := map[string]struct {
		plant func(*world)
		want  kind
	}{
		"intact":     {func(*world) {}, kind{}},
		"missing":    {func(w *world) { w.remove("") }, folderMissing},
		"unreadable": {func(w *world) { w.openErr = errors.New("connection refused") }, folderUnreadable},
		"replaced":   {func(w *world) { w.expected = "uuid/1" }, folderMissing},
		"foreign":    {func(w *world) { w.uuid = "another" }, folderMissing},
		"older copy": {func(w *world) { w.schedules[0].GoodUnix += 3600 }, folderMissing},
		"never freed": {func(w *world) {
			data, _ := json.Marshal(retention.Outcome{Failure: "permission denied"})
			w.jobs = []admin.Job{{Kind: create.Kind, Phase: "done", Spec: w.schedules[0].Spec, Data: data}}
		}, retentionFailed},
	}
	for name, c := range faults {
		for _, tables := range []string{"live", "dropped", "another"} {
			for _, noLog := range []bool{false, true} {
				w := newWorld(t)
				w.scheduled()
				w.schedules[0].Spec, _ = json.Marshal(create.Spec{To: w.url, Tables: []string{"users"}, Schedule: "nightly", KeepSeconds: 3600, NoLog: noLog})
				w.ask(w.monitor())
				switch tables {
				case "dropped":
					w.tables = nil
				case "another":
					w.tables[0].ID, w.tables[0].Name = 2, "orders"
				}
				c.plant(w)
				p := w.ask(w.monitor())
				found := p.Folders[0].Findings
				if tables == "live" {
					if len(found) > 0 {
						t.Errorf("%s: the folder repeats its table's finding: %+v", name, found)
					}
					if found = p.Tables[0].Findings; (len(found) == 0) != (c.want.code == "") {
						t.Errorf("%s: the live table has the findings %+v", name, found)
					}
					continue
				}
				if c.want.code == "" && len(found) > 0 || c.want.code != "" && !slices.ContainsFunc(found, func(f admin.Finding) bool { return f.Code == c.want.code }) {
					t.Errorf("%s, table %s, no log %t: want %q, got %+v", name, tables, noLog, c.want.code, found)
				}
				if w.schedules = nil; len(w.ask(w.monitor()).Folders[0].Findings) > 0 {
					t.Errorf("%s, table %s: a finding outlasts the schedule", name, tables)
				}
			}
		}
	}
}

func TestAFolderThatNoBackupHasCreatedIsNoFinding(t *testing.T) {
	w := newWorld(t)
	spec, _ := json.Marshal(create.Spec{To: w.url, All: true, Schedule: "nightly"})
	w.schedules, w.tables = []admin.Schedule{{Name: "nightly", Kind: create.Kind, Spec: spec}}, nil
	w.remove("")
	if p := w.ask(w.monitor()); p.Folders[0].State != admin.FolderMissing || p.HasFolderFindings() {
		t.Errorf("%+v", p.Folders)
	}
}

func TestALostMirrorOfDroppedTablesIsAFinding(t *testing.T) {
	const to = "hdfs://far:8020/mirror"
	spec, _ := json.Marshal(create.Spec{To: remoteURL, All: true, Schedule: "nightly"})
	copies, _ := json.Marshal(mirror.Spec{From: remoteURL, To: to})
	f := facts{
		schedules: []admin.Schedule{{Name: "nightly", Kind: create.Kind, Spec: spec}},
		jobs:      []admin.Job{{Kind: mirror.Kind, State: mirror.Running, Spec: copies}},
	}
	f.folders = f.knownFolders(nil)
	origin, d := f.folderAt(remoteURL), f.folderAt(to)
	origin.contents, d.contents = new(contents), new(contents)
	d.setState(errGone)
	for want, err := range []error{errGone, nil} { // an origin without a first backup has nothing to copy
		if origin.setState(err); len(f.judgeFolder(d, f.backupPlans())) != want {
			t.Errorf("the origin is %s: %+v", origin.State, f.judgeFolder(d, f.backupPlans()))
		}
	}
	d.setState(nil)
	d.mirror.Data = json.RawMessage(`{"folder": "own"}`)
	for want, identity := range []string{"own", "other"} {
		if d.identity = identity; len(f.judgeFolder(d, f.backupPlans())) != want {
			t.Errorf("in the %s folder: %+v", identity, f.judgeFolder(d, f.backupPlans()))
		}
	}
}
