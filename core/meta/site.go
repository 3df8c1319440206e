package meta

import (
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
)

// caughtUpLag is the lag up to which clients return to their own site of an active-active link.
const caughtUpLag = 5 * time.Second

// siteOf tells clients of several sites what this one does for a table.
func (l *leading) siteOf(t *metaapi.Table) *wire.TableSite {
	site := &wire.TableSite{
		Cluster: l.state.cluster.Name, ClusterID: int32(l.state.cluster.ID), CreateSecond: t.CreateUnix,
		State: wire.SiteWriter, Serving: l.parts.serves(t),
	}
	lapsed := false
	for _, name := range l.state.linksOf(t.ID) {
		k := l.state.links[name]
		site.Peers = append(site.Peers, l.peerOf(t, k))
		lapsed = lapsed || k.needsRole() && l.leases.roleUntil(name).Before(l.opts.Now())
		if k.Turn == metaapi.TurnServing {
			site.State = wire.SitePromoted
		}
	}
	switch held := l.startup.held(t); {
	case !t.Linked:
		site.State = wire.SiteUnlinked
	case held.Turn == metaapi.TurnGone:
		site.State = wire.SiteRedirects
	case held.Turn == "" && held.ReadOnly != "":
		site.State = wire.SiteStandby
	case held.Turn != "" || lapsed:
		site.State = wire.SitePaused
	}
	return site
}

func (l *leading) peerOf(t *metaapi.Table, k *link) wire.SitePeer {
	remote := l.state.remotes[k.Remote]
	peer := wire.SitePeer{Cluster: remote.Name, ClusterID: int32(remote.ID), Reverted: k.Yield}
	if k.GivenUp != "" {
		peer.Fence = k.GivenUps
	}
	if k.Turn == metaapi.TurnGone {
		peer.Metas, peer.Table = remote.Meta, k.farName()
	}
	if k.Inbound != nil && k.serving() {
		in := l.links.linkSide(t, metaapi.SideIn, k.Name, 0, false)
		peer.CaughtUp = in.State == metaapi.LinkRunning && !in.Reached.IsZero() && in.LagMS <= caughtUpLag.Milliseconds()
		peer.Syncing = in.Partitions == 0 || in.States[metaapi.LinkUnseeded] > 0
	}
	return peer
}
