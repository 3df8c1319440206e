package links

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// otherWriter returns a table's OtherWriter for its next links. The stored links count first, because RecordOtherWriters
// may not have reached the table yet.
func (tx *Tx) otherWriter(t *metaapi.Table, next linkrole.Links) writers.Other {
	if tx.Acknowledged() < metaapi.Version5 {
		return t.OtherWriter
	}
	recorded := t.OtherWriter
	if stored := tx.TableLinks(t.ID); len(stored) > 0 {
		recorded = stored.OtherWriter(recorded, tx.now)
	}
	for _, k := range linkrole.SilentLinks(tx.Leases.RolesOf(t.ID)) {
		if kept := next.Named(k.Name); kept == nil || kept.CreatedUnix != k.CreatedUnix { // no answer can settle the doubt any more
			recorded = recorded.Next(k.Remote, tx.now)
		}
	}
	return next.OtherWriter(recorded, tx.now)
}

// RecordOtherWriters sets OtherWriter for the tables whose links are from before cluster version 5, as many as fit into a
// write. It reports whether it has staged anything. Once nothing is left, this leader does not look again.
func (tx *Tx) RecordOtherWriters() bool {
	if tx.writersRecorded || tx.Acknowledged() < metaapi.Version5 {
		return false
	}
	staged := 0
	for _, id := range tx.tableIDs() {
		t, stored := *tx.Tables[id], tx.TableLinks(id)
		if next := tx.otherWriter(&t, stored); len(stored) > 0 && next != t.OtherWriter && staged < PerWrite {
			t.OtherWriter = next
			tx.write.PutTable(&t)
			staged++
		}
	}
	tx.writersRecorded = staged == 0
	return staged > 0
}

// TableWriters is what the backup folders of a table should note.
type TableWriters struct {
	writers.Live
	Archives []metaapi.Stream
}

// Writers describes each table by its id, even a dropped one. It is empty below cluster version 5, and fails on a member
// that does not lead.
func (s *Service) Writers() (all map[int32]TableWriters, _ error) {
	err := s.Host.View(func(l *Leader) {
		if l.Acknowledged() < metaapi.Version5 {
			return
		}
		all = map[int32]TableWriters{}
		for id, t := range l.Tables {
			live := writers.Live{Other: t.OtherWriter}
			if silent := linkrole.SilentLinks(l.Leases.RolesOf(id)); len(silent) > 0 {
				live.Silent, live.Undecided = silent[0].Remote, s.Now().Sub(l.Since) < PollEvery+requestTimeout
			}
			all[id] = TableWriters{live, StandingStreams(t)}
		}
	})
	return all, err
}
