package scenarios

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

// withHostPorts gives each node the second listener, on another address than its other ports.
func withHostPorts(cfgs []config.Server) []config.Server {
	for i := range cfgs {
		cfgs[i].Listen.HostPorts = on("127.0.0.2", cfgs[i].Listen.Meta)
	}
	return cfgs
}

// The collector dereferences the hp_* fields, and admin-cli cannot skip them.
func TestOneClusterAnswersWithAndWithoutHostPorts(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cfgs := withHostPorts(configure(t, "127.0.0.1", "127.0.0.1", "127.0.0.1"))
	for _, cfg := range cfgs {
		inprocess.Start(t, cfg)
	}
	operate(t, cfgs[0], "cluster health --wait 1m")
	operate(t, cfgs[0], "table create users --partitions 4")
	leaders := 0
	for _, cfg := range cfgs {
		var plain, named wire.QueryCfgResponse
		testenv.Must(t, call(t.Context(), cfg.Listen.Meta, wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: "users"}, &plain))
		testenv.Must(t, call(t.Context(), cfg.Listen.HostPorts, wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: "users"}, &named))
		if named.Err == wire.ErrForwardToOthers {
			if len(named.Partitions) != 0 {
				t.Errorf("a follower sends the collector to a listener without the fields: %+v", named)
			}
			continue
		}
		leaders++
		if slices.ContainsFunc(plain.Partitions, func(p wire.PartitionConfiguration) bool { return p.HPPrimary != nil }) {
			t.Errorf("listen.meta: %+v", plain)
		}
		if p := named.Partitions[0]; p.HPPrimary == nil || p.HPPrimary.String() != p.Primary.String() {
			t.Errorf("listen.host_ports: %+v", p)
		}
		var nodes wire.ListNodesResponse
		testenv.Must(t, call(t.Context(), cfg.Listen.HostPorts, wire.RPCListNodes, &wire.ListNodesRequest{}, &nodes))
		if len(nodes.Infos) != 3 || nodes.Infos[0].HPNode == nil {
			t.Errorf("nodes: %+v", nodes)
		}
		page, err := get(t.Context(), cfg.Listen.HostPorts, "/metrics")
		testenv.Must(t, errors.Join(err, contains(page, `pegasus_frames_total{listener="host_ports"} 2`)))
	}
	if leaders == 0 {
		t.Error("no member answered as the leader")
	}
}

func TestHostPortsListenerIsSecured(t *testing.T) {
	t.Parallel()
	cfg := withHostPorts(configure(t, "127.0.0.1"))[0]
	cfg.TLS = certificates(t, "127.0.0.2")
	cfg.TLS.ClientCAFile, cfg.TLS.Required = certificates(t, "unused").CAFile, true
	cfg.Security.Mode, cfg.Security.Admins = config.ModeEnforce, []string{"admin"}
	inprocess.Start(t, cfg)
	addr := cfg.Listen.HostPorts
	testenv.Eventually(t, "start", func(ctx context.Context) error { _, err := get(ctx, addr, "/readyz"); return err })

	err := call(t.Context(), addr, wire.RPCListNodes, &wire.ListNodesRequest{}, &wire.ListNodesResponse{})
	if refusal, ok := errors.AsType[*rpc.Error](err); !ok || refusal.Code != wire.ErrUnauthenticated {
		t.Errorf("a plaintext request: %v", err)
	}
	if _, err := get(t.Context(), addr, "/configs"); err == nil {
		t.Error("/configs is open")
	}
	list := func(certFile, keyFile string) error {
		credentials := rpc.Credentials{TLS: client.TLSFiles(cfg.TLS.CAFile, certFile, keyFile)}
		api := &admin.HTTP{Members: []string{addr}, Timeout: testenv.Patience, Credentials: credentials}
		_, err := api.Tables(t.Context(), false)
		return err
	}
	testenv.Must(t, list(cfg.TLS.CertFile, cfg.TLS.KeyFile))
	if err := list("", ""); err == nil || !strings.Contains(err.Error(), "not authenticated") {
		t.Errorf("TLS without a credential: %v", err)
	}
	testenv.Eventually(t, "audit log", func(context.Context) error {
		lines, err := os.ReadFile(filepath.Join(cfg.Node.DataDir, "audit.jsonl"))
		return errors.Join(err, contains(string(lines), fmt.Sprintf("%q", config.HostPortsListener)))
	})

	cfg.Security.Mode, cfg.Listen.HostPorts = config.ModeOff, "0.0.0.0:1"
	testenv.Must(t, errors.Join(cfg.Validate(), contains(strings.Join(cfg.Exposures(), ""), "listen.host_ports")))
}
