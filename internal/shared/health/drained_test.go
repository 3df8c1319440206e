package health

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestDrained(t *testing.T) {
	s := Survey{info: admin.Info{Metas: []admin.Meta{{Node: 1}}}, nodes: []admin.Node{
		{ID: 1, Draining: true}, {ID: 2, Draining: true, Replicas: 1}, {ID: 3}, {ID: 4, Draining: true}, {ID: 5, State: "dead", Replicas: 2},
	}}
	for node, want := range map[uint32]string{
		1: "member of the control plane", 2: "holds 1 replica:", 3: "can get replicas", 4: "", 5: "holds 2 replicas", 6: "",
	} {
		if v := s.Drained([]uint32{4, node}); v.Safe != (want == "") || !strings.Contains(strings.Join(v.Problems, "\n"), want) {
			t.Errorf("node %d: got %+v, want %q", node, v, want)
		}
	}
}
