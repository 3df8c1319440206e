package meta

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
)

const forked = "it has other rows than the leader, because a majority was started from old disks: " +
	"see docs/runbooks/damage.md"

// forks reports whether a replica has applied a timeline that the leader's log does not have there. Raft
// cannot tell if the rolled-back majority has used the same terms again. Both sides have acknowledged
// writes, so a minority is set aside.
func forks(r, leader *metaapi.ReplicaReport) bool {
	if leader == nil || leader.Epoch != r.Epoch {
		return false
	}
	theirs, _ := stream.DecodeTimelines(leader.Timelines) // empty if malformed
	own, _ := stream.DecodeTimelines(r.History)
	for t := range own.All {
		if at := theirs.At(t.From); t.From <= leader.Applied && at.ID != 0 && at.ID != stream.UnnamedTimeline && at != t {
			return true
		}
	}
	return false
}
