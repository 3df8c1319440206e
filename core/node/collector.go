package node

import (
	"github.com/prometheus/client_golang/prometheus"
)

// nodeCollector shows Prometheus what a node has.
type nodeCollector struct{ n *Node }

var (
	descReplicas   = prometheus.NewDesc("pegasus_replicas", "Replicas of this node by role.", []string{"role"}, nil)
	descQuarantine = prometheus.NewDesc("pegasus_quarantined_replicas", "Replicas that have stopped and must be rebuilt from their peers.", nil, nil)
	descTableBytes = prometheus.NewDesc("pegasus_table_bytes", "Size of the replicas of a table on this node.", []string{"table"}, nil)
	descLogBytes   = prometheus.NewDesc("pegasus_raft_log_bytes", "Size of the raft logs of a table's replicas on this node.", []string{"table"}, nil)
	descDiskTotal  = prometheus.NewDesc("pegasus_disk_capacity_bytes", "Used plus available space of the disk of a data directory.", []string{"dir"}, nil)
	descDiskFree   = prometheus.NewDesc("pegasus_disk_available_bytes", "Free space of the disk of a data directory.", []string{"dir"}, nil)
	descDiskFull   = prometheus.NewDesc("pegasus_disk_full", "1 while writes are refused because a disk is nearly full.", nil, nil)
	descDiskSlow   = prometheus.NewDesc("pegasus_disk_slow", "1 while the node transfers its leaderships away because one of its disks is slow or hangs.", nil, nil)
	descJoined     = prometheus.NewDesc("pegasus_node_joined", "1 once the control plane has accepted a heartbeat from this process.", nil, nil)
)

// Describe implements prometheus.Collector.
func (nodeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descReplicas, descQuarantine, descTableBytes, descLogBytes, descDiskTotal, descDiskFree, descDiskFull, descDiskSlow, descJoined} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c nodeCollector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	c.collectReplicas(gauge)
	for _, d := range c.n.disksNow() {
		gauge(descDiskTotal, float64(d.CapacityBytes), d.Dir)
		gauge(descDiskFree, float64(d.AvailableBytes), d.Dir)
	}
	gauge(descDiskFull, oneIf(c.n.handler.diskFull.Load()))
	gauge(descDiskSlow, oneIf(c.n.slowNow()))
	gauge(descJoined, oneIf(c.n.Joined()))
}

func (c nodeCollector) collectReplicas(gauge func(*prometheus.Desc, float64, ...string)) {
	roles := map[string]float64{"leader": 0, "follower": 0, "learner": 0, "candidate": 0}
	quarantined := len(c.n.opts.Host.Failed())
	data, logs := map[int32]float64{}, map[int32]float64{}
	for _, g := range c.n.opts.Host.All() {
		st := g.Status()
		if st.Quarantined != "" {
			quarantined++
			continue
		}
		roles[st.Role]++
		data[st.ID.Partition.Table] += float64(st.SizeBytes)
		logs[st.ID.Partition.Table] += float64(st.LogBytes)
	}
	for role, count := range roles {
		gauge(descReplicas, count, role)
	}
	gauge(descQuarantine, float64(quarantined))
	for table, bytes := range data {
		label := c.n.handler.registry.Label(table)
		gauge(descTableBytes, bytes, label)
		gauge(descLogBytes, logs[table], label)
	}
}

func oneIf(v bool) float64 {
	if v {
		return 1
	}
	return 0
}
