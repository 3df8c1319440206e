package meta

import (
	"math"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// With a strict fence, a cluster accepts a table's writes only while it holds a write lease ("role")
// from the remote cluster, valid for link.RoleMS from the request. Each heartbeat reply tells a node
// the time left, so the node stops accepting writes even if it is partitioned. See meta.M9.
//
//	source  requests a lease, valid until request + RoleMS; nodes count from their heartbeat
//	target  grants it and remembers its end; at a failover it waits for that end

// roleDrift is the part of a role's time by which the clocks of two clusters may run apart in it: one tenth.
const roleDrift = 10

// needsRole says whether clients may write here only as long as the other cluster's word is good. Who has given that one up needs it no more.
func (k *link) needsRole() bool { return k.asksForRole() && k.GivenUp == "" }

// asksForRole says whether the other cluster's word is kept up to date. It is so also where that one serves: after a switch it is needed at once.
func (k *link) asksForRole() bool { return k.RoleMS > 0 && k.Stream != nil }

func (k *link) roleTime() time.Duration { return time.Duration(k.RoleMS) * time.Millisecond }

// extend moves a time in m forwards.
func extend(m map[string]time.Time, name string, until time.Time) {
	if until.After(m[name]) {
		m[name] = until
	}
}

// grantRoles gives a cluster that asks the word that it may take writes: by link, for how many milliseconds.
func (w *writeLeases) grantRoles(cluster uint8) map[string]int64 {
	out := map[string]int64{}
	now := w.opts.Now()
	for name, k := range w.state.links {
		if k.RoleMS > 0 && k.GivenUp == "" && w.state.remotes[k.Remote].ID == cluster {
			out[name] = k.RoleMS
			extend(w.granted, name, now.Add(k.roleTime()))
		}
	}
	return out
}

// writeLeases is the state of the strict fences of all links.
type writeLeases struct {
	*tenure
	held    map[string]time.Time // by link: until when this cluster may accept writes; only grows
	granted map[string]time.Time // by link: until when the remote cluster may; only grows
	alone   map[string]bool      // by link: this cluster serves, and has seen that the remote one did not
}

// newWriteLeases assumes that the previous leader has just granted every lease (meta.M9).
func newWriteLeases(t *tenure) *writeLeases {
	w := &writeLeases{tenure: t, held: map[string]time.Time{}, granted: map[string]time.Time{}, alone: map[string]bool{}}
	for name, k := range t.state.links {
		if k.LongestRoleMS > 0 {
			w.granted[name] = t.since.Add(time.Duration(k.LongestRoleMS) * time.Millisecond)
		}
	}
	return w
}

// begin gives a link that has needed no lease so far its first one.
func (w *writeLeases) begin(k *link, now time.Time) { extend(w.held, k.Name, now.Add(k.roleTime())) }

// grantedFor is how long the other cluster may still take writes by this one's word (M9).
func (w *writeLeases) grantedFor(k *link, now time.Time) time.Duration {
	until, ok := w.granted[k.Name]
	if !ok {
		return 0
	}
	drift := time.Duration(k.LongestRoleMS) * time.Millisecond / roleDrift
	return max(0, until.Add(drift).Sub(now))
}

// holdRoles takes in what another cluster has answered to a question that was asked at a time.
// Both clusters are set to serve if one has forgotten a switchover with its disks. Only the one that
// has served alone before then keeps its lease.
func (w *writeLeases) holdRoles(links []string, asked time.Time, word PeerWord) {
	for _, name := range links {
		k, granted := w.state.links[name], time.Duration(word.Roles[name])*time.Millisecond
		if k == nil || granted <= 0 {
			continue
		}
		w.alone[name] = k.serving() && (w.alone[name] || !slices.Contains(word.Serving, name))
		if w.alone[name] || !k.serving() { // a standby needs its lease at once after a switchover
			extend(w.held, name, asked.Add(min(k.roleTime(), granted)))
		}
	}
}

// roleHearsay is how long a new leader takes it that the role holds which the last one had: nodes go by what they were told, and it has asked by then.
const roleHearsay = 3 * time.Second

// roleUntil is the end of a link's role as far as it is known: for people, not for nodes.
func (w *writeLeases) roleUntil(name string) time.Time {
	if until, ok := w.held[name]; ok {
		return until
	}
	return w.since.Add(roleHearsay)
}

// tellRoles is how long nodes may take writes of the tables that need a role, in milliseconds. One that is missing takes none.
func (w *writeLeases) tellRoles(now time.Time) map[int32]int64 {
	var out map[int32]int64
	for id, t := range w.state.tables {
		if !t.NeedsRole {
			continue
		}
		// Either clock ends a role, as at the nodes: the monotonic one stands still while the machine is suspended.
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

// roleOf is how long clients may write to a table: as long as every link that needs a role has it. Without any, as after the control plane was
// rebuilt, nobody can give it.
func (w *writeLeases) roleOf(now time.Time, t *metaapi.Table) (until time.Time) {
	first := true
	for _, name := range w.state.linksOf(t.ID) {
		k, role := w.state.links[name], w.held[name]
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
	now, until := w.opts.Now(), w.held[k.Name]
	granted := w.grantedFor(k, now)
	if k.RoleMS == 0 && granted == 0 {
		return nil
	}
	return &admin.Role{
		Serving: k.needsRole() && k.serving(), Until: until.UTC(), Holds: w.roleUntil(k.Name).After(now), GrantedMS: int64(math.Ceil(float64(granted) / float64(time.Millisecond))),
	}
}

// Role is how long this cluster may take writes of a link's table by the word of the other one.
type Role struct {
	Link string
	Left time.Duration // below zero: it ended that long ago, and writes are refused
}

// Roles are those of the links by which this cluster serves clients under a strict fence. A member that does not lead has none.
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
