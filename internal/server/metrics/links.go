package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// linkLabels name one partition of one side of a link: on the side "out" a stream and a partition here, on the side "in" a link and a partition
// of the source.
var linkLabels = []string{"side", "name", "table", "partition"}

var (
	linkState = gauge("pegasus_link_state", "1 for the current state of a partition of a link.", append(linkLabels, "state")...)
	linkLag   = gauge("pegasus_link_lag_seconds", "Replication lag of a link, valid even without writes. Compare it with your recovery point objective (RPO). A target has none while it does not know, nor has a stopped partition of a feed.", linkLabels...)
	linkHeld  = gauge("pegasus_link_held_bytes", "Bytes of log retained for a stream because they are not published yet.", linkLabels...)
	linkLeft  = gauge("pegasus_link_behind_entries", "Backlog of log entries that are not published yet.", linkLabels...)
	linkBytes = counter("pegasus_link_bytes_total", "Bytes published by the source or applied by the target.", linkLabels...)
	linkRecs  = counter("pegasus_link_records_total", "Records published by the source or applied by the target.", linkLabels...)
	linkMuts  = counter("pegasus_link_mutations_total", "Received row changes that were applied.", linkLabels...)
	linkLost  = counter("pegasus_link_conflicts_total", "Received row changes that lost to a newer write (last-write-wins).", linkLabels...)
)

var linkRole = gauge("pegasus_link_role_seconds", "Seconds left on the write lease granted by the remote cluster (fence: strict only). Writes are rejected when it is negative. Reported by the control plane leader only.", "link")

var linkAutomatic = gauge("pegasus_link_automatic_failover", "1 for the state of a link with a witness: ready, leased, not-ready, failing-over, refused or failed-over. Reported by the control plane leader only.", "link", "state")

var linkFinding = gauge("pegasus_link_finding", "1 for each finding about a link, as in pegasus link status. The severity is notice, warning, blocked or critical. Reported by the control plane leader only.", "link", "code", "severity")

// Findings shows what is wrong with a cluster's links.
func Findings(links func() []admin.Link) prometheus.Collector {
	return collector{
		metrics: []metric{linkFinding},
		collect: func(ch chan<- prometheus.Metric) {
			found := map[[3]string]bool{}
			for _, d := range linkverdict.Judge(&linkverdict.Site{Links: links()}, nil, nil) {
				for _, f := range d.Findings {
					found[[3]string{d.Near.Name, f.Code, f.Severity.String()}] = true
				}
			}
			for labels := range found {
				send(ch, linkFinding, 1, labels[:]...)
			}
		},
	}
}

// Automatic shows the state of automatic failover, by link.
func Automatic(states func() map[string]string) prometheus.Collector {
	return collector{
		metrics: []metric{linkAutomatic},
		collect: func(ch chan<- prometheus.Metric) {
			for link, state := range states() {
				send(ch, linkAutomatic, 1, link, state)
			}
		},
	}
}

// Roles shows how long clients may write where links have a strict fence.
func Roles(list func() []meta.Role) prometheus.Collector {
	return collector{
		metrics: []metric{linkRole},
		collect: func(ch chan<- prometheus.Metric) {
			for _, r := range list() {
				send(ch, linkRole, r.Left.Seconds(), r.Link)
			}
		},
	}
}

// Links shows what a node publishes and receives where it leads.
func Links(reports func() []metaapi.LinkReport) prometheus.Collector {
	return collector{
		metrics: []metric{linkState, linkLag, linkHeld, linkLeft, linkBytes, linkRecs, linkMuts, linkLost},
		collect: func(ch chan<- prometheus.Metric) {
			for _, r := range reports() {
				labels := []string{string(r.Side), r.Name, strconv.Itoa(int(r.Partition.Table)), strconv.Itoa(int(r.Partition.Index))}
				send(ch, linkState, 1, append(labels, r.State)...)
				if r.State != metaapi.FeedStopped && (r.Side == metaapi.SideOut || r.LagMS > 0 || r.ReachedMicros != 0) {
					send(ch, linkLag, float64(r.LagMS)/1000, labels...)
				}
				send(ch, linkBytes, r.Bytes, labels...)
				send(ch, linkRecs, r.Records, labels...)
				if r.Side == metaapi.SideOut {
					send(ch, linkHeld, r.HeldBytes, labels...)
					send(ch, linkLeft, r.BehindEntries, labels...)
					continue
				}
				send(ch, linkMuts, r.Mutations, labels...)
				send(ch, linkLost, r.Conflicts, labels...)
			}
		},
	}
}
