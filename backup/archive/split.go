package archive

import (
	"math"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// A partition of a backup may have split before the moment. Its rows are then in its own log and in
// those of its descendants, which are all replayed into one engine, parents first. After a split the
// two logs change different keys, and neither has the purge of the other half (A5).

// splitMark is a split in the log of a partition.
type splitMark struct {
	Place      place         `json:"place"`
	At         hlc.Timestamp `json:"at_micros"`
	Partitions int32         `json:"partitions"` // the new count
}

// start is where a partition's log is first needed: after a backup, or after its birth.
type start struct {
	partition int32
	after     place
	at        hlc.Timestamp
	root      int32             // the partition of the backup that has its rows
	timeline  stream.TimelineID // of the record at after; 0 = unknown
}

func startOf(p *manifest.Partition) start {
	timeline, _ := stream.ParseTimelineID(p.Timeline) // 0 if it has none
	return start{p.Index, place{p.Epoch, p.RaftIndex, math.MaxUint32}, hlc.Timestamp(p.HLCMicros), p.Index, timeline}
}

// children returns the partitions that split off in a chain, after its start and up to a moment.
func (s start) children(chain []piece, to *Moment) (children []start, partitions int32) {
	if to.alone {
		return nil, 0
	}
	born, seen := stream.ChildStart(0), s.after
	for i := range chain {
		for _, m := range chain[i].Splits {
			if m.Place.compare(seen) <= 0 || !to.holds(s.partition, m.Place, m.At) { // runs may overlap
				continue
			}
			seen, partitions = m.Place, m.Partitions
			after := place{born.Epoch, born.Index, math.MaxUint32}
			children = append(children, start{s.partition + m.Partitions/2, after, m.At, s.root, chain[i].timelineAt(m.Place.Index)})
		}
	}
	return children, partitions
}

// PartitionsOf returns the partition count that a table of a backup had at the moment, which may be
// nil. In the middle of a split it is the new count.
func (m *Moment) PartitionsOf(t *manifest.Table) int32 {
	if m == nil {
		return t.PartitionCount
	}
	return max(t.PartitionCount, m.Partitions, int32(len(m.Places)))
}
