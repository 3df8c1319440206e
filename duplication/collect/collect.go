// Package collect decides which tombstones of a linked table can be removed.
//
// This package is not meant for applications, which use package core/client.
//
// A tombstone must outlast any older write that may still arrive. It must also outlast copies of
// the row in other clusters, which a resync would bring back. The collection rule (S3) in
// docs/architecture.md covers both.
//
// When in doubt, tombstones are kept. A stalled link retains all that are newer than its progress.
// So does a removed link, for a week: if added again it delivers its source's writes, and clusters
// would diverge permanently if only some still had the tombstone.
package collect

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Source is a table that is received.
type Source struct {
	Cluster           uint8
	Table, Partitions int32 // Partitions as the link has it: the source may have split since
}

// Partition is one of the table, with what it holds of others.
type Partition struct {
	Index, Partitions int32
	Sources           []Source
	Stored            []stream.Stored
	Seeds             []stream.Seeding
	Now               time.Time // by the wall clock

	requested map[uint8]int64 // the newest sync of each source cluster
	stopped   []uint8         // the source clusters whose links apply nothing
}

// absence is how long a cluster whose link was removed is expected back, from the last time that it has closed.
const absence = admin.RemovedLinkHold

// Of describes a partition of a table by what its leader holds. An error is about how a link is configured.
// While the table splits, the caller must set Partitions to the count of the leader itself.
func Of(t *metaapi.Table, index int32, stored []stream.Stored, seeds []stream.Seeding, now time.Time) (*Partition, error) {
	p := &Partition{Index: index, Partitions: t.PartitionCount, Stored: stored, Seeds: seeds, Now: now, requested: map[uint8]int64{}}
	for i := range t.Inbound {
		in, err := links.ParseInboundConfig(t.Inbound[i].Config)
		if err != nil {
			return nil, err
		}
		p.requested[t.Inbound[i].Cluster] = t.Inbound[i].Seed
		if t.Inbound[i].Paused != "" {
			p.stopped = append(p.stopped, t.Inbound[i].Cluster)
		}
		p.Sources = append(p.Sources, Source{Cluster: t.Inbound[i].Cluster, Table: in.SourceTableID, Partitions: in.SourcePartitions})
	}
	return p, nil
}

// Incoming is the time up to which nothing can arrive any more from any source; 0 = that is not known.
func (p *Partition) Incoming() hlc.Timestamp {
	low, stored := hlc.MaxTimestamp, map[stream.PartitionOf]stream.Stored{}
	for _, s := range p.Stored {
		stored[s.Source] = s
		if p.removed(s.Source, s.Partitions) && p.Now.Sub(s.Closed.Time()) < absence {
			low = min(low, s.Closed)
		}
	}
	covering := map[stream.PartitionOf]bool{}
	for _, s := range p.Sources {
		of := func(i int32) stream.PartitionOf {
			return stream.PartitionOf{Cluster: s.Cluster, Table: s.Table, Partition: i}
		}
		shape := position.Shape{Sources: s.Partitions, Targets: p.Partitions}
		for _, i := range shape.Covering(p.Index, func(i int32) int32 { return stored[of(i)].Partitions }) {
			low, covering[of(i)] = min(low, stored[of(i)].Closed), true
		}
	}
	// Other unfinished seeds never end: their table was replaced, or a split took their keys elsewhere.
	for i := range p.Seeds {
		if s := &p.Seeds[i]; !s.Done && (covering[s.Source] || p.removed(s.Source, s.Partitions)) {
			return 0
		} else if covering[s.Source] && s.Number < p.requested[s.Source.Cluster] {
			return 0 // the next resync may find that a failback has undone a delete
		}
	}
	return low
}

// removed reports whether a source partition, one of count, has keys of p and its cluster has no link
// to the table. The link may be added again.
func (p *Partition) removed(source stream.PartitionOf, count int32) bool {
	own := stream.KeyClass{Index: p.Index, Count: p.Partitions}
	return own.Overlaps(stream.KeyClass{Index: source.Partition, Count: count}) &&
		!slices.ContainsFunc(p.Sources, func(s Source) bool { return s.Cluster == source.Cluster })
}

// Target is a table that the partition's rows are shipped to, as its cluster has described its partitions lately. What it had it still has, or gets
// with a seed.
type Target []export.Header

// Has is the time up to which the target has everything that one cluster wrote to the keys of p; 0 = that is not known.
func (t Target) Has(p *Partition, origin uint8) hlc.Timestamp {
	// While the target splits, a parent's header says nothing about a child that is not in the list.
	if len(t) == 0 || slices.ContainsFunc(t, func(h export.Header) bool { return int(h.Partitions) > len(t) }) {
		return 0
	}
	low := hlc.MaxTimestamp
	for _, q := range (position.Shape{Sources: p.Partitions, Targets: int32(len(t))}).Holders(p.Index) {
		// After a loss at the origin, the vector has jumped over the lost deletes. Until the target
		// notices the loss, it is of the lost history, whose timestamps the new one may reuse.
		closed := t[q].Vector()[origin]
		if p.lostLately(t[q].Seeds, origin) || t[q].Cluster != origin && (p.lostLately(p.Seeds, origin) || p.abandoned(origin, closed)) {
			return 0
		}
		low = min(low, closed)
	}
	return low
}

// lostLately reports whether a seed has found, within the last week, that a cluster has lost history.
func (p *Partition) lostLately(seeds []stream.Seeding, origin uint8) bool {
	return slices.ContainsFunc(seeds, func(s stream.Seeding) bool {
		return s.Source.Cluster == origin && s.LostAt != 0 && p.Now.Sub(s.LostAt.Time()) < absence
	})
}

// abandoned reports whether a timestamp of a cluster may be of a history that it has lost.
func (p *Partition) abandoned(origin uint8, ts hlc.Timestamp) bool {
	return slices.ContainsFunc(p.Seeds, func(s stream.Seeding) bool {
		return slices.ContainsFunc(s.Abandoned, func(h stream.History) bool { return h.Cluster == origin && h.Holes.Contain(ts) })
	})
}

// Bound is the timestamp up to which tombstones of an origin may go.
func Bound(p *Partition, targets []Target, origin uint8) hlc.Timestamp {
	low := p.Incoming()
	for _, t := range targets {
		low = min(low, t.Has(p, origin))
	}
	return low
}

// Relayed limits Bound by the sources that p ships nothing to. One that receives the origin's rows too would
// bring a deleted row back with a resync, or undo the delete by taking over without it.
func Relayed(p *Partition, sources []Target, origin uint8) hlc.Timestamp {
	low := hlc.MaxTimestamp
	for _, s := range sources {
		receives := func(h export.Header) bool {
			closed := h.Vector()[origin]
			// A link that follows a failover stays stopped until the failback, however late that is.
			expected := closed == 0 || p.Now.Sub(closed.Time()) < absence || slices.Contains(p.stopped, origin)
			return h.Cluster != origin && h.Receives(origin) != 0 && expected
		}
		if len(p.Sources) > 1 && (len(s) == 0 || slices.ContainsFunc(s, receives)) {
			low = min(low, s.Has(p, origin))
		}
	}
	return low
}
