package meta

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/meta/transcript"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Beside such a follower, the loss of another replica would cost the quorum.
func TestFollowerThatCannotVoteIsNotHealthy(t *testing.T) {
	for name, spoil := range map[string]func(*metaapi.ReplicaReport, *[]uint64){
		"an old membership": func(r *metaapi.ReplicaReport, _ *[]uint64) { r.ConfIndex-- },
		"quarantined":       func(r *metaapi.ReplicaReport, _ *[]uint64) { r.Quarantined = "its log is corrupt" },
		"awaits a snapshot": func(r *metaapi.ReplicaReport, lagging *[]uint64) { *lagging = []uint64{r.Member} },
	} {
		t.Run(name, func(t *testing.T) {
			c := newFakeCluster(t, 1, 3)
			c.step(3 * time.Second)
			c.command(transcript.Command{Verb: "create", Args: []string{"t", "4", "3"}})
			c.step(10 * time.Second)
			l := c.leader().lead
			table, p := l.state.tables[1], l.state.partitions[keys.PartitionID{Table: 1}]
			check := func(want bool) {
				t.Helper()
				detail := l.apiPartition(table, p)
				judged := detail.Partition
				for _, r := range detail.Replicas {
					judged.Replicas = append(judged.Replicas, r.Replica)
				}
				got := [3]bool{detail.Healthy, judged.State() == admin.Healthy, l.parts.tableStats(table).Healthy == 4}
				if got != [3]bool{want, want, want} {
					t.Errorf("the route, the console and the metrics say healthy = %v, want %v", got, want)
				}
			}
			check(true)
			for i := range p.Members {
				if m := &p.Members[i]; m.Node != l.parts.ledBy(p) {
					spoil(l.nodes.report(p.ID, m), &l.parts.last(p.ID).lagging)
					break
				}
			}
			check(false)
		})
	}
}
