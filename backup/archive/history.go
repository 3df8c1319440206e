package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// readAtOnce is how many indexes are read at a time.
const readAtOnce = 32

// piece is a run, and the segment that has it.
type piece struct {
	run
	segment string
	keyID   string
}

// History is what leads the partitions of a table from a backup to a moment.
type History struct {
	store *store.Store
	table int32
	to    Moment
	parts map[int32][]piece // in the order of the log, without a break
	base  map[int32]*manifest.Partition
	cuts  cuts // of shortly before the moment

	family     map[int32][]start // by partition of the backup: itself, then its descendants, parents first
	partitions int32             // the count after the last split, 0 if there was none
}

// GapError says that the archive does not lead from a backup to the moment that was asked for.
type GapError struct {
	Partition int32
	// Last is the newest moment that the archive leads to in this partition.
	Last hlc.Timestamp
	// Next is when the entries begin that are there behind the gap. 0 = there are none: the archive ends at Last.
	Next hlc.Timestamp

	noLog bool // the folder has no segment of the table at all
}

func (e *GapError) Error() string {
	if e.noLog {
		return "the folder has no log archive of the table"
	}
	if e.Next == 0 {
		return fmt.Sprintf("the log archive ends at %s in partition %d", e.Last, e.Partition)
	}
	return fmt.Sprintf("the log archive lacks the writes of partition %d between %s and %s", e.Partition, e.Last, e.Next)
}

// Indexes are those of the segments of a folder, which never change. Whoever looks for several partitions, one after the other or side by side, reads each
// of them once. It forgets the cuts in them, which are many: Locate finds these. nil remembers nothing, and has cuts. It is safe for concurrent use.
type Indexes struct {
	mu    sync.Mutex // guards known
	known map[string]*knownIndex
}

type knownIndex struct {
	mu    sync.Mutex // held while it is read
	index *index     // nil: not yet
}

func (x *Indexes) of(ctx context.Context, s *store.Store, segment *named) (*index, error) {
	if x == nil {
		return readIndex(ctx, s.Files(), segment.name, segment.bytes)
	}
	x.mu.Lock()
	if x.known == nil {
		x.known = map[string]*knownIndex{}
	}
	k := x.known[segment.name]
	if k == nil {
		k = new(knownIndex)
		x.known[segment.name] = k
	}
	x.mu.Unlock()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.index != nil {
		return k.index, nil
	}
	found, err := readIndex(ctx, s.Files(), segment.name, segment.bytes)
	if err == nil {
		for i := range found.Runs {
			found.Runs[i].Cuts = nil
		}
	}
	k.index = found
	return found, err
}

// Find looks for what leads partitions of a table in a backup to a moment that is not before the backup's cut.
// The error is a *GapError if something is missing; it is that of the partition which the archive leads least far.
func Find(ctx context.Context, s *store.Store, table int32, partitions []*manifest.Partition, to Moment) (*History, error) {
	return (*Indexes)(nil).Find(ctx, s, table, partitions, to)
}

// Find is the function of that name, and remembers what it reads.
func (x *Indexes) Find(ctx context.Context, s *store.Store, table int32, partitions []*manifest.Partition, to Moment) (h *History, err error) {
	believed := false
	for range looks {
		h, err = x.find(ctx, s, table, partitions, to)
		// Segments are merged meanwhile: one that was listed may be gone, and a list may have a part of what was before and a part of what is now. So
		// a gap is believed when it is seen twice.
		var gap *GapError
		doubted := errors.As(err, &gap) && !believed
		if !doubted && !errors.Is(err, fs.ErrNotExist) {
			break
		}
		believed = believed || doubted
	}
	return h, err
}

// looks is how often a folder is looked through whose segments are merged meanwhile.
const looks = 5

func (x *Indexes) find(ctx context.Context, s *store.Store, table int32, partitions []*manifest.Partition, to Moment) (*History, error) {
	h := &History{store: s, table: table, to: to, cuts: cuts{}, base: map[int32]*manifest.Partition{}}
	since := hlc.MaxTimestamp
	for _, p := range partitions {
		if to.Cut != "" && int(p.Index) >= len(to.Places) {
			return nil, fmt.Errorf("cut %s has %d partitions, and none with number %d", to.Cut, len(to.Places), p.Index)
		}
		h.base[p.Index] = p
		since = min(since, hlc.Timestamp(p.HLCMicros))
	}
	if len(h.base) == 0 {
		return h, nil
	}
	segments, err := list(ctx, s.Files(), table, since)
	if err != nil {
		return nil, err
	}
	// What begins after the moment is needed only to see which cuts have counted, and to tell a gap from the end of the archive.
	later := slices.IndexFunc(segments, func(s named) bool { return s.from > to.At+hlc.Timestamp(releasedWithin.Microseconds()) })
	if later < 0 {
		later = len(segments)
	}
	listed, err := h.read(ctx, x, segments[:later], nil)
	if err != nil {
		return nil, err
	}
	gap := h.link(listed)
	if gap == nil || later == len(segments) {
		return h, orNil(gap)
	}
	if listed, err = h.read(ctx, x, segments[later:min(len(segments), later+maxLater)], listed); err != nil {
		return nil, err
	}
	return h, orNil(h.link(listed))
}

// maxLater bounds how many segments are looked at to say where a gap ends.
const maxLater = 1000

func orNil(gap *GapError) error {
	if gap == nil {
		return nil
	}
	return gap
}

// list returns the segments that hold anything after since, by their first entry.
func list(ctx context.Context, files blob.Store, table int32, since hlc.Timestamp) (segments []named, err error) {
	for day := since.Time().Truncate(24 * time.Hour); !day.After(time.Now().Add(24 * time.Hour)); day = day.Add(24 * time.Hour) {
		for info, err := range files.List(ctx, dayFolder(table, day)) {
			if err != nil {
				return nil, err
			}
			s, err := parseName(info.Name, info.Bytes)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", files, err)
			}
			if s.to > since {
				segments = append(segments, s)
			}
		}
	}
	slices.SortFunc(segments, func(a, b named) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.name, b.name)) })
	return segments, nil
}

// all returns those of segments, in the same order.
func (x *Indexes) all(ctx context.Context, s *store.Store, segments []named) ([]*index, error) {
	found := make([]*index, len(segments))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readAtOnce)
	for i, segment := range segments {
		g.Go(func() (err error) {
			found[i], err = x.of(ctx, s, &segment)
			return err
		})
	}
	return found, g.Wait()
}

// read adds segments to those that are looked through, and notes their cuts.
func (h *History) read(ctx context.Context, x *Indexes, segments []named, listed []listing) ([]listing, error) {
	found, err := x.all(ctx, h.store, segments)
	if err != nil {
		return nil, err
	}
	for i, ix := range found {
		for j := range ix.Runs {
			h.cuts.note(&ix.Runs[j], ix.Partitions, h.to.At)
		}
		listed = append(listed, listing{segments[i].name, ix})
	}
	return listed, nil
}

// listing is a segment with its index.
type listing struct {
	segment string
	*index
}

// piecesOf collects the runs of some partitions.
func piecesOf(listed []listing, wanted []start) map[int32][]piece {
	pieces := map[int32][]piece{}
	for _, s := range wanted {
		pieces[s.partition] = []piece{}
	}
	for _, l := range listed {
		for _, r := range l.Runs {
			if pieces[r.Partition] != nil {
				r.Cuts = nil // of a long time there are many
				pieces[r.Partition] = append(pieces[r.Partition], piece{r, l.segment, l.KeyID})
			}
		}
	}
	return pieces
}

// link chains the pieces of each partition, then those of their children, and so on. It returns what
// is missing, nil if nothing is.
func (h *History) link(listed []listing) (worst *GapError) {
	h.parts, h.family, h.partitions = map[int32][]piece{}, map[int32][]start{}, 0
	var generation []start
	for _, base := range h.base {
		generation = append(generation, startOf(base))
	}
	for len(generation) > 0 {
		pieces, next := piecesOf(listed, generation), []start(nil)
		for _, s := range generation {
			inOrder(pieces[s.partition])
			chain, gap := follow(pieces[s.partition], s, &h.to)
			if gap != nil && (worst == nil || gap.Last < worst.Last || gap.Last == worst.Last && gap.Partition < worst.Partition) {
				worst = gap
			}
			children, partitions := s.children(chain, &h.to)
			h.parts[s.partition], h.family[s.root] = chain, append(h.family[s.root], s)
			h.partitions, next = max(h.partitions, partitions), append(next, children...)
		}
		generation = next
	}
	return worst
}

// inOrder sorts the pieces of a partition by what they follow.
func inOrder(all []piece) {
	slices.SortFunc(all, func(a, b piece) int { return cmp.Or(a.Prev.compare(b.Prev), b.Last.compare(a.Last)) })
}

// follow picks the pieces that lead from a start to a moment (A2), or as far as there is no gap.
func follow(all []piece, from start, moment *Moment) (chain []piece, gap *GapError) {
	if moment.Cut != "" && int(from.partition) >= len(moment.Places) { // only a damaged index can say so
		return nil, &GapError{Partition: from.partition, Last: from.at}
	}
	last, to := from.after, from.at
	for _, p := range all {
		if moment.reached(from.partition, last, to) {
			return chain, nil
		}
		if p.Last.compare(last) <= 0 {
			continue // it was stored twice, or is before the backup
		}
		// A hand-over names a predecessor of another epoch: nothing was lost between the two. All others of its run are of its own epoch.
		if p.Prev.compare(last) > 0 || last.Epoch != p.Prev.Epoch && last.Epoch != p.Last.Epoch {
			return chain, &GapError{Partition: from.partition, Last: to, Next: p.From}
		}
		chain = append(chain, p)
		last, to = p.Last, max(to, p.To)
	}
	if moment.reached(from.partition, last, to) {
		return chain, nil
	}
	return chain, &GapError{Partition: from.partition, Last: to}
}

// Bytes is how much there is to replay.
func (h *History) Bytes() (bytes int64) {
	for _, part := range h.parts {
		for _, p := range part {
			bytes += p.Bytes + p.LoadBytes
		}
	}
	return bytes
}
