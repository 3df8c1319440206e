package links

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// PutPairLink adds or changes the pair's link of a table, whose id is given. by names the pair.
func (tx *Tx) PutPairLink(q pairing.LinkOrder, table int32, by string) error {
	var old *admin.LinkPart
	if k := tx.Links[q.Name]; k != nil && k != tx.PairLink(table) {
		return fmt.Errorf("its link of table %s with %s has the name %s too: give that link another name", k.Table, k.Remote, q.Name)
	} else if k != nil {
		old = &k.LinkPart
	}
	part, err := tx.Pairs.Link(&tx.Pair.PairPart, q, old)
	if err != nil {
		return err
	}
	// SameSources: a source with another name was only renamed. Resume: the link continues no failover of a removed link,
	// because the plan of the pair has compared the rows.
	e, request := tx.editLinks(), linkrole.Edit{Since: tx.now, Applied: []string{q.Name}, SameSources: true, Resume: map[string]bool{q.Name: false}}
	if err := e.putLink(&Link{LinkPart: part}, request); err != nil {
		return err
	}
	e.forgetFailoversOfReaddedLinks()
	if len(e.links) > maxLinks {
		return fmt.Errorf("a cluster has at most %d links: exclude tables from the pair", maxLinks)
	}
	if q.WritesAtPeer { // this end gives up the write token, whatever its state, and redirects its clients
		roles := e.rolesOf(table)
		if err := roles.MoveToken(q.Name, &admin.TurnQuery{Turn: admin.TurnGone, If: metaapi.AnyTurn, By: by, Why: "the rows are at " + part.Remote}); err != nil {
			return err
		}
		e.addTransitions(table, roles)
	}
	if _, err := e.checkFences(request); err != nil {
		return err
	}
	return e.finish(false)
}

// PutPairFeed adds or changes this cluster's copy of a change feed in the pair's catalog.
func (tx *Tx) PutPairFeed(feed admin.FeedPart, table int32) error {
	var old *admin.FeedPart
	if t, stream, err := tx.feedNamed(feed.Name); err == nil {
		old = new(feedPart(t, &stream))
	}
	own, err := tx.Pairs.Feed(&tx.Pair.PairPart, feed, tx.Tables[table].PartitionCount, old)
	if err != nil {
		return err
	}
	e := tx.editLinks()
	return cmp.Or(e.putFeed(&own), e.finish(false))
}

// LinksOutsidePair lists the links of a table that no pair maintains. Those links name the table, so they prevent a drop
// or rename.
func (s *Rows) LinksOutsidePair(table int32) []string {
	k := s.PairLink(table)
	return slices.DeleteFunc(s.LinkNames(table), func(name string) bool { return k != nil && name == k.Name })
}

// DropPairLink removes the pair's link from a table that is being dropped. No lease matters to such a table.
// The caller has polled the PeersToConfirm since the drop was requested.
func (tx *Tx) DropPairLink(t *metaapi.Table, requested time.Time) {
	k := tx.PairLink(t.ID)
	if k == nil {
		return
	}
	t.Streams = StreamsWithoutLink(t)
	t.Inbound = nil
	t.Turn = ""
	t.OtherWriter = tx.writerSoFar(t, nil, requested) // the table never catches up, so the record continues
	tx.write.DeleteLink(k.Name, func() {
		tx.Leases.Forget(k.Name)
		delete(tx.PairWatch.arrivals, k.Name)
	})
}

// RenamePairLink gives the pair's link the new name of its table. The link keeps its token and its topics.
func (tx *Tx) RenamePairLink(t *metaapi.Table) {
	if old := tx.PairLink(t.ID); old != nil {
		k := *old
		k.Table, k.RemoteTable = t.Name, RemoteTable(old)
		tx.write.PutLink(&k)
	}
}

// A table whose source is dropped stays until nothing has arrived for quietFor. If its link does not run, or
// Kafka has more, that is stalledFor: enough for a restart, or for Kafka to replace a broker.
const quietFor, stalledFor = 3 * time.Second, time.Minute

// arrivals is a link's progress, and since when that is unchanged.
type arrivals struct {
	indexes uint64 // the sum of the partitions' applied log indexes
	since   time.Time
}

// linkIsDrained reports whether a link has received nothing for long enough that its table may be dropped.
func (l *Leader) linkIsDrained(k *Link) bool {
	in := l.Monitor.SideStatus(l.Tables[k.TableID], metaapi.SideIn, k.Name, 0, true)
	progress, requiredQuiet := &arrivals{since: l.Now()}, quietFor
	if len(in.Reports) == 0 {
		requiredQuiet = stalledFor
	}
	for _, r := range in.Reports {
		progress.indexes += r.Index
		// Kafka may have more, or rows wait at the node. A consistent link keeps rows after its last cut queued for good.
		if r.Unread || r.State == admin.LinkUnreported || r.QueuedBytes > 0 && !k.Consistent() {
			requiredQuiet = stalledFor
		}
	}
	if last := l.PairWatch.arrivals[k.Name]; last != nil && last.indexes == progress.indexes {
		return progress.since.Sub(last.since) >= requiredQuiet
	}
	l.PairWatch.arrivals[k.Name] = progress
	return false
}
