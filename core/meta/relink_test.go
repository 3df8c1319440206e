package meta

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Neither the plain API nor an earlier command line knows of the failover (linkrole.R5).
func TestControlPlaneKeepsTheFailoverOfARemovedLink(t *testing.T) {
	const target = `{"name":"a","table":"u","remote":"rome","inbound":{"source":"u"},"read_only":"a target"}`
	const reversed = `{"name":"a","table":"u","remote":"rome","stream":{"name":"k"}}`
	put := func(c linkCluster, fields, link string) { c.ok("PUT", "/api/v1/links", "{"+fields+set(rome, link)[1:]) }
	remove := func(c linkCluster) { c.ok("DELETE", "/api/v1/links/a", "") }
	for name, tc := range map[string]struct {
		relink  func(linkCluster)
		resumes bool
	}{
		"as before":                     {func(c linkCluster) { remove(c); put(c, "", target) }, true},
		"renamed":                       {func(c linkCluster) { put(c, `"remove":["a"],`, strings.Replace(target, `"a"`, `"b"`, 1)) }, true},
		"reversed, with a strict fence": {func(c linkCluster) { remove(c); put(c, "", strictSource) }, true},
		"reversed before its removal":   {func(c linkCluster) { put(c, "", reversed); remove(c); put(c, "", target) }, true},
		"after many other removals": {func(c linkCluster) {
			remove(c)
			for i := range admin.MaxRemovedLinks {
				set := &c.leader().lead.state.settings
				set.RemovedLinks = append(set.RemovedLinks, admin.RemovedLink{Table: fmt.Sprint(i)})
			}
			put(c, "", strings.Replace(target, `"table":"u"`, `"table":"v"`, 1))
			remove(c)
			put(c, "", target)
		}, true},
		"replaced":   {func(c linkCluster) { remove(c); put(c, `"decided_for":{"a":{"incarnation":"x"}},`, target) }, false},
		"unlinked":   {func(c linkCluster) { remove(c); c.ok("DELETE", "/api/v1/tables/u/linked", ""); put(c, "", target) }, false},
		"superseded": {func(c linkCluster) { remove(c); put(c, "", reversed); remove(c); put(c, "", target) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newLinkCluster(t)
			put(c, "", target)
			c.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true}`)
			c.ok("POST", "/api/v1/links/a/turn", `{"turn":"serving","if":[""]}`)
			tc.relink(c)
			if k := c.leader().lead.state.TableLinks(c.table("u").ID)[0]; k.HasFencedPeer() != tc.resumes || k.HoldsToken() != tc.resumes {
				t.Errorf("the new link has %+v", k.State)
			}
		})
	}
}
