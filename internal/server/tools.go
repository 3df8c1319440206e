package server

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/node/command"
	"github.com/pegasuskv/pegasus/core/node/metrics"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// settings shows the configuration in effect to tools on the meta listener, and dataSettings on the
// data listener. admin-cli hides every setting whose section it does not expect of a listener.
type (
	settings     struct{ live *liveConfig }
	dataSettings struct{ settings }
)

// List implements node.Settings.
func (s settings) List() []node.Setting { return s.list("meta_server") }

// List implements node.Settings.
func (s dataSettings) List() []node.Setting { return s.list("pegasus.server") }

func (s settings) list(section string) (out []node.Setting) {
	for _, f := range config.Fields(s.live.get()) {
		setting := node.Setting{Name: f.Key, Section: section, Type: f.Kind, Description: f.Desc, Value: f.PublicValue()}
		if strings.HasPrefix(f.Key, "security.") {
			setting.Section = "security"
		}
		if f.Reloadable {
			setting.Tags = node.Mutable
		}
		out = append(out, setting)
	}
	return out
}

// Set implements node.Settings.
func (s settings) Set(name, _ string) error {
	return fmt.Errorf("%s can be changed only in the configuration file, followed by SIGHUP", name)
}

// metaMetrics is whose numbers the JSON form of the metrics shows on the control plane's port.
func (s *Server) metaMetrics() metrics.Source {
	return metrics.Source{Cluster: s.cfg.Cluster.Name, Role: "meta", Addr: s.cfg.MetaAddr, Clock: time.Now, Entities: s.metaEntities}
}

// metaEntities are the cluster and its tables, as the leading member sees them; other members show zeros and no tables.
func (s *Server) metaEntities() []metrics.Entity {
	stats := s.meta.Stats()
	servers := func(name, desc string, n int) metrics.Metric { return metrics.Gauge(name, "Servers", desc, int64(n)) }
	out := []metrics.Entity{{Type: "server", ID: "server", Metrics: []metrics.Metric{
		servers("alive_replica_servers", "Nodes that are alive", stats.NodesAlive),
		servers("unalive_replica_servers", "Nodes that send no heartbeats", stats.NodesDead),
		node.MemoryMetric(),
	}}}
	for _, t := range stats.Tables {
		id := strconv.Itoa(int(t.ID))
		partitions := func(name, desc string, n int) metrics.Metric {
			return metrics.Gauge(name, "Partitions", desc, int64(n))
		}
		out = append(out, metrics.Entity{Type: "table", ID: "table@" + id, Attributes: map[string]string{"table_id": id}, Metrics: []metrics.Metric{
			partitions("healthy_partitions", "Partitions that have all their replicas", t.Healthy),
			partitions("dead_partitions", "Partitions without a quorum", t.Dead),
			partitions("unreadable_partitions", "Partitions that have a quorum and no leader", t.Unwritable-t.Dead),
			partitions("unwritable_partitions", "Partitions that have a quorum and no leader", t.Unwritable-t.Dead),
			partitions("writable_ill_partitions", "Partitions that serve and are under-replicated", t.Ill),
		}})
	}
	return out
}

// metaCommand answers, on the control plane's port, the remote commands that are about the process. It counts nothing under the old names.
func (s *Server) metaCommand(name string, args []string) (string, bool) {
	none := func() []metrics.PerfCounter { return []metrics.PerfCounter{} }
	for _, c := range append(command.PerfCounters(none, time.Now), node.ConfigDump(settings{&s.live})) {
		if slices.Contains(c.Names, name) {
			return c.Run(args), true
		}
	}
	return "", false
}
