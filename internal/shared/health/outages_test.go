package health

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

func TestDegradedPartitionsHideNoOutage(t *testing.T) {
	since := time.Unix(1e9, 0)
	nodes := []admin.Node{{ID: 1, State: "alive"}, {ID: 2, State: "alive", Impaired: admin.DiskFull}, {ID: 3, Addr: "c:1", State: "dead"}, {ID: 4, State: "alive"}}
	var partitions []admin.Partition
	for i := range int32(320) {
		replicas := []admin.Replica{{Node: 1, Alive: true, Role: "leader"}, {Node: 4, Alive: true}, {Node: 3}}
		partitions = append(partitions, admin.Partition{Table: fmt.Sprint("t", i/8), Index: i % 8, Wanted: 3, Serving: true, Replicas: replicas})
	}
	partitions = append(partitions,
		admin.Partition{Table: "full", Wanted: 1, Serving: true, Replicas: []admin.Replica{{Node: 2, Alive: true, Role: "leader"}}},
		admin.Partition{Table: "zeta", Index: 5, Wanted: 1, DownSince: since, Replicas: []admin.Replica{{Node: 3}}})
	h := Judge(admin.Info{}, nodes, partitions)
	if len(h.Outages) != 2 || h.Degraded != 320 || !strings.HasPrefix(h.Problems[0], "partition 5 of zeta is unavailable") {
		t.Fatalf("got %+v", h)
	}
	if o := h.Outages[0]; o.What != "table zeta is unavailable in 1 of 1 partitions (5)" || o.Since != since || o.Why != "node 3 (c:1) is dead" ||
		!strings.Contains(o.Fix, "start node 3") || strings.Contains(o.Command, "unsafe") {
		t.Errorf("a dead node with single replicas: %+v", o)
	}
	if o := h.Outages[1]; !strings.HasPrefix(o.What, "table full refuses writes") || !strings.Contains(o.Why, "disk of node 2") {
		t.Errorf("a full disk: %+v", o)
	}
	if want := "table t0 is degraded in 8 partitions"; !strings.HasPrefix(h.Problems[3], want) {
		t.Errorf("got %q, want %q", h.Problems[3], want)
	}
}

func TestDamagedOnlyReplicaNamesARestore(t *testing.T) {
	h := Judge(admin.Info{}, []admin.Node{{ID: 1, State: "alive"}}, []admin.Partition{{Table: "t", Wanted: 1, Replicas: []admin.Replica{{Node: 1, Alive: true, Broken: "checksum"}}}})
	if len(h.Outages) != 1 || !strings.Contains(h.Outages[0].Fix, "restore the table") {
		t.Errorf("got %+v", h.Outages)
	}
}

func TestNewTableNeedsNoRestore(t *testing.T) {
	h := Judge(admin.Info{}, []admin.Node{{ID: 1, State: "alive"}}, []admin.Partition{{Table: "t", Wanted: 1, Replicas: []admin.Replica{{Node: 1, Alive: true, Broken: admin.NotCreated}}}})
	if len(h.Outages) != 1 || strings.Contains(h.Outages[0].Fix, "restore") {
		t.Errorf("got %+v", h.Outages)
	}
}

// A wrong certificate or a firewall fails every probe of a sound cluster.
func TestFailedProbesSuggestNothingDestructive(t *testing.T) {
	c := newSurveyed()
	clear(c.statuses)
	s, err := TakeSurvey(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	h := s.Health()
	if text := fmt.Sprint(h); h.Healthy || len(h.Outages) == 0 || strings.Contains(text, "remove") || strings.Contains(text, "unsafe") {
		t.Errorf("got %s", text)
	}
}

func TestFullListenerIsAnOutage(t *testing.T) {
	c := newSurveyed()
	c.statuses["2"].FullListeners = []admin.FullListener{{Name: "data", Limit: 700, Host: "10.0.0.5", HostConns: 690}}
	s, err := TakeSurvey(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if h := s.Health(); h.Healthy || len(h.Outages) != 1 || !strings.Contains(h.Outages[0].Why, "10.0.0.5 has 690") {
		t.Errorf("got %+v", h)
	}
}

// A new leader of the control plane has no reports yet.
func TestServingPartitionIsNoOutage(t *testing.T) {
	s, err := TakeSurvey(t.Context(), uninformed{newSurveyed()})
	if err != nil {
		t.Fatal(err)
	}
	if h := s.Health(); h.Healthy || len(h.Outages) != 0 || h.Degraded != 1 || s.SafeToStop([]uint32{3}).Safe {
		t.Errorf("got %+v", h)
	}
}

type uninformed struct{ surveyed }

func (c uninformed) Partitions(ctx context.Context, table string) ([]admin.Partition, error) {
	list, err := c.surveyed.Partitions(ctx, table)
	list[0].Serving = false
	return list, err
}

func TestEnvsThatDeny(t *testing.T) {
	for env, want := range map[string]string{
		"replica.deny_client_request=timeout*all": "all requests", "replica.deny_client_request=reconfig*read": "reads",
		"replica.write_throttling_by_size=5*delay*1,0K*reject*0": "writes", "replica.read_throttling=0*reject*0": "reads",
		"replica.write_throttling=10*reject*0": "", "replica.write_throttling=0*delay*5": "", "business.info=x*all": "",
	} {
		if name, value, _ := strings.Cut(env, "="); denied(name, value) != want {
			t.Errorf("%s denies %q, want %q", env, denied(name, value), want)
		}
	}
}

// Node 1 is frozen, and node 2 is elected while its probe waits.
type frozenLeader struct {
	surveyed
	timedOut *atomic.Bool
	others   *sync.WaitGroup
}

func (c frozenLeader) Probe(ctx context.Context, addr string) (admin.NodeStatus, error) {
	status, err := c.surveyed.Probe(ctx, addr)
	switch {
	case addr == "1":
		c.others.Wait()
		c.timedOut.Store(true)
		return admin.NodeStatus{}, context.DeadlineExceeded
	case !c.timedOut.Load():
		c.others.Done()
	case addr == "2":
		status.Groups[0].Serving, status.Groups[1].Serving = true, true
	}
	return status, err
}

func TestElectionDuringAProbeIsNoOutage(t *testing.T) {
	c := frozenLeader{newSurveyed(), new(atomic.Bool), new(sync.WaitGroup)}
	c.others.Add(2)
	s, err := TakeSurvey(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if h := s.Health(); h.Healthy || len(h.Outages) != 0 || h.Degraded != 1 {
		t.Errorf("got %+v", h)
	}
}

func TestOutagesFollowCodes(t *testing.T) {
	got := Judge(admin.Info{}, []admin.Node{{ID: 1, State: "alive", Impaired: "reworded", ImpairedCode: errcode.DiskFull}}, []admin.Partition{
		{Table: "new", Replicas: []admin.Replica{{Node: 1, Alive: true, Broken: "reworded", BrokenCode: errcode.NotCreated}}},
		{Table: "changed", Replicas: []admin.Replica{{Node: 1, Alive: true, Broken: "reworded", BrokenCode: errcode.OldMembership}}},
		{Table: "full", Serving: true, Replicas: []admin.Replica{{Node: 1, Alive: true, Role: "leader"}}},
	}).Outages
	if len(got) != 3 || strings.Contains(got[0].Fix+got[1].Fix, "restore") || got[2].Code != admin.CodeDiskFull {
		t.Errorf("got %+v", got)
	}
}
