package seed

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
)

// Reader reads partitions. A *export.Client is one.
type Reader interface {
	Rows(ctx context.Context, q export.RowsQuery) (*export.Rows, error)
	Digests(ctx context.Context, q export.DigestsQuery) (*export.Digests, error)
}

// Target is the cluster that is seeded. A *export.Client is one.
type Target interface {
	Reader
	Apply(ctx context.Context, p export.Partition, src stream.PartitionOf, b *mutation.Batch) (*export.Applied, error)
	Seed(ctx context.Context, p export.Partition, s *stream.Seeding) error
	Repair(ctx context.Context, q export.RepairQuery) (*export.RepairAnswer, error)
}

// Existing is what becomes of what a table held before it was linked.
type Existing string

// What a first seed does about rows that are there.
const (
	Refuse  Existing = "refuse"  // it fails if there are any
	Replace Existing = "replace" // they go, or give way to the source's
	Merge   Existing = "merge"   // they stay; of two rows the larger timetag stays
	// Restored: the source or the target was set back to an older state, and decides about everything that was written up to then. What is younger is
	// merged. Each of the two may be seeded from the other, in any order.
	Restored Existing = "restored"
)

// Options of a seed. What has no default named behind it is required.
type Options struct {
	Source Reader
	Target Target
	// Of is the source partition, of a table with Sources partitions; Stream is the stream by which it goes on.
	Of      stream.PartitionOf
	Sources int32
	Stream  string
	// Table is the target's, with Targets partitions.
	Table   int32
	Targets int32
	// Prefixes of hash keys that the link takes: all.
	Prefixes [][]byte

	// Backup yields the rows of a backup of the source partition in key order, each valid until the next, and ends after an error. The first seed of a
	// link takes from it what the source still has, and does without it after an error. None.
	Backup iter.Seq2[export.Row, error]

	// Existing is about the first seed of a link: Refuse.
	Existing Existing
	// OneWay: the target's clients do not write. It has deleted nothing by itself then, so all of the source's rows are taken.
	OneWay bool
	// Keep are origins that the target gets by other links: Replace leaves their rows alone.
	Keep []uint8
	// Yield, where it is higher than that of the last seed, says that the target was given up meanwhile: its own rows and tombstones give way
	// whatever their timetags. Its clients must not write by then.
	Yield int64
	// Number of the seed that the target's control plane asks for, see stream.Seeding. One that was begun under another number is not gone on with.
	Number int64
	// Lost is told of rows of the target that give way and that the source never had, before they do; of some it may be told again. After an error
	// they stay. None.
	Lost func([]export.Row) error

	// InTurn has requests made one after the other, on the goroutine that calls Run: for those who step what answers them.
	InTurn bool

	BytesPerSecond int           // of rows read from the source: unbounded
	ResumeWithin   time.Duration // an interrupted seed that began longer ago begins anew: 6 h
	StoreEvery     time.Duration // between two notes of how far it has come, which an interrupted seed goes on from: 5 s
	Clock          func() time.Time
	Logger         *slog.Logger // discards
	// Progress is told now and then, on one goroutine. None.
	Progress func(Progress)
}

// Progress is how far a seed has come.
type Progress struct {
	Rows     uint64 // of the source that were looked at
	Bytes    uint64 // of these rows
	Same     uint64 // rows in ranges that were found equal, and not moved
	Spared   uint64 // rows that came out of Options.Backup
	Put      uint64 // were sent; those that the target had meanwhile are among them
	Removed  uint64
	Replaced uint64
	Elapsed  time.Duration
}

// String is for people.
func (p Progress) String() string {
	perSecond := float64(p.Rows) / max(p.Elapsed.Seconds(), 1e-3)
	text := fmt.Sprintf("%d rows (%d bytes) in %s, %.0f rows/s: %d put, %d removed, %d replaced, %d found equal beforehand",
		p.Rows, p.Bytes, p.Elapsed.Round(time.Millisecond), perSecond, p.Put, p.Removed, p.Replaced, p.Same)
	if p.Spared > 0 {
		text += fmt.Sprintf("; %d came out of a backup", p.Spared)
	}
	return text
}

// ErrExisting: the target has rows, and is to be empty for a first seed.
var ErrExisting = errors.New("the target has rows of its own: say on_existing: replace or merge")

// ErrNotRestored: one of the two tables is to have been restored, and neither was.
var ErrNotRestored = errors.New("neither of the tables was restored: say on_existing: refuse or merge")

// ErrNoStream: the source does not publish the stream, or its table is another one by now.
var ErrNoStream = errors.New("the source does not publish the stream")

// ErrOtherRows: the link has another filter at the source.
var ErrOtherRows = errors.New("the source publishes other rows than the link takes here")

// ErrWritable: the target was given up, and its clients still write.
var ErrWritable = errors.New("the target is to give way, and still takes writes of its clients")

// Result of a seed.
type Result struct {
	Progress
	Position stream.Position // that the target holds now
	Closed   hlc.Timestamp
	Resumed  bool // it went on where another attempt had come to
}

// Run seeds a partition. When it returns without an error, every target partition that rows can go to holds the position. After an error it can
// be run again. It says that it was overtaken, and is to be run again, by an error that wraps export.ErrChanged.
func Run(ctx context.Context, opts Options) (Result, error) {
	s := newSeeder(opts)
	err := s.run(ctx)
	s.progress.Elapsed = s.opts.Clock().Sub(s.began)
	if err != nil {
		return Result{}, fmt.Errorf("seed partition %s into table %d: %w", opts.Of, opts.Table, err)
	}
	return Result{Progress: s.progress, Position: s.seeding.Position, Closed: s.seeding.Closed, Resumed: s.resumed}, nil
}

type seeder struct {
	opts     Options
	holders  []export.Partition // target partitions that rows can go to
	limit    *rate.Limiter
	seeding  stream.Seeding
	yields   uint8         // the target's cluster, if its rows give way
	yielded  int64         // see stream.Seeding
	shipped  hlc.Timestamp // what the source has of them
	rules    rules
	backup   *backup // nil: all rows come from the source's nodes
	resumed  bool
	began    time.Time
	stored   time.Time // when the state was stored last
	progress Progress
}

const (
	// frames are taken in windows of so many; the changes of one window are made beside each other.
	windowFrames = 4
	// applyBytes is about what one request stores.
	applyBytes = 512 << 10
	// maxChanges of a holder wait beside those for the rows of the source's frames.
	maxChanges = 8192
	// limitBurst is what may be read at once under BytesPerSecond.
	limitBurst = 1 << 20
	// rangeRows is how many rows the ranges have that are compared before anything is moved.
	rangeRows = 8192
)

func newSeeder(opts Options) *seeder {
	opts.Existing = cmp.Or(opts.Existing, Refuse)
	opts.ResumeWithin = cmp.Or(opts.ResumeWithin, 6*time.Hour)
	opts.StoreEvery = cmp.Or(opts.StoreEvery, 5*time.Second)
	if opts.Clock == nil {
		opts.Clock = time.Now
	}
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.Progress == nil {
		opts.Progress = func(Progress) {}
	}
	s := &seeder{opts: opts, limit: rate.NewLimiter(rate.Inf, 0), began: opts.Clock()}
	if opts.BytesPerSecond > 0 {
		s.limit = rate.NewLimiter(rate.Limit(opts.BytesPerSecond), limitBurst)
	}
	for _, q := range (position.Shape{Sources: opts.Sources, Targets: opts.Targets}).Holders(opts.Of.Partition) {
		s.holders = append(s.holders, export.Partition{Table: opts.Table, Partition: q})
	}
	return s
}

func (s *seeder) run(ctx context.Context) error {
	heads, err := s.heads(ctx)
	if err != nil {
		return err
	}
	source, err := s.head(ctx, s.opts.Source, s.from())
	if err != nil {
		return err
	}
	if source.Cluster != s.opts.Of.Cluster || source.Partitions != s.opts.Sources {
		return fmt.Errorf("its cluster has id %d and the table %d partitions, the link says %d and %d: apply the link again",
			source.Cluster, source.Partitions, s.opts.Of.Cluster, s.opts.Sources)
	}
	if err := s.yield(source, heads); err != nil {
		return err
	}
	if err := s.begin(ctx, source, heads); err != nil {
		return err
	}
	s.seeding.Version = s.version(heads)
	if err := s.store(ctx); err != nil {
		return err
	}
	if err := s.move(ctx); err != nil {
		return err
	}
	s.seeding.Done, s.seeding.First, s.seeding.Next = true, false, nil
	return s.store(ctx)
}

// vector is up to when the source has everything of each cluster. What it had of another table of the target's, which this one has replaced or was replaced
// by for a while, says nothing about this one.
func (s *seeder) vector(source *export.Header, target uint8) map[uint8]hlc.Timestamp {
	v := source.VectorFor(s.opts.Prefixes)
	if source.Receives(target) != s.opts.Table {
		delete(v, target)
	}
	return v
}

// yield finds out whether the target's own rows give way.
func (s *seeder) yield(source *export.Header, heads []*export.Header) error {
	for i, h := range heads {
		yielded := s.yieldedAt(h)
		if s.yielded = min(s.yielded, yielded); i == 0 {
			s.yielded = yielded
		}
		if yielded < s.opts.Yield {
			s.yields, s.shipped = h.Cluster, s.vector(source, h.Cluster)[h.Cluster]
		}
	}
	if s.yields != 0 && source.Follows { // rows that would have to give way here, and would come back there
		return fmt.Errorf("partition %s of the source is still taking in a bulk load that the target has had: wait for its end, or cancel it", s.from().ID())
	}
	for _, h := range heads {
		switch {
		case s.yields == 0:
		case h.ReadOnly == "":
			return fmt.Errorf("%w: partition %d", ErrWritable, h.Partition)
		case h.Loading: // its rows would come after the seed, and stay
			return fmt.Errorf("a bulk load into partition %d of the target, which is to give way, is under way: wait for its end, or cancel it", h.Partition)
		}
	}
	return nil
}

// yieldedAt is the Yield of the newest seed that has ended at a holder, whatever was begun there since.
func (s *seeder) yieldedAt(h *export.Header) int64 {
	i := slices.IndexFunc(h.Seeds, func(k stream.Seeding) bool { return k.Source == s.opts.Of })
	switch {
	case i < 0:
		return 0
	case h.Seeds[i].Done:
		return h.Seeds[i].Yield
	}
	return h.Seeds[i].Yielded
}

func (s *seeder) from() export.Partition {
	return export.Partition{Table: s.opts.Of.Table, Partition: s.opts.Of.Partition}
}

// nowhere is a range without rows: what is asked for is the header.
var nowhere = export.Filter{From: keys.OwnPrefix, To: keys.OwnPrefix}

func (s *seeder) head(ctx context.Context, r Reader, p export.Partition) (*export.Header, error) {
	rows, err := r.Rows(ctx, export.RowsQuery{Partition: p, Filter: nowhere})
	if err != nil {
		return nil, err
	}
	rows.Close()
	return rows.Header(), nil
}

func (s *seeder) heads(ctx context.Context) ([]*export.Header, error) {
	var out []*export.Header
	for _, q := range s.holders {
		h, err := s.head(ctx, s.opts.Target, q)
		if err != nil {
			return nil, err
		}
		if h.Partitions != s.opts.Targets {
			return nil, fmt.Errorf("the target's table has %d partitions, the link says %d: apply the link again", h.Partitions, s.opts.Targets)
		}
		out = append(out, h)
	}
	return out, nil
}

// begin goes on with an interrupted seed, or makes a new one of what the source's header says.
func (s *seeder) begin(ctx context.Context, source *export.Header, heads []*export.Header) error {
	out, ok := source.Stream(s.opts.Stream)
	if !ok {
		return fmt.Errorf("%w %q: apply the link at cluster %s", ErrNoStream, s.opts.Stream, source.ClusterName)
	}
	// The clusters hear of another filter one after the other. Rows that only one of the two knows of would stay behind, or be taken for deleted.
	if out.Carries != string(bytes.Join(s.opts.Prefixes, []byte{0})) {
		return fmt.Errorf("%w: apply the link at both clusters", ErrOtherRows)
	}
	at := out.Position
	first, restored := s.first(heads), hlc.Timestamp(0)
	if first && s.opts.Existing == Restored {
		if restored = source.Restored; restored == 0 && heads[0].Restored == 0 {
			return ErrNotRestored
		}
	}
	old := s.interrupted(heads)
	if old != nil && old.Restored == restored && s.mayResume(old, at) {
		s.seeding, s.resumed = *old, true
		s.seeding.Newest = at
		s.setRules(heads)
		return nil
	}
	s.seeding = stream.Seeding{
		Source: s.opts.Of, Partitions: s.opts.Sources, Prefixes: s.opts.Prefixes,
		Position: at, Newest: at, Closed: source.Closed, Vector: stream.VectorOf(s.vector(source, heads[0].Cluster)), Restored: restored, First: first,
		Yield: s.opts.Yield, Yielded: s.yielded, Number: s.opts.Number,
	}
	if begun := s.firstBegun(heads); begun != 0 {
		s.seeding.Begun = begun // what came since is of this link, and of attempts that did not end
		s.setRules(heads)
		return nil
	}
	s.seeding.Begun = 1 // a target that has never stored anything has no clock yet
	for _, h := range heads {
		s.seeding.Begun = max(s.seeding.Begun, h.HLC)
	}
	if s.seeding.First && s.opts.Existing == Refuse {
		if err := s.refuseExisting(ctx); err != nil {
			return err
		}
	}
	s.setRules(heads)
	return nil
}

// firstBegun is when the first seed of the link was begun, if it has not ended everywhere; else 0. Of several attempts, some of which reached
// some holders, it is the first.
func (s *seeder) firstBegun(heads []*export.Header) (begun hlc.Timestamp) {
	for _, h := range heads {
		for i := range h.Seeds {
			if k := &h.Seeds[i]; k.Source == s.opts.Of && k.First && (begun == 0 || k.Begun < begun) {
				begun = k.Begun
			}
		}
	}
	return begun
}

// interrupted is the seed that was begun at all holders and not finished, as far as all have come; nil if there is none.
func (s *seeder) interrupted(heads []*export.Header) *stream.Seeding {
	var out *stream.Seeding
	for _, h := range heads {
		i := slices.IndexFunc(h.Seeds, func(k stream.Seeding) bool { return k.Source == s.opts.Of })
		if i < 0 {
			return nil
		}
		k := h.Seeds[i]
		switch {
		case k.Done: // finished here: the others decide
			continue
		case out == nil:
			out = &k
		case k.Begun != out.Begun || !slices.Equal(k.Vector, out.Vector) || k.Position != out.Position:
			return nil // of two attempts
		case bytes.Compare(k.Next, out.Next) < 0:
			out = &k
		}
	}
	return out
}

func (s *seeder) mayResume(old *stream.Seeding, at stream.Position) bool {
	samePrefixes := slices.EqualFunc(old.Prefixes, s.opts.Prefixes, bytes.Equal)
	age := s.opts.Clock().Sub(max(old.Begun, old.Closed).Time())
	return old.Position.Generation == at.Generation && old.Position.Epoch == at.Epoch && old.Position.Compare(at) <= 0 &&
		old.Partitions == s.opts.Sources && old.Yield == s.opts.Yield && old.Number == s.opts.Number && samePrefixes && age < s.opts.ResumeWithin
}

// first says whether some holder was never seeded from this source.
func (s *seeder) first(heads []*export.Header) bool {
	return slices.ContainsFunc(heads, func(h *export.Header) bool {
		i := slices.IndexFunc(h.Seeds, func(k stream.Seeding) bool { return k.Source == s.opts.Of })
		return i < 0 || h.Seeds[i].First
	})
}

// filter is the rows of a target partition that the seed is about.
func (s *seeder) filter() export.Filter {
	return export.Filter{Of: s.opts.Sources, Is: s.opts.Of.Partition, Prefixes: s.opts.Prefixes}
}

func (s *seeder) refuseExisting(ctx context.Context) error {
	for _, q := range s.holders {
		d, err := s.opts.Target.Digests(ctx, export.DigestsQuery{
			Partition: q, Filter: s.filter(), AtSeconds: keys.ExpiryNow(s.opts.Clock()), RangeRows: math.MaxInt32,
		})
		if err != nil {
			return err
		}
		rows := uint64(0)
		for i := range d.Ranges {
			rows += d.Ranges[i].Of(0).Rows
		}
		if rows > 0 {
			return fmt.Errorf("%w (%d rows in partition %s)", ErrExisting, rows, q.ID())
		}
	}
	return nil
}

func (s *seeder) setRules(heads []*export.Header) {
	none := func(uint8) hlc.Timestamp { return 0 }
	first := s.seeding.First
	s.rules = rules{
		removable: s.seeding.Bound,
		overruled: func(origin uint8) hlc.Timestamp {
			bound := hlc.Timestamp(0)
			if origin == s.yields && origin != 0 {
				bound = hlc.MaxTimestamp
			}
			switch { // where rows are refused, what is there are tombstones and expired rows
			case !first || s.opts.Existing == Merge || s.opts.Existing == Restored || slices.Contains(s.opts.Keep, origin):
			case origin != s.opts.Of.Cluster:
				bound = max(bound, s.seeding.Begun)
			default: // of a table that was linked before this one, which may have been restored to an older state
				bound = max(bound, s.seeding.Bound(origin))
			}
			return bound
		},
		deleted: none,
	}
	switch {
	case first && s.opts.Existing == Merge:
		s.rules.removable = none
	case first && s.opts.Existing == Restored: // what the table that one of them replaces had seen does not count
		s.rules.removable = func(uint8) hlc.Timestamp { return s.seeding.Restored }
		s.rules.deleted = func(uint8) hlc.Timestamp { return heads[0].Restored }
		return
	}
	if first || s.opts.OneWay || s.yields != 0 {
		return // the target has deleted nothing, or nothing that counts
	}
	seen := map[uint8]hlc.Timestamp{}
	for i, h := range heads {
		v := h.VectorFor(s.opts.Prefixes)
		for origin, closed := range v {
			if i == 0 || seen[origin] > closed {
				seen[origin] = closed
			}
		}
		for origin := range seen {
			if _, ok := v[origin]; !ok {
				seen[origin] = 0
			}
		}
	}
	s.rules.deleted = func(origin uint8) hlc.Timestamp { return seen[origin] }
}

// crew does things beside each other, or in turn: an errgroup.Group with a choice.
type crew struct {
	*errgroup.Group
	inTurn bool
	err    error // of the first that has failed in turn
}

func (s *seeder) together(ctx context.Context) (*crew, context.Context) {
	g, ctx := errgroup.WithContext(ctx)
	return &crew{Group: g, inTurn: s.opts.InTurn}, ctx
}

// Go does something, now or meanwhile; not after a failure in turn.
func (c *crew) Go(fn func() error) {
	switch {
	case !c.inTurn:
		c.Group.Go(fn)
	case c.err == nil:
		c.err = fn()
	}
}

// Wait returns the first error.
func (c *crew) Wait() error { return cmp.Or(c.err, c.Group.Wait()) }

// version is that of the newest state that a holder has.
func (s *seeder) version(heads []*export.Header) (newest int64) {
	for _, h := range heads {
		for i := range h.Seeds {
			if k := &h.Seeds[i]; k.Source == s.opts.Of {
				newest = max(newest, k.Version)
			}
		}
	}
	return newest
}

// store writes the state of the seed to all holders.
func (s *seeder) store(ctx context.Context) error {
	s.seeding.Version++
	g, ctx := s.together(ctx)
	for _, q := range s.holders {
		g.Go(func() error { return s.opts.Target.Seed(ctx, q, &s.seeding) })
	}
	s.stored = s.opts.Clock()
	return g.Wait()
}

// span is a range of keys, nil = open.
type span struct{ from, to []byte }

// move brings the rows, those of ranges that differ.
func (s *seeder) move(ctx context.Context) error {
	spans, err := s.differing(ctx)
	if err != nil {
		return err
	}
	if s.opts.Backup != nil && s.seeding.First { // later ones move a difference, which is not worth a whole backup
		next, stop := iter.Pull2(s.opts.Backup)
		defer stop()
		s.backup = &backup{next: next}
	}
	for _, r := range spans {
		if err := s.moveSpan(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// differing are the ranges in which the two sides do not hold the same. An empty target is not compared.
func (s *seeder) differing(ctx context.Context) ([]span, error) {
	all := []span{{from: s.seeding.Next}}
	empty := true
	for _, q := range s.holders {
		rows, err := s.opts.Target.Rows(ctx, export.RowsQuery{Partition: q, Filter: s.targetFilter(all[0]), Numbers: true})
		if err != nil {
			return nil, err
		}
		f, err := rows.Next()
		rows.Close()
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		empty = empty && (err != nil || len(f.Rows) == 0)
	}
	if empty {
		return all, nil
	}
	source, err := s.opts.Source.Digests(ctx, export.DigestsQuery{
		Partition: s.from(), Filter: export.Filter{From: s.seeding.Next, Prefixes: s.opts.Prefixes}, Stored: true, RangeRows: rangeRows, Classes: s.opts.Targets,
	})
	if err != nil {
		return nil, err
	}
	return s.compare(ctx, source)
}

func (s *seeder) targetFilter(r span) export.Filter {
	f := s.filter()
	f.From, f.To = r.from, r.to
	return f
}

// compare asks the holders for the digests of the source's ranges, some at a time.
func (s *seeder) compare(ctx context.Context, source *export.Digests) (out []span, err error) {
	from := s.seeding.Next
	for ranges := source.Ranges; len(ranges) > 0; {
		n := min(len(ranges), export.MaxBounds)
		part := ranges[:n]
		ranges = ranges[n:]
		equal := make([]bool, n)
		for i := range equal {
			equal[i] = true
		}
		for _, q := range s.holders {
			f := s.filter()
			f.From, f.To = from, part[n-1].To
			query := export.DigestsQuery{Partition: q, Filter: f, Stored: true, RangeRows: math.MaxInt32}
			for i := range part[:n-1] {
				query.Bounds = append(query.Bounds, part[i].To)
			}
			d, err := s.opts.Target.Digests(ctx, query)
			if err != nil {
				return nil, err
			}
			if len(d.Ranges) != n {
				return nil, fmt.Errorf("%d digests for %d ranges of partition %s", len(d.Ranges), n, q.ID())
			}
			for i := range part {
				equal[i] = equal[i] && part[i].Of(q.Partition) == d.Ranges[i].Of(0)
			}
		}
		for i := range part {
			if equal[i] {
				for _, sum := range part[i].Sums {
					s.progress.Same += sum.Rows
				}
			} else if k := len(out); k > 0 && bytes.Equal(out[k-1].to, from) && from != nil {
				out[k-1].to = part[i].To
			} else {
				out = append(out, span{from, part[i].To})
			}
			from = part[i].To
		}
	}
	return out, nil
}

// moveSpan walks over the rows of the source and, in step, over those of the holders.
func (s *seeder) moveSpan(ctx context.Context, r span) error {
	source, err := s.frames(ctx, r)
	if err != nil {
		return err
	}
	defer source.Close()
	targets := make([]*export.Cursor, len(s.holders))
	for i, q := range s.holders {
		rows, err := s.opts.Target.Rows(ctx, export.RowsQuery{Partition: q, Filter: s.targetFilter(r), Numbers: true})
		if err != nil {
			return err
		}
		targets[i] = export.NewCursor(rows)
		defer targets[i].Close()
	}
	return s.walk(ctx, r, source, targets)
}

// frames opens the source's rows of a span. The caller closes them.
func (s *seeder) frames(ctx context.Context, r span) (frames, error) {
	if s.backup == nil {
		return s.sourceRows(ctx, s.query(r))
	}
	v := &viaBackup{ctx: ctx, seeder: s, left: r}
	return v, v.begin()
}

func (s *seeder) query(r span) export.RowsQuery {
	return export.RowsQuery{Partition: s.from(), Filter: export.Filter{From: r.from, To: r.to, Prefixes: s.opts.Prefixes}}
}

// sourceRows asks the source's nodes for rows that the seed may take. The caller closes them.
func (s *seeder) sourceRows(ctx context.Context, q export.RowsQuery) (*export.Rows, error) {
	rows, err := s.opts.Source.Rows(ctx, q)
	if err != nil {
		return nil, err
	}
	if err := s.goesOn(rows.Header()); err != nil {
		rows.Close()
		return nil, err
	}
	return rows, nil
}

// goesOn says whether rows of a snapshot may be added to what the seed has: the stream must not have been made anew since.
func (s *seeder) goesOn(h *export.Header) error {
	at, ok := h.Stream(s.opts.Stream)
	if !ok || at.Generation != s.seeding.Position.Generation || at.Epoch != s.seeding.Position.Epoch {
		return fmt.Errorf("%w: stream %q", export.ErrChanged, s.opts.Stream)
	}
	return nil
}

func (s *seeder) walk(ctx context.Context, r span, source frames, targets []*export.Cursor) error {
	for ended := false; !ended; {
		work := make([]changes, len(s.holders))
		covered := r.to
		for range windowFrames {
			f, err := source.Next()
			if errors.Is(err, io.EOF) {
				covered, ended = r.to, true
				break
			}
			if err != nil {
				return err
			}
			if err := s.pace(ctx, f); err != nil {
				return err
			}
			covered = f.Covered
			if err := s.match(ctx, f, r, targets, work); err != nil {
				return err
			}
			if f.Covered == nil {
				covered, ended = r.to, true
				break
			}
		}
		if err := s.change(ctx, work); err != nil {
			return err
		}
		s.seeding.Next = covered
		if at, ok := source.Newest().Stream(s.opts.Stream); ok {
			s.seeding.Newest = at.Position
		}
		s.progress.Elapsed = s.opts.Clock().Sub(s.began)
		s.opts.Progress(s.progress)
		if !ended && s.opts.Clock().Sub(s.stored) >= s.opts.StoreEvery {
			if err := s.store(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

func rowBytes(r *export.Row) int { return len(r.Key) + len(r.Data) + mutation.ValueHeaderBytes }

// pace counts a frame and keeps to the budget.
func (s *seeder) pace(ctx context.Context, f *export.Frame) error {
	n := 0
	for i := range f.Rows {
		n += rowBytes(&f.Rows[i])
	}
	s.progress.Rows += uint64(len(f.Rows))
	s.progress.Bytes += uint64(n)
	for n > 0 && s.limit.Limit() != rate.Inf {
		step := min(n, limitBurst)
		if err := s.limit.WaitN(ctx, step); err != nil {
			return err
		}
		n -= step
	}
	return nil
}

// changes of one holder.
type changes struct {
	lost    [][]byte            // keys of rows that the source never had
	puts    []mutation.Mutation // and removals
	repairs []export.Repair
}

// match pairs the rows of a frame with those of the holders up to where it covers.
func (s *seeder) match(ctx context.Context, f *export.Frame, r span, targets []*export.Cursor, work []changes) error {
	to := f.Covered
	if to == nil {
		to = r.to
	}
	shape := s.opts.Targets
	at := map[int32]int{}
	for i, q := range s.holders {
		at[q.Partition] = i
	}
	for i := range f.Rows {
		row := &f.Rows[i]
		q := keys.PartitionOf(keys.RouteHash(row.Key), shape)
		h, ok := at[q]
		if !ok {
			return fmt.Errorf("row %x belongs to partition %d of the target: it is none of source partition %d of %d", row.Key, q, s.opts.Of.Partition, s.opts.Sources)
		}
		if err := s.before(ctx, h, targets[h], row.Key, &work[h]); err != nil {
			return err
		}
		dst, err := targets[h].Take(row.Key)
		if err != nil {
			return err
		}
		if err := s.add(&work[h], row, dst); err != nil {
			return err
		}
	}
	for h := range targets {
		if err := s.before(ctx, h, targets[h], to, &work[h]); err != nil {
			return err
		}
	}
	return nil
}

// before takes the rows of a holder below a key, which the source does not have. There may be any number of them, so some are changed on the way.
func (s *seeder) before(ctx context.Context, holder int, c *export.Cursor, key []byte, w *changes) error {
	for {
		row, err := c.Peek()
		if err != nil || row == nil || key != nil && bytes.Compare(row.Key, key) >= 0 {
			return err
		}
		c.Skip()
		if err := s.add(w, nil, row); err != nil {
			return err
		}
		if len(w.puts) >= maxChanges {
			if err := s.changeOne(ctx, s.holders[holder], w); err != nil {
				return err
			}
			*w = changes{}
		}
	}
}

func (s *seeder) add(w *changes, src, dst *export.Row) error {
	do, err := s.rules.decide(src, dst)
	if do != leave && dst != nil && s.yields != 0 && dst.Timetag.Cluster() == s.yields && dst.Timetag.Timestamp() > s.shipped {
		w.lost = append(w.lost, dst.Key)
	}
	switch do {
	case put:
		w.puts = append(w.puts, putOf(src))
		s.progress.Put++
	case remove:
		w.puts = append(w.puts, mutation.Mutation{Op: mutation.OpSweep, Key: dst.Key, Timetag: dst.Timetag})
		s.progress.Removed++
	case replace:
		w.repairs = append(w.repairs, export.Repair{
			Key: src.Key, Was: digest.Sum(dst.Data).String(), Put: &export.Stored{ExpireTS: src.ExpireTS, Timetag: src.Timetag, Data: src.Data},
		})
		s.progress.Replaced++
	case leave:
	}
	return err
}

// change makes the changes of all holders, and returns when all are applied.
func (s *seeder) change(ctx context.Context, work []changes) error {
	g, ctx := s.together(ctx)
	for h := range work {
		g.Go(func() error { return s.changeOne(ctx, s.holders[h], &work[h]) })
	}
	return g.Wait()
}

// tellLost hands rows over that are about to give way.
func (s *seeder) tellLost(ctx context.Context, q export.Partition, lost [][]byte) error {
	for len(lost) > 0 && s.opts.Lost != nil {
		n := min(len(lost), export.MaxKeys)
		rows, err := s.opts.Target.Rows(ctx, export.RowsQuery{Partition: q, Keys: lost[:n]})
		if err != nil {
			return err
		}
		lost = lost[n:]
		if err := s.tellAll(rows); err != nil {
			return err
		}
	}
	return nil
}

func (s *seeder) tellAll(rows *export.Rows) error {
	defer rows.Close()
	for {
		f, err := rows.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = s.opts.Lost(f.Rows)
		}
		if err != nil {
			return fmt.Errorf("keep rows that give way: %w", err)
		}
	}
}

func (s *seeder) changeOne(ctx context.Context, q export.Partition, w *changes) error {
	if err := s.tellLost(ctx, q, w.lost); err != nil {
		return err
	}
	g, ctx := s.together(ctx)
	g.SetLimit(4) // requests to one partition
	for len(w.puts) > 0 {
		n, size := 0, 0
		for n < len(w.puts) && size < applyBytes {
			size += len(w.puts[n].Key) + len(w.puts[n].Value) + mutation.ValueHeaderBytes
			n++
		}
		batch := &mutation.Batch{Mutations: w.puts[:n:n]}
		w.puts = w.puts[n:]
		g.Go(func() error {
			_, err := s.opts.Target.Apply(ctx, q, s.opts.Of, batch)
			return err
		})
	}
	for len(w.repairs) > 0 {
		n, size := 0, 0
		for n < min(len(w.repairs), 256) && size < applyBytes {
			size += len(w.repairs[n].Put.Data)
			n++
		}
		part := w.repairs[:n:n]
		w.repairs = w.repairs[n:]
		g.Go(func() error {
			_, err := s.opts.Target.Repair(ctx, export.RepairQuery{Partition: q, Rows: part})
			return err
		})
	}
	return g.Wait()
}
