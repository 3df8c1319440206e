package meta

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestNodesGetOnlyChangedTables(t *testing.T) {
	l := &leading{tenure: &tenure{state: newState()}, told: map[keys.NodeID]toldTables{}}
	l.startup = &startupFence{state: l.state}
	put := func(ids ...int32) func() {
		return func() {
			for _, id := range ids {
				l.state.tables[id] = &metaapi.Table{ID: id}
			}
		}
	}
	hb := &metaapi.Heartbeat{Node: 1, CanMergeTables: true}
	for _, c := range []struct {
		what   string
		change func()
		sent   int
		merged bool
	}{
		{"the first list", put(1, 2, 3), 3, false},
		{"a change and a new table", put(2, 4), 2, true},
		{"a removal", func() { delete(l.state.tables, 1); put(5)() }, 4, false},
		{"a lost reply", func() { hb.TablesVersion-- }, 4, false},
		{"no change", put(), 0, true},
		{"an older release", func() { hb.CanMergeTables = false }, 4, false},
	} {
		c.change()
		l.tables++
		var reply metaapi.HeartbeatReply
		if l.tellTables(hb, &reply); len(reply.Tables) != c.sent || (reply.TablesBase != 0) != c.merged {
			t.Errorf("%s: %d tables on version %d", c.what, len(reply.Tables), reply.TablesBase)
		}
		hb.TablesVersion = l.tables
	}
}
