package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

func TestACutBetweenTwoSitesMakesTheThirdUnsafeToStop(t *testing.T) {
	for _, cut := range []bool{false, true} {
		s := &Survey{control: admin.Partition{Serving: true}, partitions: []admin.Partition{{Table: "t", Serving: true, Wanted: 3}}}
		for site := range uint32(3) { // nodes 1 to 3 have the control plane, and 4 to 6 the table
			name := fmt.Sprint("s", site)
			s.info.Metas = append(s.info.Metas, admin.Meta{Node: site + 1, Alive: true, Member: spread.Member{Place: spread.Place{Site: name}}})
			s.nodes = append(s.nodes, admin.Node{ID: site + 4, State: "alive", Labels: map[string]string{spread.SiteLabel: name}})
			s.control.Replicas = append(s.control.Replicas, admin.Replica{Node: site + 1, Role: "follower", Alive: true})
			s.partitions[0].Replicas = append(s.partitions[0].Replicas, admin.Replica{Node: site + 4, Role: "follower", Alive: true})
		}
		if cut {
			s.info.Metas[1].Unheard = []uint32{3}
		}
		for node := uint32(1); node <= 6; node++ {
			v := s.SafeToStop([]uint32{node})
			if unsafe := cut && node%3 == 1; v.Safe == unsafe || unsafe && !strings.Contains(v.Problems[0], "cannot reach") {
				t.Errorf("cut %v: %+v", cut, v)
			}
		}
		var h report
		if s.judgeSurvival(&h); (len(h.Problems) > 0) != cut {
			t.Errorf("cut %v: the problems are %q", cut, h.Problems)
		}
	}
}
