package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/stream"
)

const (
	// mergedBytes is how much small segments have together that become one.
	mergedBytes = 64 << 20
	// runBytes is about the size of a run in it: readers hold some of them in memory.
	runBytes = 8 << 20
	// fewSegments of an hour are left as they are: what comes late would have a large one written again and again.
	fewSegments = 4
	// settled is how long after its end an hour is merged: what is on its way by then is small change.
	settled = 10 * time.Minute
	// mergeEvery is the pause between two looks for something to merge.
	mergeEvery = 10 * time.Minute
	// mergeGrace is how long nodes keep the segments that a merged one replaces.
	mergeGrace = 10 * time.Minute
)

// Merged says what Merge came to.
type Merged struct {
	Segments int // that are gone
	Into     int // segments that took their place
}

// Merge makes large segments of a table's small ones, hour by hour, up to shortly before now: a name node holds each file in memory, and a restore reads
// them all. Nothing is left out, but for what was stored twice. It may be stopped, and run several times at once: a segment goes only after another one
// has all of it, so who reads the archive finds it there, and looks again when one is gone.
// It first separates the shared files that their nodes have abandoned, which a later call removes.
func Merge(ctx context.Context, s *store.Store, table int32, now time.Time) (Merged, error) {
	_, notSeparated := separateAtOrigin(ctx, s, 0, now) // one damaged file must not stop all merging
	done, err := new(merger).run(ctx, s, table, now)
	return done, errors.Join(notSeparated, err)
}

// merger merges the segments of one table, pass after pass. If it is lost, the next one merges the
// replaced segments again, which costs space but no records.
type merger struct {
	grace   time.Duration // for which replaced segments are kept
	pending []replacement // oldest first
	through time.Time     // the newest settled hour at the last pass, if that has succeeded
}

// settledHour returns the start of the newest hour that may be merged.
func settledHour(now time.Time) time.Time { return now.Add(-time.Hour - settled).Truncate(time.Hour) }

// due reports whether a pass may have work. Segments that arrive late for their hour wait for the next one.
func (m *merger) due(now time.Time) bool {
	return len(m.pending) > 0 || !m.through.Equal(settledHour(now))
}

// replacement is a merged segment whose sources still exist.
type replacement struct {
	merged  named // no name if the sources had no records
	sources []named
	at      time.Time
}

func (m *merger) run(ctx context.Context, s *store.Store, table int32, now time.Time) (done Merged, failed error) {
	began := time.Now()
	m.through = time.Time{}
	failed = m.removeReplaced(ctx, s, now, &done)
	skip := map[string]bool{}
	for _, r := range m.pending {
		skip[r.merged.name] = true
		for _, source := range r.sources {
			skip[source.name] = true
		}
	}
	findings, err := s.Findings(ctx, tableFolder(table))
	if err != nil {
		return done, err
	}
	for _, f := range findings { // a merge would fail on it, or lose the finding
		skip[f.File] = true
	}
	segments, err := listFolder(ctx, s, tableFolder(table))
	if err != nil {
		return done, err
	}
	hours := map[time.Time][]named{}
	for _, segment := range segments {
		hour := segment.to.Time().Truncate(time.Hour)
		if !skip[segment.name] && segment.bytes < mergedBytes/2 && !hour.After(settledHour(now)) {
			hours[hour] = append(hours[hour], segment)
		}
	}
	for _, small := range hours {
		for _, some := range together(small) {
			merged, err := merge(ctx, s, table, some)
			if err == nil {
				at := now.Add(time.Since(began))
				m.pending = append(m.pending, replacement{merged, some, at})
				err = m.removeReplaced(ctx, s, at, &done)
			}
			if ctx.Err() != nil {
				return done, context.Cause(ctx)
			}
			failed = cmp.Or(failed, err) // the others can be merged all the same
		}
	}
	if failed == nil {
		m.through = settledHour(now)
	}
	return done, failed
}

// removeReplaced completes the replacements whose grace period is over. One that fails is forgotten,
// and its remaining segments are merged again.
func (m *merger) removeReplaced(ctx context.Context, s *store.Store, now time.Time, done *Merged) error {
	for len(m.pending) > 0 && now.Sub(m.pending[0].at) >= m.grace {
		r := m.pending[0]
		m.pending = m.pending[1:]
		if r.merged.name != "" {
			_, err := readWhole(ctx, s, r.merged)
			if errors.Is(err, ErrDamaged) || errors.Is(err, blob.ErrCorrupt) { // readers must use the sources
				err = errors.Join(err, s.Files().Remove(ctx, r.merged.name))
			}
			if err != nil {
				return fmt.Errorf("read a merged segment back: %w", err)
			}
			done.Into++
		}
		for _, old := range r.sources {
			if err := s.Files().Remove(ctx, old.name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			done.Segments++
		}
	}
	return nil
}

// together are the segments of an hour that become one each.
func together(small []named) (list [][]named) {
	if len(small) < fewSegments {
		return nil
	}
	slices.SortFunc(small, func(a, b named) int { return cmp.Or(cmp.Compare(a.to, b.to), cmp.Compare(a.name, b.name)) })
	bytes, from := int64(0), 0
	for i := range small {
		bytes += small[i].bytes
		if bytes >= mergedBytes || i == len(small)-1 {
			if i > from {
				list = append(list, small[from:i+1])
			}
			bytes, from = 0, i+1
		}
	}
	return list
}

// merge writes the records of several segments into a new one. It opens each of them once.
func merge(ctx context.Context, s *store.Store, table int32, some []named) (named, error) {
	sources := make([]wholeSegment, len(some))
	g, readCtx := errgroup.WithContext(ctx)
	g.SetLimit(readAtOnce)
	for i := range some {
		g.Go(func() (err error) {
			sources[i], err = readWhole(readCtx, s, some[i])
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return named{}, err
	}
	data, merged, err := joinSegments(s, table, 0, sources)
	if err != nil || data == nil {
		return named{}, err
	}
	if err := new(store.Recognizer).Check(ctx, s); err != nil {
		return named{}, err
	}
	err = layout.Create(ctx, s.Files(), merged.name, data.content())
	return merged, err
}

// joinSegments encodes one segment with the records of several. data is nil if they have none.
func joinSegments(s *store.Store, table int32, node uint32, sources []wholeSegment) (data encoded, _ named, _ error) {
	partitions := int32(0)
	parts := map[int32][]piece{}
	content := map[string]*wholeSegment{}
	for i, source := range sources {
		partitions, content[source.name] = max(partitions, source.Partitions), &sources[i]
		for _, r := range source.Runs {
			parts[r.Partition] = append(parts[r.Partition], piece{run: r, segment: source.name, keyID: source.KeyID})
		}
	}
	var runs []*growing
	for i := range partitions {
		joined, err := join(s, parts[i], content)
		if err != nil {
			return nil, named{}, err
		}
		runs = append(runs, joined...)
	}
	if len(runs) == 0 {
		return nil, named{}, nil
	}
	// The result vouches for no more than its sources.
	unsigned := slices.ContainsFunc(sources, func(w wholeSegment) bool { return w.Format < signedFormat })
	return encode(s, table, node, runs, !unsigned)
}

// join makes longer runs of those of a partition. If they are of several histories, where one position
// holds different records, they stay as they are (A6). content has each segment by its name.
func join(s *store.Store, pieces []piece, content map[string]*wholeSegment) ([]*growing, error) {
	inOrder(pieces)
	var sources [][]stream.Record
	for _, p := range pieces {
		records, err := decodeRun(s, p.segment, p.keyID, &p.run, content[p.segment].stored(&p.run))
		if err != nil {
			return nil, err
		}
		sources = append(sources, records)
	}
	runs, err := joinRecords(sources)
	if errors.Is(err, ErrForked) {
		return copyRecords(sources)
	}
	return runs, err
}

// joinRecords keeps each record of some runs once. The error is ErrForked if they are not of one log.
func joinRecords(sources [][]stream.Record) (runs []*growing, err error) {
	var check order
	last, kept := place{}, map[place]*stream.Record{}
	for _, records := range sources {
		check.overlaps = false
		for i := range records {
			r, at := &records[i], placeOf(records[i].Position)
			seen := at.compare(last)
			if check.check(r, seen) != nil || seen <= 0 && !sameRecord(kept[at], r) {
				return nil, ErrForked
			}
			if seen <= 0 {
				continue
			}
			if runs, err = appendRecord(runs, r); err != nil {
				return nil, err
			}
			last, kept[at] = at, r
		}
	}
	return runs, nil
}

func sameRecord(a, b *stream.Record) bool {
	return a != nil && bytes.Equal(a.Body, b.Body) && a.Timelines.At(a.Index) == b.Timelines.At(b.Index)
}

// copyRecords keeps runs as they are, so that readers find the same contradiction in them.
func copyRecords(sources [][]stream.Record) (runs []*growing, err error) {
	for _, records := range sources {
		var own []*growing
		for i := range records {
			if own, err = appendRecord(own, &records[i]); err != nil {
				return nil, err
			}
		}
		runs = append(runs, own...)
	}
	return runs, nil
}

// appendRecord adds a record to the last run, or starts a new one.
func appendRecord(runs []*growing, r *stream.Record) ([]*growing, error) {
	if n := len(runs); n > 0 && len(runs[n-1].data) < runBytes {
		if follows, err := runs[n-1].add(r); follows || err != nil {
			return runs, err
		}
	}
	g := new(growing)
	_, err := g.add(r)
	return append(runs, g), err
}
