package diagnosis

import (
	"cmp"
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

// enoughLagMS is the lag up to which a link keeps up: an idle one has about a second, and reports are a second old.
const enoughLagMS = 3000

// diagnose names the stage that holds one direction up. out is the side that publishes and in the one that receives, nil where a cluster cannot be
// asked.
func diagnose(out, in *admin.LinkSide) (d admin.Diagnosis) {
	for _, s := range []*admin.LinkSide{out, in} {
		if s == nil || s.Worst == nil || s.State == admin.LinkRunning {
			continue
		}
		if s.State == admin.LinkPaused {
			d.Stage, d.What, d.Fix = stageLog, "the link is paused: "+s.Paused, "pegasus link resume {link} --meta {source}"
			if s == in {
				d.Stage, d.Fix = stageApply, "pegasus link resume {link} --meta {target}"
			}
		} else {
			cure := cureOf(s.Worst)
			d.Stage, d.What, d.Fix = cmp.Or(cure.stage, stageApply), fmt.Sprintf("partition %d is %s: %s", s.Worst.Partition, s.State, s.Worst.Why), cure.Fix
		}
		if s.LastError != nil && s.LastError.Discarded {
			d.What += "; the log was discarded meanwhile, so a resync will follow"
		}
		d.LagMS = s.LagMS
		return d
	}
	if d, ok := ofQuota(out, in); ok {
		return d
	}
	if in == nil || out == nil {
		d.What = "one cluster is unreachable, so this diagnosis covers only the other"
		if in != nil {
			d.LagMS = in.LagMS
		}
		return d
	}
	return slowest(out, in)
}

// NeedsReports says whether the diagnosis of a receiving side uses the source's report of each partition.
func NeedsReports(in *admin.LinkSide) bool {
	return in != nil && in.State == admin.LinkRunning && in.LagMS >= enoughLagMS
}

// slowest compares how far each stage of the partition has come that is furthest behind.
func slowest(out, in *admin.LinkSide) (d admin.Diagnosis) {
	if d.LagMS = in.LagMS; in.Worst == nil || d.LagMS < enoughLagMS {
		d.What = "every stage keeps up"
		return d
	}
	var from *admin.LinkReport
	for i := range out.Reports {
		if out.Reports[i].Partition == in.Worst.Partition {
			from = &out.Reports[i]
		}
	}
	if from == nil {
		d.What = fmt.Sprintf("the source has no report for partition %d", in.Worst.Partition)
		return d
	}
	less := func(a, b uint64) uint64 { return max(a, b) - b }
	written := from.Index + from.BehindEntries
	d.Behind = map[string]uint64{
		stageLog: less(written, max(from.ReadIndex, from.Index)), stageProduce: less(from.ReadIndex, from.Index),
		stageFetch: less(from.Index, max(in.Worst.ReadIndex, in.Worst.Index)), stageApply: less(in.Worst.ReadIndex, in.Worst.Index),
	}
	fixes := map[string]string{
		stageLog:     fmt.Sprintf("node %d of the source reads its log more slowly than clients write: check its CPU and disk, and the link's rate_bytes", from.Node),
		stageProduce: "Kafka accepts records too slowly: check the load of the brokers, the network, and the link's batch_bytes and compression",
		stageFetch:   fmt.Sprintf("node %d of the target reads the topic more slowly than it grows: check the network and the load of the brokers", in.Worst.Node),
		stageApply:   "the target applies rows more slowly than they arrive: check its disks, its CPU and limits.link_bytes_per_second",
	}
	most := uint64(0)
	for _, s := range Pipeline {
		if d.Behind[s] > most {
			most, d.Stage, d.Fix = d.Behind[s], s, fixes[s]
		}
	}
	d.What = fmt.Sprintf("partition %d has a backlog of %d entries at this stage", in.Worst.Partition, most)
	if most == 0 {
		d.Stage, d.What, d.Fix = "", "no stage has a backlog: the clocks of the two clusters differ, or the reports are stale", "compare the clocks of the two clusters"
	}
	return d
}
