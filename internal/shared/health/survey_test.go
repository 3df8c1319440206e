package health

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// surveyed is a three-node cluster that its control plane believes to be healthy.
type surveyed struct {
	admin.Cluster
	statuses map[string]*admin.NodeStatus // by address
}

func newSurveyed() surveyed {
	c, all := surveyed{statuses: map[string]*admin.NodeStatus{}}, []uint32{1, 2, 3}
	for _, node := range all {
		control := admin.GroupStatus{HasLeader: true, Serving: node == 1, Voters: all}
		partition := control
		partition.Table = 1
		c.statuses[fmt.Sprint(node)] = &admin.NodeStatus{Node: node, MetaMembers: all, Groups: []admin.GroupStatus{control, partition}}
	}
	return c
}

func (surveyed) Info(context.Context) (admin.Info, error) {
	return admin.Info{Metas: []admin.Meta{{Node: 1, Alive: true, Leader: true}, {Node: 2, Alive: true}, {Node: 3, Alive: true}}}, nil
}

func (surveyed) Nodes(context.Context) ([]admin.Node, error) {
	return []admin.Node{{ID: 1, Addr: "1", State: "alive"}, {ID: 2, Addr: "2", State: "alive"}, {ID: 3, Addr: "3", State: "alive"}}, nil
}

func (surveyed) Partitions(context.Context, string) ([]admin.Partition, error) {
	replicas := []admin.Replica{{Node: 1, Alive: true, Role: "leader"}, {Node: 2, Alive: true}, {Node: 3, Alive: true}}
	return []admin.Partition{{Table: "t", TableID: 1, Wanted: 3, Serving: true, Replicas: replicas}}, nil
}

func (c surveyed) Probe(_ context.Context, addr string) (admin.NodeStatus, error) {
	if status := c.statuses[addr]; status != nil {
		return *status, nil
	}
	return admin.NodeStatus{}, errors.New("connection refused")
}

func TestSurveySeesWhatHeartbeatsMiss(t *testing.T) {
	type nodes = map[string]*admin.NodeStatus
	for name, test := range map[string]struct {
		fault   func(nodes)
		problem string
	}{
		"none":           {func(nodes) {}, ""},
		"older release":  {func(n nodes) { n["1"] = &admin.NodeStatus{} }, ""},
		"stopped":        {func(n nodes) { delete(n, "3") }, "unreachable: connection refused"},
		"stopping":       {func(n nodes) { n["3"].NotReady = "shutting down" }, "not ready: shutting down"},
		"another node":   {func(n nodes) { n["3"].Node = 7 }, "another node answers at its address"},
		"cut off":        {func(n nodes) { n["3"].Groups[1].HasLeader = false }, "follows no leader"},
		"member apart":   {func(n nodes) { n["3"].Groups[0].HasLeader = false }, "restart the others"},
		"lagging":        {func(n nodes) { n["1"].Groups[1].Lagging = []uint32{3} }, "node 3: its replica is catching up"},
		"lagging member": {func(n nodes) { n["1"].Groups[0].Lagging = []uint32{3} }, "member 3: its replica is catching up"},
		"old members":    {func(n nodes) { n["1"].Groups[1].ConfIndex, n["3"].Groups[1].ConfIndex = new(uint64(9)), new(uint64(8)) }, "node 3: its replica has not applied"},
		"no lease":       {func(n nodes) { n["1"].Groups[1].Serving = false }, "no serving leader"},
	} {
		c := newSurveyed()
		test.fault(c.statuses)
		s, err := TakeSurvey(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		well := test.problem == ""
		if h := s.Health(); h.Healthy != well || !strings.Contains(strings.Join(h.Problems, "\n"), test.problem) {
			t.Errorf("%s: problems %q, want %q", name, h.Problems, test.problem)
		}
		if v := s.SafeToStop([]uint32{2}); v.Safe != well {
			t.Errorf("%s: %+v", name, v)
		}
		if s.SafeToStop([]uint32{2, 3}).Safe {
			t.Errorf("%s: two of three nodes are safe to stop", name)
		}
	}
}

// A new leader of the control plane learns of a full disk only with the node's next heartbeat.
func TestSurveySeesAFullDiskBeforeTheControlPlane(t *testing.T) {
	c := newSurveyed()
	c.statuses["2"].DiskFull = true
	delete(c.statuses, "3")
	s, err := TakeSurvey(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if h := s.Health(); !strings.Contains(h.Serving, "refuses writes") || !strings.Contains(fmt.Sprint(h.Problems), "cannot store changes") {
		t.Errorf("%s: %q", h.Serving, h.Problems)
	}
}

func TestUnconfirmedSiteIsNotHealthy(t *testing.T) {
	s, err := TakeSurvey(t.Context(), newSurveyed())
	if err != nil {
		t.Fatal(err)
	}
	label := func(sites string) admin.Health {
		for i := range s.nodes {
			s.nodes[i].Labels = map[string]string{"site": sites[i : i+1], "rack": fmt.Sprint(i)}
		}
		return s.Health()
	}
	if h := label("abc"); !h.Healthy || h.Survival[0].Site.Survives != "yes" {
		t.Errorf("with confirmed sites: %+v", h)
	}
	s.nodes[2].SiteUnconfirmed = true
	h := label("abc")
	if v := h.Survival[0]; h.Healthy || len(h.Sites) != 3 || v.Site.Survives != "unknown" || v.Site.KeepsWrites || v.Rack.Survives != "unknown" ||
		!strings.Contains(fmt.Sprint(h.Problems), "node.labels") {
		t.Errorf("with an unconfirmed site: %+v", h)
	}
	if got := fmt.Sprint(s.NodesAt(""), s.NodesAt("c")); got != "[3] [3]" {
		t.Errorf("the nodes that may be anywhere, and those of site c: %s", got)
	}
	if v := s.SafeToStop([]uint32{3}); !v.Safe {
		t.Errorf("the restart that restores the label is refused: %+v", v)
	}
	if h := label("aaa"); !h.Healthy || h.Survival[0].Rack.Survives != "yes" {
		t.Errorf("with one site: %+v", h)
	}
}
