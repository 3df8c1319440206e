package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// Coverage follows which parts of a table's log a folder has, for callers that ask repeatedly. It
// reads each segment's index once, and again if the listed size changes. It keeps about one run per
// partition and hour. It is not safe for concurrent use.
type Coverage struct {
	Table int32
	hours map[time.Time]*hourRuns // by the end of their segments, as Merge groups them
}

// hourRuns are the joined runs of some segments.
type hourRuns struct {
	segments map[string]int64 // their sizes when they were read
	runs     []run
	damaged  []Damage
}

// Damage is a segment that restores cannot read.
type Damage struct {
	// From is the first time that cannot be restored because of it. A restore reads a little ahead,
	// and fails on such a segment even if others have the same records.
	From time.Time
	Err  error // names the segment, and wraps ErrDamaged

	to hlc.Timestamp // of its newest entry
}

// indexesAtOnce bounds the indexes in memory during an Update.
const indexesAtOnce = 256

// Update catches up with the folder's log after since, and forgets the rest. After an error, the next
// call continues with what is left to read.
func (c *Coverage) Update(ctx context.Context, s *store.Store, since time.Time) (err error) {
	for range looks {
		if err = c.update(ctx, s, since); !errors.Is(err, fs.ErrNotExist) { // else it was merged meanwhile
			break
		}
	}
	return err
}

func (c *Coverage) update(ctx context.Context, s *store.Store, since time.Time) error {
	if lacksLog(ctx, s, c.Table) {
		c.hours = nil
		return nil
	}
	segments, err := list(ctx, s.Files(), c.Table, hlc.Of(since))
	if err != nil {
		return err
	}
	listed := map[time.Time][]named{}
	for _, segment := range segments {
		hour := segment.to.Time().Truncate(time.Hour)
		listed[hour] = append(listed[hour], segment)
	}
	known := c.hours
	c.hours = map[time.Time]*hourRuns{}
	for hour, segments := range listed {
		if c.hours[hour] = known[hour]; !known[hour].within(segments) {
			c.hours[hour] = &hourRuns{segments: map[string]int64{}}
		}
	}
	for hour, segments := range listed {
		if err := c.hours[hour].add(ctx, s, segments); err != nil {
			return err
		}
	}
	return nil
}

// within reports whether all segments that h was made of still exist, with the same size.
func (h *hourRuns) within(segments []named) bool {
	if h == nil {
		return false
	}
	found := 0
	for _, s := range segments {
		if bytes, read := h.segments[s.name]; read && bytes == s.bytes {
			found++
		}
	}
	return found == len(h.segments)
}

func (h *hourRuns) add(ctx context.Context, s *store.Store, segments []named) error {
	unread := slices.DeleteFunc(segments, func(s named) bool { _, read := h.segments[s.name]; return read })
	for batch := range slices.Chunk(unread, indexesAtOnce) {
		indexes, damage, err := checkedIndexes(ctx, s, batch)
		if err != nil {
			return err
		}
		for i, segment := range batch {
			if h.segments[segment.name] = segment.bytes; damage[i] == nil {
				h.runs = append(h.runs, indexes[i].Runs...)
			} else {
				h.damaged = append(h.damaged, Damage{segment.from.Time().Add(-releasedWithin), damage[i], segment.to})
			}
		}
		h.runs = joined(h.runs)
	}
	return nil
}

// checkedIndexes returns, for each segment, its index or why it is damaged.
func checkedIndexes(ctx context.Context, s *store.Store, segments []named) ([]*index, []error, error) {
	indexes, damage := make([]*index, len(segments)), make([]error, len(segments))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readAtOnce)
	for i, segment := range segments {
		g.Go(func() (err error) {
			indexes[i], err = readIndex(ctx, s.Files(), segment.name, segment.bytes)
			if err == nil && indexes[i].segmentBytes != segment.bytes {
				err = fmt.Errorf("%s/%s: %w: it has %d bytes, want %d",
					s, segment.name, ErrDamaged, segment.bytes, indexes[i].segmentBytes)
			}
			if errors.Is(err, ErrDamaged) {
				damage[i], err = err, nil
			}
			return err
		})
	}
	return indexes, damage, g.Wait()
}

// DamageAfter returns the first damaged segment that has log after a time, or nil.
func (c *Coverage) DamageAfter(since time.Time) (first *Damage) {
	after := hlc.Of(since)
	for hour, h := range c.hours {
		if hour.Add(time.Hour).Before(since) {
			continue
		}
		for i := range h.damaged {
			if d := &h.damaged[i]; d.to > after && (first == nil || d.From.Before(first.From)) {
				first = d
			}
		}
	}
	return first
}

// Since returns the time after which a restore from the partitions of a backup reads the log.
func Since(partitions []*manifest.Partition) (since time.Time) {
	for _, p := range partitions {
		if at := hlc.Timestamp(p.HLCMicros).Time(); since.IsZero() || at.Before(since) {
			since = at
		}
	}
	return since
}

// joined merges the runs of each partition that continue one another within an epoch. The result
// has only the fields that link reads.
func joined(runs []run) (all []run) {
	byPartition := map[int32][]piece{}
	for _, r := range runs {
		slim := run{Partition: r.Partition, Prev: r.Prev, Last: r.Last, From: r.From, To: r.To, Splits: r.Splits}
		byPartition[r.Partition] = append(byPartition[r.Partition], piece{run: slim})
	}
	for pieces := range maps.Values(byPartition) {
		inOrder(pieces)
		all = append(all, pieces[0].run)
		for _, p := range pieces[1:] {
			last := &all[len(all)-1]
			switch oneEpoch := p.Prev.Epoch == last.Last.Epoch && p.Last.Epoch == last.Last.Epoch; {
			case !oneEpoch || p.Prev.compare(last.Last) > 0:
				all = append(all, p.run)
			case p.Last.compare(last.Last) > 0:
				last.Last, last.To, last.Splits = p.Last, max(last.To, p.To), slices.Concat(last.Splits, p.Splits)
			}
		}
	}
	return all
}

// Overlaps reports whether any partition has log between two times.
func (c *Coverage) Overlaps(from, to time.Time) bool {
	overlaps := func(r run) bool { return r.To > hlc.Of(from) && r.From < hlc.Of(to) }
	for _, h := range c.hours {
		if slices.ContainsFunc(h.runs, overlaps) {
			return true
		}
	}
	return false
}

// Reach returns the newest time that the log leads all partitions of a backup to. It can be before
// the backup's cut. broken says that the log continues after a gap or a damaged segment.
func (c *Coverage) Reach(partitions []*manifest.Partition) (until time.Time, broken bool) {
	h := &History{to: Moment{At: hlc.MaxTimestamp}, base: map[int32]*manifest.Partition{}}
	for _, p := range partitions {
		h.base[p.Index] = p
	}
	var listed []listing
	for _, hour := range c.hours {
		listed = append(listed, listing{index: &index{Runs: hour.runs}})
	}
	end := h.link(listed)
	if end == nil { // no partitions
		return time.Time{}, false
	}
	if d := c.DamageAfter(Since(partitions)); d != nil {
		return min(end.Last, hlc.Of(d.From)-1).Time(), true
	}
	return end.Last.Time(), end.Next != 0
}
