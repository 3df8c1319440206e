package links

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// Package pairing has the rules of a pair. This file shows it the cluster, and has it judge every command.
// pairloop.go follows the other cluster, and pairlinks.go changes the pair's links and feeds.

// PairWatch is what one leader knows of the other cluster of its pair.
type PairWatch struct {
	Peer      admin.CatalogAnswer
	askedAt   time.Time            // when Peer was last requested with success, or else when this leader began
	lastError string               // of the last request, "" = none
	rejected  bool                 // the other cluster has refused that request
	failures  map[string]string    // by step
	arrivals  map[string]*arrivals // by the links of tables that are being dropped
}

func newPairWatch(now time.Time) *PairWatch {
	return &PairWatch{askedAt: now, failures: map[string]string{}, arrivals: map[string]*arrivals{}}
}

// Catalog is what a pair compares between its clusters, and what bounds the replicas of a new table.
type Catalog struct {
	Tables    map[int32]*metaapi.Table
	Policy    access.Policy
	Schedules map[string]*job.Schedule
	Replicas  int32 // the default of a table
	Nodes     int32
	OpenNodes int32 // those that may get new replicas
}

// AnswerCatalog gives the catalog to the other cluster of the pair, which has an id and an identity. The answer
// has only the catalog's tag if the caller already knows that tag.
func (l *Leader) AnswerCatalog(id, identity, knownTag string) (admin.CatalogAnswer, error) {
	if l.Pair == nil || fmt.Sprint(l.Leases.RemoteID(l.Pair.Remote)) != id {
		return admin.CatalogAnswer{}, notFound("cluster %s is not paired with the caller: run pegasus site pair, or site unpair", l.ClusterName)
	}
	if err := l.AdmitPeer(id, identity); err != nil {
		return admin.CatalogAnswer{}, err
	}
	answer := admin.CatalogAnswer{Catalog: l.PairSite().Catalog(), Cluster: l.Identity}
	answer.Tag = pairing.Hash(answer.Catalog)
	if answer.Tag == knownTag {
		answer.Catalog = nil
	}
	return answer, nil
}

// PairStatus describes the pair for the API, or returns nil if there is none.
func (l *Leader) PairStatus() *admin.Pair {
	if l.Pair == nil {
		return nil
	}
	return l.PairSite().Status()
}

// PairSite describes the durable rows for the rules of a pair.
func (l *Leader) PairSite() *pairing.Site { return l.pairSiteWith(l.Catalog()) }

// pairSiteWith is PairSite with another catalog: the one that a write would leave. It omits the tables that are dropped, or
// that a job is still filling with rows. One that c brings back from either state is Recalled.
func (l *Leader) pairSiteWith(c Catalog) *pairing.Site {
	w := l.PairWatch
	site := &pairing.Site{
		State: l.Pair, ClusterID: l.ClusterID, Now: l.Now(), Tables: map[int32]*pairing.Table{}, Policy: c.Policy,
		Schedules: c.Schedules, Feeds: map[string]admin.FeedPart{}, CopyIsCurrent: l.CopyIsCurrent, LinkIsDrained: l.linkIsDrained,
		LastPeerCatalog: w.Peer.Catalog, PeerAskedAt: w.askedAt, PeerError: w.lastError, Rejected: w.rejected, Failures: w.failures,
		Replicas: c.Replicas, Nodes: c.Nodes, OpenNodes: c.OpenNodes,
	}
	if l.Pair != nil {
		site.RemoteID = l.Leases.RemoteID(l.Pair.Remote)
	}
	for id, t := range c.Tables {
		if t.Status == metaapi.TableDropped || t.Filling != "" {
			continue
		}
		old := l.Tables[id]
		site.Tables[id] = &pairing.Table{
			TableCopy: admin.TableCopy{
				ID: id, Name: t.Name, CreateUnix: t.CreateUnix, Partitions: t.PartitionCount, OriginalPartitions: t.OriginalPartitionCount,
				Envs: t.Envs, Available: t.Status == metaapi.TableAvailable,
			},
			Links: l.TableLinks(id), ReadOnly: t.ReadOnly, Replicas: t.ReplicaCount, LeaseLapsed: l.LacksPairLease(id, site.Now),
			Recalled: old != nil && (old.Status == metaapi.TableDropped || old.Filling != ""),
		}
		for _, feed := range feedsOf(t) {
			site.Feeds[feed.Feed.Name] = feedPart(t, &feed)
		}
	}
	return site
}

// PairRequest is what a command asks of the pair, besides the rows that it stages.
type PairRequest struct {
	pairing.Request
	part  *admin.PairPart // the pair's new settings, nil if they stay
	adopt []int32         // tables that may become copies; see admin.LinkSet.Adopt
}

// checkPair refuses a change of the pair's links, unless it comes with the pair's entry or ends the pair.
func (e *edit) checkPair(q *ApplyRequest) error {
	stored := e.tx.Rows
	switch {
	case q.Pair != nil && q.Unpair:
		return invalid("pair and unpair exclude each other")
	case q.Pair != nil:
		return e.checkPairPart(q.Pair)
	case q.Unpair && stored.Pair != nil:
		e.listChange("pair", stored.Pair.Name, "remove", "")
		return nil
	}
	for _, c := range e.changes { // a link may also change as a side effect of another, which is allowed
		for _, k := range []*Link{stored.Links[c.Name], e.links[c.Name]} { // before and after
			requested := slices.Contains(q.Remove, c.Name) || slices.ContainsFunc(q.Links, func(o linkrole.StoredLink) bool { return o.Name == c.Name })
			if c.Kind == "link" && requested && k != nil && stored.Pair.Maintains(&k.LinkPart) {
				return fmt.Errorf("link %q: pair %s maintains the link of table %s with %s: change the pair, or exclude the table, "+
					"with pegasus site pair", c.Name, stored.Pair.Name, k.Table, k.Remote)
			}
		}
	}
	return nil
}

// checkPairPart validates the settings of a pair, and lists them as a change if they are new. Site names this cluster, and
// First the cluster that owns the catalog when the pair begins.
func (e *edit) checkPairPart(p *admin.PairPart) error {
	l := e.tx.Leader
	if err := l.RequireVersion(metaapi.Version4, "a pair"); err != nil {
		return err
	}
	CompactJSON(&p.Config)
	switch {
	case l.Pairs == nil:
		return fmt.Errorf("pair %q: this control plane was built without duplication", p.Name)
	case checkName(p.Name) != nil:
		return invalid("pair: %v", checkName(p.Name))
	case e.remotes[p.Remote] == nil:
		return invalid("pair %q: there is no remote cluster %q", p.Name, p.Remote)
	case checkName(p.Site) != nil || p.Site == p.Remote || p.First != p.Site && p.First != p.Remote:
		return invalid("pair %q: site must name this cluster, and first one of the two", p.Name)
	}
	if _, err := l.PairSite().Configure(*p, nil); err != nil {
		return err
	}
	if old := l.Pair; old == nil {
		e.listChange("pair", p.Name, "add", "with "+p.Remote)
	} else if !sameJSON(&old.PairPart, p) {
		e.listChange("pair", p.Name, "change", "settings")
	}
	return nil
}

// unpair ends the pair, and opens the tables that were waiting for their links. It drops the copies among them,
// which have never had a row.
func (tx *Tx) unpair() {
	st := tx.Env
	tx.pairStaged = true
	tx.write.DeletePair(func() { tx.PairWatch = newPairWatch(tx.now) })
	tx.write.Event("link", st.Pair.Name, "unpaired", nil, "pair %s with cluster %s was ended", st.Pair.Name, st.Pair.Remote)
	for _, id := range st.tableIDs() {
		// A table whose row is staged already has got its descriptor from this command.
		if t := *st.Tables[id]; t.ReadOnly == pairing.UnlinkedReason && !tx.write.HasTable(id) {
			if m := st.Pair.Member(id); m != nil && m.CreatedAsCopy && !t.Linked {
				t.Status = metaapi.TableDropped
				t.DropUnix = tx.now.Unix()
				t.DropExpireUnix = tx.now.Unix()
			}
			t.ReadOnly = ""
			tx.write.PutTable(&t)
		}
	}
}

// RecordInPair adds the pair's row to what a command has staged, or discards that and refuses the command.
// It compares rows, so that no way of changing the catalog can bypass it.
func (tx *Tx) RecordInPair(by string) error {
	q, next := &tx.PairRequest, tx.Pair
	configuresPair := q.part != nil
	hasNoPair := next == nil && !configuresPair
	changesNothing := tx.write.Empty() && !configuresPair
	if hasNoPair || tx.pairStaged || changesNothing { // pairStaged: a step of the pair, or its end
		return nil
	}
	var err error
	q.After, q.By = tx.pairSiteWith(tx.write.Catalog()), by
	if next != nil {
		next, err = tx.PairSite().Record(q.Request)
	}
	if err == nil && configuresPair {
		q.After.State = next
		next, err = q.After.Configure(*q.part, q.adopt)
	}
	if err != nil {
		tx.discard()
		tx.log.Info("the change is not made, because the pair refuses it", "reason", err)
		return err
	}
	if next != tx.Pair {
		tx.putPair(next)
	}
	return nil
}

// putPair stages the pair's row, with an event for each difference from the stored row.
func (tx *Tx) putPair(next *pairing.State) {
	tx.pairStaged = true
	tx.write.PutPair(next)
	note := func(action, format string, args ...any) {
		tx.write.Event("link", next.Name, action, nil, format, args...)
	}
	old := tx.Pair
	switch {
	case old == nil:
		note("paired", "pair %s with cluster %s was created", next.Name, next.Remote)
		return
	case !sameJSON(&old.PairPart, &next.PairPart):
		note("changed", "pair %s was changed", next.Name)
	case old.Owner != next.Owner:
		note("owner", "cluster %s owns the catalog of pair %s", next.Owner, next.Name)
	}
	for _, c := range next.Unsent { // changes that this cluster made as the owner, and that the new owner never got
		if !slices.Contains(old.Unsent, c) {
			note("unsent", "cluster %s took over without this change: %s", next.Remote, c.What)
		}
	}
}
