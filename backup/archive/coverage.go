package archive

import (
	"cmp"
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

// Coverage is what the indexes of a table's segments say, for callers that ask repeatedly. It reads
// each index once, and again if the listed size changes or damage is recorded. It keeps about one run
// per partition and hour. It is not safe for concurrent use.
type Coverage struct {
	Table int32

	detailed bool     // every run is kept, with the name of its segment
	indexes  *Indexes // shared with others; may be nil
	finder   finder
	avoid    []store.Finding // damage that the folder may have no record of

	hours  map[time.Time]*hourRuns // by the end of their segments, as Merge groups them
	exists bool                    // the folder has a segment of the table, of any time
	unread hlc.Timestamp           // when the segments begin that were left out as too late; 0 = none were
}

// hourRuns are the runs of some segments.
type hourRuns struct {
	segments  map[string]segmentState // as they were read
	joined    []piece                 // unless the coverage is detailed
	obstacles []obstacle
	lists     listUses
}

type segmentState struct {
	named
	damaged []string // Finding.Part of each finding
	index   *index   // if the coverage is detailed
}

// Damage is a segment, or a run in one, that restores cannot read.
type Damage struct {
	// From is the first time that may not be restorable because of it. A restore goes around it if
	// other segments have the same records.
	From time.Time
	Err  error // names the segment, and wraps ErrDamaged
}

// indexesAtOnce bounds the indexes in memory during an Update.
const indexesAtOnce = 256

// span selects segments: those with log after since that begin by until, and so many more.
type span struct {
	since, until hlc.Timestamp
	more         int
}

// Update catches up with the folder's log after since, and forgets the rest. After an error, the next
// call continues with what is left to read.
func (c *Coverage) Update(ctx context.Context, s *store.Store, since time.Time) error {
	return c.load(ctx, s, span{since: hlc.Of(since), until: hlc.MaxTimestamp})
}

func (c *Coverage) load(ctx context.Context, s *store.Store, wanted span) (err error) {
	for range looks {
		if err = c.loadOnce(ctx, s, wanted); !errors.Is(err, fs.ErrNotExist) { // else it was merged meanwhile
			break
		}
		c.finder.forget(c.Table)
	}
	return err
}

func (c *Coverage) loadOnce(ctx context.Context, s *store.Store, wanted span) error {
	listed, err := c.listByHour(ctx, s, wanted)
	if err != nil {
		return err
	}
	known := c.hours
	c.hours = map[time.Time]*hourRuns{}
	for hour, segments := range listed {
		c.hours[hour] = known[hour]
		if !known[hour].within(segments) {
			c.hours[hour] = &hourRuns{segments: map[string]segmentState{}}
		}
	}
	for hour, segments := range listed {
		if err := c.add(ctx, s, c.hours[hour], segments); err != nil {
			return err
		}
	}
	return nil
}

func (c *Coverage) listByHour(ctx context.Context, s *store.Store, wanted span) (map[time.Time][]segmentState, error) {
	opened := wanted.until
	if wanted.more > 0 { // only files that have the table may count
		opened = Newest
	}
	found, err := c.finder.find(ctx, s, c.Table, wanted.since, opened)
	c.exists, c.unread = found.exists, 0
	if err != nil {
		return nil, err
	}
	segments := found.segments
	late := slices.IndexFunc(segments, func(s named) bool { return s.from > wanted.until })
	if late >= 0 && late+wanted.more < len(segments) {
		segments, c.unread = segments[:late+wanted.more], segments[late+wanted.more].from
	}
	damaged := map[string][]string{}
	for _, f := range slices.Concat(found.findings, c.avoid) {
		damaged[f.File] = append(damaged[f.File], f.Part)
	}
	listed := map[time.Time][]segmentState{}
	for _, segment := range segments {
		hour := segment.to.Time().Truncate(time.Hour)
		listed[hour] = append(listed[hour], segmentState{named: segment, damaged: damaged[segment.name]})
	}
	return listed, nil
}

// within reports whether all segments that h was made of still exist, unchanged.
func (h *hourRuns) within(segments []segmentState) bool {
	if h == nil {
		return false
	}
	found := 0
	for _, s := range segments {
		if old, read := h.segments[s.name]; read && old.bytes == s.bytes && slices.Equal(old.damaged, s.damaged) {
			found++
		}
	}
	return found == len(h.segments)
}

func (c *Coverage) add(ctx context.Context, s *store.Store, h *hourRuns, segments []segmentState) error {
	unread := slices.DeleteFunc(segments, func(s segmentState) bool { _, read := h.segments[s.name]; return read })
	for batch := range slices.Chunk(unread, indexesAtOnce) {
		damage, err := c.readIndexes(ctx, s, batch)
		if err != nil {
			return err
		}
		for i, segment := range batch {
			if damage[i] != nil {
				h.obstacles = append(h.obstacles, obstacle{anyPartition, segment.from, segment.to, damage[i]})
			} else {
				h.obstacles = append(h.obstacles, segment.obstacles(s)...)
				h.lists = h.lists.union(segment.index.lists)
			}
			if !c.detailed {
				h.joined, segment.index = slices.AppendSeq(h.joined, segment.pieces), nil
			}
			segment.directory = nil
			h.segments[segment.name] = segment
		}
		h.joined = joined(h.joined)
	}
	return nil
}

// readIndexes gives each segment its index, or returns why it has none.
func (c *Coverage) readIndexes(ctx context.Context, s *store.Store, segments []segmentState) ([]error, error) {
	damage := make([]error, len(segments))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readAtOnce)
	for i := range segments {
		g.Go(func() (err error) {
			segment := &segments[i]
			if len(segment.damaged) > 0 { // it may have been read before the damage
				segment.directory = nil
			}
			if slices.Contains(segment.damaged, segment.part(wholeFile)) {
				damage[i] = fmt.Errorf("%s/%s: %w: %s", s, segment.name, ErrDamaged, foundEarlier)
			} else if segment.index, err = c.indexes.of(ctx, s, segment.named); errors.Is(err, ErrDamaged) {
				damage[i], err = err, nil
				// A repair from another folder replaces only files with findings. A reader may not be allowed to write one.
				_ = s.NoteFinding(ctx, store.Finding{File: segment.name, Part: segment.part(indexPart)}, damage[i].Error())
			}
			return err
		})
	}
	return damage, g.Wait()
}

// pieces yields the runs of a segment that have no finding.
func (s *segmentState) pieces(yield func(piece) bool) {
	if s.index == nil {
		return
	}
	for _, r := range s.index.Runs {
		p := piece{run: r, segment: s.name, keyID: s.index.KeyID}
		if r.LoadBytes > 0 {
			p.loaded = []piece{p}
		}
		if s.findingOf(&r) == nil && !yield(p) {
			return
		}
	}
}

func (s *segmentState) obstacles(in *store.Store) (found []obstacle) {
	for _, r := range s.index.Runs {
		if err := s.findingOf(&r); err != nil {
			found = append(found, obstacle{r.Partition, r.From, r.To, fmt.Errorf("%s/%s: %w", in, s.name, err)})
		}
	}
	return found
}

// joined merges the pieces that continue one another within an epoch, a history and a key. The result
// has only the fields that a linker reads.
func joined(pieces []piece) (all []piece) {
	type line struct {
		partition int32
		keyID     string
	}
	lines := map[line][]piece{}
	for _, p := range pieces {
		p.segment, p.Cuts = "", nil
		lines[line{p.Partition, p.keyID}] = append(lines[line{p.Partition, p.keyID}], p)
	}
	for pieces := range maps.Values(lines) {
		inOrder(pieces)
		begin := len(all)
		for _, p := range pieces {
			open := all[max(begin, len(all)-maxOpen):]
			if i := slices.IndexFunc(open, func(o piece) bool { return o.joins(&p.run) }); i >= 0 {
				open[i].extend(&p)
			} else {
				all = append(all, p)
			}
		}
	}
	return all
}

// maxOpen bounds the histories of a partition that are joined side by side.
const maxOpen = 8

// joins reports whether a run that begins no earlier overlaps or continues r in the same history.
func (r *run) joins(next *run) bool {
	both := min(r.Last.Index, next.Last.Index)
	return next.Prev.Epoch == r.Last.Epoch && next.Last.Epoch == r.Last.Epoch && next.Prev.compare(r.Last) <= 0 &&
		r.timelineAt(both) == next.timelineAt(both) && !r.contradicts(next)
}

func (p *piece) extend(next *piece) {
	if next.Last.compare(p.Last) <= 0 {
		return
	}
	p.Last = next.Last
	p.From = cmp.Or(p.From, next.From)
	p.To = max(p.To, next.To)
	p.Splits, p.Timelines = slices.Concat(p.Splits, next.Splits), p.Timelines.Join(next.Timelines)
	p.Bytes += next.Bytes
	p.Loads += next.Loads
	p.LoadBytes += next.LoadBytes
	p.loaded = slices.Concat(p.loaded, next.loaded)
}

// pieces yields all runs that have no finding.
func (c *Coverage) pieces(yield func(piece) bool) {
	for _, h := range c.hours {
		for _, p := range h.joined {
			if !yield(p) {
				return
			}
		}
		for _, s := range h.segments {
			for p := range s.pieces {
				if !yield(p) {
					return
				}
			}
		}
	}
}

// piecesOf collects the usable runs of some partitions, and the log that is not usable.
func (c *Coverage) piecesOf(wanted []start, hasKey func(string) bool) (pieces map[int32][]piece, obstacles []obstacle) {
	pieces = map[int32][]piece{}
	for _, s := range wanted {
		pieces[s.partition] = []piece{}
	}
	for p := range c.pieces {
		switch {
		case pieces[p.Partition] == nil:
		case hasKey != nil && p.keyID != "" && !hasKey(p.keyID):
			obstacles = append(obstacles, obstacle{p.Partition, p.From, p.To, missingKey(p.keyID)})
		default:
			pieces[p.Partition] = append(pieces[p.Partition], p)
		}
	}
	for _, h := range c.hours {
		obstacles = append(obstacles, h.obstacles...)
	}
	return pieces, obstacles
}

// DamageAfter returns the first damage in the log after a time, or nil.
func (c *Coverage) DamageAfter(since time.Time) (first *Damage) {
	for _, h := range c.hours {
		for _, o := range h.obstacles {
			if o.to > hlc.Of(since) && (first == nil || o.from.Time().Before(first.From)) {
				first = &Damage{From: o.from.Time(), Err: o.err}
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

// Overlaps reports whether any partition has log between two times.
func (c *Coverage) Overlaps(from, to time.Time) bool {
	for p := range c.pieces {
		if p.To > hlc.Of(from) && p.From < hlc.Of(to) {
			return true
		}
	}
	return false
}

// Reach returns the newest time that the log leads all partitions of a backup to. It can be before
// the backup's cut. broken says that the log continues after a gap, or has several histories.
//
// Deprecated: Use Planner.Plan, which also checks the backup and the keys.
func (c *Coverage) Reach(partitions []*manifest.Partition) (until time.Time, broken bool) {
	k, err := (&linker{log: c, base: partitions}).link(&Moment{At: Newest})
	switch {
	case err != nil:
		return Since(partitions), true
	case k.end == nil: // no partitions
		return time.Time{}, false
	}
	return k.end.Last.Time(), k.broken != nil
}
