package meta

import (
	"net/http"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// linkRoutes adds the routes for links and remote clusters.
func (s *Service) linkRoutes(a api) {
	readLinks(a, admin.RemotesRoute, func(l *links.Leader, _ *http.Request) (admin.RemoteList, error) {
		list := []admin.Remote{}
		for _, name := range sortedKeys(l.Remotes) {
			list = append(list, *l.Remotes[name])
		}
		return admin.RemoteList{Remotes: list}, nil
	})
	readLinks(a, admin.LinksRoute, func(l *links.Leader, _ *http.Request) (admin.LinkList, error) {
		list := []admin.Link{}
		for _, name := range sortedKeys(l.Links) {
			list = append(list, l.Status(l.Links[name], false))
		}
		return admin.LinkList{Links: list, Removed: l.RemovedLinks()}, nil
	})
	readLinks(a, admin.LinkRoute, func(l *links.Leader, r *http.Request) (admin.Link, error) {
		k, err := l.LinkNamed(r.PathValue("link"))
		if err != nil {
			return admin.Link{}, err
		}
		return l.Status(k, true), nil
	})
	readLinks(a, admin.PeerWordRoute, func(l *links.Leader, r *http.Request) (admin.PeerWord, error) {
		return l.AnswerPoll(r.PathValue("id"), r.FormValue("cluster"))
	})
	serve(a, routes.As[links.ApplyRequest, admin.ChangeList](admin.PutLinksRoute), s.applyLinks)
	serve(a, admin.RemoveLinkRoute, func(r *http.Request, _ none) (none, outcome) {
		_, out := s.applyLinks(r, links.ApplyRequest{LinkSet: admin.LinkSet{Remove: []string{r.PathValue("link")}}})
		return nil, out
	})
	serve(a, admin.FenceRoute, func(r *http.Request, q admin.Fence) (admin.Fenced, outcome) {
		answer, err := s.links.Fence(r.Context(), linkCaller(s.callerOf(r).decide), &q)
		return answer, outcomeOf(err)
	})
	onLink(a, admin.PauseLinkRoute, func(t *linkrole.Table, link string, q *admin.Because) error {
		t.Pause(link, linkrole.Attribution(q.By, q.Why))
		return nil
	})
	onLink(a, admin.ResumeLinkRoute, func(t *linkrole.Table, link string, _ *none) error {
		t.Pause(link, "")
		return nil
	})
	onLink(a, admin.GiveUpLinkRoute, (*linkrole.Table).SetFence)
	onLink(a, admin.YieldLinkRoute, (*linkrole.Table).RollBack)
	onLink(a, admin.SeedLinkRoute, (*linkrole.Table).Resync)
	onLink(a, admin.ResolveLinkRoute, (*linkrole.Table).Resolve)
	onLink(a, admin.BindLinkRoute, (*linkrole.Table).Bind)
	changeLinks(a, admin.TurnLinkRoute, "link", (*links.Tx).MoveToken)
	changeLinks(a, admin.RenewLinkRoute, "link", (*links.Tx).RenewStreams)
	changeLinks(a, admin.RemoveRemoteRoute, "remote", func(tx *links.Tx, name string, _ *none) error { return tx.ForgetRemote(name) })
	changeLinks(a, admin.UnlinkTableRoute, "table", func(tx *links.Tx, name string, _ *none) error { return tx.UnlinkTable(name) })
	change(a, admin.AcceptLinkClockRoute, func(tx *tx, r *http.Request, q admin.AcceptClock) (none, outcome) {
		return nil, tx.acceptClock(r.PathValue("link"), &q)
	})
}

func (s *Service) applyLinks(r *http.Request, q links.ApplyRequest) (admin.ChangeList, outcome) {
	c := s.callerOf(r)
	q.DryRun = q.DryRun || c.dryRun
	changes, err := s.links.Apply(r.Context(), linkCaller(c.decide), &q)
	return admin.ChangeList{Changes: changes}, outcomeOf(err)
}

func feedRoutes(a api) {
	readLinks(a, admin.FeedsRoute, func(l *links.Leader, _ *http.Request) (admin.FeedList, error) {
		return admin.FeedList{Feeds: l.Feeds()}, nil
	})
	readLinks(a, admin.FeedRoute, func(l *links.Leader, r *http.Request) (admin.Feed, error) { return l.Feed(r.PathValue("feed")) })
	changeLinks(a, admin.RemoveFeedRoute, "feed", func(tx *links.Tx, name string, _ *none) error { return tx.RemoveFeed(name) })
	changeLinks(a, admin.PauseFeedRoute, "feed", func(tx *links.Tx, name string, q *admin.Because) error {
		return tx.PauseFeed(name, linkrole.Attribution(q.By, q.Why))
	})
	changeLinks(a, admin.ResumeFeedRoute, "feed", func(tx *links.Tx, name string, _ *none) error { return tx.PauseFeed(name, "") })
	changeLinks(a, admin.ResyncFeedRoute, "feed", (*links.Tx).ResyncFeed)
}

func pairRoutes(a api) {
	readLinks(a, admin.PairRoute, func(l *links.Leader, _ *http.Request) (admin.PairAnswer, error) {
		return admin.PairAnswer{Pair: l.PairStatus()}, nil
	})
	readLinks(a, admin.CatalogRoute, func(l *links.Leader, r *http.Request) (admin.CatalogAnswer, error) {
		return l.AnswerCatalog(r.PathValue("id"), r.FormValue("cluster"), r.FormValue("known"))
	})
}

// readLinks is get for a handler of package links.
func readLinks[R any](a api, route routes.Route[none, R], read func(*links.Leader, *http.Request) (R, error)) {
	get(a, route, func(l *leading, r *http.Request) (R, outcome) {
		response, err := read(l.links, r)
		return response, outcomeOf(err)
	})
}

// changeLinks is change for a command of package links, which gets the name in one wildcard of the route's path.
func changeLinks[Q any](a api, route routes.Route[Q, none], wildcard string, run func(tx *links.Tx, name string, q *Q) error) {
	change(a, route, func(tx *tx, r *http.Request, q Q) (none, outcome) {
		return nil, outcomeOf(run(tx.links(), r.PathValue(wildcard), &q))
	})
}

// onLink serves a route whose body is the argument of a transition.
func onLink[Q any](a api, route routes.Route[Q, none], step func(t *linkrole.Table, link string, q *Q) error) {
	changeLinks(a, route, "link", func(tx *links.Tx, name string, q *Q) error {
		return tx.Transition(func(t *linkrole.Table, link string) error { return step(t, link, q) }, name)
	})
}
