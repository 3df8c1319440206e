package meta

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// toldTables is the table list that a node was sent last.
type toldTables struct {
	version uint64
	// rows are compared by address, because they are immutable. A table that the startup fence has
	// altered is nil.
	rows map[int32]*metaapi.Table
}

// firstTablesVersion is where a leader starts to count. A node with an equal version gets no tables,
// and fence numbers repeat after a rebuild or a start from old disks. The clock only makes it unique.
func firstTablesVersion(f fenceRow, now time.Time) uint64 {
	return f.Number<<32 + uint64(now.UnixNano())
}

func (l *leading) tableList() []metaapi.Table {
	list := make([]metaapi.Table, 0, len(l.state.tables))
	for _, id := range l.state.tableIDs() {
		list = append(list, l.links.Startup.Apply(l.links.WithDrains(l.state.tables[id])))
	}
	return list
}

// tellTables adds the tables to a reply: only the changed ones if the node has the list that it was
// sent last, and no table has been removed since.
func (l *leading) tellTables(hb *metaapi.Heartbeat, reply *metaapi.HeartbeatReply) {
	reply.Tables = l.tableList()
	before, now := l.told[hb.Node], toldTables{version: l.tables, rows: map[int32]*metaapi.Table{}}
	kept := 0
	for _, t := range reply.Tables {
		if _, ok := before.rows[t.ID]; ok {
			kept++
		}
		if now.rows[t.ID] = l.links.WithDrains(l.state.tables[t.ID]); t.ReadOnly != now.rows[t.ID].ReadOnly {
			now.rows[t.ID] = nil
			l.refusals.begin(admin.CodeStartupFence, t.Name, l.opts.Now())
		}
	}
	l.told[hb.Node] = now
	if hb.CanMergeTables && hb.TablesVersion == before.version && kept > 0 && kept == len(before.rows) {
		reply.TablesBase = before.version
		reply.Tables = slices.DeleteFunc(reply.Tables, func(t metaapi.Table) bool {
			return now.rows[t.ID] != nil && now.rows[t.ID] == before.rows[t.ID]
		})
	}
}
