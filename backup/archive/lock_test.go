package archive

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
)

// lockable adds locks to a folder. As in S3, they need a file and only grow.
type lockable struct {
	blob.Store
	mu       sync.Mutex
	until    map[string]time.Time
	requests int
}

func (l *lockable) Lock(ctx context.Context, name string, until time.Time) error {
	now, err := l.LockedUntil(ctx, name)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil && until.After(now) {
		l.until[name] = until
	}
	return err
}

func (l *lockable) LockedUntil(ctx context.Context, name string) (time.Time, error) {
	_, err := l.Stat(ctx, name)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests++
	return l.until[name], err
}

func (l *lockable) Recreated(context.Context, string) (bool, error) { return false, nil }

const week = store.LockPeriod(7 * 24 * 3600)

func (f *fixture) lockable() (*lockable, *locker) {
	files := &lockable{Store: f.store.Files(), until: map[string]time.Time{}}
	s, err := store.Open(f.t.Context(), files)
	must(f.t, err)
	f.store = s
	return files, &locker{t: &table{id: 1, config: Config{Lock: week}}}
}

func (f *fixture) immutable(p *Planner, within time.Duration) (*Immutable, error) {
	return p.Immutable(f.t.Context(), Query{Table: 1, At: Newest, Exact: true}, f.reading(p), time.Now().Add(within))
}

func (f *fixture) wantImmutable(p *Planner, want Immutable) {
	f.t.Helper()
	if got, err := f.immutable(p, time.Hour); err != nil || got == nil || *got != want {
		f.t.Errorf("got %+v, want %+v: %v", got, want, err)
	}
}

func TestABaseStaysLockedAsLongAsItsLog(t *testing.T) {
	f, status := newFixture(t), &Planner{Incremental: true}
	f.addObjects(3)
	files, l := f.lockable()
	f.segment(f.record(7, 8))
	if got, err := f.immutable(status, time.Hour); got != nil || err != nil {
		t.Errorf("without locks: %+v, %v", got, err)
	}
	for day := range uint64(3) {
		now := time.Now().Add(time.Duration(day) * 24 * time.Hour)
		f.segment(f.record(8+day, 9+day))
		must(t, l.step(t.Context(), f.store, now))
		for info, err := range files.List(t.Context(), "") {
			if must(t, err); !strings.Contains(info.Name, "-cop") && !files.until[info.Name].Equal(week.Until(now)) {
				t.Errorf("on day %d, %s is locked until %v", day, info.Name, files.until[info.Name])
			}
		}
		f.wantImmutable(status, Immutable{Base: f.base.ID, Reaches: f.stamp(9 + day), WithLog: true, Until: week.Until(now)})
		files.requests = 0
		if must(t, l.step(t.Context(), f.store, now)); files.requests > 0 {
			t.Errorf("%d requests although nothing has changed", files.requests)
		}
	}
}

func TestTheWeakestFileDecidesWhatIsImmutable(t *testing.T) {
	now := time.Now()
	soon := now.Add(time.Hour)
	for _, folder := range []string{"root.json", "backups", "objects", Folder} {
		for _, until := range []time.Time{soon, now.Add(-time.Hour), {}} {
			f := newFixture(t)
			f.addObjects(2 * asksAtOnce)
			files, l := f.lockable()
			f.segment(f.record(7, 8))
			f.segment(f.record(8, 9))
			must(t, l.step(t.Context(), f.store, now))
			for name := range files.until {
				if strings.HasPrefix(name, folder) {
					files.until[name] = until
					break
				}
			}
			switch p := (&Planner{Incremental: true}); {
			case until.Equal(soon):
				f.wantImmutable(p, Immutable{Base: f.base.ID, Reaches: f.stamp(9), WithLog: true, Until: soon})
			case folder == Folder:
				f.wantImmutable(p, Immutable{Base: f.base.ID, Reaches: Backup{ID: f.base.ID}.At(), Until: week.Until(now)})
			default:
				if got, err := f.immutable(p, time.Hour); got != nil || err != nil {
					t.Errorf("with an unlocked file in %s: %+v, %v", folder, got, err)
				}
			}
		}
	}
}

func TestAFileThatWasStoredAgainIsAskedAboutAgain(t *testing.T) {
	for _, folder := range []string{"backups", "objects", Folder} {
		f, status, now := newFixture(t), &Planner{Incremental: true}, time.Now()
		f.addObjects(3)
		files, l := f.lockable()
		f.segment(f.record(7, 8))
		must(t, l.step(t.Context(), f.store, now))
		f.wantImmutable(status, Immutable{Base: f.base.ID, Reaches: f.stamp(8), WithLog: true, Until: week.Until(now)})
		for name := range files.until {
			if strings.HasPrefix(name, folder) {
				delete(files.until, name)
				must(t, os.Chtimes(filepath.Join(f.dir, name), now, now.Add(time.Minute)))
				break
			}
		}
		if got, err := f.immutable(status, time.Hour); err != nil || got != nil && got.WithLog {
			t.Errorf("with an unlocked copy in %s: %+v, %v", folder, got, err)
		}
	}
}

func TestLocksFollowTheHistoryThatTookOver(t *testing.T) {
	f := newFixture(t)
	old := f.newDisk(0xa).write("both", 1).archive(0)
	image := old.snapshot()
	old.write("undone", 2).archive(0).backUp(f.stamp(2))
	_, l := f.lockable()
	live, now := image.elect(0xb), time.Now()
	status := func() *Immutable {
		p, err := NewPlanner(t.Context(), f.store)
		must(t, err)
		q := Query{Table: 1, At: Newest, Exact: true, Live: live.live()}
		found, err := p.Immutable(t.Context(), q, f.plan(q), now.Add(time.Hour))
		must(t, err)
		return found
	}
	must(t, l.step(t.Context(), f.store, now))
	if got := status(); got != nil {
		t.Errorf("only the abandoned backup is locked, and the table is immutable: %+v", got)
	}
	live.write("kept", 100).archive(0)
	now = now.Add(week.Margin())
	must(t, l.step(t.Context(), f.store, now))
	if got, want := status(), (Immutable{Base: f.base.ID, Reaches: f.stamp(100), WithLog: true, Until: week.Until(now)}); got == nil || *got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestLocksThatWereNotAskedAboutAreUnknown(t *testing.T) {
	f, status := newFixture(t), &Planner{Incremental: true}
	_, l := f.lockable()
	f.segment(f.record(7, 8))
	now := time.Now()
	must(t, l.step(t.Context(), f.store, now))
	if got, err := f.immutable(status, 0); !errors.Is(err, ErrLocksUnknown) {
		t.Errorf("got %+v, %v", got, err)
	}
	want := Immutable{Base: f.base.ID, Reaches: f.stamp(8), WithLog: true, Until: week.Until(now)}
	f.wantImmutable(status, want)
	if got, err := f.immutable(status, 0); err != nil || *got != want {
		t.Errorf("from earlier answers: %+v, %v", got, err)
	}
}

// hiding answers that a file is missing when it is asked for its lock.
type hiding struct {
	*lockable
	name string
}

func (h *hiding) LockedUntil(ctx context.Context, name string) (time.Time, error) {
	if name == h.name {
		return time.Time{}, fs.ErrNotExist
	}
	return h.lockable.LockedUntil(ctx, name)
}

func TestASegmentThatWasMissingOnceIsAskedAboutAgain(t *testing.T) {
	f, status := newFixture(t), &Planner{Incremental: true}
	files, l := f.lockable()
	now := time.Now()
	must(t, l.step(t.Context(), f.store, now))
	hidden := &hiding{files, f.segment(f.record(7, 8))} // which has no lock
	s, err := store.Open(t.Context(), hidden)
	must(t, err)
	f.store = s
	_, err = f.immutable(status, time.Hour)
	must(t, err)
	hidden.name = ""
	f.wantImmutable(status, Immutable{Base: f.base.ID, Reaches: Backup{ID: f.base.ID}.At(), Until: week.Until(now)})
}

func TestANewBaseIsLockedAndTheOldOneIsLetGo(t *testing.T) {
	f, status := newFixture(t), &Planner{Incremental: true}
	files, l := f.lockable()
	f.segment(f.record(7, 3600))
	now := time.Now()
	must(t, l.step(t.Context(), f.store, now))
	newer := backuptest.Make(t, f.store, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(2, 300, 400)})
	f.wantImmutable(status, Immutable{Base: f.base.ID, Reaches: f.stamp(3600), WithLog: true, Until: week.Until(now)})

	later := now.Add(24 * time.Hour)
	must(t, l.step(t.Context(), f.store, later))
	f.wantImmutable(status, Immutable{Base: newer.ID, Reaches: f.stamp(3600), WithLog: true, Until: week.Until(later)})
	if old := files.until[store.ManifestFile(f.base.ID)]; !old.Equal(week.Until(now)) {
		t.Errorf("the old base is locked until %v", old)
	}
}

func TestADamagedBaseStaysLocked(t *testing.T) {
	f, now := newFixture(t), time.Now()
	must(t, os.Remove(f.addObjects(3)))
	files, l := f.lockable()
	f.segment(f.record(7, 8))
	must(t, l.step(t.Context(), f.store, now))
	for _, name := range f.names() {
		if name != "root-copy.json" && !files.until[name].Equal(week.Until(now)) {
			t.Errorf("%s is locked until %v", name, files.until[name])
		}
	}
}
