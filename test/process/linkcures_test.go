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
	"github.com/pegasuskv/pegasus/internal/linkverdict"
	"github.com/pegasuskv/pegasus/internal/testenv"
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
	addLink(t, file, "{name: one, table: users, from: site1, to: site2, kafka: k, replication_factor: 1}")

	b.does("apply", "-f", file) // at the target alone, and without the token
	if fix := b.remedy("token is missing"); !strings.Contains(fix, "export.token_file") {
		t.Errorf("the token is not named: %s", fix)
	}
	editFile(t, file, "id: 1,", "id: 1, token: {env: UNSET_LINK_TOKEN},")
	b.does("apply", "-f", file)
	fix := b.remedy("UNSET_LINK_TOKEN")
	editFile(t, file, "env: UNSET_LINK_TOKEN", "file: "+token)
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
	editFile(t, file, "kafka: k,", "kafka: k, on_existing: merge,")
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
		if strings.Contains(c.Fix, "pegasus ") && state != "unreadable" {
			obey(t, strings.NewReplacer("{link}", "one", "{source}", "--meta "+a.metas[0], "{target}", "--meta "+b.metas[0]).Replace(c.Fix), "", file)
		}
	}
}
