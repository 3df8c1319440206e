package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

// cutting is a cluster of three whose links can be cut, with a table.
type cutting struct {
	t       *testing.T
	cluster *cluster
	client  *client.Client
	table   *client.Table
}

func startCutting(t *testing.T, partitions int) *cutting {
	t.Helper()
	c, err := startCluster(t.Context(), clusterOptions{dir: t.TempDir(), nodes: 3, proxied: true, seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.stop)
	cl, table, err := c.openTable(t.Context(), "cut", partitions)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return &cutting{t, c, cl, table}
}

// others are the nodes but for one.
func (c *cutting) others(n *node) (out []*node) {
	for _, x := range c.cluster.nodes {
		if x != n {
			out = append(out, x)
		}
	}
	return out
}

// A leader that is cut off refuses reads and writes with a code, while the majority elects another and takes writes: nothing stale is read
// from it, and nothing that it took is lost.
func TestLeaderThatIsCutOffRefuses(t *testing.T) {
	testenv.Slow(t)
	c := startCutting(t, 2)
	row := keys.Encode([]byte("k"), rowSort)
	info, err := c.client.TableInfo(t.Context(), "cut")
	if err != nil {
		t.Fatal(err)
	}
	partition := keys.PartitionOf(keys.RouteHash(row), 2)
	request := func(name string) *wire.Request {
		return &wire.Request{AppID: info.ID, PartitionIndex: partition, Name: name, PartitionHash: keys.RouteHash(row), TimeoutMS: 2000}
	}
	for round := range 2 {
		old, next := fmt.Sprintf("old-%d", round), fmt.Sprintf("new-%d", round)
		insist(t, c.table, "k", old)
		leader := leaderOf(t, c.client, "cut", int(partition), c.cluster.nodes)
		direct, err := rpc.Dial(t.Context(), leader.Data, rpc.ClientOptions{})
		if err != nil {
			t.Fatal(err)
		}
		c.cluster.network.set(tcpproxy.Faults{Cut: true}, apart([]*node{leader}, c.others(leader))...)
		began := time.Now()
		insist(t, c.table, "k", next)
		took := time.Since(began)
		for range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			var read wire.ReadResponse
			refused := direct.Call(ctx, request(wire.RPCGet), &wire.KeyRequest{Key: row}, &read)
			mustRefuse(t, "read", refused, string(read.Value))
			var written wire.UpdateResponse
			refused = direct.Call(ctx, request(wire.RPCPut), &wire.UpdateRequest{Key: row, Value: []byte("lost")}, &written)
			mustRefuse(t, "write", refused, "")
			cancel()
		}
		c.cluster.network.set(tcpproxy.Faults{})
		if err := direct.Close(); err != nil {
			t.Error(err)
		}
		testenv.Eventually(t, "read after the cut", func(ctx context.Context) error {
			v, err := get(ctx, c.table, "k")
			if err == nil && v != next {
				t.Errorf("after the cut the row is %q, want %q", v, next)
			}
			return err
		})
		t.Logf("report: the majority took a write %.1f s after its leader was cut off", took.Seconds())
	}
}

// mustRefuse wants an answer with a code: a client that is told goes elsewhere, one that is left waiting does not.
func mustRefuse(t *testing.T, what string, err error, value string) {
	t.Helper()
	var refused *rpc.Error
	if !errors.As(err, &refused) {
		t.Errorf("%s at a leader that is cut off: %q %v, want an answer with a code", what, value, err)
	}
}

// stills lets time pass, and counts how often the machine stood still meanwhile for so long that a follower may miss its leader.
func stills(ctx context.Context, d time.Duration) (n int) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		began := time.Now()
		if retry.Sleep(ctx, 10*time.Millisecond) != nil {
			return n
		}
		if time.Since(began) > 200*time.Millisecond {
			n++
		}
	}
	return n
}

// Where some directions are cut and a majority still hears each other, leaders stay, or change once: nobody who cannot win makes others
// stand again and again.
//
//suite:alone
//suite:norace
func TestCutsCauseNoElectionStorm(t *testing.T) {
	testenv.Slow(t)
	const partitions, cut = 8, 8 * time.Second
	cuts := map[string][]direction{
		"one way":     {{1, 2}},
		"a pair":      {{1, 2}, {2, 1}},
		"a deaf node": {{2, 1}, {3, 1}},
		"a mute node": {{1, 2}, {1, 3}},
	}
	clusters := map[string]*cutting{}
	for name := range cuts { // all start before any is cut, since starts keep the processors busy
		clusters[name] = startCutting(t, partitions)
	}
	var all sync.WaitGroup
	defer all.Wait()
	for name, where := range cuts {
		c := clusters[name]
		test := func(t *testing.T) {
			testenv.Eventually(t, "a healthy cluster", func(ctx context.Context) error {
				parts, err := c.cluster.admin.Partitions(ctx, "cut")
				for _, p := range parts {
					if !p.Serving {
						return errors.New("a partition does not serve")
					}
				}
				return err
			})
			began := time.Now()
			c.cluster.network.set(tcpproxy.Faults{Cut: true}, where...)
			stood := stills(t.Context(), cut)
			c.cluster.network.set(tcpproxy.Faults{})
			ended := time.Now()
			leads, _, err := readLogs(c.cluster.nodes)
			if err != nil {
				t.Fatal(err)
			}
			changes := map[string]int{}
			for _, l := range leads {
				if l.at.After(began) && l.at.Before(ended) {
					changes[l.partition]++
				}
			}
			most := 0
			for _, n := range changes {
				most = max(most, n)
			}
			t.Logf("report: %s: %d of %d partitions changed their leader in %s, one of them %d times; the machine stood still %d times", name, len(changes), partitions+1, cut, most, stood)
			if most > 2+stood {
				t.Errorf("leader changes by partition: %v, want %d at most", changes, 2+stood)
			}
		}
		all.Go(func() { t.Run(name, test) })
	}
}
