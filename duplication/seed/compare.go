package seed

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/pace"
)

// A sync finds what differs in up to three steps: by the digests of large ranges, by those of small
// ones, and by the hashes of single rows. Each step takes one request to the source per large
// range, so scattered differences cost no round trips.
//
// In a query, Numbers requests each row's hash in place of its data, and Stored counts tombstones and expired rows
// too. Classes divides each range's digest by the partitions of a table with that count, and Range.Of(p) returns
// the part of partition p. Without Classes, Of(0) is the whole digest.

const (
	// rangeRows and smallRangeRows are the rows of a large and of a small range.
	rangeRows      = 8192
	smallRangeRows = 32
	// growthRows is how many rows a sparse range may gain, and be copied without another comparison.
	growthRows = 512
	// smallRowBytes is the row size below which the hashes of a whole large range cost too much.
	smallRowBytes = 2048
)

// difference is a key range in which the source and the target have different rows.
type difference struct {
	span
	rows, bytes uint64 // at the source
	targetRows  uint64 // rows at the target
}

// similar reports whether both sides have about as many rows, so that comparing single rows may save copying them.
func (d *difference) similar() bool { return d.targetRows > d.rows/2 && !d.sparse() }

// sparse reports whether the source had far fewer rows than the target.
func (d *difference) sparse() bool { return d.targetRows > 2*d.rows }

// mergesWith reports whether one request can copy d and next: they are adjacent, and both are copied whole. A sparse
// range is checked for new rows first, so it merges only with another sparse one.
func (d *difference) mergesWith(next *difference) bool {
	return bytes.Equal(d.to, next.from) && !d.similar() && !next.similar() && d.sparse() == next.sparse()
}

// differingRanges returns the large ranges that differ, from the sync's stored progress on. Neighbours that will be
// copied whole are merged. An empty target is not compared.
func (s *seeder) differingRanges(ctx context.Context) ([]difference, error) {
	remaining := span{from: s.record.Next}
	shared, err := s.sharedDigests(ctx)
	if err != nil {
		return nil, err
	}
	if empty, err := s.holdsNothing(ctx, remaining, shared); empty || err != nil {
		loaded := bytes.Equal(remaining.from, keys.OwnPrefix) // the key after all rows: a load has brought them
		if s.progress.Total == 0 && !loaded {                 // everything is copied, so the source's size is the estimate
			s.progress.Total = s.lineage.source.Bytes // as the source partition's header reports it
			s.progress.Partitions = 1                 // the number of source partitions that the estimate covers
		}
		return []difference{{span: remaining}}, err // after a load, that span has no rows
	}
	found, same, err := s.compareAll(ctx, remaining, shared)
	s.progress.Same += same
	var out []difference
	for _, d := range found {
		if last := len(out) - 1; last >= 0 && out[last].mergesWith(&d) {
			both := &out[last]
			both.to = d.to
			both.rows += d.rows
			both.bytes += d.bytes
			both.targetRows += d.targetRows
		} else {
			out = append(out, d)
		}
	}
	return out, err
}

// holdsNothing reports whether the holders have no rows of this source partition in a span. shared, unless nil, has the
// holder's digests by source partition, which another sync may have read, and saves a request.
func (s *seeder) holdsNothing(ctx context.Context, r span, shared *export.Digests) (bool, error) {
	if shared == nil {
		return s.targetIsEmpty(ctx, r)
	}
	return !slices.ContainsFunc(shared.Ranges, func(r export.Range) bool { return r.Of(s.opts.Of.Partition).Rows > 0 }), nil
}

// compareAll returns the large ranges of a span that differ, and the number of rows in the equal ones. The ranges are
// those of the holder's shared digests if there are any, and otherwise the source's.
func (s *seeder) compareAll(ctx context.Context, r span, shared *export.Digests) ([]difference, uint64, error) {
	if shared != nil {
		return s.compareShared(ctx, shared.Ranges)
	}
	source, err := s.sourceDigests(ctx, r, rangeRows)
	if err != nil {
		return nil, 0, err
	}
	return s.compare(ctx, r.from, source.Ranges)
}

// targetIsEmpty reports whether no holder has a row or a tombstone in a span.
func (s *seeder) targetIsEmpty(ctx context.Context, r span) (bool, error) {
	for _, q := range s.holders {
		rows, err := s.opts.Target.Rows(ctx, export.RowsQuery{Partition: q, Filter: s.targetFilter(r), Numbers: true})
		if err != nil {
			return false, err
		}
		f, err := rows.Next()
		rows.Close()
		failed, hasRows := err != nil && !errors.Is(err, io.EOF), err == nil && len(f.Rows) > 0
		if failed || hasRows {
			return false, err
		}
	}
	return true, nil
}

// sourceDigests returns the source's digests of a span, in ranges of so many rows, with a digest for each target
// partition.
func (s *seeder) sourceDigests(ctx context.Context, r span, rows int) (*export.Digests, error) {
	d, err := s.opts.Source.Digests(ctx, export.DigestsQuery{
		Partition: s.sourcePartition(), Filter: s.query(r).Filter, Stored: true, RangeRows: rows, Classes: s.opts.Targets,
	})
	if err == nil && len(d.Ranges) > 0 {
		d.Ranges[len(d.Ranges)-1].To = r.to // the answer leaves it open, and a holder would be read to its end
	}
	return d, err
}

// compare requests the holders' digests of the source's ranges, the first of which begins at from. It returns the
// ranges that differ, and the number of rows in the equal ones.
func (s *seeder) compare(ctx context.Context, from []byte, ranges []export.Range) (out []difference, same uint64, err error) {
	for part := range slices.Chunk(ranges, export.MaxBounds) {
		n := len(part)
		found, differs := make([]difference, n), make([]bool, n)
		for _, holder := range s.holders {
			holderRanges, err := digestsAt(ctx, s.opts.Target, holder, s.targetFilter(span{from, part[n-1].To}), part)
			if err != nil {
				return nil, 0, err
			}
			for i := range part {
				atSource, atHolder := part[i].Of(holder.Partition), holderRanges[i].Of(0)
				differs[i] = differs[i] || atSource != atHolder
				found[i].rows += atSource.Rows
				found[i].bytes += atSource.Bytes
				found[i].targetRows += atHolder.Rows
			}
		}
		for i, d := range found {
			d.span, from = (span{from, part[i].To}), part[i].To
			if differs[i] {
				out = append(out, d)
			} else {
				same += d.rows
			}
		}
	}
	return out, same, nil
}

// digestsAt returns a partition's digests of the other side's ranges, which together span the filter.
func digestsAt(ctx context.Context, r Reader, p export.Partition, f export.Filter, ranges []export.Range) ([]export.Range, error) {
	query := export.DigestsQuery{Partition: p, Filter: f, Stored: true, RangeRows: math.MaxInt32} // only the bounds end a range
	for i := range ranges[:len(ranges)-1] {
		query.Bounds = append(query.Bounds, ranges[i].To)
	}
	d, err := r.Digests(ctx, query)
	if err != nil {
		return nil, err
	}
	if len(d.Ranges) != len(ranges) {
		return nil, fmt.Errorf("the response has %d digests, want %d, for the key ranges of partition %s", len(d.Ranges), len(ranges), p.ID())
	}
	return d.Ranges, nil
}

// compareNewRows is for a sparse range in which the source has gained rows since the first comparison, as a source does
// that is being refilled from the target. It divides the source's rows into ranges of growthRows, and compares all but
// the last. It returns their differences, and the last range as rest, which is nil if there is no such gain. The rest
// is not compared: at the target it may be most of the table.
func (s *seeder) compareNewRows(ctx context.Context, d difference) (found []difference, rest *difference, err error) {
	source, err := s.sourceDigests(ctx, d.span, growthRows)
	if err != nil {
		return nil, nil, err
	}
	n := len(source.Ranges)
	if n < 2 || uint64(n-1)*growthRows <= d.rows { // the full ranges have no more rows than the first comparison found
		return nil, nil, nil
	}
	found, same, err := s.compare(ctx, d.from, source.Ranges[:n-1])
	s.progress.Same += same
	return found, &difference{span: span{source.Ranges[n-2].To, d.to}, targetRows: d.targetRows}, err
}

// narrow returns the keys of a range whose rows differ. narrowed is false if the whole range is to be copied instead:
// the row counts are too different, a backup supplies the rows, or too many keys differ.
func (s *seeder) narrow(ctx context.Context, d difference) (differing [][]byte, narrowed bool, err error) {
	if !d.similar() || s.backup != nil {
		return nil, false, nil
	}
	q := s.query(d.span)
	q.Numbers = true
	if d.bytes/d.rows < smallRowBytes && d.rows > smallRangeRows { // request only the hashes of the small ranges that differ
		if q.Within, err = s.smallRanges(ctx, d.span); err != nil || len(q.Within) == 0 {
			return nil, true, err
		}
	}
	differing, narrowed, err = s.differingKeys(ctx, q)
	if refused, ok := errors.AsType[*export.RefusedError](err); ok && refused.Status == http.StatusBadRequest && q.Within != nil {
		q.Within = nil // the source is of an earlier release, which does not know Within
		differing, narrowed, err = s.differingKeys(ctx, q)
	}
	if narrowed {
		s.progress.Same += d.rows - min(d.rows, uint64(len(differing)))
	}
	return differing, narrowed, err
}

// smallRanges returns the bounds of the small ranges that differ, for export.RowsQuery.Within: the start and the end of
// each in turn. An open start is an empty key, and an open end is left out.
func (s *seeder) smallRanges(ctx context.Context, r span) (bounds [][]byte, err error) {
	source, err := s.sourceDigests(ctx, r, smallRangeRows)
	if err != nil {
		return nil, err
	}
	sent, _ := json.Marshal(source.Ranges) // only for their size on the network, which is throttled
	if err := s.throttle(ctx, len(sent)); err != nil {
		return nil, err
	}
	found, _, err := s.compare(ctx, r.from, source.Ranges)
	for _, d := range found {
		bounds = append(bounds, append([]byte{}, d.from...))
		if d.to != nil {
			bounds = append(bounds, d.to)
		}
	}
	return bounds, err
}

// throttle adds bytes that were read from the source to the progress, and waits as Options.BytesPerSecond requires.
func (s *seeder) throttle(ctx context.Context, bytes int) error {
	s.progress.Bytes += uint64(bytes)
	return pace.Wait(ctx, s.limit, bytes)
}

// differingKeys compares the hashes of the source's rows with the holders', and returns the keys that differ or that
// one side lacks. complete is false if there are too many for one request.
func (s *seeder) differingKeys(ctx context.Context, q export.RowsQuery) (_ [][]byte, complete bool, err error) {
	rows, err := s.sourceRows(ctx, q)
	if err != nil {
		return nil, false, err
	}
	source, targets := export.NewCursor(rows), map[int32]*export.Cursor{}
	defer source.Close()
	for _, holder := range s.holders {
		rows, err := s.opts.Target.Rows(ctx, export.RowsQuery{Partition: holder, Filter: s.targetFilter(span{q.From, q.To}), Numbers: true})
		if err != nil {
			return nil, false, err
		}
		targets[holder.Partition] = export.NewCursor(rows)
		defer targets[holder.Partition].Close()
	}
	var found keyList
	bytesRead := 0
	for ; !found.full(); source.Skip() {
		row, err := source.Peek()
		if err != nil {
			return nil, false, err
		} else if row == nil {
			break
		}
		bytesRead += rowBytes(row)
		if err := found.match(&q, row, targets[keys.PartitionOf(keys.RouteHash(row.Key), s.opts.Targets)]); err != nil {
			return nil, false, err
		}
	}
	for _, holder := range s.holders {
		if err := found.addTargetOnlyKeys(&q, targets[holder.Partition], nil); err != nil {
			return nil, false, err
		}
	}
	if err := s.throttle(ctx, bytesRead); err != nil || found.full() {
		return nil, false, err
	}
	slices.SortFunc(found.keys, bytes.Compare)
	return found.keys, true, nil
}

// keyList collects keys for one request.
type keyList struct {
	keys  [][]byte
	bytes int
}

func (l *keyList) add(key []byte) {
	l.keys, l.bytes = append(l.keys, bytes.Clone(key)), l.bytes+len(key)
}

func (l *keyList) full() bool { return len(l.keys) >= export.MaxKeys || l.bytes >= chunkBytes }

// match adds the key of a source row unless its holder has the same row. It first adds the holder's lower keys, which
// the source lacks.
func (l *keyList) match(q *export.RowsQuery, row *export.Row, holder *export.Cursor) error {
	if holder == nil { // the row belongs to no holder; copying it reports that error
		l.add(row.Key)
		return nil
	}
	if err := l.addTargetOnlyKeys(q, holder, row.Key); err != nil || l.full() {
		return err
	}
	held, err := holder.Take(row.Key)
	if held == nil || !bytes.Equal(held.Data, row.Data) {
		l.add(row.Key)
	}
	return err
}

// addTargetOnlyKeys adds a holder's keys below end, or all for nil, that query q covers. The source has not listed
// those.
func (l *keyList) addTargetOnlyKeys(q *export.RowsQuery, holder *export.Cursor, end []byte) error {
	for ; !l.full(); holder.Skip() {
		row, err := holder.Peek()
		if err != nil || row == nil || end != nil && bytes.Compare(row.Key, end) >= 0 {
			return err
		}
		if q.Includes(row.Key) {
			l.add(row.Key)
		}
	}
	return nil
}
