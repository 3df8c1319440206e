package placement

import (
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// search holds what one pass over the partitions would otherwise compute for each pair of a partition
// and a node. It is valid until an operator is taken.
type search struct {
	v      *view
	toBeat gain // of the best candidate so far

	targets      []keys.NodeID // the nodes that may get a replica
	sites, racks []string      // theirs
	counts                     // of all tables
	tables       map[int32]counts
	voters       []string // the racks of the present partition's
}

type counts struct {
	fewest  int // replicas on any of the targets
	leaders int // on all nodes
}

func newSearch(v *view) *search {
	s := &search{v: v, tables: map[int32]counts{}}
	for _, id := range v.order {
		if v.takes(id) && !v.busy(id) {
			s.targets, s.racks = append(s.targets, id), append(s.racks, v.rack(id))
			s.sites = append(s.sites, v.site(id))
		}
	}
	slices.Sort(s.racks)
	s.sites, s.racks = spread.Sites(s.sites).Names(), slices.Compact(s.racks)
	s.counts = s.count(func(id keys.NodeID) (int, int) { return v.load.replicas[id], v.load.leaders[id] })
	return s
}

func (s *search) count(on func(keys.NodeID) (replicas, leaders int)) counts {
	c := counts{fewest: math.MaxInt32}
	for _, id := range s.targets {
		replicas, _ := on(id)
		c.fewest = min(c.fewest, replicas)
	}
	for _, id := range s.v.order {
		_, leaders := on(id)
		c.leaders += leaders
	}
	return c
}

// of returns the counts of a table.
func (s *search) of(table int32) counts {
	c, ok := s.tables[table]
	if !ok {
		c = s.count(func(id keys.NodeID) (int, int) {
			return s.v.load.tableReplicas[tableNode{table, id}], s.v.load.tableLeaders[tableNode{table, id}]
		})
		s.tables[table] = c
	}
	return c
}

// moveCouldWin reports whether a move of one of p's replicas would beat the best candidate, if one
// node had the fewest replicas, the cheapest site and the emptiest rack.
func (s *search) moveCouldWin(p *Partition) bool {
	s.voters = s.voters[:0]
	for i := range p.Members {
		if m := &p.Members[i]; !m.Learner {
			s.voters = append(s.voters, s.v.rack(m.Node))
		}
	}
	fewest, voters := s.of(p.ID.Table).fewest, s.v.voterSites(p, 0)
	for i := range p.Members {
		from := p.Members[i].Node
		most := gain{
			racks: s.rackGain(s.v.rack(from)),
			table: s.v.load.tableReplicas[tableNode{p.ID.Table, from}] - fewest - 1,
			total: s.v.load.replicas[from] - s.fewest - 1,
		}
		for _, to := range s.sites {
			most.sites = max(most.sites, s.v.siteGain(p.ID.Table, voters, s.v.site(from), to))
		}
		if most.better(s.toBeat) {
			return true
		}
	}
	return false
}

// rackGain bounds gain.racks for a move out of a rack.
func (s *search) rackGain(own string) (most int) {
	votersIn := func(rack string) (n int) {
		for _, r := range s.voters {
			if r == rack {
				n++
			}
		}
		return n
	}
	if crowd := votersIn(own); crowd > 1 {
		for _, rack := range s.racks {
			most = max(most, crowd-votersIn(rack)-1)
		}
	}
	return most
}
