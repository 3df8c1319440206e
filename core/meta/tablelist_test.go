package meta

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestNodesGetOnlyChangedTables(t *testing.T) {
	l := &leading{tenure: &tenure{state: newState()}, told: map[keys.NodeID]toldTables{}}
	l.links = new(links.Service).NewLeader(&links.Env{Rows: &l.state.Rows})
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

// A rebuild, or a start from old disks, repeats fence numbers and terms.
func TestNodeGetsTablesFromLeaderOfAnotherHistory(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	s, hb := c.leader(), &metaapi.Heartbeat{Node: 1, CanMergeTables: true}
	for _, count := range []int32{4, 2} {
		c.now = c.now.Add(time.Second)
		s.lead.state.tables[1] = &metaapi.Table{ID: 1, PartitionCount: count}
		s.begin(s.lead.term, s.lead.fence, s.lead.state)
		reply := s.lead.reply(c.now, hb, verdict{overtaken: true})
		if tables, ok := reply.MergeTables(hb.TablesVersion, nil); !ok || len(tables) != 1 || tables[0].PartitionCount != count {
			t.Errorf("the leader has %d partitions, and the node gets %+v", count, tables)
		}
		hb.TablesVersion = reply.TablesVersion
	}
}
