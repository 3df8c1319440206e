package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// segmentsAtOnce bounds the whole segments in memory during a verification.
const segmentsAtOnce = 4

// LogCheck is what reading back the log between a backup and the next one has found.
type LogCheck struct {
	Segments int
	Bytes    int64
	// Damage has an error for each damaged segment or run, even if a restore can go around it.
	Damage []error
	// Unrecorded is why some of it could not be recorded in the folder.
	Unrecorded error
	// Until is how far the log leads from the backup.
	Until hlc.Timestamp
	// Gap is where it breaks, or nil. Superseded says that a later backup restores the times after it.
	Gap        *GapError
	Superseded bool
	// Abandoned says that the gap is where another timeline has taken over, whose log is unbroken.
	Abandoned bool
}

// VerifyLog reads the segments of a table from a backup up to the table's next one, and follows the
// log through them. Damage is recorded in the folder, and findings about what is intact are retracted.
// With opts.Quick only indexes are read. Runs whose key the store lacks are checked by their checksums.
func (p *Planner) VerifyLog(ctx context.Context, b Backup, opts store.VerifyOptions) (*LogCheck, error) {
	base, err := p.baseOf(ctx, b)
	if err != nil {
		return nil, err
	}
	until, err := p.nextBackup(ctx, b)
	if err != nil {
		return nil, err
	}
	v := &logVerifier{store: p.store, finder: finder{dirs: &p.Catalog.dirs}, opts: opts, read: map[string]bool{}, lists: map[string]Extent{}, LogCheck: LogCheck{Superseded: until != Newest}}
	if v.findings, err = p.store.Findings(ctx, Folder); err != nil {
		return nil, err
	}
	wanted := span{since: hlc.Of(Since(base.partitions)), until: until}
	var newest hlc.Timestamp // of what was read
	for range looks {
		if newest, err = v.readAll(ctx, b.Table, wanted); !errors.Is(err, fs.ErrNotExist) { // else it was merged meanwhile
			break
		}
	}
	if err != nil {
		return nil, err
	}
	if err := v.checkLists(ctx); err != nil {
		return nil, err
	}
	l := &linker{log: &Coverage{Table: b.Table, finder: v.finder, avoid: v.found}, base: base.partitions}
	k, err := l.follow(ctx, p.store, wanted, &Moment{At: until})
	if _, ambiguous := errors.AsType[*AmbiguousError](err); ambiguous { // each of them was read
		v.Until = max(b.At(), min(newest, until))
		return &v.LogCheck, nil
	} else if err != nil {
		return nil, err
	}
	if loads, err := p.checkLoads(ctx, &Query{Table: b.Table, At: until}, k); err != nil {
		return nil, err
	} else if loads != nil {
		v.Damage = append(v.Damage, loads.Cause)
		k.miss(loads)
	}
	v.Until, v.Gap = min(newest, until), k.broken
	if k.end != nil {
		v.Until = min(v.Until, k.end.Last)
	}
	v.Until, v.Abandoned = max(v.Until, b.At()), v.Gap != nil && v.Gap.Cause == ErrForked // a contradiction only wraps it
	if v.Abandoned && !v.Superseded {
		err = p.followSuccessor(ctx, b, &v.LogCheck)
	}
	return &v.LogCheck, err
}

// followSuccessor checks the history that has taken over from that of a table's newest backup. It
// needs an older base, and a gap in it is the one that matters.
func (p *Planner) followSuccessor(ctx context.Context, b Backup, check *LogCheck) error {
	plan, err := p.Plan(ctx, Query{Table: b.Table, Incarnation: b.Incarnation, At: Newest, Exact: true})
	if err == nil && plan.Gap != nil {
		check.Gap, check.Abandoned = plan.Gap, false
	}
	return err
}

// maxRechecked bounds the damaged segments that one plan reads again.
const maxRechecked = 16

// recheckLog reads the segments with findings that a log has met, and reports whether one of them has
// been repaired.
func (p *Planner) recheckLog(ctx context.Context, log *Coverage) (repaired bool, err error) {
	v := &logVerifier{store: p.store, read: map[string]bool{}}
	if v.findings, err = p.store.Findings(ctx, Folder); err != nil {
		return false, err
	}
	for _, hour := range log.hours {
		for _, segment := range hour.segments {
			if len(segment.damaged) == 0 || v.Segments == maxRechecked {
				continue
			}
			intact, _ := v.check(ctx, segment.named) // after an error the finding stands
			repaired = repaired || intact
		}
	}
	return repaired, nil
}

type logVerifier struct {
	store    *store.Store
	finder   finder
	opts     store.VerifyOptions
	findings []store.Finding // from before

	mu sync.Mutex // guards what follows
	LogCheck
	read  map[string]bool
	found []store.Finding
	lists map[string]Extent // the times of the cuts that name a table list, by its hash
}

func (v *logVerifier) noteLists(ix *index) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, r := range ix.Runs {
		for _, m := range r.Cuts {
			if sum := TableListOf(m.ID); sum != "" && m.Counted && v.lists != nil {
				v.lists[sum] = Extent{min(cmp.Or(v.lists[sum].From, m.At), m.At), max(v.lists[sum].To, m.At)}
			}
		}
	}
}

// checkLists reads the table lists that the log names. A leader can fail between a cut and its list, and
// restores then take the cut before, so a list that was current for only a moment may be missing.
func (v *logVerifier) checkLists(ctx context.Context) error {
	for _, sum := range slices.Sorted(maps.Keys(v.lists)) {
		cuts := v.lists[sum]
		if cuts.To.Time().Sub(cuts.From.Time()) < time.Second {
			continue
		}
		if _, err := v.store.TableList(ctx, sum); errors.Is(err, store.ErrDamaged) {
			v.Damage = append(v.Damage, fmt.Errorf("from %s to %s, tables can be restored only one by one: %w", cuts.From, cuts.To, err))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// readAll checks the segments that it has not checked yet, and returns the time of the newest entry.
func (v *logVerifier) readAll(ctx context.Context, table int32, wanted span) (newest hlc.Timestamp, _ error) {
	log, err := v.finder.find(ctx, v.store, table, wanted.since, wanted.until)
	if err != nil {
		return 0, err
	}
	segments := only(log.segments, func(s named) bool { return s.from <= wanted.until })
	for _, segment := range segments {
		newest = max(newest, segment.to)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(segmentsAtOnce)
	for _, segment := range only(segments, func(s named) bool { return !v.read[s.name] }) {
		g.Go(func() error {
			_, err := v.check(ctx, segment)
			return err
		})
	}
	return newest, g.Wait()
}

// check reads a segment, and records the result in the folder.
func (v *logVerifier) check(ctx context.Context, segment named) (intact bool, _ error) {
	ix, err := checkedIndex(ctx, v.store, segment)
	var damage []*runError
	if errors.Is(err, ErrDamaged) {
		damage, err = []*runError{{store.Finding{File: segment.name, Part: segment.part(indexPart)}, err}}, nil
	} else if err == nil {
		v.noteLists(ix)
		damage, err = v.checkRuns(ctx, segment, ix)
	}
	if err != nil {
		return false, err
	}
	v.record(ctx, segment, ix, damage)
	return len(damage) == 0, nil
}

func (v *logVerifier) checkRuns(ctx context.Context, segment named, ix *index) (damage []*runError, err error) {
	if v.opts.Quick || len(ix.Runs) == 0 {
		return nil, nil
	}
	whole, end := wholeSegment{index: ix}, segment.bytes
	if segment.shared {
		whole.dataAt, end = ix.runsAt, ix.runsAt+ix.runBytes()
	}
	whole.data, err = readRange(ctx, v.store.Files(), segment.name, whole.dataAt, end)
	if err = asDamage(err); errors.Is(err, ErrDamaged) {
		return []*runError{{store.Finding{File: segment.name, Part: segment.part(wholeFile)}, err}}, nil
	} else if err != nil {
		return nil, err
	}
	for _, r := range ix.Runs {
		p, stored := piece{run: r, segment: segment.name, keyID: ix.KeyID}, whole.stored(&r)
		if err = r.check(v.store, segment.name, stored); err == nil && v.store.HasKey(ix.KeyID) {
			_, err = decodeRun(v.store, segment.name, ix.KeyID, &r, stored)
		}
		if bad, is := errors.AsType[*runError](p.blame(err)); is {
			damage = append(damage, bad)
		} else if err != nil {
			return nil, err
		}
	}
	return damage, nil
}

func (v *logVerifier) record(ctx context.Context, segment named, ix *index, damage []*runError) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.read[segment.name] = true
	v.Segments++
	v.Bytes += segment.ownBytes()
	if v.opts.Progress != nil {
		v.opts.Progress(segment.ownBytes())
	}
	for _, bad := range damage {
		v.Damage, v.found = append(v.Damage, bad.err), append(v.found, bad.finding)
		if err := v.store.NoteFinding(ctx, bad.finding, bad.Error()); err != nil {
			v.Unrecorded = err
		}
	}
	for _, f := range v.findings {
		// Checksums say nothing about a fork. A finding that cannot be retracted errs on the safe side.
		if segment.owns(f, ix) && !v.opts.Quick && !strings.HasPrefix(f.Part, forkedRun) && !slices.Contains(v.found, f) {
			_ = v.store.RetractFinding(ctx, f)
		}
	}
}
