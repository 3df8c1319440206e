package meta

import "time"

// copySeen is the reported progress of copying a partition to a new member.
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
func (pt *partitionTracker) sizeOf(p *partition) (size uint64) {
	if seen := pt.seen[p.ID]; seen != nil && seen.copy.refusedBytes > 0 && pt.opts.Now().Sub(seen.copy.refused) < refusalMemory {
		size = seen.copy.refusedBytes
	}
	for i := range p.Members {
		if r := pt.nodes.report(p.ID, &p.Members[i]); r != nil {
			size = max(size, r.SizeBytes)
		}
	}
	return size
}

// stalledFor is how long the operator of p has made no progress while this member led.
func (pt *partitionTracker) stalledFor(now time.Time, p *partition) time.Duration {
	stalled := min(now.Sub(time.Unix(p.Since, 0)), now.Sub(pt.since))
	seen := pt.seen[p.ID]
	if seen == nil || p.Operator.Add == nil {
		return stalled
	}
	if m := p.member(p.Operator.Add.Number); m != nil && m.Learner {
		if r := pt.nodes.report(p.ID, m); r != nil && pt.lagging(p, m, r) && r.ReceivedBytes+r.Applied != seen.copy.position {
			seen.copy.position, seen.copy.progressed = r.ReceivedBytes+r.Applied, now
		}
	}
	return min(stalled, now.Sub(seen.copy.progressed))
}
