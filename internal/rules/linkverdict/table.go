package linkverdict

import (
	"encoding/json"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// world indexes the answers of all clusters.
type world struct {
	sites   map[string]*Site
	byName  map[place]*admin.Link
	byTable map[place][]*admin.Link
}

// place is a link or a table at one cluster.
type place struct{ cluster, name string }

func newWorld(here *Site, others []*Site) *world {
	w := &world{map[string]*Site{}, map[place]*admin.Link{}, map[place][]*admin.Link{}}
	for _, s := range append([]*Site{here}, others...) {
		w.sites[s.Name] = s
		for i := range s.Links {
			if k := &s.Links[i]; s.Err == nil && !k.Feed {
				w.byName[place{s.Name, k.Name}] = k
				w.byTable[place{s.Name, k.Table}] = append(w.byTable[place{s.Name, k.Table}], k)
			}
		}
	}
	return w
}

// farEnd returns the other end of a cluster's link.
func (w *world) farEnd(cluster string, k *admin.Link) *End {
	end := &End{Cluster: k.Remote, site: w.sites[k.Remote]}
	if far, near := w.byName[place{k.Remote, k.Name}], w.sites[cluster]; far != nil && (far.Remote == cluster || near.ID != 0 && far.RemoteID == near.ID) {
		end.Link, end.Known = *far, true
	}
	return end
}

// member is a table at one cluster.
type member struct {
	cluster string
	links   []*admin.Link  // nil if the cluster has not described them
	role    admin.SiteRole // "" = unknown
	beyond  bool           // it may have links to clusters that are no members
	silent  bool           // it is not known to be lost, could be a writer, and was asked in vain
}

// table is all copies that links connect.
type table struct {
	members []*member
	edges   []edge
}

// edge is one direction of a link.
type edge struct {
	from, to *member
	shared   bool // both may write
}

// table follows the links of a cluster's table as far as their clusters have answered.
func (w *world) table(cluster, name string) *table {
	t, followed := new(table), map[string]bool{}
	t.join(cluster).describe(w.byTable[place{cluster, name}])
	for i := 0; i < len(t.members); i++ {
		m := t.members[i]
		for _, k := range m.links {
			if followed[k.Name] {
				continue
			}
			followed[k.Name] = true
			far, peer := w.farEnd(m.cluster, k), t.join(k.Remote)
			if heard := k.Roles(); far.Known {
				peer.describe(w.byTable[place{k.Remote, far.Table}])
			} else if peer.role == "" {
				peer.role, peer.beyond = heard.Peer, heard.PeerThirdSite
				peer.silent = peer.silent || far.site != nil && k.Inbound != nil && !k.PeerIsLost()
			}
			if k.Stream != nil {
				t.edges = append(t.edges, edge{m, peer, bothMayWrite(k, far)})
			}
			if k.Inbound != nil {
				t.edges = append(t.edges, edge{peer, m, bothMayWrite(k, far)})
			}
		}
	}
	return t
}

func (t *table) join(cluster string) *member {
	if t.at(cluster) == nil {
		t.members = append(t.members, &member{cluster: cluster})
	}
	return t.at(cluster)
}

func (t *table) at(cluster string) *member {
	return t.find(func(m *member) bool { return m.cluster == cluster })
}

func (t *table) find(is func(*member) bool) *member {
	if i := slices.IndexFunc(t.members, is); i >= 0 {
		return t.members[i]
	}
	return nil
}

// olderPrecedence combines the roles that releases up to 0.3.0 have for each link, as their nodes do:
// a later one wins. Newer releases name the same role on all links of a table.
var olderPrecedence = []admin.SiteRole{
	admin.RoleStandby, admin.RolePromoting, admin.RoleWriter, admin.RoleDraining, admin.RoleRedirecting, admin.RoleAwaitsFailback,
}

func (m *member) describe(links []*admin.Link) {
	m.links, m.beyond = links, false
	m.role = slices.MaxFunc(links, func(a, b *admin.Link) int {
		return slices.Index(olderPrecedence, a.SiteRole()) - slices.Index(olderPrecedence, b.SiteRole())
	}).SiteRole()
}

// bothMayWrite reports whether the links file lets both ends of a link write, and no failover has ended that.
func bothMayWrite(k *admin.Link, far *End) bool {
	switch {
	case k.HasFencedPeer() || far.HasFencedPeer():
		return false
	case k.Roles().Shared || far.Roles().Shared || specOf(k).Direction == "both":
		return true
	case !far.Known:
		return false
	}
	olderTarget := func(k *admin.Link) bool { return k.TableRole == nil && k.Stream == nil && !k.Writable() } // which does not say
	return k.ReadOnly+far.ReadOnly == "" || olderTarget(k) || olderTarget(&far.Link)
}

// spec is what the rules need of a link's entry in the links file.
type spec struct {
	From, To, Direction string
	CutEvery            string `json:"cut_every"`
}

func specOf(k *admin.Link) (s spec) {
	_ = json.Unmarshal(k.Spec, &s) // a link that was made through the API may have none
	return s
}

func (m *member) writes() bool { return m.role == admin.RoleWriter }

func (t *table) writers() (names []string) {
	for _, m := range t.members {
		if m.writes() {
			names = append(names, m.cluster)
		}
	}
	slices.Sort(names)
	return names
}

// fromSilentSuccessor returns a cluster's link from the one that it knows to have taken over from a
// former writer. It returns nil if there is none, or if that one's role is known.
func (t *table) fromSilentSuccessor(cluster, former string) *admin.Link {
	links := t.at(cluster).links
	for _, k := range links {
		follows := func(o *admin.Link) bool { return o.Remote == former && o.Roles().Follows == k.Remote }
		if m := t.at(k.Remote); m != nil && m.role == "" && k.Inbound != nil && !k.PeerIsLost() && slices.ContainsFunc(links, follows) {
			return k
		}
	}
	return nil
}

// fenced names the writers that are known to lack a write lease.
func (t *table) fenced() []string {
	return slices.DeleteFunc(t.writers(), func(name string) bool {
		return !slices.ContainsFunc(t.at(name).links, func(k *admin.Link) bool { return WritesRefused(*k) })
	})
}

// contested reports whether two clusters are writers that must not both be: the ends of a link, or two
// targets that have both taken the place of their source. The sources of a fan-in are independent.
func (t *table) contested() bool {
	for _, e := range t.edges {
		rival := func(o edge) bool {
			return o.from == e.from && !o.shared && o.to != e.to && o.to.writes() && !t.shared(e.to, o.to)
		}
		if !e.shared && e.to.writes() && (e.from.writes() || slices.ContainsFunc(t.edges, rival)) {
			return true
		}
	}
	return false
}

// shared reports whether a link lets two clusters write, or may do so unknown to the judge.
func (t *table) shared(a, b *member) bool {
	return a.beyond && b.beyond || slices.ContainsFunc(t.edges, func(e edge) bool {
		return e.shared && (e.from == a && e.to == b || e.from == b && e.to == a)
	})
}
