package archive

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// Immutable is the newest state of a table that nobody can destroy, by the storage's answers.
type Immutable struct {
	Base    manifest.ID
	Reaches hlc.Timestamp // the state's time
	WithLog bool          // the log after the base is locked too
	Until   time.Time     // when the first lock ends that a restore depends on
}

// ErrLocksUnknown means that the storage has not been asked about every file yet. The next call goes on.
var ErrLocksUnknown = errors.New("the locks of its files are still being checked")

const (
	// A lock only grows, so an old answer stays true until its file is stored again. A file is asked
	// about again after a pause that doubles while the answer stays the same.
	firstRecheck, lastRecheck = 5 * time.Second, time.Hour
	asksAtOnce                = 32
)

// lockAnswer is what the storage last said of a file.
type lockAnswer struct {
	until, asked time.Time
	pause        time.Duration
	manifest     time.Time // the lock of its base's manifest then, which is extended after all others
	stored       time.Time // when the file was, by the listing before the answer; zero if unknown
}

// Immutable returns nil if the folder has no locked backup of the table. plan is the answer to q, for
// the newest state. The storage is asked about locks only until stop.
func (p *Planner) Immutable(ctx context.Context, q Query, plan *Plan, stop time.Time) (*Immutable, error) {
	if p.rootLock == nil {
		until, err := p.store.LockedUntil(ctx, store.RootFile)
		if err != nil {
			return nil, err
		}
		p.rootLock = &until
	}
	if plan.Base == nil || !p.rootLock.After(time.Now()) {
		return nil, nil
	}
	if err := p.takeInventory(ctx); err != nil {
		return nil, err
	}
	for b, err := range p.Before(ctx, plan.Base.At()) {
		if errors.Is(err, manifest.ErrInvalid) || err == nil && !q.covers(b) {
			continue
		} else if err != nil {
			return nil, err
		}
		if found, err := p.immutableFrom(ctx, q, b, plan, stop); found != nil || err != nil {
			return found, err
		}
	}
	return nil, nil
}

func (p *Planner) immutableFrom(ctx context.Context, q Query, b Backup, plan *Plan, stop time.Time) (*Immutable, error) {
	name := store.ManifestFile(b.ID)
	if known, _ := p.locks.of(name); b.ID == plan.Base.ID { // it tells when to ask about the others
		known.pause = 0
	}
	var none time.Time
	manifestLock, err := p.firstUnlock(ctx, []string{name}, nil, none, stop)
	if err != nil || manifestLock.IsZero() {
		return nil, err
	}
	base, why, err := p.usable(ctx, b, &q)
	if err != nil || why != nil || base.abandoned(q.Live) {
		return nil, err
	}
	var names []string
	for object := range base.names {
		names = append(names, store.ObjectFile(object))
	}
	baseLock, err := p.firstUnlock(ctx, names, nil, manifestLock, stop)
	if err != nil || baseLock.IsZero() {
		return nil, err
	}
	found := &Immutable{Base: b.ID, Reaches: b.At(), Until: earliest(*p.rootLock, manifestLock, baseLock)}
	if plan.Until == plan.Base.At() {
		return found, nil
	}
	names, stored, err := p.logFiles(ctx, q.Table, base)
	if err != nil {
		return nil, err
	}
	logLock, err := p.firstUnlock(ctx, names, stored, manifestLock, stop)
	if err != nil || logLock.IsZero() {
		return found, err
	}
	q.Backup = b.ID
	if b.ID != plan.Base.ID {
		reached := plan.Until // later segments were not asked about
		if plan, err = p.Plan(ctx, q); err != nil || plan.Base == nil {
			return found, err
		}
		plan.Until = min(plan.Until, reached)
	}
	found.Reaches = plan.Until
	found.WithLog = true
	found.Until = earliest(found.Until, logLock)
	return found, nil
}

func earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }

// never is later than every lock.
var never = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// firstUnlock returns when the first of some files' locks ends, and zero if one has none now. stored
// says when those that are no objects were stored, if that is known.
func (p *Planner) firstUnlock(
	ctx context.Context, names []string, stored map[string]time.Time, manifestLock, stop time.Time,
) (time.Time, error) {
	answers := make([]*lockAnswer, len(names))
	for i, name := range names { // all at once, so that none is forgotten if time runs out
		answers[i], _ = p.locks.of(name)
		at := stored[name]
		if object, is := strings.CutPrefix(name, store.ObjectFile("")+"/"); is {
			at = p.inventory[object].Modified
		}
		if answers[i].until.Equal(never) || !answers[i].stored.Equal(at) { // it was missing, or has been replaced
			*answers[i] = lockAnswer{stored: at}
		}
	}
	first := never
	for from := 0; from < len(names); from += asksAtOnce {
		some := answers[from:min(from+asksAtOnce, len(names))]
		var g errgroup.Group
		for i, a := range some {
			if a.due(manifestLock) && time.Now().Before(stop) {
				g.Go(func() error { return a.ask(ctx, p.store, names[from+i], manifestLock) })
			}
		}
		if err := g.Wait(); err != nil {
			return time.Time{}, err
		}
		for _, a := range some {
			switch locked := a.until.After(time.Now()); {
			case !locked && a.due(manifestLock) && !time.Now().Before(stop):
				return time.Time{}, ErrLocksUnknown
			case !locked:
				return time.Time{}, nil
			}
			first = earliest(first, a.until)
		}
	}
	return first, nil
}

func (a *lockAnswer) due(manifestLock time.Time) bool {
	if a.until.After(time.Now()) && a.stored.IsZero() {
		return true // it may have been replaced
	}
	if a.until.After(time.Now()) && !a.until.Before(manifestLock) && !manifestLock.IsZero() {
		return false // it cannot be the first to end
	}
	return !a.manifest.Equal(manifestLock) || time.Since(a.asked) >= a.pause
}

func (a *lockAnswer) ask(ctx context.Context, s *store.Store, name string, manifestLock time.Time) error {
	until, err := s.LockedUntil(ctx, name)
	if errors.Is(err, fs.ErrNotExist) && strings.HasPrefix(name, Folder+"/") {
		until, err = never, nil // it was merged into a segment that is listed too
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	a.pause = min(max(2*a.pause, firstRecheck), lastRecheck)
	if !until.Equal(a.until) {
		a.pause = firstRecheck
	}
	a.until = until
	a.asked = time.Now()
	a.manifest = manifestLock
	return nil
}
