package protection

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

func TestAMirrorThatItsScheduleHasLeftIsNotCurrent(t *testing.T) {
	w := newWorld(t) // all its URLs lead to one directory
	startMirror := func() {
		spec, _ := json.Marshal(mirror.Spec{From: w.url, To: w.url + "-mirror"})
		w.jobs = append(w.jobs, admin.Job{Kind: mirror.Kind, Phase: "running", State: mirror.Running, Spec: spec})
	}
	want := func(fix string) {
		t.Helper()
		m := w.monitor()
		p := w.ask(m)
		for slices.ContainsFunc(p.Folders, func(d admin.BackupFolder) bool { return d.State == admin.FolderReading }) {
			p = w.ask(m)
		}
		got := p.Tables[0].Problems
		if len(got) != min(len(fix), 1) || fix != "" && (!got[0].OfMirror(remoteURL+"-mirror") || !strings.Contains(got[0].Fix, fix)) {
			t.Errorf("want %q: %+v", fix, got)
		}
	}
	w.scheduled()
	startMirror()
	want("")
	w.url += "2"
	w.scheduled()
	want("mirror start")
	startMirror()
	want("mirror stop")
}
