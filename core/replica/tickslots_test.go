package replica

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestTicksOfManyTablesAreSpreadEvenly(t *testing.T) {
	const tables = tickSlots * standbySlots
	in := []metaapi.Inbound{{}}
	for name, c := range map[string]struct {
		table  metaapi.Table
		period int
	}{
		"writer":     {metaapi.Table{Inbound: in}, tickSlots},
		"standby":    {metaapi.Table{Inbound: in, ReadOnly: "why"}, standbySlots},
		"switchover": {metaapi.Table{Inbound: in, ReadOnly: "why", Turn: metaapi.TurnLeaving}, tickSlots},
	} {
		ticked := map[int32]bool{}
		for slot := range c.period {
			for c.table.ID = range tables {
				if ticksIn(&c.table, slot) {
					ticked[c.table.ID] = true
				}
			}
			if want := (slot + 1) * tables / c.period; len(ticked) != want {
				t.Errorf("%s: %d tables have ticked after slot %d, want %d", name, len(ticked), slot, want)
			}
		}
	}
}
