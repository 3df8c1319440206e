package meta

import (
	"net/http"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/roster"
)

// The leader tells anyone the members of its control plane, and stores those of each linked cluster in
// that cluster's row. Package roster has the rules.

func (l *leading) membership() roster.Membership {
	m := roster.Membership{Cluster: l.links.Identity, ID: l.state.cluster.ID}
	for _, member := range l.opts.memberAddrs() {
		m.Members = append(m.Members, member.ClientAddr)
	}
	return m
}

// ServeMembers answers a request for the addresses of the control plane's members.
func (s *Service) ServeMembers(w http.ResponseWriter, r *http.Request) {
	var m roster.Membership
	out := s.view(func(l *leading) outcome {
		m = l.membership()
		m.Caller = l.links.Standing(r.URL.Query().Get("id"), r.URL.Query().Get("cluster"))
		return done
	})
	s.respond(w, r, m, out)
}

// clusterView is the membership for clients of the SDK.
func (l *leading) clusterView(withCatalog bool) *wire.ClusterView {
	m := l.membership()
	view := &wire.ClusterView{Identity: m.Cluster, ID: int32(m.ID), Metas: m.Members}
	if withCatalog && l.state.Pair != nil {
		site := l.links.PairSite()
		view.PairedWith, view.CatalogTerm = int32(site.RemoteID), int64(site.Term)
		view.OwnsCatalog, view.AcceptsChanges = site.Owns(), site.Refusal() == ""
	}
	return view
}

// remoteMetas returns the RemoteMetas of an access.Snapshot.
func (s *state) remoteMetas() map[uint8][]string {
	metas := map[uint8][]string{}
	for _, r := range s.Remotes {
		if r.Followed != nil {
			metas[r.ID] = r.Meta
		}
	}
	return metas
}

// sameSettings reports whether a remote's row has changed, if at all, only in what no operator sees. old may be nil.
func sameSettings(old, next *admin.Remote) bool {
	if old == nil {
		return false
	}
	before := *old
	before.Followed, before.Identity = next.Followed, next.Identity
	return same(&before, next)
}
