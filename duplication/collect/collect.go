// Package collect decides which tombstones of a linked table can be removed.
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
)

// Source is a table that is received.
type Source struct {
	Cluster           uint8
	Table, Partitions int32
}

// Partition is one of the table, with what it holds of others.
type Partition struct {
	Index, Partitions int32
	Sources           []Source
	Stored            []stream.Stored
	Seeds             []stream.Seeding
	Now               time.Time // by the wall clock
}

// absence is how long a cluster whose link was removed is expected back, from the last time that it has closed.
const absence = 7 * 24 * time.Hour

// Of describes a partition of a table by what its leader holds. An error is about how a link is configured.
func Of(t *metaapi.Table, index int32, stored []stream.Stored, seeds []stream.Seeding, now time.Time) (*Partition, error) {
	p := &Partition{Index: index, Partitions: t.PartitionCount, Stored: stored, Seeds: seeds, Now: now}
	for i := range t.Inbound {
		in, err := links.ParseInboundConfig(t.Inbound[i].Config)
		if err != nil {
			return nil, err
		}
		p.Sources = append(p.Sources, Source{Cluster: t.Inbound[i].Cluster, Table: in.SourceTableID, Partitions: in.SourcePartitions})
	}
	return p, nil
}

// Incoming is the time up to which nothing can arrive any more from any source; 0 = that is not known.
func (p *Partition) Incoming() hlc.Timestamp {
	for i := range p.Seeds {
		if s := &p.Seeds[i]; !s.Done && !p.replaced(s.Source) {
			return 0
		}
	}
	low, closed := hlc.MaxTimestamp, map[stream.PartitionOf]hlc.Timestamp{}
	for _, s := range p.Stored {
		closed[s.Source] = s.Closed
		removed := !slices.ContainsFunc(p.Sources, func(k Source) bool { return k.Cluster == s.Source.Cluster })
		if removed && p.Now.Sub(s.Closed.Time()) < absence {
			low = min(low, s.Closed)
		}
	}
	for _, s := range p.Sources {
		for _, i := range (position.Shape{Sources: s.Partitions, Targets: p.Partitions}).Held(p.Index) {
			low = min(low, closed[stream.PartitionOf{Cluster: s.Cluster, Table: s.Table, Partition: i}])
		}
	}
	return low
}

// replaced says whether the partition is linked from another table of the cluster by now: a seed from this one never ends. Where no table of the
// cluster is linked, its link may be added again, and the seed begins anew.
func (p *Partition) replaced(source stream.PartitionOf) bool {
	linked := false
	for _, s := range p.Sources {
		if s.Cluster != source.Cluster {
			continue
		}
		if s.Table == source.Table && source.Partition < s.Partitions {
			return false
		}
		linked = true
	}
	return linked
}

// Target is a table that the partition's rows are shipped to, as its cluster has described its partitions lately. What it had it still has, or gets
// with a seed.
type Target []export.Header

// Has is the time up to which the target has everything that one cluster wrote to the keys of p; 0 = that is not known.
func (t Target) Has(p *Partition, origin uint8) hlc.Timestamp {
	if len(t) == 0 {
		return 0
	}
	low := hlc.MaxTimestamp
	for _, q := range (position.Shape{Sources: p.Partitions, Targets: int32(len(t))}).Holders(p.Index) {
		// Its vector has jumped over what the origin has lost. It may have to get those deletes from here.
		if slices.ContainsFunc(t[q].Seeds, func(s stream.Seeding) bool {
			return s.Source.Cluster == origin && s.LostAt != 0 && p.Now.Sub(s.LostAt.Time()) < absence
		}) {
			return 0
		}
		low = min(low, t[q].Vector()[origin])
	}
	return low
}

// Bound is the timestamp up to which tombstones of an origin may go.
func Bound(p *Partition, targets []Target, origin uint8) hlc.Timestamp {
	low := p.Incoming()
	for _, t := range targets {
		low = min(low, t.Has(p, origin))
	}
	return low
}
