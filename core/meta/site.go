package meta

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
)

// siteOf tells clients of several sites what this one does for a table.
func (l *leading) siteOf(t *metaapi.Table) *wire.TableSite {
	site := &wire.TableSite{
		Cluster: l.state.cluster.Name, ClusterID: int32(l.state.cluster.ID), CreateSecond: t.CreateUnix,
		State: wire.SiteWriter, Serving: l.parts.serves(t),
	}
	roles := l.links.Leases.RolesOf(t.ID)
	for _, k := range roles.Links {
		site.Peers = append(site.Peers, l.links.SitePeer(t, roles, k))
	}
	paired := l.state.Pair.Member(t.ID) != nil
	if paired && l.state.PairLink(t.ID) == nil { // a table of that name there is not the writer's
		remote := l.state.Remotes[l.state.Pair.Remote]
		site.Peers = append(site.Peers, wire.SitePeer{Cluster: remote.Name, ClusterID: int32(remote.ID)})
	}
	if roles.Promoted() {
		site.State = wire.SitePromoted
	}
	switch mode := tablemode.Of(new(l.links.Startup.Apply(t))); {
	case !t.Linked && !paired:
		site.State = wire.SiteUnlinked
	case mode == tablemode.Redirecting:
		site.State = wire.SiteRedirects
	case mode == tablemode.ReadOnly:
		site.State = wire.SiteStandby
	case mode == tablemode.Draining || l.links.Leases.Lapsed(t.ID, roles.Now) != nil:
		site.State = wire.SitePaused
	}
	return site
}

// Paused reports whether a table lacks its write lease here, or is being handed over. Only the leader knows.
func (s *Service) Paused(table string) (paused, known bool) {
	out := s.view(func(l *leading) outcome {
		t := l.state.tableByName(table)
		paused = t != nil && t.Linked && l.siteOf(t).State == wire.SitePaused
		return done
	})
	return paused, out.ok()
}
