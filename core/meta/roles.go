package meta

import (
	"math"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/writelease"
)

// With a strict fence, a cluster accepts a table's writes only while it holds a write lease ("role")
// from the remote cluster, valid for link.RoleMS from the request. Each heartbeat reply tells a node
// the time left, so the node stops accepting writes even if it is partitioned. See meta.M9, and package
// writelease for the rules.
//
//	source  requests a lease, valid until request + RoleMS; nodes count from their heartbeat
//	target  grants it and remembers its end; at a failover it waits for that end

// needsRole reports whether writes here need a lease from the other cluster. After a failover that
// fences it off, they do not.
func (k *link) needsRole() bool { return k.asksForRole() && k.GivenUp == "" }

// asksForRole reports whether this cluster keeps renewing its write lease. A standby does so too,
// because it needs the lease immediately after a switchover.
func (k *link) asksForRole() bool { return k.RoleMS > 0 && k.Stream != nil }

func (k *link) roleTime() time.Duration { return time.Duration(k.RoleMS) * time.Millisecond }

// writeLeases is the state of the strict fences of all links.
type writeLeases struct {
	*tenure
	sites map[string]*writelease.Site // by link
}

// newWriteLeases assumes that the previous leader has just granted every lease (meta.M9).
func newWriteLeases(t *tenure) *writeLeases {
	w := &writeLeases{tenure: t, sites: map[string]*writelease.Site{}}
	for name, k := range t.state.links {
		w.sites[name] = writelease.Resume(w.terms(k), t.since)
	}
	return w
}

func (w *writeLeases) site(link string) *writelease.Site {
	if w.sites[link] == nil {
		w.sites[link] = new(writelease.Site)
	}
	return w.sites[link]
}

// terms returns what of a link its leases depend on.
func (w *writeLeases) terms(k *link) writelease.Link {
	terms := writelease.Link{
		Name: k.Name, Peer: admin.WitnessCluster{Name: k.Remote}, Length: k.roleTime(), Longest: time.Duration(k.LongestRoleMS) * time.Millisecond,
		Serving: k.serving(), Fencing: k.GivenUp != "", Failover: k.GivenUps,
	}
	if remote := w.state.remotes[k.Remote]; remote != nil { // else it is added in the same write
		terms.Peer.ID = remote.ID
	}
	if k.Witness != nil {
		terms.Enrolment, terms.MaxLoss = k.Enrolment, time.Duration(k.Witness.MaxLossMS)*time.Millisecond
		terms.Differs = k.PeerTerms != nil && *k.PeerTerms != k.LeaseTerms()
	}
	return terms
}

// grantRoles grants write leases to a remote cluster, and returns their milliseconds by link.
func (w *writeLeases) grantRoles(cluster uint8) map[string]int64 {
	out := map[string]int64{}
	for name, k := range w.state.links {
		if w.state.remotes[k.Remote].ID == cluster && w.site(name).Grant(w.terms(k), w.opts.Now()) {
			out[name] = k.RoleMS
		}
	}
	return out
}

// begin gives a link that has needed no lease so far its first one.
func (w *writeLeases) begin(k *link, now time.Time) { w.site(k.Name).Begin(w.terms(k), now) }

// grantedFor returns how long the other cluster may still accept writes, including the margin for
// drift (meta.M9). That does not run out while a witness has yet to confirm a fence.
func (w *writeLeases) grantedFor(k *link, now time.Time) time.Duration {
	left, _ := w.site(k.Name).Outstanding(w.terms(k), now)
	return left
}

// holdRoles records the leases in a remote cluster's reply to a request sent at asked.
func (w *writeLeases) holdRoles(links []string, asked time.Time, word PeerWord) {
	for _, name := range links {
		if k := w.state.links[name]; k != nil {
			w.site(name).FromPeer(w.terms(k), asked, time.Duration(word.Roles[name])*time.Millisecond, slices.Contains(word.Serving, name))
		}
	}
}

// roleHearsay is how long a new leader reports the previous leader's lease as valid. Nodes keep
// using that lease, and the new leader has requested its own by then.
const roleHearsay = 3 * time.Second

// roleUntil estimates the end of a link's lease for status and warnings. It is not sent to nodes.
func (w *writeLeases) roleUntil(name string) time.Time {
	if until := w.site(name).HeldUntil(); !until.IsZero() {
		return until
	}
	return w.since.Add(roleHearsay)
}

// tellRoles returns the milliseconds left on the lease of each table that needs one. Tables without
// a valid lease are omitted, which grants nodes nothing.
func (w *writeLeases) tellRoles(now time.Time) map[int32]int64 {
	var out map[int32]int64
	for id, t := range w.state.tables {
		if !t.NeedsRole {
			continue
		}
		// As on the nodes, either clock can end a lease: the monotonic one stops during a suspend.
		until := w.roleOf(now, t)
		if left := min(until.Sub(now), until.Round(0).Sub(now)); left > 0 {
			if out == nil {
				out = map[int32]int64{}
			}
			out[id] = left.Milliseconds()
		}
	}
	return out
}

// roleOf returns the end of a table's write lease: the earliest over its links that need one. It is
// zero if there is no such link, as after a rebuild of the control plane.
func (w *writeLeases) roleOf(now time.Time, t *metaapi.Table) (until time.Time) {
	first := true
	for _, name := range w.state.linksOf(t.ID) {
		k, role := w.state.links[name], w.site(name).HeldUntil()
		if !k.needsRole() {
			continue
		}
		if first || role.Before(until) {
			until, first = role, false
		}
		if k.serving() && w.roleUntil(name).Before(now) {
			w.warn(now, "role "+name, "client writes are rejected: the remote cluster has not renewed the write lease",
				"link", name, "table", t.Name, "cluster", k.Remote)
		}
	}
	return until
}

func (w *writeLeases) apiRole(k *link) *admin.Role {
	now, until := w.opts.Now(), w.site(k.Name).HeldUntil()
	granted := w.grantedFor(k, now)
	if k.RoleMS == 0 && granted == 0 {
		return nil
	}
	return &admin.Role{
		Serving: k.needsRole() && k.serving(), Until: until.UTC(), Holds: w.roleUntil(k.Name).After(now), GrantedMS: int64(math.Ceil(float64(granted) / float64(time.Millisecond))),
	}
}

// Role is the write lease that this cluster holds for a link's table.
type Role struct {
	Link string
	Left time.Duration // negative: the lease expired that long ago, and writes are refused
}

// Roles returns the write leases of the links that accept writes here under a strict fence. It is
// empty on members that do not lead.
func (s *Service) Roles() (list []Role) {
	s.mu.Lock()
	defer s.unlock()
	if s.lead == nil {
		return nil
	}
	now := s.opts.Now()
	for _, name := range sortedKeys(s.lead.state.links) {
		k := s.lead.state.links[name]
		if !k.needsRole() || !k.serving() {
			continue
		}
		list = append(list, Role{Link: name, Left: s.lead.leases.roleUntil(name).Sub(now)})
	}
	return list
}
