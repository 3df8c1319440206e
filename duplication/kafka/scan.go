package kafka

import (
	"context"
	"fmt"

	"github.com/pegasuskv/pegasus/core/stream"
)

// These methods read a partition as it is, gaps and repeats included, and do not move Next.

// Bounds returns the first offset of the partition, and the one after its last committed record.
func (s *Source) Bounds(ctx context.Context) (first, end int64, err error) { return s.bounds(ctx) }

// rescan is how many offsets Locate goes back from the result of its search.
const rescan = 256

// Locate returns an offset of [first, end] from which to look for the records after
// SourceOptions.After. The search may come down among records that a new leader has sent again, and
// at the end of a topic no later record shows that. So it goes back, as far as the group's offset.
func (s *Source) Locate(ctx context.Context, first, end int64) (int64, error) {
	hint := s.hint(ctx)
	offset, err := s.search(ctx, first, end, hint)
	return max(first, offset-rescan, min(hint, offset)), err
}

// Read returns the records of one fetch in [offset, end), and the offset after them. The partition
// must have that range.
func (s *Source) Read(ctx context.Context, offset, end int64) (records []stream.Record, next int64, _ error) {
	a, err := s.fetch(ctx, offset, s.opts.FetchBytes, fetchThere)
	if err != nil {
		return nil, 0, err
	}
	if a.next == offset {
		return nil, 0, fmt.Errorf("topic %s, partition %d: the broker's response omits offset %d", s.client.topic, s.partition(), offset)
	}
	for _, r := range a.records {
		if r.offset < end && r.Table == s.opts.Of.Table && !s.later(&r.Record) {
			records = append(records, r.Record)
		}
	}
	return records, min(a.next, end), nil
}
