package linkverdict

import (
	"fmt"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// The stages that a row goes through, in order.
const (
	stageLog     = "log read" // the source's leader reads its log
	stageProduce = "produce"  // it hands records to Kafka
	stageBroker  = "broker"   // Kafka stores them
	stageFetch   = "fetch"    // the target's node reads the topic
	stageApply   = "apply"    // the target's partitions store the rows
	stageSeed    = "seed"     // rows come from the source's nodes
	stageLoad    = "load"     // the target takes in a bulk load that the source has had
	StageWrite   = "write"    // the source takes clients' writes
)

// Pipeline lists the stages that have a backlog, in order.
var Pipeline = []string{stageLog, stageProduce, stageFetch, stageApply}

// toleratedLagMS is the lag up to which a link keeps up: an idle one has about a second, and reports are a second old.
const toleratedLagMS = 3000

// slowStage names the stage that makes a running direction lag, if the reports show it.
func (d *Direction) slowStage() admin.Diagnosis {
	out, in := d.Source.Out, d.Target.In
	switch quota, throttled := diagnoseQuota(out, in); {
	case throttled:
		return quota
	case d.Source.Feed && out.Worst != nil:
		return admin.Diagnosis{
			Stage: stageProduce, What: fmt.Sprintf("partition %d publishes more slowly than it is written", out.Worst.Partition),
			Fix: "raise the feed's rate_bytes or batch_bytes, and check the brokers' load and the network to them",
		}
	case out == nil || in == nil || in.Worst == nil:
		return admin.Diagnosis{What: "the link lags, and the slow stage is unknown without the reports of both clusters"}
	}
	return slowestStage(out, in)
}

// NeedsReports says whether the diagnosis of a receiving side uses the source's report of each partition.
func NeedsReports(in *admin.LinkSide) bool {
	return in != nil && in.State == admin.LinkRunning && in.LagMS >= toleratedLagMS
}

// slowestStage finds the stage with the largest backlog, in the partition that is furthest behind at the target. A report's
// Index is the last log entry that its side has published or applied, and its ReadIndex the last that the side has read.
func slowestStage(out, in *admin.LinkSide) (d admin.Diagnosis) {
	var source *admin.LinkReport
	for i := range out.Reports {
		if out.Reports[i].Partition == in.Worst.Partition {
			source = &out.Reports[i]
		}
	}
	if source == nil {
		d.What = fmt.Sprintf("the source has no report for partition %d", in.Worst.Partition)
		return d
	}
	aheadOf := func(a, b uint64) uint64 { return max(a, b) - b }
	written := source.Index + source.BehindEntries
	d.Behind = map[string]uint64{
		stageLog: aheadOf(written, max(source.ReadIndex, source.Index)), stageProduce: aheadOf(source.ReadIndex, source.Index),
		stageFetch: aheadOf(source.Index, max(in.Worst.ReadIndex, in.Worst.Index)), stageApply: aheadOf(in.Worst.ReadIndex, in.Worst.Index),
	}
	fixes := map[string]string{
		stageLog:     fmt.Sprintf("node %d of the source reads its log more slowly than clients write: check its CPU and disk, and the link's rate_bytes", source.Node),
		stageProduce: "Kafka accepts records too slowly: check the load of the brokers, the network, and the link's batch_bytes and compression",
		stageFetch:   fmt.Sprintf("node %d of the target reads the topic more slowly than it grows: check the network and the load of the brokers", in.Worst.Node),
		stageApply:   "the target applies rows more slowly than they arrive: check its disks, its CPU and limits.link_bytes_per_second",
	}
	most := uint64(0)
	for _, s := range Pipeline {
		if d.Behind[s] > most {
			most = d.Behind[s]
			d.Stage = s
			d.Fix = fixes[s]
		}
	}
	d.What = fmt.Sprintf("partition %d has a backlog of %d entries at this stage", in.Worst.Partition, most)
	if most == 0 {
		d.Stage = ""
		d.What = "no stage has a backlog: the clocks of the two clusters differ, or the reports are stale"
		d.Fix = "compare the clocks of the two clusters"
	}
	return d
}
