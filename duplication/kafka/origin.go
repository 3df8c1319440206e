package kafka

import (
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/core/stream"
)

// originHeader names the Kafka header in which a change feed's message says where it comes from. See
// docs/formats/feed.md.
const originHeader = "pegasus.origin"

// origin is a position in one history of a table partition.
type origin struct {
	source     stream.PartitionOf
	generation uint32
	timeline   stream.TimelineID
	index      uint64
}

func (o origin) String() string {
	return fmt.Sprintf("%s %d %s@%d", o.source, o.generation, o.timeline, o.index)
}

// parseOrigin fails unless the text names a position on a timeline.
func parseOrigin(text string) (o origin, ok bool) {
	source, rest, _ := strings.Cut(text, " ")
	var err error
	if o.source, err = stream.ParsePartitionOf(source); err == nil {
		_, err = fmt.Sscanf(rest, "%d %x@%d", &o.generation, &o.timeline, &o.index)
	}
	return o, err == nil && o.timeline != 0
}

// originOf returns the value of the header for the messages of a log entry. For one without a
// timeline, as before cluster version 3, it is nil unless named is set.
// Rows of a snapshot may be read after an entry whose timeline is still open; they name an earlier one.
func originOf(s *stream.FeedSession, trail stream.Trail, index uint64, named bool) []byte {
	o := origin{source: s.Source, generation: s.Generation, index: min(index, trail.Index)}
	if o.timeline = trail.Timelines.At(o.index).ID; o.timeline == 0 && !named {
		return nil
	}
	return []byte(o.String())
}

// abandoned reports whether o is of the rows of a table partition, but not of its history. The
// history must have been read after the message that names o.
func (o origin) abandoned(of stream.PartitionOf, trail stream.Trail, partitions int32) bool {
	switch {
	case o.source.Cluster != of.Cluster || o.source.Table != of.Table || o.source.Partition%max(partitions, 1) != of.Partition:
		return false
	case o.source != of: // the child of a split that this history lacks
		return true
	case o.index > trail.Index:
		return true
	}
	ours := trail.Timelines.At(o.index).ID // 0: the partition has forgotten it
	return ours != 0 && ours != o.timeline
}

// clusterTag is the part of a cluster's UUID that ends the header.
func clusterTag(uuid string) string { return uuid[:min(len(uuid), 8)] }

// withCluster completes the value of the header, if there is one.
func withCluster(origin []byte, uuid string) []byte {
	if origin == nil || uuid == "" {
		return origin
	}
	return append(append(origin, ' '), clusterTag(uuid)...)
}
