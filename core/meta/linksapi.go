package meta

import (
	"net/http"
	"strconv"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// linkRoutes adds the routes for links, feeds and remote clusters.
func (s *Service) linkRoutes(a api) {
	s.feedRoutes(a)
	s.pairRoutes(a)
	get(a, admin.RemotesRoute, func(l *leading, _ *http.Request) (admin.RemoteList, outcome) {
		list := []admin.Remote{}
		for _, name := range sortedKeys(l.state.Remotes) {
			list = append(list, *l.state.Remotes[name])
		}
		return admin.RemoteList{Remotes: list}, done
	})
	change(a, admin.RemoveRemoteRoute, func(tx *tx, r *http.Request, _ none) (none, outcome) {
		return nil, tx.forgetRemote(r.PathValue("remote"))
	})
	get(a, admin.LinksRoute, func(l *leading, _ *http.Request) (admin.LinkList, outcome) {
		list := []admin.Link{}
		for _, name := range sortedKeys(l.state.Links) {
			list = append(list, l.links.Status(l.state.Links[name], false))
		}
		return admin.LinkList{Links: list, Removed: l.state.settings.RemovedLinks}, done
	})
	get(a, admin.PeerWordRoute, func(l *leading, r *http.Request) (admin.PeerWord, outcome) {
		id, err := strconv.ParseUint(r.PathValue("id"), 10, 8)
		if err != nil {
			return admin.PeerWord{}, failed(wire.ErrInvalidParameters, "cluster id: %v", err)
		}
		if err := l.links.AdmitPeer(r.PathValue("id"), r.FormValue("cluster")); err != nil {
			return admin.PeerWord{}, refusedBy(err)
		}
		return l.links.AnswerPoll(uint8(id)), done
	})
	serve(a, routes.As[linksBody, admin.ChangeList](admin.PutLinksRoute), s.servePutLinks)
	get(a, admin.LinkRoute, func(l *leading, r *http.Request) (admin.Link, outcome) {
		k, out := l.state.linkNamed(r.PathValue("link"))
		if !out.ok() {
			return admin.Link{}, out
		}
		return l.links.Status(k, true), done
	})
	serve(a, admin.RemoveLinkRoute, s.serveRemoveLink)
	onLink(a, admin.PauseLinkRoute, func(t *linkrole.Table, link string, q *admin.Because) error {
		t.Pause(link, linkrole.Attribution(q.By, q.Why))
		return nil
	})
	onLink(a, admin.ResumeLinkRoute, func(t *linkrole.Table, link string, _ *none) error {
		t.Pause(link, "")
		return nil
	})
	change(a, admin.TurnLinkRoute, apiTurn)
	onLink(a, admin.GiveUpLinkRoute, (*linkrole.Table).SetFence)
	serve(a, admin.FenceRoute, s.serveFence)
	onLink(a, admin.YieldLinkRoute, (*linkrole.Table).RollBack)
	onLink(a, admin.SeedLinkRoute, (*linkrole.Table).Resync)
	onLink(a, admin.ResolveLinkRoute, (*linkrole.Table).Resolve)
	onLink(a, admin.BindLinkRoute, (*linkrole.Table).Bind)
	change(a, admin.RenewLinkRoute, func(tx *tx, r *http.Request, q admin.Renew) (none, outcome) {
		return nil, tx.renewStreams(r.PathValue("link"), &q)
	})
	change(a, admin.AcceptLinkClockRoute, func(tx *tx, r *http.Request, q admin.AcceptClock) (none, outcome) {
		return nil, tx.acceptClock(r.PathValue("link"), &q)
	})
	change(a, admin.UnlinkTableRoute, func(tx *tx, r *http.Request, _ none) (none, outcome) {
		return nil, tx.unlinkTable(r.PathValue("table"))
	})
}
