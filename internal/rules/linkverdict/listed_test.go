package linkverdict

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestOlderSecondWriter(t *testing.T) {
	link := func(name, table, readOnly string) admin.Link {
		return admin.Link{LinkPart: admin.LinkPart{
			Name: name, Table: table, Remote: "rome", ReadOnly: readOnly, Stream: new(admin.LinkStream), Inbound: new(admin.LinkInbound),
		}}
	}
	rome := NewListed(&Site{Name: "rome", Links: []admin.Link{
		link("pair", "p", "a standby"), link("both", "b", ""), link("users", "u", "a standby"), link("users-to-oslo", "u", ""),
	}})
	for name, want := range map[string]bool{"pair": false, "both": false, "missing": false, "users": true} {
		if k := link(name, "t", ""); rome.HasOlderSecondWriter(&k) != want {
			t.Errorf("link %s: want %t", name, want)
		}
	}
}
