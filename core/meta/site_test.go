package meta

import (
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// Clients return to a site that has caught up. An applier that has reached nothing reports no lag.
func TestUnknownLagIsNotCaughtUp(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, `{"name":"a","table":"u","remote":"rome","stream":{"name":"kafka/k/u"},"inbound":{"source":"u"}}`))
	for _, reached := range []uint64{0, 1} {
		c.nodes[1].links = []metaapi.LinkReport{{
			Side: metaapi.SideIn, Name: "a", Partition: keys.PartitionID{Table: c.table("u").ID}, Partitions: 1,
			State: metaapi.LinkRunning, ReachedMicros: reached,
		}}
		c.step(2 * time.Second)
		lead := c.leader().lead
		if peer := lead.links.SitePeer(lead.state.tables[c.table("u").ID], lead.links.Leases.RolesOf(lead.state.tables[c.table("u").ID].ID), lead.state.Links["a"]); peer.CaughtUp != (reached != 0) {
			t.Errorf("at %d: %+v", reached, peer)
		}
	}
}

func TestOlderSecondWriterIsAFinding(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, `{"name":"a","table":"u","remote":"rome","stream":{"name":"k"},"inbound":{"source":"u"}}`))
	l := c.leader().lead
	there := []admin.Link{ // such a release writes with the token of any link
		{LinkPart: admin.LinkPart{Name: "a", Table: "u", ReadOnly: "a standby", Stream: new(admin.LinkStream), Inbound: new(admin.LinkInbound)}},
		{LinkPart: admin.LinkPart{Name: "to-oslo", Table: "u", Stream: new(admin.LinkStream)}},
	}
	for asked, want := range map[time.Time]bool{c.now: false, c.now.Add(2 * time.Second): true} {
		l.links.PeerLinks["rome"] = links.PeerLinks{Listed: linkverdict.NewListed(&linkverdict.Site{Name: "rome", Links: there}), Asked: asked}
		found := linkverdict.Judge(&linkverdict.Site{Links: []admin.Link{l.links.Status(l.state.Links["a"], false)}}, nil, nil)[0].Findings
		if slices.ContainsFunc(found, func(f linkverdict.Finding) bool {
			return f.Code == linkverdict.TwoWriters && f.Fix == "pegasus link status a"
		}) != want {
			t.Errorf("asked %s after the link's change: %+v", asked.Sub(c.now), found)
		}
	}
}
