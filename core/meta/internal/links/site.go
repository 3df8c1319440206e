package links

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
)

// SiteOf tells clients of several sites what this one does for a table, and what it knows of the other clusters.
func (l *Leader) SiteOf(t *metaapi.Table) *wire.TableSite {
	site := &wire.TableSite{
		Cluster: l.ClusterName, ClusterID: int32(l.ClusterID), CreateSecond: t.CreateUnix,
		State: wire.SiteWriter, Serving: l.Nodes.Serves(t),
	}
	roles := l.Leases.RolesOf(t.ID)
	for _, k := range roles.Links {
		site.Peers = append(site.Peers, l.SitePeer(t, roles, k))
	}
	paired := l.Pair.Member(t.ID) != nil
	// A pair's new table names the other cluster even without a link, so that clients take no table there for its writer.
	if paired && l.PairLink(t.ID) == nil {
		remote := l.Remotes[l.Pair.Remote]
		site.Peers = append(site.Peers, wire.SitePeer{Cluster: remote.Name, ClusterID: int32(remote.ID)})
	}
	if roles.Promoted() { // a switchover or failover has moved the writes here
		site.State = wire.SitePromoted
	}
	switch mode := tablemode.Of(new(l.Startup.Apply(t))); { // as the nodes see the table
	case !t.Linked && !paired:
		site.State = wire.SiteUnlinked
	case mode == tablemode.Redirecting:
		site.State = wire.SiteRedirects
	case mode == tablemode.ReadOnly:
		site.State = wire.SiteStandby
	case mode == tablemode.Draining || l.Leases.LapsedLink(t.ID, roles.Now) != nil:
		site.State = wire.SitePaused
	}
	return site
}
