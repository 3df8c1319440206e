package seed

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/fill"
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
	// Of is the source partition, of a table with Sources partitions or, after splits, a multiple of that. Stream is the stream by which it goes on.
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

	// Loads fills a holder that has never had a row, see package internal/rules/fill. Link names the link for that. None: rows are sent one by one.
	Loads fill.Loads
	Link  string
	// LeastLoadBytes is the size of a holder's rows below which a load would take longer than it saves. None.
	LeastLoadBytes uint64

	// Siblings yields other source partitions of the same holder that wait for a seed with these options, each with its Forked.
	// Shared, which Siblings requires, keeps the holder's digests for them, see siblings.go. None: each resync reads the whole holder.
	Siblings iter.Seq2[int32, bool]
	Shared   *atomic.Pointer[export.Digests]

	// Existing is about the first seed of a link: Refuse.
	Existing Existing
	// OneWay: the target's clients do not write. It has deleted nothing by itself then, so all of the source's rows are taken.
	OneWay bool
	// ReadOnly says that the target's control plane forbids writes. Replace and Refuse then wait until all holders do.
	ReadOnly bool
	// Keep are origins that the target gets by other links: Replace leaves their rows alone, and Refuse accepts what those links bring.
	Keep []uint8
	// Yield, where it is higher than that of the last seed, says that the target was given up meanwhile: its own rows and tombstones give way
	// whatever their timetags. Its clients must not write by then.
	Yield int64
	// Withdrawn says that the target has failed over since then, so that its rows stay.
	Withdrawn bool
	// Number of the seed that the target's control plane asks for, see stream.Seeding. One that was begun under another number is not gone on with.
	Number int64
	// FirstNumber is the Number with which the link was added. 0: all records are of this link.
	FirstNumber int64
	// Resolution is the operator's decision for the seed of that Number, see ErrDiverged. None.
	Resolution metaapi.Resolution
	// DecidedFor returns the history of the source for which Resolution, Yield or Replace may remove
	// rows, nil if it is not known. It is called only if one of them would. None.
	DecidedFor func(context.Context) (*admin.SourceHistory, error)
	// Forked says that the stream has shown two histories under the same positions.
	Forked bool
	// Renew has the source restart its stream in a generation above the given one. None.
	Renew func(ctx context.Context, above uint32) error
	// Advance has the source move its timestamps past one that it gave before a rollback. None.
	Advance func(ctx context.Context, past hlc.Timestamp) error
	// Lost is told of rows of the target that give way and that the source never had, before they do; of some it may be told again. After an error
	// they stay. None.
	Lost func([]export.Row) error

	// InTurn has requests made one after the other, on the goroutine that calls Run: for those who step what answers them.
	InTurn bool

	BytesPerSecond int           // of rows read from the source: unbounded
	ResumeWithin   time.Duration // an interrupted seed that began longer ago begins anew: 72 h
	StoreEvery     time.Duration // between two notes of how far it has come, which an interrupted seed goes on from: 5 s
	Clock          func() time.Time
	Logger         *slog.Logger // discards
	// Progress is told now and then, on one goroutine. None.
	Progress func(Progress)
}

// Progress is how far a seed has come.
type Progress struct {
	Rows     uint64 // of the source that were looked at
	Bytes    uint64 // of these rows, and of the hashes that were read to find them
	Same     uint64 // rows that were found equal, and not moved
	Spared   uint64 // rows that came out of Options.Backup
	Put      uint64 // were sent; those that the target had meanwhile are among them
	Removed  uint64
	Replaced uint64
	Elapsed  time.Duration
	// Total estimates what Bytes will come to, for so many source partitions. It is 0 unless the target was empty.
	Total      uint64
	Partitions int
}

// String is for people.
func (p Progress) String() string {
	switch {
	case p.Bytes == 0 && p.Total > 0:
		return fmt.Sprintf("about %s to copy", units.Bytes(p.Total))
	case p.Rows+p.Bytes+p.Same+p.Removed == 0:
		return fmt.Sprintf("nothing copied in %s", p.Elapsed.Round(time.Millisecond))
	case p.Rows == 0 && p.Bytes > 0:
		return fmt.Sprintf("%s in %s", units.Bytes(p.Bytes), p.Elapsed.Round(time.Millisecond))
	}
	perSecond := float64(p.Rows) / max(p.Elapsed.Seconds(), 1e-3)
	text := fmt.Sprintf("%s (%d bytes) in %s, %.0f rows/s: %d put, %d removed, %d replaced, %d already equal",
		units.Plural(p.Rows, "row"), p.Bytes, p.Elapsed.Round(time.Millisecond), perSecond, p.Put, p.Removed, p.Replaced, p.Same)
	if p.Spared > 0 {
		text += fmt.Sprintf("; %d came from a backup", p.Spared)
	}
	return text
}

// ErrExisting: the target has rows, and is to be empty for a first seed.
var ErrExisting = errcode.New(errcode.ExistingRows, "the target already has rows: set on_existing: replace or merge")

// ErrNotRestored: one of the two tables is to have been restored, and neither was.
var ErrNotRestored = errcode.New(errcode.ExistingRows, "neither table was restored: set on_existing: refuse or merge")

// ErrNoStream: the source does not publish the stream, or its table is another one by now.
var ErrNoStream = errcode.New(errcode.LinkOutdated, "the source does not publish the stream")

// ErrOtherRows: the link has another filter at the source.
var ErrOtherRows = errcode.New(errcode.LinkOutdated, "the source publishes with a different row filter than this link expects")

// ErrWritable: the target was given up, and its clients still write.
var ErrWritable = errors.New("cannot resync for failback: the target still accepts client writes")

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
		return Result{}, fmt.Errorf("sync partition %d of the source table: %w", opts.Of.Partition, err)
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
	lineage  *lineage
	rules    rules
	reading  []*export.Rows // by holder: the rows of the span at hand
	backup   *backup        // nil: all rows come from the source's nodes
	resumed  bool
	relinked bool // see startsOver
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
)

func newSeeder(opts Options) *seeder {
	opts.Existing = cmp.Or(opts.Existing, Refuse)
	opts.ResumeWithin = cmp.Or(opts.ResumeWithin, 72*time.Hour)
	opts.StoreEvery = cmp.Or(opts.StoreEvery, 5*time.Second)
	if opts.Clock == nil {
		opts.Clock = time.Now
	}
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	if opts.Progress == nil {
		opts.Progress = func(Progress) {}
	}
	s := &seeder{opts: opts, limit: rate.NewLimiter(rate.Inf, 0), began: opts.Clock()}
	if opts.BytesPerSecond > 0 {
		s.limit = rate.NewLimiter(rate.Limit(opts.BytesPerSecond), limitBurst)
	}
	s.setSources(opts.Sources)
	return s
}

// setSources sets the source's partition count, and with it the holders.
func (s *seeder) setSources(count int32) {
	s.opts.Sources, s.holders = count, nil
	for _, q := range (position.Shape{Sources: count, Targets: s.opts.Targets}).Holders(s.opts.Of.Partition) {
		s.holders = append(s.holders, export.Partition{Table: s.opts.Table, Partition: q, Count: s.opts.Targets})
	}
}

func (s *seeder) run(ctx context.Context) error {
	err := s.open(ctx)
	if err == nil && s.mayFill() {
		err = s.fill(ctx)
	}
	if err == nil && !s.bringsNothing() {
		err = s.move(ctx)
	}
	if err != nil {
		return err
	}
	s.seeding.Done, s.seeding.First, s.seeding.Next = true, false, nil
	if s.lineage.resolution != "" {
		s.seeding.Resolved = s.opts.Number
	}
	return s.store(ctx)
}

// open begins or resumes the seed, and stores its record at the holders.
func (s *seeder) open(ctx context.Context) error {
	source, heads, err := s.headers(ctx)
	if err != nil {
		return err
	}
	s.lineage = compareLineage(&s.opts, source, heads)
	if err := s.checkReadOnly(); err != nil {
		return err
	}
	if s.relinked, err = s.startsOver(ctx); err != nil {
		return err
	}
	if err := s.yield(source, heads); err != nil {
		return err
	}
	if err := s.checkDecision(ctx); err != nil {
		return err
	}
	if err := s.begin(ctx, source, heads); err != nil {
		return err
	}
	s.seeding.Version = s.version(heads)
	return s.store(ctx)
}

// vector is up to when the source has everything of each cluster. What it had of another table of the target's, which this one has replaced or was replaced
// by for a while, says nothing about this one.
func (s *seeder) vector(source *export.Header, target uint8) map[uint8]hlc.Timestamp {
	v := source.VectorFor(s.opts.Prefixes)
	if source.Receives(target) != s.opts.Table || slices.ContainsFunc(s.lineage.heads, source.HoldsPredecessor) {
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
		if yielded < s.opts.Yield && !s.opts.Withdrawn && !s.keeps() {
			s.yields, s.shipped = h.Cluster, s.vector(source, h.Cluster)[h.Cluster]
		}
	}
	if s.yields != 0 && source.Follows { // rows that would have to give way here, and would come back there
		return fmt.Errorf("source partition %s is still ingesting a bulk load that the target already has: wait for it, or cancel it", s.from().ID())
	}
	for _, h := range heads {
		switch {
		case s.yields == 0:
		case h.ReadOnly == "":
			return fmt.Errorf("%w: partition %d", ErrWritable, h.Partition)
		case h.Loading: // its rows would come after the seed, and stay
			return fmt.Errorf("cannot resync for failback: a bulk load into target partition %d is running; wait for it, or cancel it", h.Partition)
		}
	}
	return nil
}

// yieldedAt is the Yield of the newest seed that has ended at a holder, whatever was begun there since.
func (s *seeder) yieldedAt(h *export.Header) int64 {
	last := h.LastSeed(s.lineage.source) // a new table at the source does not undo a failback
	switch {
	case last == nil && h.HoldsPredecessor(s.lineage.source):
		return s.opts.Yield
	case last == nil:
		return 0
	case last.Done:
		return last.Yield
	}
	return last.Yielded
}

func (s *seeder) from() export.Partition {
	return export.Partition{Table: s.opts.Of.Table, Partition: s.opts.Of.Partition, Count: s.opts.Sources}
}

func (s *seeder) heads(ctx context.Context) ([]*export.Header, error) {
	var out []*export.Header
	for _, q := range s.holders {
		h, err := export.Head(ctx, s.opts.Target, q)
		if err != nil {
			return nil, err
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
	if err := s.checkLineage(ctx, at); err != nil {
		return err
	}
	first, restored := s.first(heads) || s.lineage.intended, hlc.Timestamp(0)
	if first && !s.rejoins() && s.opts.Existing == Restored {
		if restored = source.Restored; restored == 0 && heads[0].Restored == 0 {
			return ErrNotRestored
		}
	}
	old := s.interrupted(heads)
	if old != nil && old.Restored == restored && s.mayResume(old, at) {
		s.seeding, s.resumed = *old, true
		s.seeding.Newest, s.seeding.Trail, s.seeding.Lineage = at, trailOf(source), s.record()
		s.setRules(heads)
		return nil
	}
	s.seeding = stream.Seeding{
		Source: s.opts.Of, Partitions: s.opts.Sources, Prefixes: s.opts.Prefixes,
		Position: at, Newest: at, Trail: trailOf(source), Closed: source.Closed, Vector: stream.VectorOf(s.vector(source, heads[0].Cluster)), Restored: restored, First: first,
		Yield: s.opts.Yield, Yielded: s.yielded, Number: s.opts.Number, Lineage: s.record(), WasEmpty: first && s.wasEmpty(),
	}
	if begun := s.firstBegun(heads); begun != 0 && !s.rejoins() {
		s.seeding.Begun = begun // what came since is of this link, and of attempts that did not end
		s.setRules(heads)
		return nil
	}
	s.seeding.Begun = 1 // a target that has never stored anything has no clock yet
	for _, h := range heads {
		s.seeding.Begun = max(s.seeding.Begun, h.HLC)
	}
	if s.initial() && s.opts.Existing == Refuse {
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
			if k := &h.Seeds[i]; k.Source == s.opts.Of && k.First && !s.superseded(k) && k.Begun != 0 && (begun == 0 || k.Begun < begun) {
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
	if old.MissedSplit || s.lineage.replaced || s.lineage.source.Forgot(old.Closed) || old.Trail.Forks(s.lineage.source.Trail) {
		return false
	}
	return old.Position.Generation == at.Generation && old.Position.Epoch == at.Epoch && old.Position.Compare(at) <= 0 &&
		old.Partitions == s.opts.Sources && old.Yield == s.opts.Yield && old.Number == s.opts.Number && samePrefixes && age < s.opts.ResumeWithin
}

// first says whether some holder was never seeded from this source, or starts over.
func (s *seeder) first(heads []*export.Header) bool {
	return slices.ContainsFunc(heads, func(h *export.Header) bool {
		i := slices.IndexFunc(h.Seeds, func(k stream.Seeding) bool { return k.Source == s.opts.Of })
		return i < 0 || h.Seeds[i].First || s.superseded(&h.Seeds[i])
	})
}

// initial reports whether the seed is the one that Options.Existing is about.
func (s *seeder) initial() bool { return s.seeding.First && !s.rejoins() }

// filter is the rows of a target partition that the seed is about.
func (s *seeder) filter() export.Filter {
	return export.Filter{Of: s.opts.Sources, Is: s.opts.Of.Partition, Prefixes: s.opts.Prefixes}
}

func (s *seeder) setRules(heads []*export.Header) {
	none := func(uint8) hlc.Timestamp { return 0 }
	first, discards := s.initial(), s.discards()
	histories := slices.Clone(s.seeding.Histories)
	for _, h := range heads {
		histories = append(histories, h.Histories()...)
	}
	s.rules = rules{
		source:    s.opts.Of.Cluster,
		histories: histories,
		removable: s.seeding.Bound,
		overruled: func(origin uint8) hlc.Timestamp {
			bound := hlc.Timestamp(0)
			if origin == s.yields && origin != 0 {
				bound = hlc.MaxTimestamp
			}
			switch { // where rows are refused, what is there are tombstones and expired rows
			case discards && !slices.Contains(s.opts.Keep, origin):
				bound = max(bound, s.seeding.Begun, s.seeding.Bound(origin))
			case !first || s.opts.Existing == Merge || s.opts.Existing == Restored || slices.Contains(s.opts.Keep, origin):
			case s.opts.Existing == Refuse && len(s.opts.Keep) > 0 && origin != s.opts.Of.Cluster && origin != heads[0].Cluster:
				// another link may have brought the row, see refuseExisting
			case origin != s.opts.Of.Cluster:
				bound = max(bound, s.seeding.Begun)
			default: // of a table that was linked before this one, which may have been restored to an older state
				bound = max(bound, s.seeding.Bound(origin))
			}
			return bound
		},
		deleted: none,
	}
	if !discards {
		s.rules.salvaged = stream.Origin{Cluster: s.yields, Closed: min(s.shipped, s.lineage.source.Salvaged)}
	}
	switch {
	case !first:
		s.rules.sourceSeeds = s.lineage.source.Witnesses(heads...)
	case s.opts.Existing == Merge && s.seeding.WasEmpty && s.lineage.source.ReadOnly == "":
		// There is nothing to merge, and the source may have deleted rows since an earlier attempt has brought them.
	case s.opts.Existing == Merge:
		s.rules.removable = none
	case s.opts.Existing == Restored: // what the table that one of them replaces had seen does not count
		s.rules.removable = func(uint8) hlc.Timestamp { return s.seeding.Restored }
		s.rules.deleted = func(uint8) hlc.Timestamp { return heads[0].Restored }
		s.rules.histories = nil
		return
	}
	source := []*export.Header{s.lineage.source}
	// A copy has kept no tombstones for a source that is new to it.
	if s.lineage.source.ReadOnly == "" && !s.lineage.lost && (!first || !s.opts.OneWay) {
		s.rules.refilled, s.rules.pending = standbyOf(heads, source), resyncingFrom(s.lineage.source)
	}
	if first || discards || s.opts.OneWay || s.yields != 0 {
		return // the target has deleted nothing, or nothing that counts
	}
	s.rules.sourceStandby, s.rules.targetStandby = standbyOf(source, heads), s.rules.refilled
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
	maps.DeleteFunc(seen, func(_ uint8, closed hlc.Timestamp) bool { return closed == 0 })
	s.rules.targetSeeds = []stream.Seeding{s.seeding}
	s.seeding.Held = stream.VectorOf(seen)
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
