package links

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
)

// SiteOf tells clients of several sites what this one does for a table.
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
	if paired && l.PairLink(t.ID) == nil { // a table of that name there is not the writer's
		remote := l.Remotes[l.Pair.Remote]
		site.Peers = append(site.Peers, wire.SitePeer{Cluster: remote.Name, ClusterID: int32(remote.ID)})
	}
	if roles.Promoted() {
		site.State = wire.SitePromoted
	}
	switch mode := tablemode.Of(new(l.Startup.Apply(t))); {
	case !t.Linked && !paired:
		site.State = wire.SiteUnlinked
	case mode == tablemode.Redirecting:
		site.State = wire.SiteRedirects
	case mode == tablemode.ReadOnly:
		site.State = wire.SiteStandby
	case mode == tablemode.Draining || l.Leases.Lapsed(t.ID, roles.Now) != nil:
		site.State = wire.SitePaused
	}
	return site
}
