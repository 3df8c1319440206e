package linker

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/transport/tlstest"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// linkedPeer is the control plane of another cluster, and what this one knows of it.
type linkedPeer struct {
	*httptest.Server
	status   atomic.Int32                  // of its responses; 0 = it drops connections
	failure  atomic.Pointer[admin.Failure] // their body
	entry    links.Cluster
	refusals Refusals
}

func issueFiles(t *testing.T, ca *tlstest.Authority) tlstest.Files {
	return ca.Issue(t, t.TempDir(), 2, time.Now().Add(time.Hour))
}

// newLinkedPeer starts a peer that accepts everything. A nil configure makes it speak plaintext.
func newLinkedPeer(t *testing.T, configure func(*tls.Config)) *linkedPeer {
	p, ca := new(linkedPeer), tlstest.NewAuthority(t)
	p.status.Store(http.StatusOK)
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		status := int(p.status.Load())
		if status == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(cmp.Or(p.failure.Load(), new(admin.Failure)))
	}))
	p.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	own, theirs := issueFiles(t, ca), issueFiles(t, ca)
	pair, err := tls.LoadX509KeyPair(theirs.Cert, theirs.Key)
	if err != nil {
		t.Fatal(err)
	}
	if configure == nil {
		p.Start()
	} else {
		p.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
		configure(p.TLS)
		p.StartTLS()
	}
	t.Cleanup(p.Close)
	p.entry = links.Cluster{
		Name: "rome", Meta: []string{p.Listener.Addr().String()}, Secured: true,
		TLS: links.TLS{CAFile: own.CA, CertFile: own.Cert, KeyFile: own.Key},
	}
	return p
}

// check runs one check, which a short timeout keeps from retrying, and returns the reported reason.
func (p *linkedPeer) check(t *testing.T) string {
	config, err := json.Marshal(p.entry)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 150*time.Millisecond)
	defer cancel()
	p.refusals.check(ctx, map[string]admin.Remote{"users": {Name: p.entry.Name, Meta: p.entry.Meta, Config: config}})
	return p.refusals.Of(p.entry.Name)
}

// await checks until the reason contains want, or is empty if want is.
func (p *linkedPeer) await(t *testing.T, want string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; {
		got := p.check(t)
		if got == want || want != "" && strings.Contains(got, want) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the reason is %q, want %q", got, want)
		}
	}
}

func TestPeerCheckReportsBadCredentials(t *testing.T) {
	accept := func(*tls.Config) {}
	distrust := func(version uint16) func(*tls.Config) {
		return func(c *tls.Config) {
			c.MaxVersion, c.ClientAuth, c.ClientCAs = version, tls.RequireAndVerifyClientCert, x509.NewCertPool()
		}
	}
	other := issueFiles(t, tlstest.NewAuthority(t))
	for name, c := range map[string]struct {
		server func(*tls.Config)
		spoil  func(*links.Cluster)
		want   string
	}{
		"mismatched key":   {accept, func(c *links.Cluster) { c.TLS.KeyFile = other.Key }, "does not match"},
		"CA is not PEM":    {accept, func(c *links.Cluster) { _ = os.WriteFile(c.TLS.CAFile, []byte("text"), 0o600) }, "no PEM"},
		"missing file":     {accept, func(c *links.Cluster) { c.TLS.CAFile += ".gone" }, ".gone"},
		"another CA":       {accept, func(c *links.Cluster) { c.TLS.CAFile = other.CA }, "unknown authority"},
		"alert in TLS 1.2": {distrust(tls.VersionTLS12), func(*links.Cluster) {}, "remote error: tls"},
		"alert in TLS 1.3": {distrust(tls.VersionTLS13), func(*links.Cluster) {}, "remote error: tls"},
		"plaintext peer":   {nil, func(*links.Cluster) {}, "does not use TLS"},
		"alert after a member that is down": {distrust(tls.VersionTLS12), func(c *links.Cluster) {
			down := newLinkedPeer(t, accept)
			down.status.Store(0)
			c.Meta = append(down.entry.Meta, c.Meta...)
			joinFiles(t, c.TLS.CAFile, down.entry.TLS.CAFile)
		}, "remote error: tls"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newLinkedPeer(t, c.server)
			c.spoil(&p.entry)
			p.await(t, c.want)
		})
	}
}

// joinFiles appends the second file to the first.
func joinFiles(t *testing.T, first, second string) {
	var both []byte
	for _, name := range []string{first, second} {
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		both = append(both, data...)
	}
	if err := os.WriteFile(first, both, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestPeerRefusalOutlastsAnOutage(t *testing.T) {
	p := newLinkedPeer(t, func(*tls.Config) {})
	outage := func(want string) {
		t.Helper()
		for _, status := range []int32{0, http.StatusServiceUnavailable} {
			p.status.Store(status)
			if got := p.check(t); got != want {
				t.Fatalf("with status %d the reason is %q, want %q", status, got, want)
			}
		}
	}
	outage("")
	p.status.Store(http.StatusForbidden)
	p.await(t, "403")
	refusal := p.refusals.Of("rome")
	outage(refusal)

	p.entry.TLS.CAFile += ".gone" // a fault of this node hides the refusal only while it lasts
	p.await(t, ".gone")
	p.entry.TLS.CAFile = strings.TrimSuffix(p.entry.TLS.CAFile, ".gone")
	outage(refusal)

	p.status.Store(http.StatusNotFound) // the credentials pass, although the link is not applied there
	p.await(t, "")
	outage("")

	p.status.Store(http.StatusUnauthorized)
	p.await(t, "401")
	if found, changed := p.refusals.check(t.Context(), nil); len(found) > 0 || !changed {
		t.Errorf("without links the reasons are %v, changed: %t", found, changed)
	}
}

// A peer may drop a table, and its link, just before the check asks for that link.
func TestMissingLinkIsNoRefusalOfCredentials(t *testing.T) {
	p := newLinkedPeer(t, func(*tls.Config) {})
	p.status.Store(http.StatusForbidden)
	for _, missing := range []admin.Failure{
		{Error: "reworded", Cause: "no-link"},
		{Error: `permission denied: this cluster has no link "users": apply the link here too`}, // of an older release
	} {
		p.failure.Store(&admin.Failure{Error: "permission denied: east lacks the role link-peer"})
		p.await(t, "lacks the role")
		p.failure.Store(&missing)
		p.await(t, "")
	}
}
