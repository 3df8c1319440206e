package scenarios

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

const waiting = "waiting for a host name"

// Names resolve late, one of them at first to the previous pod, and a restart changes an address.
// The certificates name no host and no address.
func TestPodsWithChangingAddresses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cfgs := configure(t, "pod-1.test", "pod-2.test", "pod-3.test")
	files := certificates(t, "nodes.east.test")
	files.ServerName = "nodes.east.test"
	third := &cfgs[2]
	third.Advertise.Data, third.Listen.Data = on("data-3.test", third.Listen.Data), on("127.0.0.13", third.Listen.Data)
	var nodes []*inprocess.Node
	for i := range cfgs {
		cfgs[i].TLS = files
		nodes = append(nodes, inprocess.Start(t, cfgs[i]))
		nodes[i].AwaitLog(t, waiting)
	}
	publish(t, "pod-1.test", "127.0.0.11")
	publish(t, "pod-2.test", "127.0.0.12")
	publish(t, "pod-3.test", "127.0.0.13")
	publish(t, "data-3.test", "127.0.0.99")
	awaitAddress(t, cfgs[0], on("127.0.0.99", third.Listen.Data))
	publish(t, "data-3.test", "127.0.0.13")
	awaitAddress(t, cfgs[0], third.Listen.Data)
	operate(t, cfgs[0], "cluster health --wait 1m")
	operate(t, cfgs[0], "table create users --partitions 4")
	operate(t, cfgs[0], "kv set users alice name Alice")

	testenv.Must(t, nodes[1].Stop())
	publish(t, "pod-2.test", "127.0.0.22")
	inprocess.Start(t, cfgs[1])
	awaitAddress(t, cfgs[0], on("127.0.0.22", cfgs[1].Listen.Data))
	operate(t, cfgs[0], "cluster health --wait 1m")
	testenv.Must(t, contains(operate(t, cfgs[0], "kv get users alice name"), "Alice"))

	testenv.Eventually(t, "followers name the leader by address", func(ctx context.Context) error {
		followers := 0
		for _, m := range cfgs[0].Meta.Members {
			var resp, next wire.QueryCfgResponse
			ask := &wire.QueryCfgRequest{AppName: "users"}
			if err := call(ctx, m.Client, wire.RPCQueryCfg, ask, &resp); err != nil {
				return err
			}
			if resp.Err != wire.ErrForwardToOthers || len(resp.Partitions) != 1 {
				continue
			}
			if call(ctx, resp.Partitions[0].Primary.String(), wire.RPCQueryCfg, ask, &next) == nil && next.Err == wire.ErrOK {
				followers++
			}
		}
		if followers != 2 {
			return fmt.Errorf("%d of 2 do", followers)
		}
		return nil
	})
}

// awaitAddress waits until the control plane lists a live node at addr.
func awaitAddress(t *testing.T, cfg config.Server, addr string) {
	t.Helper()
	testenv.Eventually(t, "a node at "+addr, func(ctx context.Context) error {
		nodes, err := get(ctx, cfg.Listen.Meta, "/meta/nodes")
		return errors.Join(err, contains(nodes, addr))
	})
}

func TestStopWhileWaitingForAName(t *testing.T) {
	t.Parallel()
	publish(t, "stale.test", "192.0.2.1") // only bound, never dialled
	for key, change := range map[string]func(*config.Server){
		"listen.peer":    func(c *config.Server) { c.Listen.Peer = on("unknown.test", c.Listen.Peer) },
		"listen.meta":    func(c *config.Server) { c.Listen.Meta = on("stale.test", c.Listen.Meta) },
		"advertise.data": func(c *config.Server) { c.Advertise.Data = on("unknown.test", c.Listen.Data) },
	} {
		cfg := configure(t, "127.0.0.1")[0]
		change(&cfg)
		n := inprocess.Start(t, cfg)
		n.AwaitLog(t, waiting)
		testenv.Must(t, contains(n.Log(), "key="+key))
		if err := n.Stop(); !errors.Is(err, context.Canceled) || contains(err.Error(), key) != nil {
			t.Errorf("%s: ended with %v", key, err)
		}
	}
}
