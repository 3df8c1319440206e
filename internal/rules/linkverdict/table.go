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
	// The peer's link of that name must lead back here: by this cluster's name, or by its id if the file has another name.
	far, near := w.byName[place{k.Remote, k.Name}], w.sites[cluster]
	if far != nil && (far.Remote == cluster || near.ID != 0 && far.RemoteID == near.ID) {
		end.Link, end.Known = *far, true
	}
	return end
}

// member is a table at one cluster.
type member struct {
	cluster             string
	links               []*admin.Link  // nil if the cluster has not described them
	role                admin.SiteRole // "" = unknown
	mayHaveUnknownLinks bool           // it may have links to clusters that are no members
	askedInVain         bool           // it was asked without an answer, is a link's source, and is not known to be lost
}

// table is all copies that links connect.
type table struct {
	members []*member
	edges   []edge
}

// edge is one direction of a link.
type edge struct {
	from, to     *member
	bothMayWrite bool
}

// table follows the links of a cluster's table as far as their clusters have answered.
func (w *world) table(cluster, name string) *table {
	t, followed := new(table), map[string]bool{}
	t.findOrAdd(cluster).setLinks(w.byTable[place{cluster, name}])
	for i := 0; i < len(t.members); i++ { // the loop adds members
		m := t.members[i]
		for _, k := range m.links {
			if followed[k.Name] {
				continue
			}
			followed[k.Name] = true
			far, peer := w.farEnd(m.cluster, k), t.findOrAdd(k.Remote)
			if reported := k.Roles(); far.Known {
				peer.setLinks(w.byTable[place{k.Remote, far.Table}])
			} else if peer.role == "" { // what the peer has recently told this end stands in for its answer
				peer.role, peer.mayHaveUnknownLinks = reported.Peer, reported.PeerThirdSite
				peer.askedInVain = peer.askedInVain || far.site != nil && k.Inbound != nil && !k.PeerIsLost()
			}
			if k.Stream != nil { // m publishes
				t.edges = append(t.edges, edge{m, peer, bothMayWrite(k, far)})
			}
			if k.Inbound != nil { // m receives
				t.edges = append(t.edges, edge{peer, m, bothMayWrite(k, far)})
			}
		}
	}
	return t
}

func (t *table) findOrAdd(cluster string) *member {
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

// setLinks stores the links that a member's cluster has listed, and the role that follows from them.
func (m *member) setLinks(links []*admin.Link) {
	m.links, m.mayHaveUnknownLinks = links, false
	m.role = slices.MaxFunc(links, func(a, b *admin.Link) int {
		return slices.Index(olderPrecedence, a.SiteRole()) - slices.Index(olderPrecedence, b.SiteRole())
	}).SiteRole()
}

// bothMayWrite reports whether the links file lets both ends of a link write, and no failover has ended that.
func bothMayWrite(k *admin.Link, far *End) bool {
	switch {
	case k.HasFencedPeer() || far.HasFencedPeer():
		return false
	case k.Roles().Shared || far.Roles().Shared || admin.IsActiveActive(&k.LinkPart): // Shared: a one-way target that writes too
		return true
	case !far.Known:
		return false
	}
	// A one-way target of release 0.3.0 or earlier does not report Shared, and so may be meant to write.
	olderTarget := func(k *admin.Link) bool { return k.TableRole == nil && k.Stream == nil && !k.Writable() }
	fileLetsBothWrite := k.ReadOnly == "" && far.ReadOnly == ""
	return fileLetsBothWrite || olderTarget(k) || olderTarget(&far.Link)
}

// spec is what the rules need of a link's entry in the links file.
type spec struct {
	From, To string
	CutEvery string `json:"cut_every"`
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

// linkFromUnheardSuccessor returns the link by which a cluster receives from the successor of a former writer, if the
// successor's role is unknown, and it is not known to be lost too. Otherwise it returns nil.
func (t *table) linkFromUnheardSuccessor(cluster, former string) *admin.Link {
	links := t.at(cluster).links
	for _, k := range links {
		// Follows names the third cluster that has taken over from a link's peer.
		namesSuccessor := func(o *admin.Link) bool { return o.Remote == former && o.Roles().Follows == k.Remote }
		if m := t.at(k.Remote); m != nil && m.role == "" && k.Inbound != nil && !k.PeerIsLost() && slices.ContainsFunc(links, namesSuccessor) {
			return k
		}
	}
	return nil
}

func (t *table) writersWithoutLease() []string {
	return slices.DeleteFunc(t.writers(), func(name string) bool {
		return !slices.ContainsFunc(t.at(name).links, func(k *admin.Link) bool { return WritesRefused(*k) })
	})
}

// hasConflictingWriters reports whether two clusters are writers that must not both be: the ends of a link, or two
// targets that have both taken the place of their source. The sources of a fan-in are independent.
func (t *table) hasConflictingWriters() bool {
	for _, e := range t.edges {
		// Edge o leads from the same source to another writer, which may not write beside that
		// source or beside the target of e.
		toRivalWriter := func(o edge) bool {
			return o.from == e.from && !o.bothMayWrite && o.to != e.to && o.to.writes() && !t.mayBothWrite(e.to, o.to)
		}
		if !e.bothMayWrite && e.to.writes() && (e.from.writes() || slices.ContainsFunc(t.edges, toRivalWriter)) {
			return true
		}
	}
	return false
}

// mayBothWrite reports whether a link lets two clusters write. Two that both have unknown links may
// have such a link, and so raise no alarm.
func (t *table) mayBothWrite(a, b *member) bool {
	return a.mayHaveUnknownLinks && b.mayHaveUnknownLinks || slices.ContainsFunc(t.edges, func(e edge) bool {
		return e.bothMayWrite && (e.from == a && e.to == b || e.from == b && e.to == a)
	})
}
