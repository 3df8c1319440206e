package health

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestClusterWithoutNodesIsNotHealthy(t *testing.T) {
	if h := Judge(admin.Info{Name: "c"}, nil, nil); h.Healthy || len(h.Problems) != 1 {
		t.Errorf("%+v", h)
	}
}

func TestImpairedNodeIsNamed(t *testing.T) {
	nodes := []admin.Node{{ID: 1, State: "alive"}, {ID: 2, Addr: "a:1", State: "alive", Impaired: "its disk is full"}}
	if h := Judge(admin.Info{Name: "c"}, nodes, nil); len(h.Problems) != 1 || h.Problems[0] != "node 2 (a:1) cannot lead partitions: its disk is full" {
		t.Errorf("%q", h.Problems)
	}
}

func TestManyProblemsAreCutShort(t *testing.T) {
	partitions := make([]admin.Partition, 100)
	h := Judge(admin.Info{Name: "c"}, nil, partitions)
	if h.Healthy || h.Unavailable != 100 || len(h.Problems) > maxProblems+1 || len(h.Outages) != 1 {
		t.Errorf("%d problems of %d partitions", len(h.Problems), h.Unavailable)
	}
}

func TestNodesMustAcceptTheSameClients(t *testing.T) {
	s := &Survey{statuses: map[uint32]admin.NodeStatus{}}
	for i, cas := range [][]string{{"old", "new"}, {"new", "old"}, {"old"}} {
		s.statuses[uint32(i+1)] = admin.NodeStatus{Settings: &admin.NodeSettings{Node: uint32(i + 1), ClientCAs: cas}}
	}
	var h report
	s.judgeSecurity(&h)
	if len(h.Warnings) != 1 || !strings.Contains(h.Warnings[0], "by node 3") || !strings.Contains(h.Warnings[0], "the CA new") {
		t.Errorf("got %q", h.Warnings)
	}
}
