package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/meta/transcript"
)

// loadCommand runs the verbs of transcripts that are about load and disk use.
func (m *model) loadCommand(t *testing.T, c transcript.Command) {
	named := func(key string) int64 {
		if c.Named[key] == "" {
			return 0
		}
		return int64(num[int](t, c.Named[key]))
	}
	switch c.Verb {
	case "traffic", "size": // traffic PARTITION... [reads=] [writes=] [resting=1]; size PARTITION... bytes= [dir=]
		for _, arg := range c.Args {
			id, _ := keys.ParsePartitionID(arg)
			p := m.partition(id)
			if c.Verb == "traffic" {
				p.Load, p.Resting = metaapi.Load{Reads: named("reads"), Writes: named("writes")}, named("resting") > 0
				continue
			}
			p.SizeBytes = uint64(named("bytes"))
			for i := range p.Members {
				p.Members[i].Dir = c.Named["dir"]
			}
		}
	case "disks": // disks NODE [unmeasured] DIR=USED..., each of 1000 bytes
		n := m.node(num[keys.NodeID](t, c.Args[0]))
		n.Disks, n.Unmeasured = nil, slices.Contains(c.Args, "unmeasured")
		for _, dir := range slices.Sorted(maps.Keys(c.Named)) {
			n.Disks = append(n.Disks, metaapi.Disk{Dir: dir, CapacityBytes: 1000, AvailableBytes: uint64(1000 - named(dir))})
		}
	case "relieve": // relieve [load] [disk] [budget=]
		relieve := Pressure{Load: slices.Contains(c.Args, "load"), Disk: slices.Contains(c.Args, "disk")}
		m.rules.Load = LoadRules{Enabled: true, MinLoad: 100, Relieve: relieve, BudgetBytes: named("budget")}
	case "gauge":
		loads := Loads(&m.t)
		for _, n := range m.t.Nodes {
			m.log = append(m.log, fmt.Sprintf("node %d: %d units/s", n.ID, loads[n.ID].Load))
		}
		m.log = append(m.log, fmt.Sprintf("pressure %+v", Pressures(&m.t, m.rules)))
	case "plan-disks":
		for _, move := range PlanDisks(&m.t, m.rules) {
			m.log = append(m.log, fmt.Sprintf("%s to %s: %s", move.Replica, move.Dir, move.Why))
		}
	}
}

// fillDisks gives each node one disk that holds its replicas.
func (m *model) fillDisks(capacity map[keys.NodeID]uint64) {
	for i := range m.t.Nodes {
		n := &m.t.Nodes[i]
		free := capacity[n.ID]
		for j := range m.t.Partitions {
			if p := &m.t.Partitions[j]; p.on(n.ID) != nil {
				free -= min(free, p.SizeBytes)
			}
		}
		n.Disks = []metaapi.Disk{{Dir: "/d", CapacityBytes: capacity[n.ID], AvailableBytes: free}}
	}
}

// rest runs until nothing moves, and returns the number of operators.
func (m *model) rest(t *testing.T, seed uint64, capacity map[keys.NodeID]uint64) (operators int) {
	m.log = nil
	for rounds := 0; ; rounds++ {
		if m.fillDisks(capacity); !m.round() {
			break
		}
		if rounds > 3000 {
			t.Fatalf("seed %d: no rest:\n%s", seed, strings.Join(m.log[len(m.log)-20:], "\n"))
		}
	}
	for _, line := range m.log {
		if strings.HasPrefix(line, "plan ") {
			operators++
		}
	}
	return operators
}

// Balancing by load, by disk use and by counts comes to rest together (O5), even without cooldowns, and
// stays at rest when the measurements are off by as much as nodes leave unreported.
//
//suite:norace
func TestLoadAndCountsDoNotFight(t *testing.T) {
	relieved := 0
	for seed := range *seeds / 2 {
		r := rand.New(rand.NewPCG(seed, 9))
		m := randomModel(t, r)
		m.rest(t, seed, nil)
		m.rules.Load = LoadRules{Enabled: true, MinLoad: 100, BudgetBytes: 1 << 60, Relieve: Pressure{true, true}}
		var total uint64
		for i := range m.t.Partitions {
			p := &m.t.Partitions[i]
			p.SizeBytes = 1000 + r.Uint64N(5000)
			if total += p.SizeBytes * uint64(p.Want); r.IntN(2) == 0 {
				p.Load = metaapi.Load{Reads: r.Int64N(3000), Writes: r.Int64N(2) * r.Int64N(1000)}
			}
		}
		capacity := map[keys.NodeID]uint64{}
		for _, n := range m.t.Nodes {
			capacity[n.ID] = total * (12 + r.Uint64N(20)) / 10 / uint64(len(m.t.Nodes))
		}
		busiest := func() (load int64) {
			for _, l := range Loads(&m.t) {
				load = max(load, l.Load)
			}
			return load
		}
		before := busiest()
		m.rest(t, seed, capacity)
		if after := busiest(); after < before {
			relieved++
		} else if g := newGauge(&m.t, m.rules.Load); after > before && float64(after) > g.loadLevel(loadTarget) {
			t.Errorf("seed %d: the busiest node went from %d to %d", seed, before, after)
		}
		if p := Pressures(&m.t, m.rules); p != (Pressure{}) || len(m.errs) > 0 {
			t.Errorf("seed %d: at rest with %+v, %v", seed, p, m.errs)
		}

		steady, late := slices.Clone(m.t.Partitions), 0
		for round := range 40 {
			for i := range steady {
				m.t.Partitions[i].Load.Reads = steady[i].Load.Reads * (98 + r.Int64N(5)) / 100
			}
			m.rules.Load.Relieve = Pressures(&m.t, m.rules)
			if n := m.rest(t, seed, capacity); round >= 20 {
				late += n
			}
		}
		if late > 4 { // a step at the edge of a threshold may come late, but none may repeat
			t.Errorf("seed %d: noise keeps causing steps: %d in the last 20 rounds", seed, late)
		}
	}
	if relieved < int(*seeds/8) {
		t.Errorf("the busiest node was relieved in only %d cases", relieved)
	}
}
