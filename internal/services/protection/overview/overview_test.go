package overview

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/services/linker/readiness"
)

func wellProtected() *Facts {
	f := &Facts{
		Health: admin.Health{Healthy: true}, NodeLosses: []admin.StopVerdict{{Nodes: []uint32{1}, Safe: true}},
		Standbys: []Standby{{Peer: "rome", Report: readiness.Report{TakeOver: readiness.Yes}}},
		Stamp:    func(t time.Time) string { return t.UTC().Format("05") },
	}
	for i := range int64(2) {
		backup := &admin.Copy{Where: "folder", Reaches: time.Unix(50+i, 0), AgeMS: 1200 * i}
		f.Protection.Tables = append(f.Protection.Tables, admin.TableProtection{
			Table: "t", Status: admin.Protected, Survivor: backup, Restorable: backup,
			Recoverable: []admin.Recoverable{{Folder: "folder", State: admin.RecoverableOK, Since: time.Unix(10+i, 0)}},
		})
	}
	return f
}

func TestTimesHoldForEveryTable(t *testing.T) {
	f := wellProtected()
	if got := f.restore().Summary + "; " + f.siteLoss().Summary; !strings.HasSuffix(got, "from 11 to 50; you would lose up to the last 2s of writes") {
		t.Error(got)
	}
	if f.Protection.Tables[0].Recoverable[0].Since = (time.Time{}); strings.Contains(f.restore().Summary, "from") {
		t.Error("one table's window counts for another")
	}
}

func TestNoAnswerIsBetterThanItsVerdict(t *testing.T) {
	failed := errors.New("refused")
	for want, change := range map[string]func(*Facts, *admin.TableProtection){
		"ok ok ok ok ok":        func(*Facts, *admin.TableProtection) {},
		"problem ok ok ok ok":   func(f *Facts, _ *admin.TableProtection) { f.Health.Healthy = false },
		"warning ok ok none ok": func(f *Facts, _ *admin.TableProtection) { f.Health.Warnings, f.Standbys = []string{"w"}, nil },
		"ok problem ok ok ok": func(f *Facts, _ *admin.TableProtection) {
			f.NodeLosses[0].Safe, f.NodeLosses[0].Problems = false, []string{"p"}
		},
		"ok ok problem ok ok":      func(_ *Facts, p *admin.TableProtection) { p.Status = "of a later release" },
		"ok ok unknown ok unknown": func(f *Facts, _ *admin.TableProtection) { f.ProtectionErr = failed },
		"ok ok ok unknown ok":      func(f *Facts, _ *admin.TableProtection) { f.StandbysErr = failed },
		"ok ok ok problem ok":      func(f *Facts, _ *admin.TableProtection) { f.Standbys[0].TakeOver = readiness.Partly },
		"ok ok ok ok problem":      func(_ *Facts, p *admin.TableProtection) { p.Recoverable[0].State = admin.RecoverableIncomplete },
		"ok ok ok ok warning":      func(_ *Facts, p *admin.TableProtection) { p.Restorable, p.Recoverable = nil, nil },
	} {
		f := wellProtected()
		change(f, &f.Protection.Tables[0])
		var got []string
		for _, a := range f.Answers() {
			got = append(got, a.Verdict)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}

func TestRangeNamesTheLatestOtherWriter(t *testing.T) {
	f := wellProtected()
	first, second := &f.Protection.Tables[0].Recoverable[0], &f.Protection.Tables[1].Recoverable[0]
	first.OtherWriter = writers.Other{Cluster: "rome", Until: time.Unix(30, 0)}
	second.OtherWriter = writers.Other{Cluster: "rome", Until: time.Unix(20, 0)}
	if a := f.restore(); a.Verdict != OK || !strings.Contains(a.Summary, "until 30, cluster rome may have been the writer") {
		t.Errorf("after a failback: %+v", a)
	}
	if second.OtherWriter = second.OtherWriter.Next("rome", time.Unix(25, 0)); !strings.Contains(f.restore().Summary, "may go to cluster rome") {
		t.Errorf("at a standby: %+v", f.restore())
	}
}
