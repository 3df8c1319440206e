package quota

import (
	"math"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/env"
)

// A table of 12 partitions on three nodes, with a limit of 1,200 units per second.
const (
	partitions, nodes = 12, 3
	limit             = 1200
)

// offer sends each partition so many requests per second for a minute, and returns the units per
// second that passed after the first ten. With control, the nodes get shares every second.
func offer(perSecond map[int32]int, units int64, control bool) map[int32]float64 {
	var limits [nodes]*Limit
	var demands [nodes]metaapi.Demand
	for n := range limits {
		limits[n] = New(env.Mark{Set: true, Units: limit}, partitions)
	}
	passed := map[int32]float64{}
	for ms := range 60_000 {
		now := time.Unix(1e9, 0).Add(time.Duration(ms) * time.Millisecond)
		if n := ms % 1000 / 300; ms%1000%300 == 0 && n < nodes {
			demands[n] = limits[n].Demand(now, partitions/nodes)
			if control {
				limits[n].Grant(now, metaapi.Share(demands[n], []metaapi.Demand{demands[(n+1)%nodes], demands[(n+2)%nodes]}))
			}
		}
		for p := range int32(partitions) {
			for range (ms+1)*perSecond[p]/1000 - ms*perSecond[p]/1000 {
				if limits[p%nodes].Take(now, p, units) && ms >= 10_000 {
					passed[p] += float64(units) / 50
				}
			}
		}
	}
	return passed
}

func TestThrottleIsARateForTheTable(t *testing.T) {
	all := func(n int) map[int32]int {
		each := map[int32]int{}
		for p := range int32(partitions) {
			each[p] = n
		}
		return each
	}
	hotAmongQuiet := all(50)
	hotAmongQuiet[0] = 5000
	for name, c := range map[string]struct {
		offered map[int32]int
		units   int64
		control bool
		total   float64
		each    map[int32]float64
	}{
		"one hot partition":         {map[int32]int{0: 5000}, 1, true, limit, nil},
		"two on different nodes":    {map[int32]int{0: 5000, 1: 5000}, 1, true, limit, map[int32]float64{0: 600, 1: 600}},
		"all flooded":               {all(500), 1, true, limit, map[int32]float64{5: 100}},
		"quiet ones lose nothing":   {hotAmongQuiet, 1, true, limit, map[int32]float64{1: 50, 3: 50}},
		"below the rate":            {map[int32]int{0: 1000}, 1, true, 1000, nil},
		"requests above the rate":   {map[int32]int{0: 10}, 3 * limit, true, limit, nil},
		"without the control plane": {map[int32]int{0: 5000}, 1, false, limit / nodes, nil},
	} {
		passed, total := offer(c.offered, c.units, c.control), 0.0
		near := func(got, want float64) bool { return math.Abs(got-want) <= 0.08*want }
		for p, got := range passed {
			if total += got; c.each[p] != 0 && !near(got, c.each[p]) {
				t.Errorf("%s: partition %d gets %.0f per second, want %.0f", name, p, got, c.each[p])
			}
		}
		if !near(total, c.total) {
			t.Errorf("%s: %.0f per second pass, want %.0f", name, total, c.total)
		}
	}
}

func TestLargeRequestPassesAnIdleTable(t *testing.T) {
	l, now := New(env.Mark{Set: true, Units: 400_000}, 8), time.Unix(1e9, 0)
	if !l.Take(now, 0, 100_000) {
		t.Error("a quarter of the rate is refused")
	}
	if New(env.Mark{Set: true}, 8).Take(now, 0, 1) {
		t.Error("a rate of 0 admits a request")
	}
}
