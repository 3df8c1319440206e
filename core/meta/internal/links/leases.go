package links

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// With a strict fence, a cluster accepts a table's writes only while it holds a write lease ("Role" in
// released names) from the remote cluster, valid for RoleMS from the request. Each heartbeat reply tells a
// node the time left, so the node stops accepting writes even if it is partitioned. See meta.M9, and package
// writelease for the rules.
//
//	source  requests a lease, valid until request + RoleMS; nodes count from their heartbeat
//	target  grants it and remembers its end; at a failover it waits for that end

// Leases is the volatile state of all links: their leases, and their peers' last answers. It
// implements linkrole.Cluster.
type Leases struct {
	*Env
	sessions map[string]*linkrole.Session // by link
}

// newLeases assumes that the previous leader has just granted every lease (meta.M9).
func newLeases(env *Env) *Leases {
	w := &Leases{Env: env, sessions: map[string]*linkrole.Session{}}
	for name, k := range env.Links {
		w.Session(name).Leases = *writelease.Resume(w.LeaseLink(k), env.Since)
	}
	return w
}

// Session returns the volatile state of a link, and creates it if necessary.
func (w *Leases) Session(link string) *linkrole.Session {
	if w.sessions[link] == nil {
		w.sessions[link] = new(linkrole.Session)
	}
	return w.sessions[link]
}

func (w *Leases) RemoteID(name string) uint8 { return RemoteID(w.Remotes, name) }

// RolesOf returns the state machine of a table, for reading. Tx.Transition runs its transitions.
func (w *Leases) RolesOf(table int32) *linkrole.Table {
	return &linkrole.Table{
		Links: w.TableLinks(table), Cluster: w, ID: w.ClusterID, Name: w.ClusterName, Now: w.Now(),
		Version4: w.Version4(),
	}
}

// LeaseState returns the lease state of a link.
func (w *Leases) LeaseState(link string) *writelease.Site { return &w.Session(link).Leases }

// LeaseLink returns what of a link its leases depend on.
func (w *Leases) LeaseLink(k *Link) writelease.Link { return k.LeaseLink(w.RemoteID(k.Remote)) }

// InheritedLease is how long a new leader reports the previous leader's lease as valid. Nodes keep
// using that lease, and the new leader has requested its own by then.
const InheritedLease = 3 * time.Second

// EstimatedEnd estimates the end of a link's lease for status and warnings. It is not sent to nodes.
func (w *Leases) EstimatedEnd(name string) time.Time {
	if until := w.LeaseState(name).LeaseEnd(); !until.IsZero() {
		return until
	}
	return w.Since.Add(InheritedLease)
}

// Remaining returns the milliseconds left on the lease of each table that needs one. Tables without
// a valid lease are omitted, which grants nodes nothing.
func (w *Leases) Remaining(now time.Time) map[int32]int64 {
	var out map[int32]int64
	for id, t := range w.Tables {
		if !t.NeedsRole {
			continue
		}
		if k := w.LapsedLink(id, now); k != nil {
			w.Warn(now, "role "+k.Name, "client writes are rejected: the remote cluster has not renewed the write lease",
				"link", k.Name, "table", t.Name, "cluster", k.Remote)
		}
		until := w.Pair.LeaseEnd(id, w.RolesOf) // w.Pair may be nil
		// As on the nodes, either clock can end a lease: the monotonic one, which Round(0) strips, stops during a suspend.
		if left := min(until.Sub(now), until.Round(0).Sub(now)); left > 0 {
			if out == nil {
				out = map[int32]int64{}
			}
			out[id] = left.Milliseconds()
		}
	}
	return out
}

// LapsedLink returns a link whose lease a writer lacks, or nil.
func (w *Leases) LapsedLink(table int32, now time.Time) *Link {
	links := w.TableLinks(table)
	for _, k := range links {
		if k.NeedsLease() && w.EstimatedEnd(k.Name).Before(now) && links.Writer() {
			return k
		}
	}
	return nil
}

// withoutDroppedTables returns the links of a group that its writer still had when the witness last heard it. The writer of
// a pair may drop a table while the standby is cut off, and the silence of that link is no loss of the site.
func (w *Leases) withoutDroppedTables(g *failoverGroup) []*Link {
	sites := make([]*writelease.Site, len(g.links))
	for i, k := range g.links {
		sites[i] = w.LeaseState(k.Name)
	}
	dropped := writelease.DroppedByPeer(sites)
	return slices.DeleteFunc(slices.Clone(g.links), func(k *Link) bool {
		return w.Pair.Maintains(&k.LinkPart) && dropped[w.LeaseState(k.Name)]
	})
}

// Forget drops the volatile state of a link.
func (w *Leases) Forget(link string) { delete(w.sessions, link) }
