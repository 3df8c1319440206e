package meta

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestApplyKeepsLearnedAddresses(t *testing.T) {
	c := newLinkCluster(t)
	const applied, learned, edited = "10.2.0.1:34601", "10.2.0.9:34601", "10.2.0.5:34601"
	apply := func(remote string, changes bool, want ...string) {
		t.Helper()
		said := c.ok("PUT", "/api/v1/links", set(remote, outbound("a", "rome", "")))
		if got := c.leader().lead.state.Remotes["rome"].Meta; !slices.Equal(got, want) || (said != `{"changes":[]}`) != changes {
			t.Fatalf("addresses %v, want %v, after %s", got, want, said)
		}
	}
	apply(rome, true, applied)
	followed := *c.leader().lead.state.Remotes["rome"]
	followed.Meta = []string{learned}
	followed.Followed = &admin.Followed{Applied: []string{applied}, Members: followed.Meta, Cluster: "c"}
	c.leader().command(func(tx *tx) { linkWrite{tx}.PutRemote(&followed) }, func(outcome) {})
	c.step(time.Second)
	c.store.elect(2)
	c.step(2 * time.Second)

	apply(rome, false, learned)
	apply(strings.Replace(rome, "/t", "/other", 1), true, learned)
	// The cluster is down, or was rebuilt where the file says.
	c.leader().links.LostRemotes.Store("rome", true)
	apply(rome, true, learned, applied)
	apply(rome, false, learned, applied)
	apply(strings.Replace(rome, applied, edited, 1), true, edited)
}
