package spread

import (
	"slices"
	"strings"
	"testing"
)

func working(nodes ...uint32) (g Group) {
	for _, node := range nodes {
		g = append(g, Voter{node, true})
	}
	return g
}

// judgeOf has a node for each site given, and a sound control plane on the nodes 11 to 13.
func judgeOf(sites []string, unheard ...uint32) *Judge {
	nodes := map[uint32]Node{}
	for i, site := range sites {
		nodes[uint32(i)] = Node{Place: NewPlace(site, "r")}
	}
	members := map[uint32]Member{11: {Place: NewPlace("a", "r"), Unheard: unheard}, 12: {Place: NewPlace("b", "r")}, 13: {Place: NewPlace("c", "r")}}
	return NewJudge(nodes, working(11, 12, 13), members)
}

// For every group of up to five voters, each verdict is compared with the loss of each site, with the
// unlabelled voters at that site and elsewhere.
func TestEveryGroup(t *testing.T) {
	byPattern := map[string]Verdict{}
	for size := 1; size <= 5; size++ {
		for code := range 1 << (3 * size) {
			sites, g := make([]string, size), make(Group, size)
			for i := range size {
				sites[i], g[i] = []string{"", "a", "b", "c"}[code>>(3*i)&3], Voter{uint32(i), code>>(3*i)&4 != 0}
			}
			outside := func(lost ...string) (all, current int) {
				for i, site := range sites {
					if !slices.Contains(lost, site) {
						if all++; g[i].Current {
							current++
						}
					}
				}
				return all, current
			}
			always, possibly, kept := true, true, true
			for _, lost := range []string{"a", "b", "c"} {
				all, least := outside(lost, "")
				_, most := outside(lost)
				always, possibly = always && least > size/2, possibly && most > size/2
				kept = kept && size-all <= size/2 && least > 0
			}
			j := judgeOf(sites)
			v := j.Table([]Group{g}).Site
			if (v.Survives == Yes) != always || (v.Survives == No) == possibly || v.KeepsWrites && !kept || always != (v.Why == "") || always && !v.KeepsWrites {
				t.Fatalf("%q, %v: %+v", sites, g, v)
			}
			pattern := string(j.site.appendPattern(nil, g))
			v.Why, v.Misplaced = "", false // the latter depends on the cluster too
			if other, ok := byPattern[pattern]; ok && other != v {
				t.Fatalf("%q, %v: %+v, but another group of its pattern has %+v", sites, g, v, other)
			}
			byPattern[pattern] = v
		}
	}
}

func TestATableNeedsItsControlPlaneAndTheNetwork(t *testing.T) {
	sites, table := []string{"a", "b", "c"}, []Group{working(0, 1, 2)}
	if s := judgeOf(sites).Table(table); s.Site.Survives != Yes || s.Rack.Survives != Yes {
		t.Errorf("racks of one name at three sites: %+v", s)
	}
	if v := judgeOf(sites, 13).Table(table).Site; v.Survives != No || !v.KeepsWrites || v.Why != "node 11 of site a cannot reach node 13 of site c" {
		t.Errorf("with a cut between two sites: %+v", v)
	}
	nodes := map[uint32]Node{0: {Place: Place{Site: "a"}}, 1: {Place: Place{Site: "b"}}, 2: {Place: Place{Site: "c"}}, 3: {Place: Place{Site: "a"}}}
	s := NewJudge(nodes, working(0, 1, 3), nil).Table(table)
	if !s.Site.Misplaced || !strings.Contains(s.Site.Why, "control plane") || s.Rack != (Verdict{}) {
		t.Errorf("with two members at one site: %+v", s)
	}
}

func TestHomes(t *testing.T) {
	if p := PolicyOf(map[string]string{HomeSitesEnv: "b, a"}); p.Preference("b") != 2 || p.Preference("a") != 1 || p.Preference("") != 0 {
		t.Errorf("%+v", p)
	}
	for _, bad := range []string{"", "a,", "a,a", " "} {
		if _, err := ParseHomes(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
