package server

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// devOrigin is the origin of the values that --dev supplies.
const devOrigin = "--dev"

// isDev reports whether the command has --dev.
func isDev(cmd *cobra.Command) bool {
	return cmd.Flag("dev").Value.String() == "true"
}

// devServer returns the defaults of --dev, without meta.members.
func devServer() config.Server {
	cfg := config.DefaultServer()
	cfg.Cluster.Name = "dev"
	cfg.Node.ID, cfg.Node.DataDir = 1, "pegasus-data"
	cfg.Meta.Replicas = 1
	// The node shares a workstation, whose limit of open files can be as low as 4,096.
	cfg.Storage.MemoryBytes = 1 << 30
	cfg.Storage.TableCacheFiles = 1024
	cfg.Limits.Connections = 1024
	cfg.Log.Level = "warn" // the greeting must not scroll away
	return cfg
}

// loadDev returns the configuration of a one-node cluster. Flags and variables override it, and the
// control plane's only member follows the listeners.
func loadDev(cmd *cobra.Command) (config.Server, config.Origins, error) {
	if path := cmd.Flag("config").Value.String(); path != "" {
		return config.Server{}, nil, fmt.Errorf("--dev reads no configuration file, but --config or %s names %s: "+
			"remove one of the two", config.EnvServerFile, path)
	}
	cfg := devServer()
	origins, err := config.Load(&cfg, "", cmd.Flags())
	if err != nil {
		return cfg, origins, err
	}
	if len(cfg.Meta.Members) > 0 {
		return cfg, origins, fmt.Errorf("meta.members: --dev runs a cluster of one node: remove the key (%s), "+
			"or use --config", origins["meta.members"])
	}
	cfg.Meta.Members = []config.Member{{ID: cfg.Node.ID, Client: cfg.MetaAddr(), Peer: cfg.PeerAddr()}}
	usual := config.Fields(config.DefaultServer())
	for i, f := range config.Fields(cfg) {
		if origins[f.Key] == "default" && f.Value() != usual[i].Value() {
			origins[f.Key] = devOrigin
		}
	}
	return cfg, origins, nil
}

// startDevKafka starts a broker whose topics last as long as the node's data.
func startDevKafka(a *app.App, cfg config.Server, port uint16) (*embedded.Kafka, error) {
	broker, err := embedded.Start(embedded.Options{Dir: filepath.Join(cfg.Node.DataDir, "dev-kafka"), Ports: []int{int(port)}})
	if err != nil {
		return nil, app.Preconditionf("--dev-kafka %d: %w: choose a free port, and a writable node.data_dir", port, err)
	}
	a.Warn("the embedded Kafka broker at " + broker.Addresses[0] + " is NOT FOR PRODUCTION: it has no replication and no security")
	return broker, nil
}

// greetPoll is the pause between two checks whether a node of --dev is ready.
const greetPoll = 50 * time.Millisecond

// greet waits until the node of --dev accepts requests, and then says how to use it.
func greet(ctx context.Context, out io.Writer, cfg config.Server) {
	meta := cfg.MetaAddr()
	control := &admin.HTTP{Members: []string{meta}, Timeout: time.Second}
	for {
		if status, err := control.Probe(ctx, cfg.DataAddr()); err == nil && status.NotReady == "" {
			break
		}
		if retry.Sleep(ctx, greetPoll) != nil {
			return
		}
	}
	dir, err := filepath.Abs(cfg.Node.DataDir)
	if err != nil {
		dir = cfg.Node.DataDir
	}
	fmt.Fprintf(out, `Pegasus is ready: one node, without replication or security. Ctrl-C stops it and keeps the data.

  data     %s
  address  %s
  console  http://%[2]s/ui/

In another terminal:

`, dir, meta)
	if meta != config.DefaultClient().Client.Meta[0] {
		fmt.Fprintf(out, "  export PEGASUS_CLIENT_META=%s\n", meta)
	}
	fmt.Fprint(out, `  pegasus table create users
  pegasus kv set users alice name Alice

`)
}
