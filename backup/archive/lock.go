package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// locker extends the locks of what a table's newest log depends on (A9): its base, and the log since.
type locker struct {
	t       *table
	planner Planner // kept, so that a pass reads only new manifests and segment indexes

	// Of the last pass that succeeded.
	at, until time.Time
	newest    manifest.ID
	locked    map[string]bool // until then
}

// lockEvery is how soon a new backup is locked: within a minute, or a thousandth of a short period.
func lockEvery(period store.LockPeriod) time.Duration {
	return min(period.Duration()/1000, time.Minute)
}

// keepLocked runs a table's locker until ctx ends.
func (a *Archive) keepLocked(ctx context.Context, t *table) error {
	l := &locker{t: t, planner: Planner{Catalog: &t.group.catalog}}
	for pause := lockEvery(t.config.Lock); retry.Sleep(ctx, pause) == nil; {
		s, err := a.openFolder(ctx, t)
		if err == nil {
			err = errors.Join(l.step(ctx, s, time.Now()), s.Files().Close())
		}
		if err != nil && ctx.Err() == nil {
			a.mu.Lock()
			t.lastErr, t.lastErrAt = fmt.Errorf("extend locks: %w", err), time.Now()
			a.mu.Unlock()
			a.opts.Logger.Warn("cannot extend the locks of a log archive", "table", t.id, "folder", t.config.To, "error", err)
		}
	}
	return ctx.Err()
}

// step makes a pass if there is a new backup or a new end for locks. One is also due within each
// margin, for segments that were on their way during the last.
func (l *locker) step(ctx context.Context, s *store.Store, now time.Time) error {
	ids, err := s.Backups(ctx)
	if err != nil || len(ids) == 0 {
		return err
	}
	period, newest := l.t.config.Lock, ids[len(ids)-1]
	until := period.Until(now)
	if until.Equal(l.until) && newest == l.newest && now.Sub(l.at) < period.Margin()/2 {
		return nil
	}
	if !until.Equal(l.until) {
		l.locked = nil
	}
	locked, err := l.pass(ctx, s, until)
	if err == nil {
		l.at = now
		l.until = until
		l.newest = newest
		l.locked = locked
	}
	return err
}

// pass returns the names that it has found locked.
func (l *locker) pass(ctx context.Context, s *store.Store, until time.Time) (map[string]bool, error) {
	p := &l.planner
	p.Incremental = true
	if err := p.Refresh(ctx, s); err != nil {
		return nil, err
	}
	plan, err := p.Plan(ctx, Query{Table: l.t.id, At: Newest, Exact: true})
	if err != nil {
		return nil, err
	}
	locked := map[string]bool{}
	if plan.Base != nil {
		err = l.lockFrom(ctx, s, until, *plan.Base, true, locked)
	}
	// A damaged base may be repaired, and a view still reads an object that a delete has hidden.
	if i := slices.IndexFunc(plan.Skipped, func(s Skipped) bool { return errors.Is(s.Why, store.ErrDamaged) }); i >= 0 {
		err = errors.Join(err, l.lockFrom(ctx, s, until, plan.Skipped[i].Backup, false, locked))
	}
	return locked, err
}

// lockFrom locks a backup and the log after it, and adds to locked.
func (l *locker) lockFrom(ctx context.Context, s *store.Store, until time.Time, b Backup, intact bool, locked map[string]bool) error {
	base, err := l.planner.baseOf(ctx, b)
	if err != nil {
		return err
	}
	files, _, err := l.planner.logFiles(ctx, l.t.id, base)
	if err != nil {
		return err
	}
	required, done := base.names, store.ManifestFile(b.ID)
	if !intact {
		required, done = new(objects).names, done+" without its objects" // a repair locks them all again
		for object := range base.names {
			files = append(files, store.ObjectFile(object))
		}
	}
	// A merge may remove a segment meanwhile. Its successor is locked from the start.
	if err := s.Lock(ctx, until, slices.Values(only(files, func(name string) bool { return !l.locked[name] && !locked[name] })), false); err != nil {
		return err
	}
	for _, name := range append(files, done) {
		locked[name] = true
	}
	if l.locked[done] {
		return nil
	}
	return s.LockBackup(ctx, until, b.ID, required)
}

// names yields the objects.
func (o *objects) names(yield func(string) bool) {
	for _, f := range o.files {
		if !yield(f.Object) {
			return
		}
	}
}

// logFiles lists the segments after a base, newest first, and the files of their bulk loads. It also
// returns when each segment was stored.
func (p *Planner) logFiles(ctx context.Context, table int32, b *base) (names []string, stored map[string]time.Time, _ error) {
	s, since := p.store, hlc.Of(Since(b.partitions))
	log, err := new(p.finder()).find(ctx, s, table, since, Newest)
	if err != nil {
		return nil, nil, err
	}
	stored = map[string]time.Time{}
	for _, segment := range slices.Backward(log.segments) {
		names, stored[segment.name] = append(names, segment.name), segment.modified
	}
	loads, err := listKept(ctx, s, table)
	if err != nil {
		return nil, nil, err
	}
	for _, k := range only(loads, func(k keptLoad) bool { return k.at >= since }) {
		files, err := loadFiles(ctx, s, k.name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // else it was retired
			return nil, nil, err
		}
		names = append(names, files...)
	}
	return names, stored, nil
}

// loadFiles lists the objects of a kept load, and the file that names them.
func loadFiles(ctx context.Context, s *store.Store, name string) (names []string, _ error) {
	kept, err := s.Kept(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, f := range kept.Files {
		if f.Object != "" {
			names = append(names, store.ObjectFile(f.Object))
		}
	}
	return append(names, path.Join(store.KeptFolder, name)), nil
}

// locking returns the context for writing a table's segments.
func (t *table) locking(ctx context.Context) context.Context {
	return lockingFor(ctx, t.config.Lock)
}

// lockKept locks the files of a load before the segment that refers to them is written.
func (t *table) lockKept(ctx context.Context, name string) error {
	if t.config.Lock == 0 {
		return nil
	}
	names, err := loadFiles(ctx, t.store, name)
	if err != nil {
		return err
	}
	return t.store.Lock(ctx, t.config.Lock.Until(time.Now()), slices.Values(names), true)
}
