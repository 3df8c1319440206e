package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

func threeMetas(t *testing.T, leader int) (*clienttest.Cluster, *memNet) {
	t.Helper()
	net := newMemNet()
	cluster, err := clienttest.Start(clienttest.Options{Metas: 3, Listen: net.listen})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	if err := cluster.CreateTable("t", 4); err != nil {
		t.Fatal(err)
	}
	cluster.SetMetaLeader(leader)
	return cluster, net
}

func openWith(t *testing.T, net *memNet, metas []string) *Client {
	t.Helper()
	c, err := Open(t.Context(), Options{Metas: metas, Timeout: 5 * time.Second, Dial: net.dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// refreshed makes a query for the route of "t" and says how long it took.
func refreshed(t *testing.T, c *Client) time.Duration {
	t.Helper()
	start := time.Now()
	if _, err := c.queryRoute(t.Context(), c.metas, &wire.QueryCfgRequest{AppName: "t"}, func(error) {}); err != nil {
		t.Fatal(err)
	}
	return time.Since(start)
}

func TestLeaderIsFoundFromAnyMeta(t *testing.T) {
	cluster, net := threeMetas(t, 2)
	for _, addr := range cluster.Metas() {
		c := openWith(t, net, []string{addr})
		if got := c.metas.knownLeader(); got != cluster.Metas()[2] {
			t.Errorf("from %s: leader %s, want %s", addr, got, cluster.Metas()[2])
		}
	}
}

func TestLeaderThatIsNotNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, net := threeMetas(t, -1)
		var elect sync.WaitGroup
		elect.Go(func() { time.Sleep(100 * time.Millisecond); cluster.SetMetaLeader(1) })
		c := openWith(t, net, cluster.Metas())
		elect.Wait()
		if got := c.metas.knownLeader(); got != cluster.Metas()[1] {
			t.Errorf("leader %s, want %s", got, cluster.Metas()[1])
		}
	})
}

func TestSilentMetasCostLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, net := threeMetas(t, 0)
		c := openWith(t, net, cluster.Metas())
		for _, silent := range [][]int{{0}, {1}, {0, 1}} {
			leader := 2
			cluster.SetMetaLeader(0)
			refreshed(t, c)
			cluster.SetMetaLeader(leader)
			cluster.SetFault(func(r clienttest.Request) clienttest.Action {
				for _, s := range silent {
					if r.Meta && r.Server == s {
						return clienttest.Ignore
					}
				}
				return clienttest.Action{}
			})
			// Each costs metaPatience. If it were waited for until its round is over, that would be a second and more.
			if took := refreshed(t, c); took > time.Duration(len(silent))*time.Second {
				t.Errorf("silent metas %v cost %v", silent, took)
			}
			if took := refreshed(t, c); took > 100*time.Millisecond {
				t.Errorf("silent metas %v cost %v a second time", silent, took)
			}
			cluster.SetFault(nil)
		}
	})
}

func TestSlowMetaIsNotLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, net := threeMetas(t, 0)
		c := openWith(t, net, cluster.Metas())
		cluster.SetFault(func(r clienttest.Request) clienttest.Action {
			if r.Meta && r.Server == 0 {
				return clienttest.Action{Delay: 400 * time.Millisecond}
			}
			return clienttest.Action{}
		})
		if took := refreshed(t, c); took < 400*time.Millisecond || took > 700*time.Millisecond {
			t.Errorf("a leader that takes 400 ms: answer after %v", took)
		}
	})
}

func TestLostMetaLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, net := threeMetas(t, 0)
		c := openWith(t, net, cluster.Metas())
		cluster.StopMeta(0)
		var elect sync.WaitGroup
		elect.Go(func() { time.Sleep(200 * time.Millisecond); cluster.SetMetaLeader(1) })
		if took := refreshed(t, c); took > time.Second {
			t.Errorf("took %v", took)
		}
		elect.Wait()
	})
}

// The other metas go on naming the old leader, which is silent, for longer than one round: the client must ask again.
func TestOldLeaderIsNamedForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, net := threeMetas(t, 0)
		c := openWith(t, net, cluster.Metas())
		cluster.SetFault(func(r clienttest.Request) clienttest.Action {
			if r.Meta && r.Server == 0 {
				return clienttest.Ignore
			}
			return clienttest.Action{}
		})
		var elect sync.WaitGroup
		elect.Go(func() { time.Sleep(600 * time.Millisecond); cluster.SetMetaLeader(2) })
		if took := refreshed(t, c); took > 2*time.Second {
			t.Errorf("took %v", took)
		}
		elect.Wait()
	})
}

func TestNoMetaIsThere(t *testing.T) {
	_, err := Open(t.Context(), Options{Metas: []string{"127.0.0.1:1", "127.0.0.1:2"}, Timeout: 300 * time.Millisecond})
	if !errors.Is(err, ErrUnavailable) {
		t.Errorf("%v", err)
	}
}

func TestNoMetaAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, net := threeMetas(t, 1)
		cluster.SetFault(func(clienttest.Request) clienttest.Action { return clienttest.Ignore })
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		start := time.Now()
		_, err := Open(ctx, Options{Metas: cluster.Metas(), Dial: net.dial})
		if !errors.Is(err, ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) || time.Since(start) > time.Second {
			t.Errorf("%v after %v", err, time.Since(start))
		}
	})
}

func TestMetaThatRefuses(t *testing.T) {
	cluster, net := threeMetas(t, 1)
	cluster.SetFault(func(clienttest.Request) clienttest.Action { return clienttest.Answer(wire.ErrACLDeny) })
	if _, err := Open(t.Context(), Options{Metas: cluster.Metas(), Dial: net.dial}); !errors.Is(err, ErrDenied) {
		t.Errorf("%v", err)
	}
}

func TestManyCallersOneQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, tab := setUp(t, Options{})
		f := &first{n: 200, action: clienttest.Answer(wire.ErrInvalidState)}
		cluster.SetFault(f.fault)
		var calls sync.WaitGroup
		for range 200 {
			calls.Go(func() {
				if err := operations[once](t.Context(), tab); err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		if n := f.metas.Load(); n > 10 {
			t.Errorf("%d queries for one route", n)
		}
	})
}

func TestQueriesAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, tab := setUp(t, Options{})
		f := &first{n: 1 << 40, action: clienttest.Answer(wire.ErrInvalidState)}
		cluster.SetFault(f.fault)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var calls sync.WaitGroup
		for range 50 {
			calls.Go(func() {
				if err := operations[read](ctx, tab); !errors.Is(err, ErrUnavailable) {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		if n := f.metas.Load(); n > 12 {
			t.Errorf("%d queries in a second, want one per %v", n, refreshGap)
		}
	})
}

func TestDataPathWorksWithoutMeta(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	cluster.StopMeta(0)
	f := &first{n: 2, action: clienttest.Answer(wire.ErrInvalidState)}
	cluster.SetFault(f.fault)
	if err := operations[once](t.Context(), tab); err != nil {
		t.Error(err)
	}
}

func TestPartitionCountChanges(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	var ks []Key
	for i := range 500 {
		k := Key{HashKey: []byte{byte(i), byte(i >> 8)}}
		ks = append(ks, k)
		if err := tab.Set(t.Context(), k.HashKey, nil, []byte("v")); err != nil {
			t.Fatal(err)
		}
	}
	cluster.Split("t")
	// The nodes of this double do not check hashes, so a request by the old count finds nothing; a real one is told to go elsewhere.
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		if !r.Meta && r.Partition != keys.PartitionOf(r.Hash, 6) && r.Name != wire.RPCBatchGet {
			return clienttest.Answer(wire.ErrParentPartitionMisused)
		}
		return clienttest.Action{}
	})
	for _, k := range ks {
		if _, err := tab.Get(t.Context(), k.HashKey, nil); err != nil {
			t.Fatalf("%x: %v", k.HashKey, err)
		}
	}
	if tab.Partitions() != 6 {
		t.Errorf("%d partitions", tab.Partitions())
	}
	cluster.Split("t")
	var told atomic.Bool
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		if !r.Meta && !told.Swap(true) {
			return clienttest.Answer(wire.ErrParentPartitionMisused)
		}
		return clienttest.Action{}
	})
	if _, err := tab.SortKeyCount(t.Context(), []byte("any")); err != nil || tab.Partitions() != 12 {
		t.Errorf("%v, %d partitions", err, tab.Partitions())
	}
	values, err := tab.BatchGet(t.Context(), ks)
	if err != nil {
		t.Fatal(err)
	}
	for i, v := range values {
		if v == nil {
			t.Errorf("key %d is missing after the split", i)
		}
	}
}

// A batch whose grouping is overtaken by a split is grouped again.
func TestBatchIsRegrouped(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	var ks []Key
	for i := range 100 {
		k := Key{HashKey: []byte{byte(i)}}
		ks = append(ks, k)
		if err := tab.Set(t.Context(), k.HashKey, nil, []byte("v")); err != nil {
			t.Fatal(err)
		}
	}
	var split sync.Once
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		a := clienttest.Action{}
		if r.Name == wire.RPCBatchGet {
			split.Do(func() {
				cluster.Split("t")
				a = clienttest.Answer(wire.ErrParentPartitionMisused)
			})
		}
		if r.Name == wire.RPCBatchGet && tab.Partitions() == 3 {
			a = clienttest.Answer(wire.ErrParentPartitionMisused)
		}
		return a
	})
	values, err := tab.BatchGet(t.Context(), ks)
	if err != nil {
		t.Fatal(err)
	}
	for i, v := range values {
		if v == nil {
			t.Errorf("key %d is missing", i)
		}
	}
}

func TestTableMadeAnew(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	c := tab.client
	if err := tab.Set(t.Context(), []byte("h"), nil, []byte("old")); err != nil {
		t.Fatal(err)
	}
	if err := c.DropTable(t.Context(), "t", DropOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := tab.Get(t.Context(), []byte("h"), nil); !errors.Is(err, ErrTableNotFound) {
		t.Errorf("get from a dropped table: %v", err)
	}
	if err := cluster.CreateTable("t", 16); err != nil {
		t.Fatal(err)
	}
	if _, err := tab.Get(t.Context(), []byte("h"), nil); !errors.Is(err, ErrNotFound) {
		t.Errorf("get from the new table: %v", err)
	}
	if tab.Partitions() != 16 {
		t.Errorf("%d partitions", tab.Partitions())
	}
}

// A control plane with a new leader knows no routes for some seconds; whoever has more time waits for them.
func TestFirstRouteIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, tab := setUp(t, Options{})
		if err := cluster.CreateTable("another", 3); err != nil {
			t.Fatal(err)
		}
		ready := time.Now().Add(refreshTimeout + time.Second)
		cluster.SetFault(func(r clienttest.Request) clienttest.Action {
			if r.Meta && time.Now().Before(ready) {
				return clienttest.Answer(wire.ErrServiceNotActive)
			}
			return clienttest.Action{}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 4*refreshTimeout)
		defer cancel()
		if _, err := tab.client.Table(ctx, "another"); err != nil {
			t.Error(err)
		}
		ready = time.Now().Add(time.Hour)
		if _, err := tab.client.Table(ctx, "third"); !errors.Is(err, ErrUnavailable) {
			t.Errorf("with no route in time: %v", err)
		}
	})
}

// A handle that nobody used while the table was made anew scans the new one.
func TestScanWithAnOldRoute(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	if err := errors.Join(tab.client.DropTable(t.Context(), "t", DropOptions{}), cluster.CreateTable("t", 16)); err != nil {
		t.Fatal(err)
	}
	old := *tab.router.current.Load()
	old.asked = old.asked.Add(-2 * oldRoute)
	tab.router.current.Store(&old)
	for _, err := range tab.ScanAll(t.Context(), ScanOptions{}) {
		t.Errorf("%v", err)
	}
	if n, err := tab.Count(t.Context(), ScanOptions{}); n != 0 || err != nil {
		t.Errorf("%d rows, %v", n, err)
	}
}

func TestUnknownTablesDoNotPileUp(t *testing.T) {
	_, tab := setUp(t, Options{})
	c := tab.client
	for _, name := range []string{"a", "b", ""} {
		if _, err := c.Table(t.Context(), name); !errors.Is(err, ErrTableNotFound) {
			t.Errorf("%q: %v", name, err)
		}
	}
	if len(c.tables) != 1 {
		t.Errorf("%d handles are kept", len(c.tables))
	}
	again, err := c.Table(t.Context(), "t")
	if err != nil || again != tab {
		t.Errorf("a second handle of the same table: %v", err)
	}
}

func TestRouteOfASplitThatIsUnderWay(t *testing.T) {
	at := func(index int32, ballot int64, leader string) wire.PartitionConfiguration {
		a, err := wire.ParseAddress(leader)
		if err != nil {
			t.Fatal(err)
		}
		return wire.PartitionConfiguration{PID: keys.PartitionID{Table: 1, Index: index}, Ballot: ballot, Primary: a}
	}
	p := newPool(func(string) conn { return closedConn{} })
	r, err := newRoute(&wire.QueryCfgResponse{AppID: 1, PartitionCount: 4, Partitions: []wire.PartitionConfiguration{
		at(0, 5, "10.0.0.1:1"), at(1, 5, "10.0.0.2:1"), {PID: keys.PartitionID{Table: 1, Index: 2}, Ballot: -1}, at(3, 1, "10.0.0.3:1"),
	}}, p.node)
	if err != nil {
		t.Fatal(err)
	}
	if r.leaders[2] != r.leaders[0] || r.leaders[3].addr != "10.0.0.3:1" {
		t.Errorf("partition 2 at %v, 3 at %v", r.leaders[2], r.leaders[3])
	}
	for _, bad := range []*wire.QueryCfgResponse{
		{PartitionCount: 0}, {PartitionCount: 2, Partitions: make([]wire.PartitionConfiguration, 1)},
		{PartitionCount: 1, Partitions: []wire.PartitionConfiguration{{PID: keys.PartitionID{Index: 1}}}},
	} {
		if _, err := newRoute(bad, p.node); err == nil {
			t.Errorf("%+v passed", bad)
		}
	}
}

func TestUnusedConnectionsAreClosed(t *testing.T) {
	p := newPool(func(string) conn { return closedConn{} })
	a, b := p.node("a:1"), p.node("b:1")
	used := map[*node]bool{a: true}
	p.prune(used)
	if len(p.nodes) != 2 {
		t.Error("closed without grace")
	}
	b.unusedSince = b.unusedSince.Add(-2 * unusedGrace)
	p.prune(used)
	if p.nodes["a:1"] != a || p.nodes["b:1"] != nil {
		t.Errorf("kept: %v", p.nodes)
	}
}

// The meta leader answers ERR_TIMEOUT if it lost its leadership during the write.
func TestMetaTimeoutIsAnUnknownOutcome(t *testing.T) {
	for code, unknown := range map[wire.ErrorCode]bool{wire.ErrTimeout: true, wire.ErrAppExist: false} {
		if err := metaError("create_table", "t", "", Code(code), ""); errors.Is(err, ErrOutcomeUnknown) != unknown {
			t.Errorf("%s: %v", code, err)
		}
	}
}
