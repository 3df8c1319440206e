package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/hlc"
)

const (
	// copiesAtOnce bounds the segments of one table that are copied side by side.
	copiesAtOnce = 16
	// maxUnreadable is how often a segment may be unreadable before the log after it is copied without it.
	maxUnreadable = 3
)

// followed is one table of a Follower.
type followed struct {
	busy, recheck bool
	err           error

	// Whoever has set busy uses the rest.
	f        *Follower
	table    *table
	since    hlc.Timestamp   // its horizon
	done     map[string]bool // the origin's segments that need no copy; nil = none was compared
	skipped  error           // why the newest that was left out was
	misses   map[string]int  // failed reads, by segment
	suspects map[string]bool // the mirror's segments that have findings
	meetings map[string]*meeting
	reached  hlc.Timestamp // the end of the newest shared file that needs no copy
	present  store.Recognizer
	held     Coverage // of the mirror
	merger   merger
	locker   locker

	mergedAt, lockedAt time.Time
}

func newFollowed(f *Follower, id int32) *followed {
	t := &table{id: id, config: Config{Lock: f.mirror.Lock}, store: f.mirror.To}
	return &followed{
		f: f, table: t, misses: map[string]int{}, held: Coverage{Table: id, finder: finder{dirs: &f.catalog.dirs}},
		merger: merger{grace: mergeGrace}, locker: locker{t: t, planner: Planner{Catalog: &f.catalog}}, mergedAt: time.Now(),
	}
}

// follow copies those of the origin's segments that the mirror lacks, and tends the mirror's.
func (t *followed) follow(ctx context.Context, listed []named, recheck bool) (err error) {
	if recheck = recheck || t.done == nil; recheck {
		if err := t.compare(ctx, listed); err != nil {
			t.done = nil
			return err
		}
	}
	pending, done := listed[:0], make(map[string]bool, len(listed))
	for _, segment := range listed {
		if t.done[segment.name] {
			done[segment.name] = true
			if segment.shared {
				t.reached = max(t.reached, segment.to)
			}
		} else {
			pending = append(pending, segment)
		}
	}
	// The mirror may have the records of such a segment under another name.
	mayHave := func(n named) bool {
		return !n.recent(time.Now()) || recheck || n.from.Time().Add(MostBehind).Before(t.reached.Time())
	}
	t.done = done
	if slices.ContainsFunc(pending, mayHave) {
		if err := t.f.inTurn(ctx, func() (err error) { pending, err = t.uncovered(ctx, pending); return err }); err != nil {
			return err
		}
	}
	slices.SortFunc(pending, func(a, b named) int { return cmp.Or(cmp.Compare(a.to, b.to), cmp.Compare(a.name, b.name)) })
	for rest := pending; len(rest) > 0; {
		var errs []error
		if shared := leadingShared(rest); len(shared) > 0 {
			errs = t.copyShared(ctx, shared)
		} else {
			errs = t.copyBatch(ctx, nextBatch(rest))
		}
		if err := t.settle(ctx, rest[:len(errs)], errs); err != nil {
			return err
		}
		rest = rest[len(errs):]
	}
	return t.tend(ctx, len(pending) > 0)
}

// compare finds the segments that the mirror has intact, as far as it knows, and repairs its loads.
func (t *followed) compare(ctx context.Context, listed []named) error {
	to := t.f.mirror.To
	log, err := t.held.finder.find(ctx, to, t.table.id, 0, Newest)
	if err != nil {
		return err
	}
	there, findings := log.segments, log.findings
	sizes := make(map[string]int64, len(there))
	for _, segment := range there {
		sizes[segment.name] = segment.bytes
	}
	t.done = map[string]bool{}
	t.suspects = map[string]bool{}
	t.skipped = nil
	for _, f := range findings {
		if !strings.HasPrefix(f.Part, forkedRun) { // the original has the same records
			t.suspects[f.File] = true
		}
	}
	clear(t.misses)
	for _, segment := range listed {
		if size, is := sizes[segment.name]; is && size != segment.bytes {
			t.suspects[segment.name] = true
		} else {
			t.done[segment.name] = is && !t.suspects[segment.name]
		}
	}
	if len(there) == 0 {
		return nil
	}
	newest := slices.MaxFunc(there, func(a, b named) int { return cmp.Compare(a.to, b.to) })
	return t.copyLoads(ctx, named{from: there[0].from, to: newest.to}, false)
}

// uncovered returns the segments that have records which the mirror lacks. Each folder merges by
// itself, so that nothing at the origin can replace records in the mirror.
func (t *followed) uncovered(ctx context.Context, pending []named) ([]named, error) {
	since := slices.MinFunc(pending, func(a, b named) int { return cmp.Compare(a.from, b.from) }).from
	if err := t.held.load(ctx, t.f.mirror.To, span{since: max(since, 1) - 1, until: Newest}); err != nil {
		return nil, err
	}
	var pieces []piece
	for p := range t.held.pieces {
		p.keyID = ""
		pieces = append(pieces, p)
	}
	if len(pieces) == 0 {
		return pending, nil
	}
	held := map[int32][]piece{}
	for _, p := range joined(pieces) {
		held[p.Partition] = append(held[p.Partition], p)
	}
	covered := make([]bool, len(pending))
	var g errgroup.Group
	g.SetLimit(readAtOnce)
	for i, segment := range pending {
		g.Go(func() error {
			ix, err := checkedIndex(ctx, t.f.mirror.From, segment) // copying it reports the error
			covered[i] = err == nil && !slices.ContainsFunc(ix.Runs, func(r run) bool {
				return !slices.ContainsFunc(held[r.Partition], func(p piece) bool { return p.contains(&r) })
			})
			return nil
		})
	}
	_ = g.Wait()
	for i, segment := range pending {
		t.done[segment.name] = covered[i] && !(segment.shared && t.suspects[segment.name]) // no merge would replace that file
	}
	return slices.DeleteFunc(pending, func(n named) bool { return t.done[n.name] }), ctx.Err()
}

// contains reports whether r has every record of another run of its partition.
func (r *run) contains(o *run) bool {
	return r.Prev.compare(o.Prev) <= 0 && r.Last.compare(o.Last) >= 0 && r.Last.Epoch == o.Last.Epoch &&
		r.timelineAt(o.Last.Index) == o.timelineAt(o.Last.Index) && !r.contradicts(o)
}

// nextBatch returns the first segments that are of different nodes. Those of one node arrive in order,
// so a mirror that is cut off has no gap before its end.
func nextBatch(ordered []named) []named {
	nodes := map[uint32]bool{}
	for i, segment := range ordered {
		if i == copiesAtOnce || nodes[segment.node] || segment.shared {
			return ordered[:i]
		}
		nodes[segment.node] = true
	}
	return ordered
}

func leadingShared(ordered []named) []named {
	if i := slices.IndexFunc(ordered, func(n named) bool { return !n.shared }); i >= 0 {
		return ordered[:i]
	}
	return ordered
}

func (t *followed) copyBatch(ctx context.Context, batch []named) []error {
	errs := make([]error, len(batch))
	var g errgroup.Group
	for i, segment := range batch {
		g.Go(func() error { errs[i] = t.copySegment(ctx, segment); return nil })
	}
	_ = g.Wait()
	return errs
}

// settle notes what has become of some segments, and returns an error if the log after them must wait.
func (t *followed) settle(ctx context.Context, batch []named, errs []error) error {
	if !batch[0].shared { // the table that copies a shared file checks for all
		if err := t.present.Check(ctx, t.f.mirror.To); err != nil { // (A8)
			return err
		}
	}
	var failed error
	for i, segment := range batch {
		unread, ofOrigin := errors.AsType[originError](errs[i])
		switch {
		case errs[i] == nil:
			t.done[segment.name] = true
		case ofOrigin && errors.Is(unread, fs.ErrNotExist): // the next listing has the merged one, if any
			failed = cmp.Or(failed, errs[i])
		case ofOrigin && ctx.Err() == nil:
			t.misses[segment.name]++
			if !isDamage(unread) && t.misses[segment.name] < maxUnreadable {
				failed = cmp.Or(failed, errs[i])
				break
			}
			if isDamage(unread) { // so that the origin's status shows it too; the origin may be read-only
				_, _ = (&logVerifier{store: t.f.mirror.From, read: map[string]bool{}}).check(ctx, segment)
			}
			t.done[segment.name], t.skipped = true, fmt.Errorf("a segment is left out: %w", errs[i])
		default:
			failed = cmp.Or(failed, errs[i])
		}
	}
	maps.DeleteFunc(t.misses, func(name string, _ int) bool { return t.done[name] })
	return failed
}

// originError is one of reading the origin.
type originError struct{ error }

func (e originError) Unwrap() error { return e.error }

func isDamage(err error) bool {
	return errors.Is(asDamage(err), ErrDamaged) || errors.Is(err, manifest.ErrInvalid)
}

// copySegment stores a segment under its name, which its MAC covers, and reads it back.
func (t *followed) copySegment(ctx context.Context, segment named) error {
	held := min(2*segment.bytes, copiedBytes)
	if err := t.f.room.Acquire(ctx, held); err != nil {
		return err
	}
	release := sync.OnceFunc(func() { t.f.room.Release(held) })
	defer release()
	data, loads, err := readFile(ctx, t.f.mirror.From, segment)
	if err != nil {
		return originError{err}
	}
	if loads { // (A4)
		release() // that can take hours
		if err := t.copyLoads(ctx, segment, true); err != nil {
			return err
		}
	}
	to := t.f.mirror.To
	for replaced := false; ; replaced = true {
		if err := layout.Create(t.table.locking(ctx), to.Files(), segment.name, blob.Bytes(data)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		copied, err := blob.ReadAll(ctx, to.Files(), segment.name, max(segment.bytes, 4*mergedBytes))
		switch {
		case err != nil && !errors.Is(err, blob.ErrCorrupt):
			return err
		case err == nil && bytes.Equal(copied, data):
			return t.retract(ctx, segment, replaced)
		case replaced:
			return errors.Join(fmt.Errorf("%s/%s does not read back as it was written", to, segment.name), to.Files().Remove(ctx, segment.name))
		}
		if keep, err := t.keeps(ctx, segment, len(copied)); keep || err != nil {
			return err
		}
		if err := to.Files().Remove(ctx, segment.name); err != nil {
			return err
		}
	}
}

// keeps reports whether the mirror's file of a name is intact. If it differs from the origin's all the
// same, that one was replaced.
func (t *followed) keeps(ctx context.Context, segment named, size int) (bool, error) {
	segment.bytes = int64(size)
	_, _, err := readFile(ctx, t.f.mirror.To, segment)
	if isDamage(err) {
		return false, nil
	}
	return err == nil, err
}

// retract removes the findings about a segment that was repaired.
func (t *followed) retract(ctx context.Context, segment named, replaced bool) error {
	if !replaced && !t.suspects[segment.name] {
		return nil
	}
	findings, err := t.f.mirror.To.Findings(ctx, path.Dir(segment.name))
	for _, f := range findings {
		if f.File == segment.name && !strings.HasPrefix(f.Part, forkedRun) {
			err = errors.Join(err, t.f.mirror.To.RetractFinding(ctx, f))
		}
	}
	return err
}

// readIntact is readWhole, and also decodes the runs that the store has the key of.
func readIntact(ctx context.Context, s *store.Store, segment named) (wholeSegment, error) {
	whole, err := readWhole(ctx, s, segment)
	if err == nil && s.HasKey(whole.KeyID) {
		err = whole.decode(s)
	}
	return whole, err
}

// readFile is readIntact for all tables of a file. loads says whether its log needs the files of bulk loads.
func readFile(ctx context.Context, s *store.Store, file named) (data []byte, loads bool, _ error) {
	if !file.shared {
		whole, err := readIntact(ctx, s, file)
		return whole.data, err == nil && slices.ContainsFunc(whole.Runs, func(r run) bool { return r.LoadBytes > 0 }), err
	}
	whole, err := readShared(ctx, s, file)
	for i := 0; err == nil && i < len(whole.members); i++ {
		if m := &whole.members[i]; s.HasKey(m.KeyID) {
			err = m.decode(s)
		}
	}
	return whole.data, false, err
}

// copyLoads copies the files of the bulk loads in the time of a segment. One that the origin has lost is
// a gap in both folders, so the log after it is copied all the same.
func (t *followed) copyLoads(ctx context.Context, in named, lock bool) error {
	loads, err := listKept(ctx, t.f.mirror.From, t.table.id)
	if err != nil {
		return originError{err}
	}
	for _, l := range only(loads, func(l keptLoad) bool { return max(in.from, t.since) <= l.at && l.at <= in.to }) {
		err := t.f.loads.Kept(ctx, l.name)
		if err == nil && lock {
			err = t.table.lockKept(ctx, l.name)
		}
		if err != nil && !isDamage(err) && !errors.Is(err, store.ErrNoKey) {
			return err
		}
	}
	return nil
}

// tend merges the mirror's small segments, and extends the locks that new log depends on (A9).
func (t *followed) tend(ctx context.Context, copied bool) error {
	to, now := t.f.mirror.To, time.Now()
	if period := t.table.config.Lock; period != 0 && copied && now.Sub(t.lockedAt) >= lockEvery(period) {
		if err := t.locker.step(ctx, to, now); err != nil {
			return fmt.Errorf("extend locks: %w", err)
		}
		t.lockedAt = now
	}
	if now.Sub(t.mergedAt) < mergeEvery {
		return nil
	}
	t.mergedAt = now
	return t.f.inTurn(ctx, func() error {
		_, err := t.merger.run(t.table.locking(ctx), to, t.table.id, now)
		return err
	})
}
