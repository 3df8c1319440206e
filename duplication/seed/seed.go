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

// A holder is a target partition that can get rows of the source partition. heads are the holders'
// headers. In a header, Seeds are the partition's sync records, and ReadOnly is "" if clients may
// write. A position's Generation and Epoch change when the source restarts its stream, or is
// recovered by force.

// Reader reads partitions. A *export.Client is one.
type Reader interface {
	Rows(ctx context.Context, q export.RowsQuery) (*export.Rows, error)
	Digests(ctx context.Context, q export.DigestsQuery) (*export.Digests, error)
}

// Target is the cluster that receives the rows. A *export.Client is one.
type Target interface {
	Reader
	Apply(ctx context.Context, p export.Partition, src stream.PartitionOf, b *mutation.Batch) (*export.Applied, error)
	Seed(ctx context.Context, p export.Partition, s *stream.Seeding) error
	Repair(ctx context.Context, q export.RepairQuery) (*export.RepairAnswer, error)
}

// Existing says what an initial sync does with the rows that the target had before it was linked.
type Existing string

// The policies for existing rows.
const (
	Refuse  Existing = "refuse"  // the sync fails if there are any
	Replace Existing = "replace" // they are removed, or replaced by the source's
	Merge   Existing = "merge"   // they stay; of two rows, that with the larger timetag wins
	// Restored is for a source or target that was restored to an older state, which then decides about all writes up to
	// the restore. Later writes are merged. Each side may be synced from the other, in any order.
	Restored Existing = "restored"
)

// Options configures a sync. The fields up to Targets are required, and the others are optional.
type Options struct {
	Source Reader
	Target Target
	// Of is the source partition. Its table has Sources partitions, or after splits a multiple of that.
	Of      stream.PartitionOf
	Sources int32
	Stream  string // that brings the source's writes after the sync
	// Table is the id of the target's table, which has Targets partitions.
	Table   int32
	Targets int32

	// Prefixes are those of the hash keys that the link duplicates; none = all.
	Prefixes [][]byte

	// Backup yields the rows of a backup of the source partition in key order, each valid until the next. An initial
	// sync takes from it the rows that the source still has, and continues without it after an error.
	Backup iter.Seq2[export.Row, error]

	// Loads fills a holder that has never had a row; see package internal/rules/fill. Without it, rows are sent one by one.
	Loads fill.Loads
	Link  string // the link's name, for Loads
	// LeastLoadBytes is the size of a holder's rows below which a load would take longer than it saves.
	LeastLoadBytes uint64

	// Siblings yields the holder's other source partitions that wait for a sync with these options, each with its Forked.
	// It requires Shared, which keeps the holder's digests for them; see siblings.go. Without it, each resync reads the whole holder.
	Siblings iter.Seq2[int32, bool]
	Shared   *atomic.Pointer[export.Digests]

	// Existing applies to the link's initial sync; "" = Refuse.
	Existing Existing
	// OneWay says that the target's clients do not write. The target has then deleted nothing, so all of the source's rows are copied.
	OneWay bool
	// ReadOnly says that the target's control plane forbids writes. Replace and Refuse then wait until all holders do.
	ReadOnly bool
	// Keep has the clusters that the target receives by other links. Replace leaves their rows, and Refuse accepts them.
	Keep []uint8
	// Yield is the id of the target's latest failback. If it is above that of the last sync, this sync rolls back the
	// target's own rows and tombstones, whatever their timetags. The target must be read-only by then.
	Yield int64
	// Withdrawn says that the target has failed over since that failback, so that its rows stay.
	Withdrawn bool
	// Number is the id of the sync that the target's control plane requests. An attempt with another id is not resumed.
	Number int64
	// FirstNumber is the Number with which the link was added; 0 = all records are of this link.
	FirstNumber int64
	// Resolution is the operator's decision for the sync with that Number; see ErrDiverged.
	Resolution metaapi.Resolution
	// DecidedFor returns the history of the source for which Resolution, Yield or Replace may remove
	// rows, nil if it is not known. It is called only if one of them would.
	DecidedFor func(context.Context) (*admin.SourceHistory, error)
	// Forked says that the stream has shown two histories under the same positions.
	Forked bool
	// Renew makes the source restart its stream in a generation above the given one.
	Renew func(ctx context.Context, above uint32) error
	// Advance makes the source move its timestamps past one that it gave before a rollback.
	Advance func(ctx context.Context, past hlc.Timestamp) error
	// Lost gets the target's rows that the source never had, before a failback rolls them back. It may get a row
	// more than once. After an error the rows stay.
	Lost func([]export.Row) error

	// InTurn makes all requests one after the other, on the goroutine that calls Run, as a simulation needs.
	InTurn bool

	BytesPerSecond int           // of rows read from the source; 0 = unbounded
	ResumeWithin   time.Duration // an interrupted sync that began longer ago starts again; 0 = 72 h
	StoreEvery     time.Duration // how often the progress is stored; 0 = 5 s
	Clock          func() time.Time
	Logger         *slog.Logger
	// Progress is called now and then, on one goroutine.
	Progress func(Progress)
}

// Progress counts the work of a sync so far.
type Progress struct {
	Rows     uint64 // of the source that were read
	Bytes    uint64 // of these rows, and of the hashes that were read to find them
	Same     uint64 // rows that were found equal, and not copied
	Spared   uint64 // rows that were taken from Options.Backup
	Put      uint64 // rows that were sent, including those that the stream has brought meanwhile
	Removed  uint64
	Replaced uint64
	Elapsed  time.Duration
	// Total estimates what Bytes will come to, for so many source partitions. It is 0 unless the target was empty.
	Total      uint64
	Partitions int
}

// String describes the progress for a status or a log.
func (p Progress) String() string {
	switch {
	case p.Bytes == 0 && p.Total > 0:
		return fmt.Sprintf("about %s to copy", units.Bytes(p.Total))
	case p.Rows+p.Bytes+p.Same+p.Removed == 0:
		return fmt.Sprintf("nothing copied in %s", p.Elapsed.Round(time.Millisecond))
	case p.Rows == 0 && p.Bytes > 0: // a load counts only bytes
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

// ErrExisting is wrapped if the target has rows, and an initial sync requires it to be empty.
var ErrExisting = errcode.New(errcode.ExistingRows, "the target already has rows: set on_existing: replace or merge")

// ErrNotRestored is returned if Options.Existing is Restored, and neither table was restored.
var ErrNotRestored = errcode.New(errcode.ExistingRows, "neither table was restored: set on_existing: refuse or merge")

// ErrNoStream is wrapped if the source does not publish the stream, or has replaced its table.
var ErrNoStream = errcode.New(errcode.LinkOutdated, "the source does not publish the stream")

// ErrOtherRows is wrapped if the link has another filter at the source.
var ErrOtherRows = errcode.New(errcode.LinkOutdated, "the source publishes with a different row filter than this link expects")

// ErrWritable is wrapped if a failback would roll back a target that still accepts writes.
var ErrWritable = errors.New("cannot resync for failback: the target still accepts client writes")

// Result describes a finished sync.
type Result struct {
	Progress
	Position stream.Position // that the target has stored
	Closed   hlc.Timestamp
	Resumed  bool // it has continued an earlier attempt
}

// Run syncs one source partition. After a success, every target partition that can get its rows has stored the
// position. After an error it can be run again. An error that wraps export.ErrChanged means that either side has
// changed meanwhile, and asks for that.
func Run(ctx context.Context, opts Options) (Result, error) {
	s := newSeeder(opts)
	err := s.run(ctx)
	s.progress.Elapsed = s.opts.Clock().Sub(s.began)
	if err != nil {
		return Result{}, fmt.Errorf("sync partition %d of the source table: %w", opts.Of.Partition, err)
	}
	return Result{Progress: s.progress, Position: s.record.Position, Closed: s.record.Closed, Resumed: s.resumed}, nil
}

// seeder is one attempt of a sync.
type seeder struct {
	opts    Options
	holders []export.Partition // the target partitions that can get the source partition's rows
	limit   *rate.Limiter
	// record is what the holders store of this sync, and have in their headers' Seeds. Begun is the target's time at
	// its start, Next the key to resume at, and First says that it is an initial sync. Vector and Bound give, by
	// origin, the timestamp up to which the source's snapshot has all writes. Number and Yield are as in Options.
	record           stream.Seeding
	rollbackOrigin   uint8         // the target's cluster if a failback rolls its writes back, else 0
	finishedFailback int64         // the highest failback id for which all holders have finished a sync
	sourceHasUpTo    hlc.Timestamp // up to when the source has the writes of rollbackOrigin
	lineage          *lineage
	rules            rules
	holderRows       []*export.Rows // by holder: its hashes of the current span
	backup           *backup        // nil: all rows come from the source's nodes
	resumed          bool           // this attempt continues the record of an earlier one
	relinked         bool           // the link was added again, and needs another initial sync
	began            time.Time
	storedAt         time.Time // when the record was last stored
	progress         Progress
}

const (
	// windowFrames are read before their changes are applied, to all holders at once.
	windowFrames = 4
	// applyBytes is about what one request stores.
	applyBytes = 512 << 10
	// maxChanges bounds the pending removals of a holder.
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

// run opens the sync, copies the rows by a load or one by one, and marks the record as done at all holders.
func (s *seeder) run(ctx context.Context) error {
	err := s.open(ctx)
	if err == nil && s.mayUseLoad() {
		err = s.fill(ctx)
	}
	if err == nil && !s.bringsNothing() {
		err = s.copyDifferences(ctx)
	}
	if err != nil {
		return err
	}
	s.record.Done = true
	s.record.First = false
	s.record.Next = nil
	if s.lineage.resolution != "" { // the operator's decision is now carried out
		s.record.Resolved = s.opts.Number
	}
	return s.storeRecord(ctx)
}

// open reads the headers of both sides, checks that the sync may run, begins or resumes it, and stores its record at
// the holders.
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
	if err := s.planRollback(source, heads); err != nil {
		return err
	}
	if err := s.checkDecision(ctx); err != nil {
		return err
	}
	if err := s.begin(ctx, source, heads); err != nil {
		return err
	}
	s.record.Version = newestVersion(heads, s.opts.Of)
	return s.storeRecord(ctx)
}

// sourceVector returns, by origin, the timestamp up to which the source has all of that origin's writes. It leaves out
// the target's cluster if the source receives another table from there, or has received a table that this one has
// replaced (HoldsPredecessor). Such a timestamp says nothing about this table's writes.
func (s *seeder) sourceVector(source *export.Header, target uint8) map[uint8]hlc.Timestamp {
	v := source.VectorFor(s.opts.Prefixes)
	if source.Receives(target) != s.opts.Table || slices.ContainsFunc(s.lineage.holderHeads, source.HoldsPredecessor) {
		delete(v, target)
	}
	return v
}

// planRollback finds out whether this sync is a failback that rolls back the target's own writes: it is if a holder has
// not finished a sync for Options.Yield yet, unless the rows are to stay. It refuses a rollback while a client or a
// bulk load could still add rows after it.
func (s *seeder) planRollback(source *export.Header, heads []*export.Header) error {
	for i, h := range heads {
		finished := s.finishedFailbackAt(h)
		s.finishedFailback = min(s.finishedFailback, finished)
		if i == 0 {
			s.finishedFailback = finished
		}
		if finished < s.opts.Yield && !s.opts.Withdrawn && !s.keepsOwnWrites() {
			s.rollbackOrigin, s.sourceHasUpTo = h.Cluster, s.sourceVector(source, h.Cluster)[h.Cluster]
		}
	}
	// Follows says that the source is still ingesting another cluster's bulk load. The load's rows
	// would be rolled back here, and then appear at the source.
	if s.rollbackOrigin != 0 && source.Follows {
		return fmt.Errorf("source partition %s is still ingesting a bulk load that the target already has: wait for it, or cancel it", s.sourcePartition().ID())
	}
	for _, h := range heads {
		switch {
		case s.rollbackOrigin == 0: // no rollback
		case h.ReadOnly == "":
			return fmt.Errorf("%w: partition %d", ErrWritable, h.Partition)
		case h.Loading: // its rows would come after the sync, and stay
			return fmt.Errorf("cannot resync for failback: a bulk load into target partition %d is running; wait for it, or cancel it", h.Partition)
		}
	}
	return nil
}

// finishedFailbackAt returns the failback id of the newest sync that has finished at a holder, also if another has
// begun since.
func (s *seeder) finishedFailbackAt(h *export.Header) int64 {
	last := h.LastSeed(s.lineage.source) // the newest record, also of an earlier source table: a new one does not undo a failback
	switch {
	case last == nil && h.HoldsPredecessor(s.lineage.source):
		return s.opts.Yield // the sync of a new source table has overwritten the record, so assume that the failback is done
	case last == nil:
		return 0
	case last.Done:
		return last.Yield
	}
	return last.Yielded // what had finished when this unfinished sync began
}

func (s *seeder) sourcePartition() export.Partition {
	return export.Partition{Table: s.opts.Of.Table, Partition: s.opts.Of.Partition, Count: s.opts.Sources}
}

// holderHeaders reads the header of each holder.
func (s *seeder) holderHeaders(ctx context.Context) ([]*export.Header, error) {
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

// begin resumes an interrupted sync if it can, and otherwise makes a new record from the source's header. Either way it
// sets the rules.
func (s *seeder) begin(ctx context.Context, source *export.Header, heads []*export.Header) error {
	published, ok := source.Stream(s.opts.Stream)
	if !ok {
		return fmt.Errorf("%w %q: apply the link at cluster %s", ErrNoStream, s.opts.Stream, source.ClusterName)
	}
	// The clusters get a new filter one after the other. Rows that only one filter includes would be missed, or taken for deleted.
	if published.Carries != string(bytes.Join(s.opts.Prefixes, []byte{0})) { // Carries is the stream's prefixes, joined by zero bytes
		return fmt.Errorf("%w: apply the link at both clusters", ErrOtherRows)
	}
	at := published.Position
	if err := s.checkLineage(ctx, at); err != nil {
		return err
	}
	first := s.isFirstSync(heads) || s.lineage.restoreWins // a restored table starts the link anew
	var restored hlc.Timestamp                             // when the source's table was restored, if that decides this sync
	if first && !s.rejoinsAfterLoss() && s.opts.Existing == Restored {
		if restored = source.Restored; restored == 0 && heads[0].Restored == 0 {
			return ErrNotRestored
		}
	}
	// An attempt for another restore has judged its rows by another time, and is not resumed.
	interrupted := s.interruptedRecord(heads)
	if interrupted != nil && interrupted.Restored == restored && s.mayResume(interrupted, at) {
		s.record, s.resumed = *interrupted, true
		s.record.Newest = at // Position stays that of the first snapshot
		s.record.Trail = trailOf(source)
		s.record.Lineage = s.lineageRecord()
		s.setRules(heads)
		return nil
	}
	s.record = stream.Seeding{
		Source: s.opts.Of, Partitions: s.opts.Sources, Prefixes: s.opts.Prefixes,
		Position: at, Newest: at, Trail: trailOf(source), Closed: source.Closed, Vector: stream.VectorOf(s.sourceVector(source, heads[0].Cluster)), Restored: restored, First: first,
		Yield: s.opts.Yield, Yielded: s.finishedFailback, Number: s.opts.Number, Lineage: s.lineageRecord(), WasEmpty: first && s.wasEmpty(),
	}
	if begun := s.initialSyncStart(heads); begun != 0 && !s.rejoinsAfterLoss() {
		// An earlier attempt of the initial sync has checked on_existing. Its start stays, so that
		// the rows which it has copied are not mistaken for rows from before the link.
		s.record.Begun = begun
		s.setRules(heads)
		return nil
	}
	s.record.Begun = 1 // a target that has never stored anything has no clock yet
	for _, h := range heads {
		s.record.Begun = max(s.record.Begun, h.HLC)
	}
	if s.onExistingApplies() && s.opts.Existing == Refuse {
		if err := s.refuseExisting(ctx); err != nil {
			return err
		}
	}
	s.setRules(heads)
	return nil
}

// initialSyncStart returns when the first attempt of the link's initial sync began, or 0 if that sync has finished at
// all holders.
func (s *seeder) initialSyncStart(heads []*export.Header) (begun hlc.Timestamp) {
	for _, h := range heads {
		for i := range h.Seeds {
			record := &h.Seeds[i]
			ofInitialSync := record.Source == s.opts.Of && record.First && !s.superseded(record) // finishing clears First
			if ofInitialSync && record.Begun != 0 && (begun == 0 || record.Begun < begun) {
				begun = record.Begun
			}
		}
	}
	return begun
}

// interruptedRecord returns the record of a sync that has begun at all holders and is unfinished, with the progress of
// the slowest. It is nil if there is none, or the holders have records of different attempts.
func (s *seeder) interruptedRecord(heads []*export.Header) *stream.Seeding {
	var slowest *stream.Seeding
	for _, h := range heads {
		i := slices.IndexFunc(h.Seeds, func(record stream.Seeding) bool { return record.Source == s.opts.Of })
		if i < 0 {
			return nil
		}
		record := h.Seeds[i]
		switch {
		case record.Done: // finished here: the others decide
			continue
		case slowest == nil:
			slowest = &record
		case record.Begun != slowest.Begun || !slices.Equal(record.Vector, slowest.Vector) || record.Position != slowest.Position:
			return nil // of two attempts
		case bytes.Compare(record.Next, slowest.Next) < 0:
			slowest = &record
		}
	}
	return slowest
}

// mayResume reports whether an interrupted sync can continue with the source at a position: the source still has the
// same history and stream, the request and the filter are the same, and the sync is not too old.
func (s *seeder) mayResume(old *stream.Seeding, at stream.Position) bool {
	samePrefixes := slices.EqualFunc(old.Prefixes, s.opts.Prefixes, bytes.Equal)
	age := s.opts.Clock().Sub(max(old.Begun, old.Closed).Time())
	snapshotLost := s.lineage.sourceReplaced || s.lineage.source.Forgot(old.Closed) || old.Trail.Forks(s.lineage.source.Trail)
	if old.MissedSplit || snapshotLost { // after a missed split, the record's position is unusable
		return false
	}
	sameStream := old.Position.Generation == at.Generation && old.Position.Epoch == at.Epoch && old.Position.Compare(at) <= 0
	sameRequest := old.Partitions == s.opts.Sources && old.Yield == s.opts.Yield && old.Number == s.opts.Number
	return sameStream && sameRequest && samePrefixes && age < s.opts.ResumeWithin
}

// isFirstSync reports whether some holder has never finished a sync from this source partition, or starts over.
func (s *seeder) isFirstSync(heads []*export.Header) bool {
	return slices.ContainsFunc(heads, func(h *export.Header) bool {
		i := slices.IndexFunc(h.Seeds, func(k stream.Seeding) bool { return k.Source == s.opts.Of })
		return i < 0 || h.Seeds[i].First || s.superseded(&h.Seeds[i])
	})
}

// onExistingApplies reports whether this is the initial sync, to which Options.Existing applies. A first sync after
// either cluster has lost a table that they shared is not.
func (s *seeder) onExistingApplies() bool { return s.record.First && !s.rejoinsAfterLoss() }

// filter selects the rows of a target partition that belong to the source partition and to the link.
func (s *seeder) filter() export.Filter {
	return export.Filter{Of: s.opts.Sources, Is: s.opts.Of.Partition, Prefixes: s.opts.Prefixes}
}

// setRules derives the rules for each key (S4) from the kind of sync, and from what each side has seen.
func (s *seeder) setRules(heads []*export.Header) {
	seenNothing := func(uint8) hlc.Timestamp { return 0 }
	initial, discards := s.onExistingApplies(), s.discards()
	histories := slices.Clone(s.record.Histories) // the holes that either side knows (S6)
	for _, h := range heads {
		histories = append(histories, h.Histories()...)
	}
	s.rules = rules{
		sourceCluster:  s.opts.Of.Cluster,
		holes:          histories,
		sourceSeenUpTo: s.record.Bound,
		overruledUpTo:  func(origin uint8) hlc.Timestamp { return s.overruledUpTo(origin, heads[0].Cluster, initial, discards) },
		targetSeenUpTo: seenNothing,
	}
	if !discards { // a failback keeps the writes that the source had received, and may have lost in a merge of damaged replicas
		s.rules.salvaged = stream.Origin{Cluster: s.rollbackOrigin, Closed: min(s.sourceHasUpTo, s.lineage.source.Salvaged)}
	}
	switch {
	case !initial: // a resync: a row that the source has had, and now lacks, was deleted
		s.rules.sourceRecords = s.lineage.source.Witnesses(heads...) // the records that may prove that the source has had a row
	case s.opts.Existing == Merge && s.record.WasEmpty && s.lineage.source.ReadOnly == "":
		// The target began empty, so it has no earlier rows to keep. The writer may have deleted
		// rows since an earlier attempt copied them, so sourceSeenUpTo stays, and removes those.
	case s.opts.Existing == Merge: // the source's lack of a row removes nothing
		s.rules.sourceSeenUpTo = seenNothing
	case s.opts.Existing == Restored: // a restored side decides about all writes up to its restore, whatever its predecessor had seen
		s.rules.sourceSeenUpTo = func(uint8) hlc.Timestamp { return s.record.Restored }
		s.rules.targetSeenUpTo = func(uint8) hlc.Timestamp { return heads[0].Restored }
		s.rules.holes = nil
		return
	}
	source := []*export.Header{s.lineage.source}
	// A writer with an intact history restores the rows that its standby lacks (S4). That excludes the initial sync of
	// a one-way target, which has kept no tombstones for a source that is new to it.
	if s.lineage.source.ReadOnly == "" && !s.lineage.sourceLostHistory && (!initial || !s.opts.OneWay) {
		s.rules.standbyToRefill, s.rules.sourceResyncsFrom = standbyOf(heads, source), resyncingFrom(s.lineage.source)
	}
	if initial || discards || s.opts.OneWay || s.rollbackOrigin != 0 {
		// No row that the target lacks counts as deleted, so all are copied: the target has not had
		// the source's rows yet, has no clients that delete, or is to become a copy of the source.
		return
	}
	s.rules.sourceStandby, s.rules.targetStandby = standbyOf(source, heads), s.rules.standbyToRefill
	targetSeen := commonVector(heads, s.opts.Prefixes)
	s.rules.targetRecords = []stream.Seeding{s.record}
	s.record.Held = stream.VectorOf(targetSeen) // what the holders have seen at the start, which stays valid during the sync
	s.rules.targetSeenUpTo = func(origin uint8) hlc.Timestamp { return targetSeen[origin] }
}

// overruledUpTo returns the timestamp up to which the target's rows of an origin lose against the source, whatever their
// timetags: all of the target's own in a failback, and those from before a discard or before an initial sync that replaces
// them. With Refuse, the latter can only be tombstones and expired rows.
func (s *seeder) overruledUpTo(origin, target uint8, initial, discards bool) hlc.Timestamp {
	if origin == s.rollbackOrigin && origin != 0 {
		return hlc.MaxTimestamp
	}
	switch {
	case slices.Contains(s.opts.Keep, origin): // the source of another link
		return 0
	case discards: // the rows from before this sync, and those that the source's snapshot covers
		return max(s.record.Begun, s.record.Bound(origin))
	case !initial || s.opts.Existing == Merge || s.opts.Existing == Restored: // timetags decide
		return 0
	case s.opts.Existing == Refuse && len(s.opts.Keep) > 0 && origin != s.opts.Of.Cluster && origin != target:
		return 0 // another link may have brought the row; see refuseExisting
	case origin != s.opts.Of.Cluster:
		return s.record.Begun // the rows from before this sync
	}
	// The row came from an earlier table of the source's cluster. The present table may be a restore of an older state.
	return s.record.Bound(origin)
}

// commonVector returns, by origin, the timestamp up to which all holders have that origin's writes. It leaves out an
// origin of which any holder has none.
func commonVector(heads []*export.Header, prefixes [][]byte) map[uint8]hlc.Timestamp {
	seen := map[uint8]hlc.Timestamp{}
	for i, h := range heads {
		v := h.VectorFor(prefixes)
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
	return seen
}

// taskGroup is an errgroup.Group that can also run its functions one after the other, for Options.InTurn.
type taskGroup struct {
	*errgroup.Group
	sequential bool
	err        error // of the first function that has failed, if sequential
}

func (s *seeder) newTaskGroup(ctx context.Context) (*taskGroup, context.Context) {
	g, ctx := errgroup.WithContext(ctx)
	return &taskGroup{Group: g, sequential: s.opts.InTurn}, ctx
}

// Go runs fn concurrently, or if the group is sequential, at once and only if no earlier function has failed.
func (c *taskGroup) Go(fn func() error) {
	switch {
	case !c.sequential:
		c.Group.Go(fn)
	case c.err == nil:
		c.err = fn()
	}
}

// Wait returns the first error.
func (c *taskGroup) Wait() error { return cmp.Or(c.err, c.Group.Wait()) }

// newestVersion returns the highest version of a source partition's record at any holder.
func newestVersion(heads []*export.Header, source stream.PartitionOf) (newest int64) {
	for _, h := range heads {
		for i := range h.Seeds {
			if k := &h.Seeds[i]; k.Source == source {
				newest = max(newest, k.Version)
			}
		}
	}
	return newest
}

// storeRecord writes the next version of the sync's record to all holders. The version keeps a delayed write from
// replacing a newer one.
func (s *seeder) storeRecord(ctx context.Context) error {
	s.record.Version++
	g, ctx := s.newTaskGroup(ctx)
	for _, q := range s.holders {
		g.Go(func() error { return s.opts.Target.Seed(ctx, q, &s.record) })
	}
	s.storedAt = s.opts.Clock()
	return g.Wait()
}
