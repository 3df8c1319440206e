package linker

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/testenv/certs"
)

// The remote cluster does not trust this one yet, and there is no link.
func TestPreflightOfANodeCA(t *testing.T) {
	keys, far, clients := certs.Node(t, "paris"), certs.Node(t, "rome"), certs.Node(t, "clients").CAs()
	peer := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	presented, _ := far.Current()
	peer.TLS = &tls.Config{Certificates: []tls.Certificate{*presented}}
	peer.StartTLS()
	defer peer.Close()
	secured := Own{Cluster: "paris", Keys: keys, ClientCAs: clients, Authorizes: true}
	for want, c := range map[string]struct {
		own Own
		cas pki.CAs
	}{
		"":                           {secured, far.CAs()},
		"does not match the node_ca": {secured, certs.Node(t, "outdated").CAs()},
		"are admins of the other":    {secured, slices.Concat(far.CAs(), keys.CAs())},
		"could act as any client":    {secured, slices.Concat(far.CAs(), clients)},
		"needs tls.client_ca_file":   {Own{}, far.CAs()},
	} {
		var q admin.LinkCheck
		q.Remotes = []admin.Remote{{Name: "rome", ID: 2, Meta: []string{peer.Listener.Addr().String()}, NodeCA: c.cas.PEM()}}
		found := Preflight(t.Context(), &q, c.own, true, true)
		if (want == "") != (len(found) == 0) || want != "" && !(found[0].Blocks && strings.Contains(found[0].What, want)) {
			t.Errorf("want %q: %+v", want, found)
		}
	}
}
