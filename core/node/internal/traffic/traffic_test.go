package traffic

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"
	"unique"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// cluster has two nodes with the same recorder, and a dead one.
type cluster struct {
	admin.Observed
	r   *Recorder
	now time.Time
}

func (*cluster) Nodes(context.Context) ([]admin.Node, error) {
	return []admin.Node{{ID: 1, State: "alive"}, {ID: 2, State: "alive"}, {ID: 3, State: "dead"}}, nil
}

func (*cluster) Tables(context.Context, bool) ([]admin.Table, error) {
	return []admin.Table{{ID: 1, Name: "busy"}, {ID: 2, Name: "slow"}}, nil
}

func (c *cluster) NodeTraffic(_ context.Context, _ string, history bool) (admin.NodeTraffic, error) {
	return c.r.Report(c.now, history), nil
}

func TestTrafficOfTwoHours(t *testing.T) {
	c := &cluster{now: time.Unix(1e9, 0)}
	c.r = New(c.now)
	shop := unique.Make(rpc.Identity{Host: "10.0.0.1", Name: "shop"})
	for range 7200 {
		for range 10 {
			c.r.Record(Request{Partition: keys.PartitionID{Table: 1, Index: 3}, Client: shop, Write: true, Bytes: 100, Took: time.Millisecond})
		}
		c.r.Record(Request{Partition: keys.PartitionID{Table: 2}, Client: others, Failed: true, Took: time.Second})
		c.now = c.now.Add(time.Second)
		c.r.Roll(c.now)
	}
	got, err := admin.GatherTraffic(t.Context(), c, admin.TrafficQuery{Rows: 10, History: true})
	if err != nil {
		t.Fatal(err)
	}
	near := func(micros int64, want time.Duration) bool {
		return math.Abs(float64(micros)/float64(want.Microseconds())-1.125) <= 0.125
	}
	if r := got.Tables[0]; r.Table != "busy" || r.Writes != 20 || r.Bytes != 2000 || r.Errors != 0 || !near(r.P99Micros, time.Millisecond) {
		t.Errorf("the busiest table: %+v", r)
	}
	if r := got.Tables[1]; r.Reads != 2 || r.Errors != 2 || !near(r.P99Micros, time.Second) {
		t.Errorf("the other table: %+v", r)
	}
	if p, who := got.Partitions[0], got.Clients[0]; *p.Partition != 3 || who.Host != "10.0.0.1" || who.Identity != "shop" || who.Table != "busy" {
		t.Errorf("partition %+v, client %+v", p, who)
	}
	if len(got.History) != 121 || got.History[0].Requests() != 22 || len(c.r.history) > 122 || len(got.Problems) != 1 {
		t.Errorf("%d points from %+v on, %d kept, problems %q", len(got.History), got.History[0], len(c.r.history), got.Problems)
	}
}

func TestClientsAreBounded(t *testing.T) {
	now := time.Unix(1e9, 0)
	r := New(now)
	for i := range 2 * maxClients {
		r.Record(Request{Client: unique.Make(rpc.Identity{Host: fmt.Sprint(i)})})
	}
	if n := len(r.Report(now, false).Clients); n != maxClients+1 {
		t.Errorf("%d clients", n)
	}
	r.Roll(now.Add(window))
	r.Roll(now.Add(2 * window))
	if left := r.Report(now, false); len(left.Clients)+len(left.Partitions) > 0 {
		t.Errorf("idle ones stay: %+v", left)
	}
}
