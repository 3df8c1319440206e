package process

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// remedy waits until `link why` names a cause for link one, and returns its remedy.
func (s *linkSite) remedy(cause string) string {
	s.t.Helper()
	var v []admin.Diagnosis
	testenv.Eventually(s.t, "link why to name "+cause, func(context.Context) error {
		v = nil
		code, out := s.link("why", "one", "-o", "json")
		if json.NewDecoder(strings.NewReader(out)).Decode(&v) != nil || code != exitUnhealthy || !strings.Contains(v[0].What, cause) {
			return fmt.Errorf("code %d: %s", code, out)
		}
		return nil
	})
	return v[0].Fix
}

// Each fault is cured by what `link why` says, with its commands run as they are printed.
func TestLinkWhyCuresWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file, kafka := linkSitesAt(t, "", 1, 2, 4)
	a, b := sites[0], sites[1]
	rows := 0
	cured := func() {
		t.Helper()
		a.set(rows, rows+8, "v")
		rows += 8
		equal(t, rows, a, b)
		a.runs("one")
		b.runs("one")
	}
	token := filepath.Join(t.TempDir(), "token")
	succeed(t, os.WriteFile(token, []byte("secret"), 0o600))
	a.killOne(0, func() {
		editFile(t, a.nodes[0].Config, "listen:", fmt.Sprintf("export: {token_file: %q}\nlisten:", token))
	})
	a.set(0, 1, "v")
	file.add(linksfile.Link{Name: "one"})

	b.does("apply", "-f", file.save()) // at the target alone, and without the token
	if fix := b.remedy("token is missing"); !strings.Contains(fix, "export.token_file") {
		t.Errorf("the token is not named: %s", fix)
	}
	file.Clusters[0].Keys = "token: {env: UNSET_LINK_TOKEN}"
	b.does("apply", "-f", file.save())
	fix := b.remedy("UNSET_LINK_TOKEN")
	file.Clusters[0].Keys = fmt.Sprintf("token: {file: %q}", token)
	obey(t, fix, "apply", file)
	cured()

	for _, s := range sites {
		s.must("pause", "one")
		obey(t, b.remedy("paused"), "resume", file)
		cured()
	}

	a.set(0, 1, "the last record before the removal goes to one partition of the target")
	a.must("rm", "one", "--yes")
	fix = b.remedy("is silent")
	a.set(0, rows, "while the link is removed")
	obey(t, fix, "apply", file)
	cured()

	a.must("rm", "one", "--yes")
	b.remedy("is silent") // until its node has heard of the removal, the source would serve the resync
	b.must("seed", "one")
	if k, err := b.status("one"); err != nil || k.In.State == admin.LinkRunning {
		t.Errorf("a link that waits for a resync shows its earlier state: %+v, %v", k.In, err)
	}
	obey(t, b.remedy("does not publish"), "apply", file)
	cured()

	b.must("rm", "one", "--yes")
	file.Links[0].Keys = "on_existing: merge"
	obey(t, a.remedy("missing at one end"), "apply", file)
	cured()

	spoil(t, b)
	obey(t, b.remedy("is unreadable"), "resync", file)
	cured()

	kafka.stop()
	if fix := b.remedy("is failing"); !strings.Contains(fix, "brokers reachable") {
		t.Error(fix)
	}
	kafka.start()
	cured()

	// The remaining states print one of the commands above, or one that changes nothing in a healthy link.
	for state, c := range linkverdict.States {
		if strings.Contains(c.Fix, "pegasus ") && state != "unreadable" && state != "catching-up" { // this source has no backups
			obey(t, strings.NewReplacer("{link}", "one", "{source}", "--meta "+a.metas[0], "{target}", "--meta "+b.metas[0]).Replace(c.Fix), "", file)
		}
	}
}
