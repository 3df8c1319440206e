package seed

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Siblings are source partitions with the same single holder. Their rows are mixed there, so each resync would read
// the whole holder to compare its own. Instead the first one stores the records of the others, and reads the digests
// of all. A sibling may use those digests because its record was stored before the read, as if it had read them itself.

// leastSiblingRows is the fewest rows that a range has of each sibling on average. The digests take memory for each range and sibling.
const leastSiblingRows = 1024

// sharedDigests returns the holder's digests by source partition: those that a sibling has read, or else new ones,
// after opening the waiting siblings. It returns nil if this sync is to compare by itself.
func (s *seeder) sharedDigests(ctx context.Context) (*export.Digests, error) {
	o := &s.opts
	if o.Siblings == nil || o.Sources <= o.Targets || o.Sources%o.Targets != 0 || s.record.First || s.record.Next != nil {
		return nil, nil
	}
	if d := o.Shared.Load(); d != nil && s.resumedFrom(&d.Header) {
		return d, nil
	}
	if s.openSiblings(ctx) == 0 {
		return nil, nil
	}
	d, err := o.Target.Digests(ctx, export.DigestsQuery{
		Partition: s.holders[0], Filter: export.Filter{Prefixes: o.Prefixes}, Stored: true,
		RangeRows: max(rangeRows, leastSiblingRows*int(o.Sources/o.Targets)), Classes: o.Sources,
	})
	if err == nil {
		o.Shared.Store(d)
	}
	return d, err
}

// resumedFrom reports whether a snapshot of the holder has the record that this attempt has resumed, so that no other
// attempt has changed rows since.
func (s *seeder) resumedFrom(h *export.Header) bool {
	holder := export.Partition{Table: h.Table, Partition: h.Partition, Count: h.Partitions}
	return s.resumed && holder == s.holders[0] && slices.ContainsFunc(h.Seeds, func(k stream.Seeding) bool {
		return k.Source == s.opts.Of && k.Begun == s.record.Begun && k.Version == s.record.Version-1
	})
}

// openSiblings stores the records of the siblings that wait, and returns their number. It stops at the
// first stall, since a source partition that is down must not hold up this one.
func (s *seeder) openSiblings(ctx context.Context) (opened int) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ctx = export.OnStall(ctx, func(error) { cancel() })
	sibling := s.opts
	for sibling.Of.Partition, sibling.Forked = range s.opts.Siblings {
		if newSeeder(sibling).open(ctx) == nil { // its own attempt reports an error
			opened++
		}
	}
	return opened
}

// compareShared is compare for the ranges of the holder's shared digests.
func (s *seeder) compareShared(ctx context.Context, held []export.Range) (out []difference, same uint64, err error) {
	var from []byte
	for part := range slices.Chunk(held, export.MaxBounds) {
		source, err := digestsAt(ctx, s.opts.Source, s.sourcePartition(), s.query(span{from, part[len(part)-1].To}).Filter, part)
		if err != nil {
			return nil, 0, err
		}
		for i := range part {
			there, here := source[i].Of(0), part[i].Of(s.opts.Of.Partition)
			if there == here {
				same += there.Rows
			} else {
				out = append(out, difference{span{from, part[i].To}, there.Rows, there.Bytes, here.Rows})
			}
			from = part[i].To
		}
	}
	return out, same, nil
}
