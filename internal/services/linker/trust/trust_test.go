package trust

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/services/witness"
	"github.com/pegasuskv/pegasus/internal/testenv/certs"
)

func TestCheck(t *testing.T) {
	one, other := certs.Node(t, "one").CAs().PEM(), certs.Node(t, "other").CAs().PEM()
	for _, c := range []struct{ paris, rome, want string }{
		{"", "", "<nil>"},
		{one, other, "<nil>"},
		{one, "", "secure rome"},
		{"", one, "secure paris"},
		{one, other + one, `share the CA of nodes "CA of one"`},
	} {
		if err := Check(&links.Cluster{Name: "paris", NodeCA: c.paris}, &links.Cluster{Name: "rome", NodeCA: c.rome}); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}

// A pair keeps the credential files of the links that it adopts.
func TestSecuredClustersAreNotSentToAnInsecureWitness(t *testing.T) {
	byFiles := &links.Cluster{Name: "paris", ID: 1, Secured: true, TLS: links.TLS{CAFile: "ca.crt"}, Token: links.Secret{File: "token"}}
	join := witness.Join{Pin: strings.Repeat("0", 64), Secret: strings.Repeat("A", 26), Address: "127.0.0.1:1"}
	_, err := Witness(t.Context(), join.Text(), true, byFiles)
	if got := fmt.Sprint(err); !strings.Contains(got, "node_ca") || strings.Contains(got, "--insecure") {
		t.Errorf("got %s", got)
	}
}
