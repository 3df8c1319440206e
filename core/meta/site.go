package meta

import (
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
)

// caughtUpLag is the lag up to which clients return to their own site of an active-active link.
const caughtUpLag = 5 * time.Second

// siteOf tells clients of several sites what this one does for a table.
func (l *leading) siteOf(t *metaapi.Table) *wire.TableSite {
	site := &wire.TableSite{
		Cluster: l.state.cluster.Name, ClusterID: int32(l.state.cluster.ID), CreateSecond: t.CreateUnix,
		State: wire.SiteWriter, Serving: l.parts.serves(t),
	}
	roles := l.leases.rolesOf(t.ID)
	for _, k := range roles.Links {
		site.Peers = append(site.Peers, l.peerOf(t, roles, k))
	}
	paired := l.state.pair.Member(t.ID) != nil
	if paired && l.state.pairLink(t.ID) == nil { // a table of that name there is not the writer's
		remote := l.state.remotes[l.state.pair.Remote]
		site.Peers = append(site.Peers, wire.SitePeer{Cluster: remote.Name, ClusterID: int32(remote.ID)})
	}
	if roles.Promoted() {
		site.State = wire.SitePromoted
	}
	switch mode := tablemode.Of(new(l.startup.held(t))); {
	case !t.Linked && !paired:
		site.State = wire.SiteUnlinked
	case mode == tablemode.Redirecting:
		site.State = wire.SiteRedirects
	case mode == tablemode.ReadOnly:
		site.State = wire.SiteStandby
	case mode == tablemode.Draining || l.leases.lapsed(t.ID, roles.Now) != nil:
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

func (l *leading) peerOf(t *metaapi.Table, roles *linkrole.Table, k *link) wire.SitePeer {
	remote := l.state.remotes[k.Remote]
	peer := wire.SitePeer{Cluster: remote.Name, ClusterID: int32(remote.ID), Reverted: k.FailbackID}
	if k.HasFencedPeer() {
		peer.Fence = k.FailoverID
	}
	if tablemode.Of(t) == tablemode.Redirecting && k == roles.Successor() {
		peer.Metas, peer.Table = remote.Meta, farName(k)
	}
	if k.Inbound != nil && k.IsActiveSource() && roles.Writer() {
		in := l.links.linkSide(t, metaapi.SideIn, k.Name, 0, false)
		peer.CaughtUp = in.State == metaapi.LinkRunning && !in.Reached.IsZero() && in.LagMS <= caughtUpLag.Milliseconds()
		peer.Syncing = in.Partitions == 0 || in.States[metaapi.LinkUnseeded] > 0
	}
	return peer
}
