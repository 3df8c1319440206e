package links

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// After another cluster has taken a table over, this one answers routing queries with that
// cluster's routing, so any client follows without being reconfigured. The routing is fetched in
// the background, because the other cluster may be slow or unreachable.

const (
	// refreshEvery is how often the routing is refreshed, so that clients see leader changes.
	refreshEvery = 500 * time.Millisecond
	// fetchTimeout is the timeout of one request.
	fetchTimeout = 3 * time.Second
)

// Redirects caches the routing of the tables that other clusters have taken over. The control plane's lock guards it.
type Redirects struct {
	fetch  func(ctx context.Context, metas []string, table string) (*wire.QueryCfgResponse, error)
	locked func(func(*Leader)) // see Host.Locked
	later  func(...func())     // runs callbacks once the lock is released
	log    *slog.Logger
	wake   chan struct{} // capacity 1: a client waits

	Routing map[int32]*wire.QueryCfgResponse // by the table's id in this cluster
	waiters []func()                         // clients that wait for an entry in Routing
}

// NewRedirects returns an empty cache. If fetch is nil, it stays empty.
func NewRedirects(fetch func(context.Context, []string, string) (*wire.QueryCfgResponse, error), locked func(func(*Leader)), later func(...func()), log *slog.Logger) *Redirects {
	return &Redirects{fetch: fetch, locked: locked, later: later, log: log, wake: make(chan struct{}, 1)}
}

// Lookup returns the cached routing of a table that another cluster serves, or nil. It has the partitions with the given
// indices, or all if there is none of those.
func (r *Redirects) Lookup(table int32, indices []int32) *wire.QueryCfgResponse {
	known := r.Routing[table]
	if known == nil {
		return nil
	}
	out := *known
	if some := slices.DeleteFunc(slices.Clone(out.Partitions), func(p wire.PartitionConfiguration) bool { return !slices.Contains(indices, p.PID.Index) }); len(some) > 0 {
		out.Partitions = some
	}
	return &out
}

// maxWaiters bounds the clients that wait for the first fetch. Others are told to retry.
const maxWaiters = 10000

// Await delays reply until the next fetch has ended, because some clients would retry only after a second. The caller
// holds the control plane's lock.
func (r *Redirects) Await(reply func()) {
	if len(r.waiters) >= maxWaiters || r.fetch == nil {
		r.later(reply)
		return
	}
	r.waiters = append(r.waiters, reply)
	wake.Signal(r.wake)
}

// RedirectedTable is a table that another cluster serves, or is about to.
type RedirectedTable struct {
	id    int32 // in this cluster
	Metas []string
	Name  string // in the other cluster
}

// Refresh lists the tables whose routing is to be fetched, and forgets that of all others. l may be nil.
func (r *Redirects) Refresh(l *Leader) (list []RedirectedTable) {
	if l == nil {
		r.Routing = nil
		return nil
	}
	st, known := l.Rows, map[int32]*wire.QueryCfgResponse{}
	for _, name := range sortedKeys(st.Links) {
		k := st.Links[name]
		if k != l.Leases.RolesOf(k.TableID).Successor() { // the link to the cluster that gets the table's clients
			continue
		}
		list = append(list, RedirectedTable{id: k.TableID, Metas: st.Remotes[k.Remote].Meta, Name: RemoteTable(k)})
		if old := r.Routing[k.TableID]; old != nil {
			known[k.TableID] = old
		}
	}
	r.Routing = known
	return list
}

// Run refreshes the routing of tables that other clusters serve, until ctx ends. It keeps
// the old routing while a cluster does not respond.
func (r *Redirects) Run(ctx context.Context) error {
	defer r.releaseWaiters()
	for {
		var tables []RedirectedTable
		r.locked(func(l *Leader) { tables = r.Refresh(l) })
		for _, t := range tables {
			ask, cancel := context.WithTimeout(ctx, fetchTimeout)
			resp, err := r.fetch(ask, t.Metas, t.Name)
			cancel()
			if err != nil {
				r.log.Debug("cannot get the routing of a table from the cluster that took it over", "table", t.Name, "at", t.Metas, "error", err)
				continue
			}
			r.locked(func(*Leader) {
				if r.Routing != nil { // nil unless this member leads
					r.Routing[t.id] = resp
				}
			})
		}
		r.releaseWaiters()
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		case <-time.After(refreshEvery):
		}
	}
}

// releaseWaiters answers the clients that Await has queued.
func (r *Redirects) releaseWaiters() {
	r.locked(func(*Leader) {
		r.later(r.waiters...)
		r.waiters = nil
	})
}
