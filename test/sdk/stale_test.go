package sdk

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

func proxyTo(t *testing.T, to string, faults tcpproxy.Faults) *tcpproxy.Proxy {
	addr, err := testenv.ReserveAddr()
	testenv.Must(t, err)
	path := tcpproxy.NewPath(1)
	path.Set(faults)
	proxy, err := tcpproxy.Listen(addr, to, tcpproxy.Via(path, path))
	testenv.Must(t, err)
	t.Cleanup(proxy.Close)
	return proxy
}

func TestStaleReadsLeaveAFollowerThatIsCutOff(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cfgs := inprocess.Configure(t, "sdk", "127.0.0.1", "127.0.0.1", "127.0.0.1")
	var metas []string
	peers, distant := map[string]*tcpproxy.Proxy{}, map[string]*tcpproxy.Proxy{} // by data address
	for i, cfg := range cfgs {
		peer := proxyTo(t, cfg.Listen.Peer, tcpproxy.Faults{})
		cfgs[i].Advertise.Peer, cfg.Meta.Members[i].Peer, peers[cfg.Listen.Data] = peer.Addr, peer.Addr, peer
		distant[cfg.Listen.Data] = proxyTo(t, cfg.Listen.Data, tcpproxy.Faults{Delay: 30 * time.Millisecond})
		metas = append(metas, cfg.Listen.Meta)
	}
	for _, cfg := range cfgs {
		inprocess.Start(t, cfg)
	}
	direct, key, near := connect(t, metas...), b("h"), ""
	writer := create(t, direct, "t")
	set := func(value string) {
		testenv.Eventually(t, "a write", func(ctx context.Context) error { return writer.Set(ctx, key, nil, b(value)) })
	}
	set("old")
	testenv.Eventually(t, "both followers", func(ctx context.Context) error {
		partitions, err := direct.TablePartitions(ctx, "t")
		if err != nil {
			return err
		}
		followers := partitions[keys.PartitionOf(keys.Hash(key), int32(len(partitions)))].Followers
		if len(followers) < 2 {
			return fmt.Errorf("the followers are %v", followers)
		}
		near = followers[0]
		return nil
	})

	var server atomic.Value
	c, err := client.Open(t.Context(), client.Options{
		Metas:    metas,
		Observer: client.Observer{Attempt: func(_ context.Context, a client.Attempt) { server.Store(a.Addr) }},
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			if proxy := distant[addr]; proxy != nil && addr != near {
				addr = proxy.Addr
			}
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		},
	})
	testenv.Must(t, err)
	defer c.Close()
	table, err := c.Table(t.Context(), "t")
	testenv.Must(t, err)
	testenv.Await(t, "a read at the near follower", func() bool {
		value, _ := table.Stale().Get(t.Context(), key, nil)
		return string(value) == "old" && server.Load() == near
	})

	peers[near].Set(tcpproxy.PassNothing)
	defer peers[near].Set(tcpproxy.PassAll)
	set("new")
	written := time.Now()
	if value, err := table.Get(t.Context(), key, nil); string(value) != "new" {
		t.Errorf("a default read returned %q, %v", value, err)
	}
	testenv.Eventually(t, "the bound of five seconds", func(ctx context.Context) error {
		age := time.Since(written)
		value, err := table.Stale().Get(ctx, key, nil)
		if age < 5*time.Second {
			return errors.New("the row may still be old")
		}
		if string(value) != "new" || server.Load() == near {
			t.Errorf("after %v, %s returned %q, %v", age, server.Load(), value, err)
		}
		return nil
	})
}
