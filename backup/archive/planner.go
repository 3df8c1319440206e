package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// ErrOutside is wrapped by errors about moments that a table cannot be brought back to. They name those that it can.
var ErrOutside = errors.New("the table cannot be restored to that point in time")

// Newest, as the time of a Query, asks for the end of the log.
const Newest = hlc.MaxTimestamp

// lookAhead is how much log after a time is read, to find other histories that cover it.
const lookAhead = hlc.Timestamp(time.Hour / time.Microsecond)

// Planner decides what a folder can restore. Statuses, dry runs, retention and restores all ask it,
// so they agree (A7). Call Refresh before the first question, and again to see changes. It is not
// safe for concurrent use.
type Planner struct {
	// Incremental is for callers that keep the planner and ask repeatedly. It then remembers about
	// one run per partition and hour, and finds objects in one listing for all its plans. They list
	// no segments.
	Incremental bool
	// Catalog may be shared with other planners of the folder. Refresh creates one if it is nil.
	Catalog *Catalog

	store         *store.Store
	ids           []manifest.ID
	noted         []string // damaged objects, sorted
	findings      []store.Finding
	verifications []store.Verification
	looked        int             // objects that plans have looked for since Refresh
	inventory     store.Inventory // nil until a plan since Refresh needs it
	rootLock      *time.Time      // likewise
	listings      *listings       // of the log since Refresh, if the planner is incremental

	bases    recent[manifest.ID, bases]
	loads    recent[keptLoad, objects]
	loadRuns recent[runID, []keptLoad]
	logs     recent[int32, tableLog]
	locks    recent[string, lockAnswer]
	lists    recent[string, []listedTable]
}

type tableLog struct {
	Coverage
	since hlc.Timestamp // the oldest log that the last plan needed; 0 = there was no plan
}

// NewPlanner returns a refreshed planner.
func NewPlanner(ctx context.Context, s *store.Store) (*Planner, error) {
	p := new(Planner)
	return p, p.Refresh(ctx, s)
}

// Refresh lists the folder's backups and recorded checks. The planner uses s until the next call, and
// forgets what no question has needed since the last.
func (p *Planner) Refresh(ctx context.Context, s *store.Store) (err error) {
	if p.Catalog == nil {
		p.Catalog = new(Catalog)
	}
	if p.ids, err = s.Backups(ctx); err != nil {
		return err
	}
	if p.noted, err = s.NotedDamaged(ctx); err != nil {
		return err
	}
	if p.findings, err = s.Findings(ctx, "backups"); err != nil {
		return err
	}
	if p.verifications, err = s.Verifications(ctx); err != nil {
		return err
	}
	p.store = s
	p.looked = 0
	p.inventory = nil
	p.rootLock = nil
	p.listings = nil
	if p.Incremental {
		p.listings = new(listings)
	}
	slices.Sort(p.noted)
	p.Catalog.retain(p.ids)
	p.age()
	return nil
}

// Follow is Refresh with the listings of another planner, which is asked about another part of the log.
func (p *Planner) Follow(o *Planner) {
	own := *p
	*p = *o
	p.bases = own.bases
	p.loads = own.loads
	p.loadRuns = own.loadRuns
	p.logs = own.logs
	p.locks = own.locks
	p.lists = own.lists
	p.age()
}

func (p *Planner) finder() finder { return finder{dirs: &p.Catalog.dirs, seen: p.listings} }

// logOf returns what the planner remembers of a table's log.
func (p *Planner) logOf(table int32) *tableLog {
	log, _ := p.logs.of(table)
	log.Table = table
	log.detailed = !p.Incremental
	log.finder = p.finder()
	return log
}

func (p *Planner) age() {
	p.bases.age()
	p.loads.age()
	p.loadRuns.age()
	p.logs.age()
	p.locks.age()
	p.lists.age()
}

// Query asks whether a table can be restored to a time.
type Query struct {
	Table       int32
	Incarnation Incarnation
	// At is the time, or Newest. The table is restored to the last consistent cut up to then.
	At hlc.Timestamp
	// Exact restores each partition to the time itself, by the clock of its leader.
	Exact bool
	// NoLog restores a backup as it is: the newest usable one up to At.
	NoLog bool

	Backup manifest.ID   // the base; "" = the newest one that works
	Avoid  []manifest.ID // bases that have failed, in case the folder has no record of that

	// Live is the table's history in its cluster, if it is known. It is followed where the archive has
	// several, unless Histories names another.
	Live      Live
	Histories []HistoryID

	// HasKey reports whether the reader has a key. If it is nil, keys are only listed.
	HasKey func(id string) bool
}

// covers reports whether a backup is of the table that is asked about.
func (q *Query) covers(b Backup) bool { return b.Table == q.Table && b.Incarnation.Is(q.Incarnation) }

// Plan is the answer to a Query.
type Plan struct {
	// Refusal says why the query cannot be met, and is nil if it can. After a refusal, the other
	// fields describe the newest restorable state before the time, if Base is set.
	Refusal error
	// Gap is the break in the log that caused a refusal. It is nil if the log merely ends.
	Gap *GapError

	Base    *Backup
	Skipped []Skipped // newer backups that cannot serve as the base, newest first
	// Until is the time that was asked for, or else the newest one that the log reaches.
	Until hlc.Timestamp
	// Moment is what the log is replayed to. It is nil if the base needs no log, or after a refusal.
	Moment *Moment
	Others []Alternative // histories in the archive that the plan does not follow
	// Abandoned says that it follows a history other than the live one: that lacks the time, or the
	// backup that is restored without log.
	Abandoned bool
	// contested says that another history may cover the time, from an older base.
	contested bool

	Objects  int      // of the base
	Segments []string // names in the folder
	LogBytes int64
	Keys     []string // IDs of the keys that it needs, sorted

	// A plan checks indexes, sizes and recorded damage, and reads no rows. VerifiedUntil is the time
	// up to which its base and log have been read back, or zero if the base has not. LastVerified
	// is when that was done, or else when another backup of the table last was.
	VerifiedUntil, LastVerified time.Time
}

// Skipped is a backup that a plan goes around.
type Skipped struct {
	Backup
	Why error // wraps store.ErrDamaged, manifest.ErrInvalid, store.ErrNoKey or ErrForked
}

// Plan says whether a table can be restored to a time, from which base, and with which segments and
// keys. It goes around damage, by other segments with the same records or by an older base. An error
// means that the folder could not be read; a query that cannot be met has a Refusal.
func (p *Planner) Plan(ctx context.Context, q Query) (*Plan, error) {
	if len(q.Histories) > 0 {
		q.Live = nil
	}
	plan, err := p.plan(ctx, &q)
	if err == nil && errors.Is(plan.Refusal, ErrDamaged) && !p.Incremental {
		log, _ := p.logs.of(q.Table)
		if repaired, err := p.recheckLog(ctx, &log.Coverage); err != nil {
			return nil, err
		} else if repaired {
			return p.plan(ctx, &q)
		}
	}
	if err == nil && plan.Refusal == nil && plan.contested {
		return p.unlessAmbiguous(ctx, q, plan)
	}
	if err != nil || !plan.outsideLive(&q) {
		return plan, err
	}
	q.Live = nil
	other, err := p.plan(ctx, &q)
	if err != nil || other.Refusal != nil {
		return plan, err
	}
	other.Abandoned = true
	return other, nil
}

// unlessAmbiguous returns a plan, or a refusal if the last base before the fork shows that another
// history covers the time too.
func (p *Planner) unlessAmbiguous(ctx context.Context, q Query, plan *Plan) (_ *Plan, err error) {
	for older := plan; older.Refusal == nil && older.contested; {
		q.Avoid = append(slices.Clip(q.Avoid), older.Base.ID)
		if older, err = p.plan(ctx, &q); err != nil {
			return nil, err
		}
		if _, ambiguous := errors.AsType[*AmbiguousError](older.Refusal); ambiguous {
			older.Skipped = plan.Skipped
			return older, nil
		}
	}
	return plan, nil
}

// outsideLive reports whether a time was refused because the live history does not have it, so that
// an abandoned one alone may cover it.
func (plan *Plan) outsideLive(q *Query) bool {
	return len(q.Live) > 0 && q.At != Newest &&
		(errors.Is(plan.Refusal, ErrForked) || plan.Gap != nil && plan.Gap.Cause == nil && plan.Gap.newEpoch)
}

func (p *Planner) plan(ctx context.Context, q *Query) (*Plan, error) {
	var skipped []Skipped
	var damaged error // a manifest
	var forked *Plan  // from the newest base, if the log continues in another history
	oldest := hlc.MaxTimestamp
	log := p.logOf(q.Table)
	defer func() { log.since = oldest }()
	for b, err := range p.Before(ctx, q.At) {
		switch {
		case q.Backup != "" && b.ID != q.Backup:
			continue
		case errors.Is(err, manifest.ErrInvalid):
			damaged = err
			continue
		case err != nil:
			return nil, err
		case !q.covers(b):
			continue
		}
		base, why, err := p.usable(ctx, b, q)
		if err != nil {
			return nil, err
		}
		if why == nil && !q.NoLog && base.abandoned(q.Live) {
			why = errAbandoned
		}
		if why != nil {
			skipped = append(skipped, Skipped{b, why})
			continue
		}
		oldest = min(oldest, hlc.Of(Since(base.partitions)))
		plan := &Plan{Base: &b, Abandoned: base.abandoned(q.Live), Skipped: skipped, Until: b.At(), Objects: len(base.files)}
		if err := p.planLog(ctx, q, plan, base, log); err != nil {
			return nil, err
		}
		again := errors.Is(plan.Refusal, ErrForked) || errors.Is(plan.Refusal, errNoHistory)
		if plan.Refusal == nil || !again && forked == nil {
			return plan, nil
		}
		if forked == nil {
			forked = plan
		}
		if !again || startOf(base.partitions[0]).timeline == 0 && len(q.Histories) == 0 {
			break // without timelines, an older base meets the same contradiction
		}
		skipped = append(skipped, Skipped{b, errAbandoned})
	}
	if forked != nil {
		return forked, nil
	}
	return p.withoutBase(ctx, q, skipped, damaged)
}

var (
	errAbandoned = fmt.Errorf("it is not in the current history: %w", ErrForked)
	errNoHistory = errors.New("the log archive has no such history of the table: a dry run without --history lists them")
)

// planLog completes a plan with the log after its base.
func (p *Planner) planLog(ctx context.Context, q *Query, plan *Plan, base *base, log *tableLog) error {
	p.noteVerified(plan)
	plan.Keys = slices.Clone(plan.Base.KeyIDs)
	if q.NoLog || q.At == plan.Base.At() {
		return nil
	}
	wanted := span{since: hlc.Of(Since(base.partitions)), until: min(q.At+lookAhead, Newest)}
	if log.since != 0 { // a plan that ends at an older base must not have its log read each time
		wanted.since = min(wanted.since, log.since)
	}
	l := &linker{log: &log.Coverage, base: base.partitions, want: preference{live: q.Live, ids: q.Histories}, hasKey: q.HasKey}
	k, err := l.follow(ctx, p.store, wanted, &Moment{At: q.At})
	if err == nil {
		k, err = p.reach(ctx, q, plan, l, k)
	}
	if err == nil && plan.Refusal == nil {
		err = p.planMoment(ctx, q, plan, l, k)
	}
	if _, ambiguous := errors.AsType[*AmbiguousError](err); ambiguous {
		plan.Until = plan.Base.At()
		plan.Refusal = fmt.Errorf("%w: %w", ErrOutside, err)
		err = nil
	}
	plan.Others, plan.contested = l.others, l.strangers && len(q.Live) == 0 && len(q.Histories) == 0 && q.Backup == ""
	return err
}

// reach sets how far the log leads, or refuses. It returns the log up to there.
func (p *Planner) reach(ctx context.Context, q *Query, plan *Plan, l *linker, k *linked) (*linked, error) {
	if len(q.Histories) > 0 && l.want.during == 0 {
		plan.Refusal = fmt.Errorf("%w: %w", ErrOutside, errNoHistory)
		return k, nil
	}
	loads, err := p.checkLoads(ctx, q, k)
	if err != nil {
		return nil, err
	} else if loads != nil {
		k.miss(loads)
	}
	if k.end == nil {
		plan.Until = q.At
		return k, nil
	}
	plan.Until, plan.Gap = max(k.end.Last, plan.Base.At()), k.broken
	gap := *k.gap()
	gap.noLog = !l.log.exists
	// An older base must not pass for the newest state unless its log reaches the backups after it.
	behind := slices.ContainsFunc(plan.Skipped, func(s Skipped) bool { return s.At() > plan.Until && !errors.Is(s.Why, ErrForked) })
	if q.At == Newest && k.broken == nil && !gap.noLog && !behind {
		return l.link(&Moment{At: min(plan.Until, k.end.Last)})
	}
	plan.Refusal, err = p.outside(ctx, q, plan, &gap)
	return k, err
}

// planMoment picks the cut, and lists what leads there.
func (p *Planner) planMoment(ctx context.Context, q *Query, plan *Plan, l *linker, k *linked) (err error) {
	m := &Moment{At: plan.Until, Partitions: k.partitions}
	if !q.Exact {
		if m, err = l.newestCut(ctx, p.store, plan.Until); err != nil {
			return err
		}
		cut := plan.Base.At()
		if m == nil || m.At <= cut {
			m = nil
		} else {
			cut = m.At
		}
		if plan.Until.Time().Sub(cut.Time()) > MostBehind {
			plan.Refusal = fmt.Errorf("%w: %w within %s before %s (none is made while its partitions split): choose an "+
				"earlier time, or use --exact, with which partitions may differ by the clock skew of their leaders",
				ErrOutside, ErrNoCut, MostBehind, plan.Until)
			return nil
		}
	} else if q.At == Newest && plan.Until == plan.Base.At() {
		m = nil
	}
	if m == nil {
		return nil
	}
	l.keep = true
	if k, err = l.link(m); err != nil {
		return err
	}
	m.Trails = l.trails(k)
	plan.Moment = m
	plan.LogBytes = k.bytes()
	segments := map[string]bool{}
	for _, chain := range k.parts {
		for i := range chain {
			plan.addKey(chain[i].keyID)
			if chain[i].segment != "" {
				segments[chain[i].segment] = true
			}
		}
	}
	plan.Segments = slices.Sorted(maps.Keys(segments))
	return nil
}

func (plan *Plan) addKey(id string) {
	if i, listed := slices.BinarySearch(plan.Keys, id); id != "" && !listed {
		plan.Keys = slices.Insert(plan.Keys, i, id)
	}
}

func (p *Planner) noteVerified(plan *Plan) {
	var own, other store.Verification
	for _, v := range p.verifications {
		if v.Table == plan.Base.Table && v.Backup == plan.Base.ID && v.Until.After(own.Until) {
			own = v
		} else if v.Table == plan.Base.Table && v.At.After(other.At) {
			other = v
		}
	}
	plan.VerifiedUntil, plan.LastVerified = own.Until, own.At
	if own.At.IsZero() {
		plan.LastVerified = other.At
	}
}
