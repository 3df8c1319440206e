package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/backup/archive"
)

var (
	archiveMerged = counter("pegasus_archive_merged_segments_total", "Small log archive segments that this node has replaced by merging.")
	archiveInto   = counter("pegasus_archive_merged_into_total", "Log archive segments that this node has created by merging smaller ones.")
	archiveFailed = counter("pegasus_archive_merge_failures_total", "Failed attempts to merge log archive segments. They are retried.")
)

// Archives shows how the merging of log archives gets on.
func Archives(merges func() archive.Merges) prometheus.Collector {
	return collector{
		metrics: []metric{archiveMerged, archiveInto, archiveFailed},
		collect: func(ch chan<- prometheus.Metric) {
			m := merges()
			send(ch, archiveMerged, m.Segments)
			send(ch, archiveInto, m.Into)
			send(ch, archiveFailed, m.Failed)
		},
	}
}
