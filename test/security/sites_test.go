package security

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

// Node 4 takes over the replicas of node 3, its neighbour in oslo, and then serves stale reads.
func TestSecuredClusterOverThreeSites(t *testing.T) {
	t.Parallel()
	c := layOut(t, "europe", 4, "")
	c.Members, c.MetaSettings = c.Nodes[:3], nil
	for i, n := range c.Nodes {
		n.Label = "site=" + []string{"paris", "rome", "oslo", "oslo"}[i]
		testenv.Must(t, c.Configure(n))
	}
	c.initialize("--storage file://" + t.TempDir())
	c.start()
	c.admin("cluster health --wait 2m")
	c.admin("node drain 4 --wait")
	c.admin("table create orders --partitions 2 --env home_sites=paris,rome")
	writer := c.user("writer", "--role write --table orders")
	key, value := harness.KeysOf("h", 0, 2, 1)[0], make([]byte, 512<<10)
	rand.Read(value)
	testenv.Must(t, c.table(writer, "orders").Set(t.Context(), key, nil, value))
	c.admin("cluster health --wait 2m")

	c.admin("node undrain 4")
	c.admin("node drain 3 --wait")
	if raft, copied := c.bytesBetweenSites("raft"), c.bytesBetweenSites("snapshot"); raft < len(value) || copied >= len(value) {
		t.Errorf("%d bytes of raft messages and %d of snapshots have left their site", raft, copied)
	}

	near := c.Nodes[3]
	c.admin("cluster health --wait 2m")
	c.newStaleReader(writer, near, key).checkRefused(wire.ErrACLDeny)

	demoted := c.newStaleReader(c.user("demoted", "--role read,write --table orders"), near, key)
	demoted.awaitNear(value)
	c.admin("security revoke demoted --role read --table orders")
	demoted.checkRefused(wire.ErrACLDeny)

	revoked := c.newStaleReader(c.user("revoked", "--role read --table orders"), near, key)
	revoked.awaitNear(value)
	c.admin("security token revoke " + read(t, c.path("revoked.token")))
	revoked.checkRefused(wire.ErrUnauthenticated)
}

func (c *cluster) bytesBetweenSites(kind string) (sum int) {
	series := regexp.MustCompile(`pegasus_cross_site_sent_bytes_total{kind="` + kind + `".* (.+)`)
	for _, n := range c.Nodes {
		_, text := c.request(c.certified("secure/admin/admin"), n.Data, "GET /metrics", "")
		for _, match := range series.FindAllStringSubmatch(text, -1) {
			bytes, err := strconv.ParseFloat(match[1], 64)
			testenv.Must(c.t, err)
			sum += int(bytes)
		}
	}
	return sum
}

// staleReader reads a row of partition 0 of orders through the SDK, and directly from the near follower.
type staleReader struct {
	t          *testing.T
	key        []byte
	id         int32
	table      *client.Table
	follower   *rpc.Client
	servedNear atomic.Bool // of the SDK's last attempt
}

func (c *cluster) newStaleReader(who rpc.Credentials, near *harness.Node, key []byte) *staleReader {
	r := &staleReader{t: c.t, key: key, follower: rpc.NewClient(near.Data, rpc.ClientOptions{Credentials: who})}
	c.t.Cleanup(func() { _ = r.follower.Close() })
	path, distant := tcpproxy.NewPath(1), map[string]string{}
	path.Set(tcpproxy.Faults{Delay: 10 * time.Millisecond})
	for _, n := range c.Nodes {
		if n != near {
			proxy, err := tcpproxy.Listen(testenv.FreeAddr(c.t), n.Data, tcpproxy.Via(path, path))
			testenv.Must(c.t, err)
			c.t.Cleanup(proxy.Close)
			distant[n.Data] = proxy.Addr
		}
	}
	sdk, err := client.Open(c.t.Context(), client.Options{
		Metas: c.Metas(), TLS: who.TLS, Token: who.Token, Timeout: testenv.Patience,
		Observer: client.Observer{Attempt: func(_ context.Context, a client.Attempt) { r.servedNear.Store(a.Addr == near.Data) }},
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", cmp.Or(distant[addr], addr))
		},
	})
	testenv.Must(c.t, err)
	c.t.Cleanup(func() { _ = sdk.Close() })
	r.table, err = sdk.Table(c.t.Context(), "orders")
	testenv.Must(c.t, err)
	info, err := sdk.TableInfo(c.t.Context(), "orders")
	testenv.Must(c.t, err)
	r.id = info.ID
	return r
}

func (r *staleReader) askFollower(ctx context.Context) error {
	request := &wire.Request{Version: 1, Name: wire.RPCGet, AppID: r.id, PartitionHash: keys.Hash(r.key), Backup: true}
	return r.follower.Call(ctx, request, &wire.KeyRequest{Key: keys.Encode(r.key, nil)}, new(wire.ReadResponse))
}

func (r *staleReader) awaitNear(want []byte) {
	r.t.Helper()
	testenv.Eventually(r.t, "a read at the near follower", func(ctx context.Context) error {
		if value, err := r.table.Stale().Get(ctx, r.key, nil); !slices.Equal(value, want) {
			r.t.Fatalf("read %d wrong bytes: %v", len(value), err)
		}
		if !r.servedNear.Load() {
			return errors.New("another node serves")
		}
		return r.askFollower(ctx)
	})
}

func (r *staleReader) checkRefused(want wire.ErrorCode) {
	r.t.Helper()
	if _, err := r.table.Stale().Get(r.t.Context(), r.key, nil); !errors.Is(err, client.ErrDenied) {
		r.t.Errorf("a stale read returned %v", err)
	}
	err := r.askFollower(r.t.Context())
	if refusal, ok := errors.AsType[*rpc.Error](err); !ok || refusal.Code != want {
		r.t.Errorf("the follower returned %v, want %s", err, want)
	}
}
