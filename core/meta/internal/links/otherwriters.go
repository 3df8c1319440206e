package links

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// PeersToConfirm lists the clusters that a request must poll before it ends some links. Without their new answers, the
// backups of those links' tables may lack writes of a failover.
func (s *Service) PeersToConfirm(ends func(*Link) bool) []Peer {
	remotes := map[string]bool{}
	_ = s.Host.View(func(l *Leader) { // a member that does not lead refuses the request
		for _, k := range l.Links {
			if ends(k) && linkrole.ShouldConfirm(l.Leases.RolesOf(k.TableID), k) {
				remotes[k.Remote] = true
			}
		}
	})
	if len(remotes) == 0 || s.AskPeer == nil {
		return nil
	}
	return slices.DeleteFunc(s.Peers(), func(p Peer) bool { return !remotes[p.Name] })
}

// otherWriter returns a table's OtherWriter for its next links, which were requested at a time.
func (tx *Tx) otherWriter(t *metaapi.Table, next linkrole.Links, requested time.Time) writers.Other {
	if tx.Acknowledged() < metaapi.Version5 {
		return t.OtherWriter
	}
	return next.OtherWriter(tx.writerSoFar(t, next, requested), tx.now)
}

// writerSoFar returns a table's OtherWriter just before its links change. A peer counts as a writer if no answer can
// settle that afterwards.
func (tx *Tx) writerSoFar(t *metaapi.Table, next linkrole.Links, requested time.Time) writers.Other {
	recorded, stored := t.OtherWriter, tx.Leases.RolesOf(t.ID)
	if tx.Acknowledged() < metaapi.Version5 || len(stored.Links) == 0 {
		return recorded
	}
	recorded = stored.OtherWriter(recorded, tx.now) // RecordOtherWriters may not have reached the table yet
	for _, k := range linkrole.UnsettledLinks(stored, next, requested) {
		recorded = recorded.Next(k.Remote, tx.now)
	}
	return recorded
}

// WriterWithoutLinks returns the OtherWriter of a table for which the control plane has no links. If the table still has
// their streams, a rebuild has lost the links, and so no peer is asked whether it has taken over.
func WriterWithoutLinks(t *metaapi.Table, now time.Time) writers.Other {
	if t.OtherWriter.Continues() || !HasLinkStreams(t) {
		return t.OtherWriter
	}
	return t.OtherWriter.Next(writers.Unnamed, now)
}

// RecordOtherWriters sets OtherWriter for the tables whose links are from before cluster version 5, as many as fit into a
// write. It reports whether it has staged anything. Once nothing is left, this leader does not look again.
func (tx *Tx) RecordOtherWriters() bool {
	if tx.writersRecorded || tx.Acknowledged() < metaapi.Version5 {
		return false
	}
	staged := 0
	for _, id := range tx.tableIDs() {
		t := *tx.Tables[id]
		next := WriterWithoutLinks(&t, tx.now)
		if stored := tx.TableLinks(id); len(stored) > 0 {
			next = tx.otherWriter(&t, stored, tx.now)
		}
		if next != t.OtherWriter && staged < PerWrite {
			t.OtherWriter = next
			tx.write.PutTable(&t)
			staged++
		}
	}
	tx.writersRecorded = staged == 0
	return staged > 0
}

// Writers says what backup folders should note about some tables, by id. It omits purged tables, and fails on a member
// that does not lead. Below cluster version 5 there is nothing to note. A pending answer makes the next poll start early.
func (s *Service) Writers(q writers.Query) (map[int32]writers.Live, error) {
	live := map[int32]writers.Live{}
	err := s.Host.View(func(l *Leader) {
		for _, id := range q.Tables {
			if l.Acknowledged() < metaapi.Version5 {
				live[id] = writers.Live{}
			} else if t := l.Tables[id]; t != nil {
				live[id] = linkrole.LiveWriters(l.Leases.RolesOf(id), t.OtherWriter, q.Age)
			}
			if live[id].Pending {
				wake.Signal(s.PollWake)
			}
		}
	})
	return live, err
}
