package witness

import (
	"crypto/x509"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/certs"
)

func setUpIn(t *testing.T, dir string) *Witness {
	w, err := Open(Options{Dir: dir, Advertise: "oslo:1", Logger: slog.New(slog.DiscardHandler)})
	testenv.Must(t, err)
	return w
}

func TestRestartedWitnessIsTrustedWhateverTheClocksShow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const year = 365 * 24 * time.Hour
		dir := t.TempDir()
		testenv.Must(t, setUpIn(t, dir).Close())
		time.Sleep(year)
		w := setUpIn(t, dir)
		defer w.Close()
		own := w.TLS.Certificates[0]
		ca, err := x509.ParseCertificate(own.Certificate[1])
		testenv.Must(t, err)
		for _, offset := range []time.Duration{-time.Hour, 50 * year} {
			opts := x509.VerifyOptions{Roots: pki.CAs{ca}.Pool(), DNSName: admin.WitnessHost, CurrentTime: time.Now().Add(offset)}
			if _, err := own.Leaf.Verify(opts); err != nil {
				t.Errorf("a cluster whose clock differs by %s: %v", offset, err)
			}
		}
	})
}

func TestWitnessWithALateClockAsksForNoJoin(t *testing.T) {
	keys := certs.Node(t, "paris")
	synctest.Test(t, func(t *testing.T) { // its clock starts in the year 2000
		w := setUpIn(t, t.TempDir())
		defer w.Close()
		testenv.Must(t, w.storeMembers(admin.WitnessMember{WitnessCluster: admin.WitnessCluster{Name: "paris", ID: 1}, NodeCA: keys.CAs().PEM()}))
		r, out := httptest.NewRequest(http.MethodPost, admin.WitnessPath, strings.NewReader(report)), httptest.NewRecorder()
		r.TLS = certs.Presented(keys)
		if w.ServeHTTP(out, r); out.Code != http.StatusUnauthorized || !strings.Contains(out.Body.String(), "clock shows 2000-01-01") {
			t.Errorf("%d %s", out.Code, out.Body)
		}
	})
}
