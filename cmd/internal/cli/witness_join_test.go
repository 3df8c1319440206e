package cli_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/linker"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
	"github.com/pegasuskv/pegasus/internal/services/linker/trust"
	"github.com/pegasuskv/pegasus/internal/services/witness"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/certs"
)

// joinable is a witness that has set itself up.
type joinable struct {
	dir, addr, id string
	entry         links.Witness
	stop          func()
}

func (w *joinable) file() string { return filepath.Join(w.dir, witness.JoinFile) }

func (w *joinable) start(t *testing.T) {
	w.stop = serve(t, "witness", "--data-dir", w.dir, "--listen", w.addr, "--advertise", w.addr)
	testenv.Eventually(t, "the witness answers", func(ctx context.Context) (err error) {
		if w.entry, err = trust.Witness(ctx, w.file(), true); err == nil {
			w.id, err = linkplan.WitnessID(ctx, &w.entry)
		}
		return err
	})
}

// expect reports a link with some keys, as a cluster.
func (w *joinable) expect(t *testing.T, what string, keys *pki.Keyring, as *links.Cluster, served bool) {
	t.Helper()
	stored, _ := json.Marshal(w.entry)
	var remotes linker.Remotes
	if keys != nil {
		remotes.Node = &pki.Node{Keys: keys}
	}
	_, err := remotes.AskWitness(t.Context(), stored, &admin.WitnessQuery{
		Witness: w.id, From: admin.WitnessCluster{Name: as.Name, ID: as.ID},
		Links: []admin.WitnessReport{{Link: "users", Peer: admin.WitnessCluster{Name: "far", ID: 9}, Enrolment: 1, LeaseMS: 1, LongestMS: 1}},
	})
	if served && err != nil || !served && !admin.Refused(err, http.StatusForbidden) {
		t.Errorf("%s: %v", what, err)
	}
}

func TestAClusterSpeaksOnlyAsItself(t *testing.T) {
	w := &joinable{dir: t.TempDir(), addr: testenv.FreeAddr(t)}
	w.start(t)
	renewed, ofRome := certs.Node(t, "renewed"), certs.Node(t, "rome")
	ofParis := certs.Node(t, "paris", renewed)
	paris, rome := &links.Cluster{Name: "paris", ID: 1, NodeCA: ofParis.CAs()[:1].PEM()}, &links.Cluster{Name: "rome", ID: 2, NodeCA: ofRome.CAs().PEM()}
	for _, dryRun := range []bool{true, false, false} {
		_, err := trust.Witness(t.Context(), w.file(), dryRun, paris, rome)
		testenv.Must(t, err)
		w.expect(t, fmt.Sprint("after a join with dry run ", dryRun), ofRome, rome, !dryRun)
	}
	w.expect(t, "no certificate", nil, paris, false)
	w.expect(t, "rome as paris", ofRome, paris, false)
	w.expect(t, "a CA that paris has not announced", renewed, paris, false)
	w.expect(t, "paris with both CAs", ofParis, paris, true)

	before := w.entry
	w.stop()
	testenv.Must(t, os.Remove(w.file()))
	if w.start(t); w.entry != before {
		t.Error("a restart with a new secret has changed the witness's entry")
	}
	w.expect(t, "paris with only the new CA", renewed, paris, true)
	w.expect(t, "the CA that paris has dropped", ofParis, paris, false)
	for _, name := range []string{"join", "ca.key"} {
		if info, err := os.Stat(filepath.Join(w.dir, name)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
}

func TestWrongJoinsAreRefused(t *testing.T) {
	w := &joinable{dir: t.TempDir(), addr: testenv.FreeAddr(t)}
	w.start(t)
	text := testenv.ReadFile(t, w.file())
	join, err := witness.ParseJoin(text)
	testenv.Must(t, err)
	ca := certs.Node(t, "paris").CAs().PEM()
	for _, c := range []struct{ join, nodeCA, want string }{
		{strings.Replace(join.Text(), "@", "A@", 1), ca, "the secret in the join string is wrong"},
		{strings.Replace(join.Text(), join.Pin, strings.Repeat("0", 64), 1), ca, "is not the witness that made"},
		{join.Text()[1:], ca, "want the join string"},
		{w.addr, ca, "want the join string"},
		{join.Text(), "ca.crt", "is not PEM"},
		{join.Text(), "", "--insecure"},
		{w.addr, "", "--insecure"},
	} {
		_, err := trust.Witness(t.Context(), c.join, false, &links.Cluster{Name: "paris", ID: 1, NodeCA: c.nodeCA})
		if got := fmt.Sprint(err); !strings.Contains(got, c.want) || strings.Contains(got, join.Secret) {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestUnsecuredClustersUseAPlainWitness(t *testing.T) {
	addr := testenv.FreeAddr(t)
	serve(t, "witness", "--data-dir", t.TempDir(), "--listen", addr)
	testenv.Eventually(t, "its entry works", func(ctx context.Context) error {
		entry, err := trust.Witness(ctx, addr, false, &links.Cluster{Name: "paris", ID: 1})
		if err == nil {
			_, err = linkplan.WitnessID(ctx, &entry)
		}
		return err
	})
}
