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
	// Siblings exist only if the source's partition count is a larger multiple of the target's. An initial sync (First)
	// or one that has made progress (Next) compares by itself.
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
		// Classes: one digest per source partition.
		RangeRows: max(rangeRows, leastSiblingRows*int(o.Sources/o.Targets)), Classes: o.Sources,
	})
	if err == nil {
		o.Shared.Store(d)
	}
	return d, err
}

// resumedFrom reports whether a snapshot of the holder has the record that this attempt has resumed, so that no other
// attempt has changed rows since. This attempt has stored the record once more, and so raised its Version by one.
func (s *seeder) resumedFrom(h *export.Header) bool {
	holder := export.Partition{Table: h.Table, Partition: h.Partition, Count: h.Partitions}
	return s.resumed && holder == s.holders[0] && slices.ContainsFunc(h.Seeds, func(record stream.Seeding) bool {
		return record.Source == s.opts.Of && record.Begun == s.record.Begun && record.Version == s.record.Version-1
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

// compareShared requests the source's digests of the ranges that the holder's shared digests have. It returns the
// ranges that differ, and the number of rows in the equal ones.
func (s *seeder) compareShared(ctx context.Context, holderRanges []export.Range) (out []difference, same uint64, err error) {
	var from []byte
	for part := range slices.Chunk(holderRanges, export.MaxBounds) {
		source, err := digestsAt(ctx, s.opts.Source, s.sourcePartition(), s.query(span{from, part[len(part)-1].To}).Filter, part)
		if err != nil {
			return nil, 0, err
		}
		for i := range part {
			// The source's whole digest, and the holder's for this source partition.
			atSource, atHolder := source[i].Of(0), part[i].Of(s.opts.Of.Partition)
			if atSource == atHolder {
				same += atSource.Rows
			} else {
				out = append(out, difference{span{from, part[i].To}, atSource.Rows, atSource.Bytes, atHolder.Rows})
			}
			from = part[i].To
		}
	}
	return out, same, nil
}
