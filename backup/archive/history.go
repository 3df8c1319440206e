package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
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
	h := &History{store: s, table: table, to: to, cuts: cuts{}, parts: map[int32][]piece{}, base: map[int32]*manifest.Partition{}}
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
	if err := h.read(ctx, x, segments[:later]); err != nil {
		return nil, err
	}
	gap := h.link()
	if gap == nil || later == len(segments) {
		return h, orNil(gap)
	}
	if err := h.read(ctx, x, segments[later:min(len(segments), later+maxLater)]); err != nil {
		return nil, err
	}
	return h, orNil(h.link())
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

// read adds what segments have of the partitions.
func (h *History) read(ctx context.Context, x *Indexes, segments []named) error {
	found, err := x.all(ctx, h.store, segments)
	if err != nil {
		return err
	}
	for i, ix := range found {
		for _, r := range ix.Runs {
			h.cuts.note(&r, ix.Partitions, h.to.At)
			r.Cuts = nil // of a long time there are many
			if h.base[r.Partition] != nil {
				h.parts[r.Partition] = append(h.parts[r.Partition], piece{r, segments[i].name, ix.KeyID})
			}
		}
	}
	return nil
}

// link brings the pieces of each partition into order and says what is missing, nil if nothing is.
func (h *History) link() (worst *GapError) {
	for i, base := range h.base {
		all := h.parts[i]
		inOrder(all)
		chain, gap := follow(all, base, &h.to)
		if gap == nil {
			h.parts[i] = chain
		} else if worst == nil || gap.Last < worst.Last || gap.Last == worst.Last && gap.Partition < worst.Partition {
			worst = gap
		}
	}
	return worst
}

// inOrder sorts the pieces of a partition by what they follow.
func inOrder(all []piece) {
	slices.SortFunc(all, func(a, b piece) int { return cmp.Or(a.Prev.compare(b.Prev), b.Last.compare(a.Last)) })
}

// follow picks the pieces that lead from the backup to a moment (A2).
func follow(all []piece, base *manifest.Partition, moment *Moment) (chain []piece, gap *GapError) {
	last, to := place{base.Epoch, base.RaftIndex, math.MaxUint32}, hlc.Timestamp(base.HLCMicros)
	for _, p := range all {
		if moment.reached(base.Index, last, to) {
			return chain, nil
		}
		if p.Last.compare(last) <= 0 {
			continue // it was stored twice, or is before the backup
		}
		// A hand-over names a predecessor of another epoch: nothing was lost between the two. All others of its run are of its own epoch.
		if p.Prev.compare(last) > 0 || last.Epoch != p.Prev.Epoch && last.Epoch != p.Last.Epoch {
			return nil, &GapError{Partition: base.Index, Last: to, Next: p.From}
		}
		chain = append(chain, p)
		last, to = p.Last, max(to, p.To)
	}
	if moment.reached(base.Index, last, to) {
		return chain, nil
	}
	return nil, &GapError{Partition: base.Index, Last: to}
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
