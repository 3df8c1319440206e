package meta

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// Package pairing has the rules of a pair. This file shows it the cluster, and has it judge every command.
// pairloop.go follows the other cluster, with the steps of pairsteps.go.

// pairWatch is what one leader knows of the other cluster of its pair.
type pairWatch struct {
	peer     admin.CatalogAnswer
	asked    time.Time // see pairing.Site
	trouble  string
	rejected bool
	failures map[string]string    // by step
	arrivals map[string]*arrivals // by the links of tables that are being dropped
}

func newPairWatch(now time.Time) *pairWatch {
	return &pairWatch{asked: now, failures: map[string]string{}, arrivals: map[string]*arrivals{}}
}

func (s *Service) pairRoutes(a api) {
	get(a, admin.PairRoute, func(l *leading, _ *http.Request) (admin.PairAnswer, outcome) {
		return admin.PairAnswer{Pair: l.pairStatus()}, done
	})
	get(a, admin.CatalogRoute, func(l *leading, r *http.Request) (admin.CatalogAnswer, outcome) {
		if p := l.state.Pair; p == nil || fmt.Sprint(l.links.Leases.RemoteID(p.Remote)) != r.PathValue("id") {
			return admin.CatalogAnswer{}, failed(wire.ErrObjectNotFound, "cluster %s is not paired with the caller: run pegasus site pair, or site unpair",
				l.state.cluster.Name)
		}
		if err := l.links.AdmitPeer(r.PathValue("id"), r.FormValue("cluster")); err != nil {
			return admin.CatalogAnswer{}, refusedBy(err)
		}
		answer := admin.CatalogAnswer{Catalog: l.pairSite(l.state).Catalog(), Cluster: l.links.Identity}
		if answer.Tag = pairing.Hash(answer.Catalog); answer.Tag == r.FormValue("known") {
			answer.Catalog = nil
		}
		return answer, done
	})
}

// Pair returns the status of the cluster's pair. It is nil without one, and on members that do not lead.
func (s *Service) Pair() (status *admin.Pair) {
	s.view(func(l *leading) outcome { status = l.pairStatus(); return done })
	return status
}

func (l *leading) pairStatus() *admin.Pair {
	if l.state.Pair == nil {
		return nil
	}
	return l.pairSite(l.state).Status()
}

// pairSite describes the stored rows, or those of tx.overlay.
func (l *leading) pairSite(st *state) *pairing.Site {
	w := l.pairWatch
	site := &pairing.Site{
		State: st.Pair, ClusterID: st.cluster.ID, Now: l.opts.Now(), Tables: map[int32]*pairing.Table{}, Policy: st.policy,
		Schedules: st.schedules, Feeds: map[string]admin.FeedPart{}, Current: l.links.CopyIsCurrent, Drained: l.linkIsDrained,
		Peer: w.peer.Catalog, Asked: w.asked, PeerError: w.trouble, Rejected: w.rejected, Failures: w.failures,
		Replicas: int32(l.opts.Replicas), Nodes: int32(len(st.nodes)), OpenNodes: st.openNodes(),
	}
	if st.Pair != nil {
		site.RemoteID = l.links.Leases.RemoteID(st.Pair.Remote)
	}
	for id, t := range st.tables {
		if t.Status == metaapi.TableDropped || t.Filling != "" {
			continue
		}
		old := l.state.tables[id]
		site.Tables[id] = &pairing.Table{
			TableCopy: admin.TableCopy{
				ID: id, Name: t.Name, CreateUnix: t.CreateUnix, Partitions: t.PartitionCount, OriginalPartitions: t.OriginalPartitionCount,
				Envs: t.Envs, Available: t.Status == metaapi.TableAvailable,
			},
			Links: l.state.TableLinks(id), ReadOnly: t.ReadOnly, Replicas: t.ReplicaCount, Lapsed: l.links.LacksPairLease(id, site.Now),
			Recalled: old != nil && (old.Status == metaapi.TableDropped || old.Filling != ""),
		}
		for _, feed := range feedsOf(t) {
			site.Feeds[feed.Feed.Name] = feedPart(t, &feed)
		}
	}
	return site
}

// pairRequest is what a command asks of the pair, besides the rows that it stages.
type pairRequest struct {
	pairing.Request
	part  *admin.PairPart
	adopt []int32
}

// checkPair refuses a change of the pair's links, unless it comes with the pair's entry or ends the pair.
func (e *linkEdit) checkPair(q *linksBody) outcome {
	st := e.tx.state()
	switch {
	case q.Pair != nil && q.Unpair:
		return failed(wire.ErrInvalidParameters, "pair and unpair exclude each other")
	case q.Pair != nil:
		return e.checkPairPart(q.Pair)
	case q.Unpair && st.Pair != nil:
		e.note("pair", st.Pair.Name, "remove", "")
		return done
	}
	for _, c := range e.changes {
		for _, k := range []*link{st.Links[c.Name], e.links[c.Name]} {
			named := slices.Contains(q.Remove, c.Name) || slices.ContainsFunc(q.Links, func(o linkrole.StoredLink) bool { return o.Name == c.Name })
			if c.Kind == "link" && named && k != nil && st.Pair.Maintains(&k.LinkPart) {
				return failed(wire.ErrInvalidState, "link %q: pair %s maintains the link of table %s with %s: change the pair, or exclude the table, "+
					"with pegasus site pair", c.Name, st.Pair.Name, k.Table, k.Remote)
			}
		}
	}
	return done
}

func (e *linkEdit) checkPairPart(p *admin.PairPart) outcome {
	l := e.tx.l
	if err := l.requireVersion(metaapi.Version4, "a pair"); err != nil {
		return failed(wire.ErrInvalidVersion, "%v", err)
	}
	compact(&p.Config)
	switch {
	case l.opts.Pairs == nil:
		return failed(wire.ErrInvalidState, "pair %q: this control plane was built without duplication", p.Name)
	case checkLinkName(p.Name) != nil:
		return failed(wire.ErrInvalidParameters, "pair: %v", checkLinkName(p.Name))
	case e.remotes[p.Remote] == nil:
		return failed(wire.ErrInvalidParameters, "pair %q: there is no remote cluster %q", p.Name, p.Remote)
	case checkLinkName(p.Site) != nil || p.Site == p.Remote || p.First != p.Site && p.First != p.Remote:
		return failed(wire.ErrInvalidParameters, "pair %q: site must name this cluster, and first one of the two", p.Name)
	}
	if _, err := l.pairSite(l.state).Configure(*p, nil); err != nil {
		return refusedBy(err)
	}
	if old := l.state.Pair; old == nil {
		e.note("pair", p.Name, "add", "with "+p.Remote)
	} else if !same(&old.PairPart, p) {
		e.note("pair", p.Name, "change", "settings")
	}
	return done
}

// unpair ends the pair, and opens the tables that were waiting for their links. It drops the copies among them,
// which have never had a row.
func (tx *tx) unpair() {
	st := tx.state()
	tx.delete(rowPair, func(st *state) { st.Pair, tx.l.pairWatch = nil, newPairWatch(tx.now) })
	tx.event("link", st.Pair.Name, "unpaired", nil, "pair %s with cluster %s was ended", st.Pair.Name, st.Pair.Remote)
	for _, id := range st.tableIDs() {
		if t := *st.tables[id]; t.ReadOnly == pairing.Unlinked && !tx.staged(tableRow(id)) {
			if m := st.Pair.Member(id); m != nil && m.Copied && !t.Linked {
				t.Status = metaapi.TableDropped
				t.DropUnix = tx.now.Unix()
				t.DropExpireUnix = tx.now.Unix()
			}
			t.ReadOnly = ""
			tx.putTable(&t)
		}
	}
}

// recordInPair adds the pair's row to what a command has staged, or discards that and refuses the command.
// It compares rows, so that no way of changing the catalog can bypass it.
func (tx *tx) recordInPair() outcome {
	q, next := &tx.pair, tx.state().Pair
	if next == nil && q.part == nil || tx.staged(rowPair) || len(tx.muts) == 0 && q.part == nil {
		return done
	}
	var err error
	q.After, q.By = tx.l.pairSite(tx.overlay()), tx.by
	if next != nil {
		next, err = tx.l.pairSite(tx.state()).Record(q.Request)
	}
	if err == nil && q.part != nil {
		q.After.State = next
		next, err = q.After.Configure(*q.part, q.adopt)
	}
	if err != nil {
		tx.discard()
		tx.l.log.Info("the change is not made, because the pair refuses it", "reason", err)
		return refusedBy(err)
	}
	if next != tx.state().Pair {
		tx.putPair(next)
	}
	return done
}

// overlay returns the tables, schedules and policy as they will be once tx is written.
func (tx *tx) overlay() *state {
	next := *tx.state()
	next.tables, next.schedules = maps.Clone(next.tables), maps.Clone(next.schedules)
	for name, i := range tx.index {
		switch kind, m := rowKind(name), tx.muts[i]; {
		case kind == rowSchedules || kind == rowAccess:
			tx.apply[i](&next)
		case kind == rowTables && m.Op == mutation.OpPut:
			_ = next.load(name, m.Value) // it was just encoded
		}
	}
	return &next
}

// discard forgets what tx has staged.
func (tx *tx) discard() {
	tx.muts = nil
	tx.apply = nil
	tx.events = nil
	tx.index = map[string]int{}
	tx.lastGeneration = 0
}

func (tx *tx) putPair(next *pairing.State) {
	tx.stage(rowPair, put(rowPair, encodeRow(next)), func(st *state) { st.Pair = next })
	note := func(action, format string, args ...any) { tx.event("link", next.Name, action, nil, format, args...) }
	old := tx.state().Pair
	switch {
	case old == nil:
		note("paired", "pair %s with cluster %s was created", next.Name, next.Remote)
		return
	case !same(&old.PairPart, &next.PairPart):
		note("changed", "pair %s was changed", next.Name)
	case old.Owner != next.Owner:
		note("owner", "cluster %s owns the catalog of pair %s", next.Owner, next.Name)
	}
	for _, c := range added(old.Unsent, next.Unsent) {
		note("unsent", "cluster %s took over without this change: %s", next.Remote, c.What)
	}
}

// ownLinks lists the links of a table that no pair maintains. Those know the table by its name.
func (s *state) ownLinks(table int32) []string {
	k := s.PairLink(table)
	return slices.DeleteFunc(s.linksOf(table), func(name string) bool { return k != nil && name == k.Name })
}

// dropPairLink removes the pair's link from a table that is being dropped. No lease matters to such a table.
func (tx *tx) dropPairLink(t *metaapi.Table) {
	k := tx.state().PairLink(t.ID)
	if k == nil {
		return
	}
	t.Streams = unlinked(t)
	t.Inbound = nil
	t.Turn = ""
	tx.delete(linkRow(k.Name), func(st *state) {
		st.SetLink(k.Name, nil)
		tx.l.links.Leases.Forget(k.Name)
		delete(tx.l.pairWatch.arrivals, k.Name)
	})
}

// renamePairLink gives the pair's link the new name of its table. The link keeps its token and its topics.
func (tx *tx) renamePairLink(t *metaapi.Table) {
	if old := tx.state().PairLink(t.ID); old != nil {
		k := *old
		k.Table, k.RemoteTable = t.Name, links.RemoteTable(old)
		tx.putLink(&k)
	}
}
