package links

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// otherWriter returns a table's OtherWriter for its next links.
func (tx *Tx) otherWriter(t *metaapi.Table, next linkrole.Links) writers.Other {
	if tx.Acknowledged() < metaapi.Version5 {
		return t.OtherWriter
	}
	return next.OtherWriter(tx.writerSoFar(t, next), tx.now)
}

// writerSoFar returns a table's OtherWriter just before its links change. A silent peer whose link goes counts as a
// writer, because no answer can settle that any more.
func (tx *Tx) writerSoFar(t *metaapi.Table, next linkrole.Links) writers.Other {
	recorded, stored := t.OtherWriter, tx.Leases.RolesOf(t.ID)
	if tx.Acknowledged() < metaapi.Version5 || len(stored.Links) == 0 {
		return recorded
	}
	recorded = stored.OtherWriter(recorded, tx.now) // RecordOtherWriters may not have reached the table yet
	for _, k := range linkrole.SilentLinks(stored) {
		if kept := next.Named(k.Name); kept == nil || kept.CreatedUnix != k.CreatedUnix {
			recorded = recorded.Next(k.Remote, tx.now)
		}
	}
	return recorded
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
				live.Silent = silent[0].Remote
			} else if len(l.TableLinks(id)) == 0 && len(t.Streams) > len(StreamsWithoutLink(t)) {
				live.Silent = "unknown" // a rebuilt control plane has lost the table's links, and so asks no peer
			}
			all[id] = TableWriters{live, StandingStreams(t)}
		}
	})
	return all, err
}
