package reach

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// network connects probers in memory. A node's address is its id, and nodes 1 to 3 are the members.
type network struct {
	probers map[keys.NodeID]*Prober

	mu        sync.Mutex
	fault     func(from, to keys.NodeID) error
	pings     int
	heard     *metaapi.Heartbeat // the last one
	plaintext bool
}

var errDropped = errors.New("dropped")

func (n *network) set(fault func(from, to keys.NodeID) error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fault = fault
}

func between(a, b keys.NodeID, err error) func(from, to keys.NodeID) error {
	return func(from, to keys.NodeID) error {
		if from == a && to == b || from == b && to == a {
			return err
		}
		return nil
	}
}

func (*network) PeerAddr(id keys.NodeID) (string, bool) { return fmt.Sprint(id), true }

type caller struct {
	*network
	from keys.NodeID
}

func (c caller) Call(ctx context.Context, addr, path string, req, resp any) error {
	id, _ := strconv.Atoi(addr)
	to := keys.NodeID(id)
	c.mu.Lock()
	err := c.fault(c.from, to)
	if hb, ok := req.(*metaapi.Heartbeat); !ok {
		c.pings++
	} else if err == nil {
		c.heard = hb
	}
	c.mu.Unlock()
	if errors.Is(err, errDropped) {
		<-ctx.Done()
	}
	if err != nil {
		return err
	}
	switch q := req.(type) {
	case *ping:
		answer, _ := c.probers[to].answer(ctx, q)
		*resp.(*pong) = *answer
	case *relayed:
		_, err = c.probers[to].relay(ctx, c.from, q)
	}
	return err
}

func newNetwork(t *testing.T, size int) *network {
	n := &network{probers: map[keys.NodeID]*Prober{}, fault: between(0, 0, nil)}
	var nodes []metaapi.NodeAddr
	for id := range keys.NodeID(size) {
		nodes = append(nodes, metaapi.NodeAddr{Node: id + 1, PeerAddr: fmt.Sprint(id + 1)})
	}
	for _, a := range nodes {
		n.probers[a.Node] = New(Options{
			Self: a.Node, Caller: caller{n, a.Node}, Book: n, Nodes: nodes, Logger: slog.New(slog.DiscardHandler),
			Members: func() []metaapi.NodeAddr { return nodes[:3] }, AllowsPlaintext: func() bool { return n.plaintext },
		})
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, p := range n.probers {
		running.Go(func() { p.Run(t.Context()) })
		time.Sleep(37 * time.Millisecond)
	}
	time.Sleep(3 * time.Second)
	return n
}

// cuts returns each node's report, if it has one.
func (n *network) cuts() string {
	all := map[keys.NodeID][]uint32{}
	for id, p := range n.probers {
		if cut := p.Cut(); cut != nil {
			all[id] = cut
		}
	}
	return fmt.Sprint(all)
}

func (n *network) wantCuts(t *testing.T, within time.Duration, want string) {
	t.Helper()
	time.Sleep(within)
	for range 50 {
		if got := n.cuts(); got != want {
			t.Fatalf("the cuts are %s, want %s", got, want)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func TestCutsAreReportedUntilTheyEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 5)
		n.set(between(4, 5, errDropped))
		n.wantCuts(t, 6*time.Second, "map[4:[5] 5:[4]]")
		n.set(func(from, to keys.NodeID) error {
			if from == 1 && to == 4 {
				return errors.New("rejected in one direction")
			}
			return nil
		})
		n.wantCuts(t, 6*time.Second, "map[1:[4]]")
		n.set(between(0, 0, nil))
		n.wantCuts(t, 2*time.Second, "map[]")
	})
}

func TestAStopOrARestartIsNoCut(t *testing.T) {
	for _, err := range []error{errDropped, errors.New("connection refused")} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t, 5)
			n.set(func(from, to keys.NodeID) error {
				if from == 2 || to == 2 {
					return err
				}
				return nil
			})
			n.wantCuts(t, 0, "map[]")
			if got := n.probers[1].Unreached(); !slices.Equal(got, []uint32{2}) {
				t.Errorf("node 1 misses %v", got)
			}
			n.set(between(0, 0, nil))
			n.wantCuts(t, 0, "map[]")
		})
	}
}

func TestAnOlderNodeCountsAsReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 3)
		n.set(between(1, 2, &transport.CallError{Status: http.StatusNotFound}))
		if n.wantCuts(t, 0, "map[]"); n.probers[1].Unreached() != nil {
			t.Errorf("node 1 misses %v", n.probers[1].Unreached())
		}
	})
}

func TestAHundredNodesPingLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 100)
		n.mu.Lock()
		n.pings, n.fault = 0, between(40, 70, errDropped)
		n.mu.Unlock()
		n.wantCuts(t, 12*time.Second, "map[40:[70] 70:[40]]")
		n.mu.Lock()
		defer n.mu.Unlock()
		if each := n.pings / 100 / 22; each > pingsPerInterval+3 {
			t.Errorf("each node sends %d pings a second", each)
		}
	})
}

func (n *network) beat(from, to keys.NodeID) error {
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second) // less than meta.node_timeout
	defer cancel()
	_, err := endpoint.Heartbeat.Call(ctx, n.probers[from], fmt.Sprint(to), &metaapi.Heartbeat{Node: from})
	return err
}

func TestHeartbeatsGoAroundACutButNotAroundARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 5)
		n.set(between(1, 4, errDropped))
		if err := n.beat(4, 1); err != nil {
			t.Fatalf("as the cut begins: %v", err)
		}
		time.Sleep(5 * time.Second)
		if err := n.beat(4, 1); err != nil || !slices.Equal(n.heard.Cut, []uint32{1}) {
			t.Fatalf("%+v, %v", n.heard, err)
		}
		n.set(between(1, 4, &transport.RefusedError{}))
		time.Sleep(5 * time.Second)
		if n.beat(4, 1) == nil {
			t.Error("a refused node has got through")
		}
	})
}

func TestARelayLendsNoRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 5)
		relay := func(from, of, to keys.NodeID) bool {
			_, err := n.probers[2].relay(t.Context(), from, &relayed{To: to, Heartbeat: metaapi.Heartbeat{Node: of}})
			return err == nil
		}
		if !relay(4, 4, 1) || relay(4, 5, 1) || relay(4, 4, 5) {
			t.Error("want only a node's own heartbeat to reach only a member")
		}
		if n.plaintext = true; relay(4, 4, 1) {
			t.Error("a caller without a certificate has used the relay's")
		}
	})
}
