package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/keys"
)

const roundTrip = 60 * time.Millisecond

// distant is a cluster whose servers are a roundTrip away. Node 0 leads the partition of the
// operations, and meta server 0 leads the control plane.
type distant struct {
	*clienttest.Cluster
	net     *memNet
	table   *Table
	queries atomic.Int64
}

func newDistant(t *testing.T) *distant {
	d := new(distant)
	d.Cluster, d.net = threeMetas(t, 0)
	d.elect(0)
	var err error
	if d.table, err = openWith(t, d.net, d.Metas()).Table(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *distant) elect(node int) {
	d.MoveLeader("t", int(keys.PartitionOf(keys.Hash([]byte("h")), 4)), node)
}

// impair applies an action to node 0, and with meta also to meta server 0.
func (d *distant) impair(action clienttest.Action, meta bool) {
	d.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Meta {
			d.queries.Add(1)
		}
		if r.Server == 0 && (meta || !r.Meta) {
			return action
		}
		return clienttest.Action{Delay: roundTrip}
	})
}

func TestSilentSiteIsLeftSoonAfterTheElection(t *testing.T) {
	for applied, action := range []clienttest.Action{clienttest.Ignore, {Silent: true}} { // frozen, and cut one way
		for election := 700 * time.Millisecond; election < 2400*time.Millisecond; election += 200 * time.Millisecond {
			for metaLeader := range 2 {
				t.Run(fmt.Sprintf("applied %d, election %v, meta %d", applied, election, metaLeader), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						d, start := newDistant(t), time.Now()
						d.impair(action, metaLeader != 0)
						time.AfterFunc(election, func() { d.elect(1); d.SetMetaLeader(metaLeader) })
						var calls sync.WaitGroup
						for class, do := range operations {
							calls.Go(func() {
								if err := do(t.Context(), d.table); class == read && err != nil || class != read && !errors.Is(err, ErrOutcomeUnknown) {
									t.Errorf("class %d: %v", class, err)
								}
							})
						}
						calls.Wait()
						if took := time.Since(start); took > max(election, time.Second)+600*time.Millisecond {
							t.Errorf("took %v", took)
						}
						if n := counter(t, d.table); n != applied {
							t.Errorf("I2: counted %d times", n)
						}
					})
				})
			}
		}
	}
}

func TestWriteBehindAHangingDialGoesToTheNewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, start := newDistant(t), time.Now()
		c, err := Open(t.Context(), Options{Metas: d.Metas(), Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == d.Nodes()[0] {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return d.net.dial(ctx, addr)
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		table, err := c.Table(t.Context(), "t")
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(1800*time.Millisecond, func() { d.elect(1) })
		if err := operations[once](t.Context(), table); err != nil || time.Since(start) > 2300*time.Millisecond || counter(t, table) != 1 {
			t.Errorf("%v after %v, counted %d times", err, time.Since(start), counter(t, table))
		}
	})
}

func TestSlowLeaderCausesNoError(t *testing.T) {
	for name, c := range map[string]struct {
		latency, transfer time.Duration
		queries           int64
	}{
		"slow":                       {600 * time.Millisecond, time.Hour, 0},
		"stalled":                    {4 * time.Second, time.Hour, 20},
		"transfer":                   {roundTrip, time.Second, 2},
		"slow, and a transfer":       {1400 * time.Millisecond, 100 * time.Millisecond, 5},
		"overloaded, and a transfer": {3 * time.Second, 4 * time.Second, 20},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDistant(t)
				d.impair(clienttest.Action{Delay: c.latency}, false)
				defer time.AfterFunc(c.transfer, func() { d.elect(1) }).Stop()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				const writes = 500
				var calls sync.WaitGroup
				pace := time.Tick(10 * time.Millisecond)
				for range writes {
					<-pace
					calls.Go(func() {
						if err := operations[once](ctx, d.table); err != nil {
							t.Error(err)
						}
					})
				}
				calls.Wait()
				d.SetFault(nil)
				if n := counter(t, d.table); n != writes || d.queries.Load() > c.queries {
					t.Errorf("counted %d times, with %d route queries", n, d.queries.Load())
				}
			})
		})
	}
}
