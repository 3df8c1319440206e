package replica

import (
	"fmt"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestTicksOfManyTablesAreSpreadEvenly(t *testing.T) {
	const tables = idleSlots * standbySlots
	in := []metaapi.Inbound{{}}
	for name, c := range map[string]struct {
		table   metaapi.Table
		period  int
		entries uint64
	}{
		"writer":     {metaapi.Table{Inbound: in}, tickSlots, busyEntries},
		"idle":       {metaapi.Table{Inbound: in}, idleSlots, busyEntries - 1},
		"standby":    {metaapi.Table{Inbound: in, ReadOnly: "why"}, standbySlots, busyEntries},
		"uncut":      {metaapi.Table{Inbound: in, ReadOnly: "why", Streams: []metaapi.Stream{{OnlyCuts: true}}}, tickSlots, 0},
		"switchover": {metaapi.Table{Inbound: in, ReadOnly: "why", Turn: metaapi.TurnLeaving}, tickSlots, 0},
	} {
		ticked := map[int32]bool{}
		for slot := range c.period {
			for c.table.ID = range int32(tables) {
				if ticksIn(&c.table, slot, sinceTick{uncutNanos, c.entries}) {
					ticked[c.table.ID] = true
				}
			}
			if want := (slot + 1) * tables / c.period; len(ticked) != want {
				t.Errorf("%s: %d tables have ticked after slot %d, want %d", name, len(ticked), slot, want)
			}
		}
	}
}

func TestOnlyTablesWithoutOtherReadersWaitForTheirCuts(t *testing.T) {
	cut, fresh := metaapi.Stream{OnlyCuts: true}, metaapi.Stream{}
	for name, streams := range map[string][]metaapi.Stream{"none": nil, "fresh": {fresh}, "both": {cut, fresh}, "cut": {cut}} {
		if ticksIn(&metaapi.Table{Streams: streams}, 0, sinceTick{nanos: uncutNanos - 1}) == (name == "cut") {
			t.Errorf("streams: %s", name)
		}
	}
}

func TestCutOfManyTablesHasAFreshClosedTimestamp(t *testing.T) {
	c := newCluster(t, 1)
	c.table = publishing(`{"name":"kafka/a","generation":1,"only_cuts":true}`)
	c.create(1)
	g, cuts := c.leader(), 0
	testenv.Await(t, "a tick entry before a barrier", func() bool { // one that follows another too soon is left out
		cuts++
		at, err := g.Clock()
		testenv.Must(t, err)
		g.host.spreadsTicks.Store(true)
		place, err := logBarrier(g, Barrier{Cut: fmt.Sprint("c", cuts), Time: at + 1000, Hold: MaxHold})
		testenv.Must(t, err)
		testenv.Must(t, release(g, fmt.Sprint("c", cuts), true))
		h, err := mutation.ParseHeader(read(t, g, place.Index-1)[0].Data)
		return err == nil && h.Closed > at+1000
	})
}
