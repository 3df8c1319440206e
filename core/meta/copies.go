package meta

import (
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/placement"
)

// copySeen is what this leader has heard about copying a partition to a new member.
type copySeen struct {
	position   uint64 // of the new member; only its changes matter
	progressed time.Time

	refusedBytes uint64 // size of the last snapshot that did not fit on a disk
	refused      time.Time
}

// refusalMemory is how long the size of a refused snapshot overrides the reported size of the
// replicas. The snapshot is larger by the log that streams retain.
const refusalMemory = time.Hour

// sizeOf is the disk space that a new replica of p needs.
func (l *leading) sizeOf(p *partition) (size uint64) {
	if seen := l.parts[p.ID]; seen != nil && l.s.opts.Now().Sub(seen.copy.refused) < refusalMemory {
		size = seen.copy.refusedBytes
	}
	for i := range p.Members {
		if r := l.report(p.ID, &p.Members[i]); r != nil {
			size = max(size, r.SizeBytes)
		}
	}
	return size
}

// stalledFor is how long the operator of p has made no progress while this member led.
func (l *leading) stalledFor(now time.Time, p *partition) time.Duration {
	stalled := min(now.Sub(time.Unix(p.Since, 0)), now.Sub(l.since))
	seen := l.parts[p.ID]
	if seen == nil || p.Operator.Add == nil {
		return stalled
	}
	if m := p.member(p.Operator.Add.Number); m != nil && m.Learner {
		if r := l.report(p.ID, m); r != nil && l.lagging(p, m, r) && r.ReceivedBytes+r.Applied != seen.copy.position {
			seen.copy.position, seen.copy.progressed = r.ReceivedBytes+r.Applied, now
		}
	}
	return min(stalled, now.Sub(seen.copy.progressed))
}

// noteTooLarge records for operators which partitions wait for disk space.
func (l *leading) noteTooLarge(now time.Time, t *placement.Topology, rules placement.Rules) {
	l.tooLarge = map[keys.PartitionID]string{}
	for _, p := range placement.TooLarge(t, rules) {
		why := fmt.Sprintf("no node has disk space for another replica of %d MiB: free space or add a node", (p.SizeBytes-1)>>20+1)
		l.tooLarge[p.ID] = why
		l.warn(now, "too large", "a partition cannot get the replica it needs", "partition", p.ID.String(), "reason", why)
	}
}
