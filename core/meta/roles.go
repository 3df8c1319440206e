package meta

import (
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// With a strict fence, a cluster accepts a table's writes only while it holds a write lease ("role")
// from the remote cluster, valid for link.RoleMS from the request. Each heartbeat reply tells a node
// the time left, so the node stops accepting writes even if it is partitioned. See meta.M9, and package
// writelease for the rules.
//
//	source  requests a lease, valid until request + RoleMS; nodes count from their heartbeat
//	target  grants it and remembers its end; at a failover it waits for that end

// writeLeases is the volatile state of all links: their leases, and their peers' last answers. It
// implements linkrole.Cluster.
type writeLeases struct {
	*tenure
	sessions map[string]*linkrole.Session // by link
}

// newWriteLeases assumes that the previous leader has just granted every lease (meta.M9).
func newWriteLeases(t *tenure) *writeLeases {
	w := &writeLeases{tenure: t, sessions: map[string]*linkrole.Session{}}
	for name, k := range t.state.links {
		w.Session(name).Leases = *writelease.Resume(w.terms(k), t.since)
	}
	return w
}

func (w *writeLeases) Session(link string) *linkrole.Session {
	if w.sessions[link] == nil {
		w.sessions[link] = new(linkrole.Session)
	}
	return w.sessions[link]
}

func (w *writeLeases) RemoteID(name string) uint8 { return remoteID(w.state.remotes, name) }

func remoteID(remotes map[string]*admin.Remote, name string) uint8 {
	if r := remotes[name]; r != nil {
		return r.ID
	}
	return 0
}

// rolesOf returns the state machine of a table, to be asked. A linkEdit runs its transitions.
func (w *writeLeases) rolesOf(table int32) *linkrole.Table {
	return &linkrole.Table{
		Links: w.state.tableLinks(table), Cluster: w, ID: w.state.cluster.ID, Name: w.state.cluster.Name, Now: w.opts.Now(),
		Version4: w.state.version.Acknowledged >= metaapi.Version4,
	}
}

func (w *writeLeases) site(link string) *writelease.Site { return &w.Session(link).Leases }

// terms returns what of a link its leases depend on.
func (w *writeLeases) terms(k *link) writelease.Link { return k.LeaseLink(w.RemoteID(k.Remote)) }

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
		if k := w.lapsed(id, now); k != nil {
			w.warn(now, "role "+k.Name, "client writes are rejected: the remote cluster has not renewed the write lease",
				"link", k.Name, "table", t.Name, "cluster", k.Remote)
		}
		// As on the nodes, either clock can end a lease: the monotonic one stops during a suspend.
		until := w.state.pair.LeaseEnd(id, w.rolesOf)
		if left := min(until.Sub(now), until.Round(0).Sub(now)); left > 0 {
			if out == nil {
				out = map[int32]int64{}
			}
			out[id] = left.Milliseconds()
		}
	}
	return out
}

// lapsed returns a link whose lease a writer lacks, or nil.
func (w *writeLeases) lapsed(table int32, now time.Time) *link {
	links := w.state.tableLinks(table)
	for _, k := range links {
		if k.NeedsLease() && w.roleUntil(k.Name).Before(now) && links.Writer() {
			return k
		}
	}
	return nil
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
		if !k.NeedsLease() || !s.lead.state.tableLinks(k.TableID).Writer() {
			continue
		}
		list = append(list, Role{Link: name, Left: s.lead.leases.roleUntil(name).Sub(now)})
	}
	return list
}
