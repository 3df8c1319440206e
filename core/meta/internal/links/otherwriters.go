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
