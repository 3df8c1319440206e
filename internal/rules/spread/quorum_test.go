package spread

import (
	"slices"
	"strings"
	"testing"
)

// orders returns all permutations of some nodes.
func orders(nodes []uint32) (all [][]uint32) {
	if len(nodes) == 0 {
		return [][]uint32{nil}
	}
	for i, last := range nodes {
		for _, rest := range orders(slices.Delete(slices.Clone(nodes), i, i+1)) {
			all = append(all, append(rest, last))
		}
	}
	return all
}

// alwaysElects holds raft's election for each order of the logs, from the shortest to the longest. A voter
// votes for a candidate that it reaches, unless its own log is longer.
func alwaysElects(logOrders [][]uint32, quorum int, reaches func(a, b uint32) bool) bool {
	for _, order := range logOrders {
		elected := false
		for i, candidate := range order {
			votes := 0
			for _, voter := range order[:i+1] {
				if reaches(candidate, voter) && reaches(voter, candidate) {
					votes++
				}
			}
			elected = elected || votes >= quorum
		}
		if !elected {
			return false
		}
	}
	return true
}

// Each of up to five voters works, is behind, has a bad disk or is lost, and each link may be cut.
func TestWithoutAgreesWithEveryElection(t *testing.T) {
	const works, behind, badDisk, lost = 0, 1, 2, 3
	for size := uint32(1); size <= 5; size++ {
		var links [][2]uint32
		for a := range size {
			for b := range a {
				links = append(links, [][2]uint32{{a, b}, {b, a}}[len(links)%2]) // only one end reports it
			}
		}
		for states := range 1 << (2 * size) {
			state := func(node uint32) int { return states >> (2 * node) & 3 }
			var g Group
			var working []uint32
			for node := range size {
				if g = append(g, Voter{node, state(node) != behind}); state(node) == works {
					working = append(working, node)
				}
			}
			logOrders, quorum := orders(working), int(size)/2+1
			for cuts := range 1 << len(links) {
				if len(working) < quorum && cuts > 1 { // no cut can matter
					break
				}
				nodes := map[uint32]Node{}
				for node := range size {
					n := Node{}
					if state(node) == badDisk {
						n.Impaired = "full"
					}
					for i, link := range links {
						if link[0] == node && cuts>>i&1 != 0 {
							n.Cut = append(n.Cut, link[1])
						}
					}
					nodes[node] = n
				}
				got := NewJudge(nodes, nil, nil).Without(g, func(node uint32) bool { return state(node) == lost })
				want := alwaysElects(logOrders, quorum, func(a, b uint32) bool { return !slices.Contains(nodes[a].Cut, b) })
				if got.Commits != want || got.Working != len(working) || (got.Cut != "") != (!want && len(working) >= quorum) {
					t.Fatalf("%v of %+v, working %v: %+v, want %t", g, nodes, working, got, want)
				}
			}
		}
	}
}

func TestPlacesCountDisksAndCuts(t *testing.T) {
	table := []Group{working(4, 5, 6), working(1, 2, 3)} // the same places, so only the faults tell them apart
	for why, c := range map[string]Condition{
		"":                            {Cut: []uint32{5}}, // they share no partition
		"node 1: its disk is full":    {Impaired: "its disk is full"},
		"cannot reach node 2 of site": {Cut: []uint32{2}},
	} {
		nodes := map[uint32]Node{}
		for id := uint32(1); id <= 6; id++ {
			nodes[id] = Node{Place: NewPlace(string(rune('a'+id%3)), "r")}
		}
		nodes[1] = Node{Place: nodes[1].Place, Condition: c}
		s := NewJudge(nodes, working(4, 5, 6), nil).Table(table)
		for _, v := range []Verdict{s.Site, s.Rack} {
			if (v.Survives == Yes) != (why == "") || !strings.Contains(v.Why, why) || !v.KeepsWrites {
				t.Errorf("%+v: %+v", c, v)
			}
		}
	}
}
