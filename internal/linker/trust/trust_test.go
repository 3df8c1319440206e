package trust

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/links"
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
